"""Tests what the clients of a cluster see when a node dies, freezes or is cut off.

Each node plays a Redis Sentinel that names itself as the master, as long as it can reach a quorum. When another node is
lost, it publishes +switch-master with its own address (an "invitation"), so that libraries move to it. A node that is
cut off names no master, fails its health check /writez, and closes the connections of waiting readers.

`cluster` is three nodes at 127.0.0.11 to 13, and `machines` is a single node that others can join. `goal` reports a
duration beside its limit. tests/clients/failover.py does the same with other libraries, and with HAProxy.

A node answers Sentinel's commands on its clients' port and on a separate sentinel port. `sentinel.others` returns the
flags of the other sentinels by address, and `sentinel.replay` sends commands that a library would. netd is a node's
process for clients. /readyz only says that reads work."""

import contextlib
import http.client
import itertools
import signal
import subprocess
import time

import pytest
import redis
from shared.console import Web
from support import sentinel
from support.loopback import PASSWORD, Ports, loopback_cluster
from support.node import wait_for
from support.resp import Client, Closed, as_dict
from support.sentinel import GET_MASTER, address_reply
from support.timing import DEADLINE_S, seconds_for

pytestmark = pytest.mark.slow
CHANNEL = b"+switch-master"
UP, DOWN = "sentinel", "s_down,sentinel,disconnected"


@pytest.fixture(scope="module")
def make(tmp_path_factory, next_port):
    def cluster(count, config=None):
        ports = Ports.take(next_port)
        return loopback_cluster(tmp_path_factory.mktemp("cluster"), ports, count, config)

    return cluster


@pytest.fixture(scope="module")
def three(make):
    with make(3, {"replication.stale_after_ms": 4000}) as made:
        yield made


@pytest.fixture
def cluster(three):
    """Restarts the nodes that an earlier test has killed."""
    three.start()
    return three


def own_address(node):
    return address_reply(node.listen, node.port)


def named(node):
    with node.client() as client:
        return client.ok(*GET_MASTER)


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


def connect(node, port, library="Jedis", proto=3):
    client = Client(port, None, host=node.listen)
    sentinel.log_in(client, sentinel.LIBRARIES[library], proto, (node.config["network.password"],))
    return client


def wait_for_others(client, expected, name="sierradb"):
    wait_for(f"the other sentinels are {expected}", lambda: sentinel.others(client, name) == expected, every=0.05)


def read_until(client, *ending):
    """Returns the next frame with this ending. On a slow machine, other messages may come first."""
    while (frame := client.read())[-len(ending):] != list(ending):
        pass
    return frame


def news_of(other, port, node):
    return (f"sentinel node-{other.config['node.index']} {other.listen} {port} "
            f"@ sierradb {node.listen} {node.port}").encode()


def test_each_node_names_itself(cluster):
    for node in cluster.nodes:
        with node.client() as client:
            assert client.ok(*GET_MASTER) == own_address(node)
            assert client.ok("SENTINEL", "REPLICAS", "sierradb") == []


def test_each_node_names_the_others_at_the_port_that_was_asked(cluster):
    for node in cluster.nodes:
        for port in node.ports.client, node.ports.sentinel:
            with connect(node, port) as client:
                wait_for_others(client, {(other.listen, port): UP for other in cluster.nodes if other is not node})
    first = cluster.nodes[0]
    finder = redis.Sentinel([(first.listen, first.port)], 2, {"password": PASSWORD, "protocol": 2})
    assert finder.discover_master("sierradb") == (first.listen, first.port), "with min_other_sentinels"
    assert [entry["ip"] for entry in finder.sentinels[0].sentinel_sentinels("sierradb")] == ["127.0.0.12", "127.0.0.13"]


def test_libraries_hear_of_a_lost_node_and_of_its_return(cluster):
    lost, node, third = cluster.nodes
    ports = node.ports.client, node.ports.sentinel
    with contextlib.ExitStack() as stack:
        listeners = {}
        for key in itertools.product(ports, ("node-redis", "Lettuce"), (2, 3)):
            listeners[key] = stack.enter_context(connect(node, *key))
            sentinel.replay(listeners[key], sentinel.LIBRARIES[key[1]].listens[:1])
        lost.kill()
        for (port, library, _), listener in listeners.items():
            pattern = b"*" if library == "Lettuce" else b"[-+]sdown"
            if library == "Lettuce":
                assert read_until(listener, *invitation(node)[1:])[:2] == [b"pmessage", pattern]
            assert read_until(listener, b"+sdown", news_of(lost, port, node))[:2] == [b"pmessage", pattern]
        with node.client() as client:
            wait_for_others(client, {(lost.listen, lost.port): DOWN, (third.listen, third.port): UP})
        cluster.start()
        for (port, _, _), listener in listeners.items():
            read_until(listener, b"-sdown", news_of(lost, port, node))


def test_announced_addresses_are_named(make):
    with make(3) as made:
        first, second, third = made.nodes
        second.config |= {"network.announced_address": "db2.example:7002", "network.announced_sentinel_port": 7102}
        third.config |= {"network.announced_address": "[fd00::3]:7003"}
        made.start()
        with first.client() as client, connect(first, first.ports.sentinel) as at_sentinel_port:
            wait_for_others(client, {("db2.example", 7002): UP, ("fd00::3", 7003): UP})
            wait_for_others(at_sentinel_port, {("db2.example", 7102): UP, ("fd00::3", first.ports.sentinel): UP})
            # An address that leads back here is of no use, and a port that isn't there has no substitute.
            third.kill()
            third.config["network.announced_address"] = f"{first.listen}:{first.port}"
            third.config["network.sentinel_address"] = ""
            made.start()
            wait_for_others(client, {("db2.example", 7002): UP})
            wait_for_others(at_sentinel_port, {("db2.example", 7102): UP})


def test_a_node_that_joins_is_named_until_it_is_removed(machines):
    """The new node listens on 0.0.0.0, as in a container."""
    first = machines.first
    first.cli("cluster", "add", "-d", first.dir)
    second = machines.make(1)
    second.listen = "0.0.0.0"
    with first.client() as client, first.client() as listener:
        sentinel.replay(listener, ["SUBSCRIBE +sentinel"])
        second.start()
        news = f"sentinel node-1 127.0.0.1 {second.port} @ the shop 127.0.0.1 {first.port}"
        assert listener.read() == [b"message", b"+sentinel", news.encode()]
        wait_for_others(client, {("127.0.0.1", second.port): UP}, "the shop")
        # The command would wait for another node to take the replicas.
        with subprocess.Popen([first.binary, "cluster", "remove", "1", "-d", first.dir],
                              env=first.environment(), stdout=subprocess.DEVNULL) as remove:
            try:
                wait_for_others(client, {}, "the shop")
            finally:
                remove.kill()


def test_survivors_invite_to_themselves(cluster, goal):
    first, second, third = cluster.nodes
    with listen(second, 2) as old, listen(third) as new, second.client() as other:
        other.send("SUBSCRIBE", "+odown")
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
    """The options are those of docs/reference/failover.md."""
    options = {"password": PASSWORD, "socket_timeout": 2, "socket_connect_timeout": 2, "protocol": protocol,
               "retry": None}
    finder = redis.Sentinel([(node.listen, node.port) for node in cluster.nodes], sentinel_kwargs=options)
    db, tokens = finder.master_for("sierradb", **options), []

    def is_stored(token):
        with contextlib.suppress(redis.RedisError):
            return db.execute_command("XADD", name, "IDMP", "shop", token, "*", "event_name", token)

    def append():
        tokens.append(f"Token{len(tokens)}")
        wait_for("an append", lambda: is_stored(tokens[-1]), every=0.05)

    for _ in range(20):
        append()
    lost = next(node for node in cluster.nodes if node.listen == finder.discover_master("sierradb")[0])
    with lost.frozen() if fault == "SIGSTOP" else contextlib.nullcontext(lost.kill()):
        goal(f"redis-py goes on after {fault}", seconds_for(append), seconds_max)
        for _ in range(20):
            append()
        assert all(wait_for("a repetition", lambda token=token: is_stored(token)) for token in tokens)
        assert [fields[b"event_name"].decode() for _, fields in db.xrange(name)] == tokens
    db.close()


def test_a_node_that_is_cut_off(cluster, name, goal):
    """The node closes, once, the connections that would otherwise wait for ever: blocked reads, subscribers, and
    libraries that move only after a disconnect. Other connections stay, and can read but not append."""
    alone, *others = cluster.nodes
    wait_for("/writez", lambda: status(alone, "/writez") == (200, "ok\n"))
    with contextlib.ExitStack() as stack:
        plain, blocked, ordered, consumer, subscriber = (stack.enter_context(alone.client()) for _ in range(5))
        plain.ok("XADD", name, "*", "event_name", "Placed")
        plain.ok("XGROUP", "CREATE", name, "g", "$")
        subscriber.ok("ESUB", name)
        stack_exchange = stack.enter_context(alone.client())
        stack_exchange.ok("CLIENT", "SETINFO", "lib-name", "SE.Redis")
        lettuce = stack.enter_context(connect(alone, alone.ports.sentinel, "Lettuce"))
        sentinel.replay(lettuce, ["PSUBSCRIBE *"])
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
            # These libraries ask the next node only if this one fails them.
            assert plain.cmd("SENTINEL", "REPLICAS", "sierradb").code == "READONLY"
            with pytest.raises(Closed):
                connect(alone, alone.ports.sentinel, "Lettuce")
            connect(alone, alone.ports.client, "Lettuce").close()
            assert sentinel.others(plain) == {(other.listen, other.port): DOWN for other in others}
            wait_for("/writez fails", lambda: status(alone, "/writez")[0] == 503)
            assert "cut off" in status(alone, "/writez")[1]
            assert status(alone, "/readyz") == (200, "ready\n")

            assert frames_until_closed(blocked) == frames_until_closed(ordered) == []
            assert frames_until_closed(stack_exchange) == []
            news = news_of(others[0], alone.ports.sentinel, alone)
            assert [b"pmessage", b"*", b"+sdown", news] in frames_until_closed(lettuce)
            # A consumer asks the leader now and then, and so may learn it earlier. If a frozen leader has its request,
            # the outcome is unknown.
            with contextlib.suppress(Closed):
                assert consumer.read().code in ("READONLY", "TIMEOUT")
            assert [frame[0] for frame in frames_until_closed(subscriber)] in ([], [b"subscribe"])
            assert "clients.dismissed" in alone.log_text()
            assert plain.ok("XLEN", name) == 1
            assert plain.cmd("XADD", name, "*", "event_name", "Paid").code == "READONLY"
            # The listener is dismissed too, unless on a very slow machine it has connected after that.
            with contextlib.suppress(Closed):
                listener.ok("PING")
            assert not listener.pushes, "a node that is cut off invites nobody"

            # This BLOCK outlasts replication.stale_after_ms.
            listener = stack.enter_context(listen(alone))
            assert plain.ok("XREAD", "BLOCK", 5000, "STREAMS", name, "0-1") is None, "readers are dismissed only once"
            assert listener.ok("PING") == b"PONG" and not listener.pushes

        wait_for("it names itself again", lambda: named(alone) == own_address(alone), every=0.05)
        assert listener.read() == invitation(alone)
        wait_for("/writez", lambda: status(alone, "/writez") == (200, "ok\n"))


def test_writez_fails_while_netd_is_gone(start, next_port):
    web = Web(next_port())
    node = start({"bucket.count": 1, "http.address": f"127.0.0.1:{web.port}"})
    wait_for("/writez", lambda: web.get("/writez") == (200, "ok\n"))
    node.kill_child("netd", signal.SIGSTOP)
    wait_for("/writez fails", lambda: web.get("/writez") == (503, "netd doesn't answer\n"), every=0.2)
    node.kill_child("netd")
    wait_for("/writez", lambda: web.get("/writez") == (200, "ok\n"))


def test_the_first_of_two_nodes_is_not_cut_off(machines):
    """A single node has got a second one, which has no vote."""
    first = machines.first
    first.cli("cluster", "add", "-d", first.dir)
    second = machines.make(1).start()
    address = "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "the shop"
    with first.client() as client, second.client() as other:
        wait_for("they have met", lambda: b"cluster_nodes_alive:2" in client.ok("INFO", "cluster"))
        wait_for("the second names itself", lambda: other.ok(*address) == address_reply("127.0.0.1", second.port))
        with listen(first) as listener:
            second.kill()
            assert listener.read()[0] == b"message"
        assert client.ok(*address) == address_reply("127.0.0.1", first.port)
        client.ok("XADD", "order-17", "*", "event_name", "Paid")
    with second.start().client() as other:
        wait_for("the second names itself", lambda: other.ok(*address) is not None)
        first.kill()
        wait_for("the second is cut off", lambda: other.ok(*address) is None)
