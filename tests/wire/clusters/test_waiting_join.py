"""Tests an empty node that waits to join a cluster: what operators, clients and a service manager see of it.

A node joins if its index lies beyond the entries of `network.peers`. A single node admits others only after `cluster
add`, so until then its port refuses them."""

import contextlib
import json
import signal
import socket
from pathlib import Path

import pytest
from shared.console import Web
from support.node import process_alive, wait_for
from support.resp import Error
from support.timing import DEADLINE_S
from upgrade import released

SECRET = "5c1e0b7a93d24f68"
WAITS = "waits to join"


@pytest.fixture
def make(start, next_port):
    """Returns a function that configures a node, without starting it. With a `peer`, the node joins that one."""

    def make_node(peer=None, more=None, **options):
        config = {"bucket.count": 1, "cluster.secret": SECRET, "network.cluster_address": f"127.0.0.1:{next_port()}"}
        if peer is not None:
            config |= {"node.index": 1, "network.peers": peer.config["network.cluster_address"]}
        return start(config | (more or {}), wait=None, **options)

    return make_node


def command(node, *words):
    return node.cli(*words, "-d", node.dir, check=False)


def start_waiting(node):
    node.start(wait=False)
    wait_for("the reason", lambda: "can't join the cluster yet" in command(node, "status").stdout)
    return node


def admit(first):
    wait_for("cluster add", lambda: command(first, "cluster", "add").returncode == 0, every=0.1)


def wait_members(nodes):
    def is_whole(node):
        done = command(node, "cluster", "status", "--json")
        return done.returncode == 0 and sum(each["alive"] for each in json.loads(done.stdout)["nodes"]) == len(nodes)

    for node in nodes:
        wait_for("all members", lambda node=node: is_whole(node), every=0.1)


def test_a_waiting_node_answers_and_stops(make, next_port):
    port = next_port()
    node = start_waiting(make(make(), {"http.address": f"127.0.0.1:{port}"}))
    status = command(node, "status")
    assert WAITS in status.stdout and f"{node.config['network.peers']}: Connection refused" in status.stdout
    wait_for("/healthz", lambda: Web(port).get("/healthz")[0] == 200)
    code, body = Web(port).get("/readyz")[:2]
    assert code == 503 and WAITS in str(body) and node.config["network.peers"] not in str(body)
    with node.client() as client:
        for words in ["XLEN", "order-1"], ["EAPPEND", "order-1", "Placed"]:
            reply = client.cmd(*words)
            assert isinstance(reply, Error) and reply.text.startswith("CLUSTERDOWN") and "to join" in reply.text
    for words in ["cluster", "status"], ["cluster", "add"], ["cluster", "buckets", "2"], ["archive", "restore"]:
        done = command(node, *words)
        assert done.returncode != 0 and WAITS in done.stderr, done
    assert command(node, "stop").returncode == 0
    assert node.process.wait(DEADLINE_S) == 0
    assert "node.ready" not in node.log_text() and not Path(node.dir, "meta.json").exists()


@pytest.mark.slow
def test_a_waiting_node_begins_no_store_whatever_its_settings(make, tmp_path):
    """An empty archive lets any other node bootstrap. The index lies beyond the given `node.count`."""
    archive = tmp_path / "archive"
    more = {"archive.url": archive, "node.index": 7, "node.count": 3, "replication.factor": 3, "node.zone": "east"}
    node = start_waiting(make(make(), more))
    assert list(node.children()) == ["netd"]
    assert command(node, "metrics").returncode == 0
    assert json.loads(command(node, "status", "--json").stdout)["node"] == 7
    node.stop()
    assert not Path(node.dir, "meta.json").exists() and not list(archive.glob("*"))


@pytest.mark.slow
def test_readiness_is_announced_after_the_admission(make, tmp_path):
    """The wait outlasts a crash of netd and a reload."""
    first = make().start()
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind(str(tmp_path / "notify"))
        second = start_waiting(make(first, prefix=["env", f"NOTIFY_SOCKET={tmp_path}/notify"]))
        second.kill_child("netd")
        wait_for("the next netd", lambda: second.log_text().count("cluster.join_waits") >= 2)
        netd = second.child("netd")
        second.process.send_signal(signal.SIGUSR2)
        second.wait_child_replaced("netd", netd)
        wait_for("it waits again", lambda: "can't join the cluster yet" in command(second, "status").stdout)
        manager.setblocking(False)
        assert manager.recv(100).startswith(b"RELOADING=1")
        with pytest.raises(BlockingIOError):
            manager.recv(100)
        manager.settimeout(DEADLINE_S)
        admit(first)
        wait_for("readiness", lambda: manager.recv(100) == b"READY=1")
        assert Path(second.dir, "meta.json").exists()
    wait_members([first, second])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("more", "reason"),
    [({"partition.count": 64}, "partition.count is 64"), ({"cluster.secret": SECRET[::-1]}, "another cluster.secret")],
)
def test_a_final_refusal_ends_the_wait(make, more, reason):
    first = make().start()
    second = start_waiting(make(first, more))
    netd = second.child("netd")
    admit(first)
    assert second.process.wait(DEADLINE_S) == 1
    assert "sierradb: can't join the cluster: " in second.log_text() and reason in second.log_text()
    assert not process_alive(netd) and not Path(second.dir, "meta.json").exists()


@pytest.mark.slow
@pytest.mark.parametrize("older", [None, 0, 1], ids=["same", "older-cluster", "older-joiner"])
def test_a_member_that_calls_is_asked_and_versions_mix(make, older):
    """The replacement of node 1 names only a peer that is gone. Node 0 keeps dialling the address in its list."""
    if older is not None and (why := released.why_not()):
        pytest.skip(why)
    builds = [released.build() if older == index else None for index in range(2)]
    first = make(build=builds[0]).start()
    with first.client() as client:
        client.ok("EAPPEND", "order-1", "Placed")
    admit(first)
    second = make(first, build=builds[1]).start()
    wait_members([first, second])
    second.kill()
    third = make(make(), {"network.cluster_address": second.config["network.cluster_address"]}).start()
    wait_members([first, third])
    with third.client() as client:
        assert client.ok("XLEN", "order-1") == 1


@pytest.mark.slow
def test_the_clients_of_a_node_that_is_admitted_at_once_get_no_error(make):
    """Scripts wait for the first PONG, and then expect a member."""
    first = make().start()
    admit(first)
    second = make(first).start(wait=False)

    def connect():
        with contextlib.suppress(ConnectionRefusedError):
            return socket.create_connection(("127.0.0.1", second.port), DEADLINE_S)

    with wait_for("the clients' port", connect, every=0.001) as client:
        client.sendall(b"PING\r\n")
        assert client.recv(100) == b"+PONG\r\n"
        assert Path(second.dir, "meta.json").exists()
