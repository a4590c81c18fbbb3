"""What the clients of a cluster see when a node dies, freezes or is cut off. tests/clients/failover.py does the same
with other libraries, and with HAProxy."""

import contextlib
import http.client
import signal
import time

import pytest
import redis
from support.loopback import LoopbackCluster, Ports
from support.node import wait_for
from support.resp import Closed, as_dict
from support.timing import DEADLINE_S, seconds_for
from test_growth import machines  # noqa: F401
from test_sentinel import ADDRESS, told
from test_web import Web

pytestmark = pytest.mark.slow
CHANNEL = b"+switch-master"


@pytest.fixture(scope="module")
def make(tmp_path_factory, next_port):
    def cluster(count, config=None):
        ports = Ports(*(next_port() for _ in Ports._fields))
        return LoopbackCluster(tmp_path_factory.mktemp("cluster"), ports, count, config)

    return cluster


@pytest.fixture(scope="module")
def three(make):
    with make(3, {"replication.stale_after_ms": 4000}) as made:
        yield made


@pytest.fixture
def cluster(three):
    """It is whole again, whatever the test before has done."""
    three.start()
    return three


def own_address(node):
    return told(node.listen, node.port)


def named(node):
    with node.client() as client:
        return client.ok(*ADDRESS)


def status(node, path):
    with contextlib.closing(http.client.HTTPConnection(node.listen, node.ports.http, timeout=DEADLINE_S)) as web:
        web.request("GET", path)
        answer = web.getresponse()
        return answer.status, answer.read().decode()


def listen(node, proto=3):
    client = node.client(proto)
    client.send("SUBSCRIBE", CHANNEL)
    assert client.read() == [b"subscribe", CHANNEL, 1]
    return client


def invitation(node):
    return [b"message", CHANNEL, b" ".join([b"sierradb", *own_address(node) * 2])]


def frames_until_closed(client):
    frames = []
    with contextlib.suppress(Closed):
        while True:
            frames.append(client.read())
    return frames


def test_each_node_names_itself(cluster):
    for node in cluster.nodes:
        with node.client() as client:
            assert client.ok(*ADDRESS) == own_address(node)
            assert client.ok("SENTINEL", "SENTINELS", "sierradb") == client.ok("SENTINEL", "REPLICAS", "sierradb") == []


def test_survivors_invite_to_themselves(cluster, goal):
    first, second, third = cluster.nodes
    with listen(second, 2) as old, listen(third) as new, second.client() as other:
        other.send("SUBSCRIBE", "+sdown")
        assert other.read()[0] == b"subscribe"
        first.kill()
        begin = time.monotonic()
        assert old.read() == invitation(second)
        assert new.read() == invitation(third)
        goal("+switch-master after SIGKILL", time.monotonic() - begin, 2)
        assert other.ok("PING") == b"PONG" and not other.pushes


@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize(("fault", "seconds_max"), [("SIGKILL", 3), ("SIGSTOP", 8)])
def test_redis_py_goes_on(cluster, name, goal, protocol, fault, seconds_max):
    """The options are those of docs/connecting.md."""
    options = {"password": cluster.PASSWORD, "socket_timeout": 2, "socket_connect_timeout": 2, "protocol": protocol,
               "retry": None}
    sentinel = redis.Sentinel([(node.listen, node.port) for node in cluster.nodes], sentinel_kwargs=options)
    db, tokens = sentinel.master_for("sierradb", **options), []

    def is_stored(token):
        with contextlib.suppress(redis.RedisError):
            return db.execute_command("XADD", name, "IDMP", "shop", token, "*", "event_name", token)

    def append():
        tokens.append(f"Token{len(tokens)}")
        wait_for("an append", lambda: is_stored(tokens[-1]), every=0.05)

    for _ in range(20):
        append()
    lost = next(node for node in cluster.nodes if node.listen == sentinel.discover_master("sierradb")[0])
    with lost.frozen() if fault == "SIGSTOP" else contextlib.nullcontext(lost.kill()):
        goal(f"redis-py goes on after {fault}", seconds_for(append), seconds_max)
        for _ in range(20):
            append()
        assert all(wait_for("a repetition", lambda token=token: is_stored(token)) for token in tokens)
        assert [fields[b"event_name"].decode() for _, fields in db.xrange(name)] == tokens
    db.close()


def test_a_node_that_is_cut_off(cluster, name, goal):
    alone, *others = cluster.nodes
    alone.hurry_webd()
    wait_for("/writez", lambda: status(alone, "/writez") == (200, "ok\n"))
    with contextlib.ExitStack() as stack:
        plain, blocked, ordered, consumer, subscriber = (stack.enter_context(alone.client()) for _ in range(5))
        plain.ok("XADD", name, "*", "event_name", "Placed")
        plain.ok("XGROUP", "CREATE", name, "g", "$")
        subscriber.ok("ESUB", name)
        blocked.send("XREAD", "BLOCK", 0, "STREAMS", name, "0-1")
        ordered.send("XREAD", "BLOCK", 0, "STREAMS", "$ce-nothing", "0")
        consumer.send("XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", name, ">")
        wait_for("they block", lambda: b"blocked_clients:3\r\n" in plain.ok("INFO", "clients"))

        # Frozen nodes are as silent as those behind a broken network.
        with others[0].frozen(), others[1].frozen():
            goal("a node that is cut off names no master",
                 seconds_for(lambda: wait_for("no master", lambda: named(alone) is None, every=0.05)), 10)
            listener = stack.enter_context(listen(alone))
            assert as_dict(plain.ok("SENTINEL", "MASTER", "sierradb"))["flags"] == b"s_down,master"
            assert plain.ok("ROLE")[0] == b"master"
            wait_for("/writez fails", lambda: status(alone, "/writez")[0] == 503)
            assert "cut off" in status(alone, "/writez")[1]
            assert status(alone, "/readyz") == (200, "ready\n")

            assert frames_until_closed(blocked) == frames_until_closed(ordered) == []
            # A consumer asks the leader now and then, and so may learn it earlier.
            with contextlib.suppress(Closed):
                assert consumer.read().code == "READONLY"
            assert [frame[0] for frame in frames_until_closed(subscriber)] in ([], [b"subscribe"])
            assert "clients.dismissed" in alone.log_text()
            assert plain.ok("XLEN", name) == 1
            assert plain.cmd("XADD", name, "*", "event_name", "Paid").code == "READONLY"
            # On a very slow machine it has come after the others were dismissed.
            with contextlib.suppress(Closed):
                listener.ok("PING")
            assert not listener.pushes, "a node that is cut off invites nobody"

            # Its BLOCK outlasts replication.stale_after_ms.
            listener = stack.enter_context(listen(alone))
            assert plain.ok("XREAD", "BLOCK", 5000, "STREAMS", name, "0-1") is None, "readers are dismissed only once"
            assert listener.ok("PING") == b"PONG" and not listener.pushes

        wait_for("it names itself again", lambda: named(alone) == own_address(alone), every=0.05)
        assert listener.read() == invitation(alone)
        wait_for("/writez", lambda: status(alone, "/writez") == (200, "ok\n"))


def test_writez_fails_while_netd_is_gone(start, next_port):
    web = Web(next_port())
    node = start({"bucket.count": 1, "http.address": f"127.0.0.1:{web.port}"})
    node.hurry_webd()
    wait_for("/writez", lambda: web.get("/writez") == (200, "ok\n"))
    node.kill_child("netd", signal.SIGSTOP)
    wait_for("/writez fails", lambda: web.get("/writez") == (503, "netd doesn't answer\n"), every=0.2)
    node.kill_child("netd")
    wait_for("/writez", lambda: web.get("/writez") == (200, "ok\n"))


def test_the_first_of_two_nodes_is_not_cut_off(machines):  # noqa: F811
    """A single node has got a second one, which has no vote."""
    first = machines.first
    first.cli("cluster", "add", "-d", first.dir)
    second = machines.make(1).start()
    address = "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "the shop"
    with first.client() as client, second.client() as other:
        wait_for("they have met", lambda: b"cluster_nodes_alive:2" in client.ok("INFO", "cluster"))
        wait_for("the second names itself", lambda: other.ok(*address) == told("127.0.0.1", second.port))
        with listen(first) as listener:
            second.kill()
            assert listener.read()[0] == b"message"
        assert client.ok(*address) == told("127.0.0.1", first.port)
        client.ok("XADD", "order-17", "*", "event_name", "Paid")
    with second.start().client() as other:
        wait_for("the second names itself", lambda: other.ok(*address) is not None)
        first.kill()
        wait_for("the second is cut off", lambda: other.ok(*address) is None)
