"""Tests that the first stream name over 64 bytes raises the data format from 1 to 2, because 0.1.0 can't read it.

The format is recorded in the data directory, and keeps an older version from opening it. A cluster raises it only when
all nodes are known to support it. `start_old` and `start_as_upgraded` start stores of format 1. netd is a node's
process for clients, which also talks to the other nodes. The id `N-1` is that of a stream's event with version N."""

import os
from collections.abc import Callable

import pytest
from support.cluster import Cluster, start_as_upgraded, three_nodes
from support.node import Node, wait_for
from support.ordered import start_old
from support.resp import Error

LONG = "tenant-7/order/" + "x" * 240
assert len(LONG) == 255


def test_the_first_long_name_raises_the_format(start: Callable[..., Node]) -> None:
    node = start_old(start)
    with node.client() as client:
        assert client.cmd("XADD", "s" * 64, "*", "event_name", "Short") == b"0-1"
        assert node.data_format() == 1
        assert client.cmd("XADD", LONG, "0-1", "event_name", "First") == b"0-1"
        assert node.data_format() == 2
        assert "between 1 and 255" in client.cmd("XADD", LONG + "y", "*", "event_name", "E").text


@pytest.mark.slow
def test_long_names_work_everywhere(start: Callable[..., Node]) -> None:
    node = start({"segment.size_bytes": 131072})
    with node.client() as client:
        assert client.cmd("MULTI") == b"OK"
        client.cmd("XADD", LONG, "*", "event_name", "A")
        client.cmd("XADD", LONG, "*", "event_name", "B")
        assert client.cmd("EXEC") == [b"0-1", b"1-1"]
        for number in range(2, 600):  # over several segments
            assert client.cmd("XADD", LONG, f"{number}-1", "event_name", "C", "payload", "p" * 500) == b"%d-1" % number
    node.kill()
    node.start()
    with node.client() as client:
        assert client.cmd("XLEN", LONG) == 600
        assert [entry[0] for entry in client.cmd("XRANGE", LONG, "-", "+", "COUNT", 3)] == [b"0-1", b"1-1", b"2-1"]
        assert client.cmd("XREAD", "STREAMS", LONG, "598-1")[0][0] == LONG.encode()
        assert client.cmd("ESVER", LONG) == 599
        names, cursor = [], b"0"
        while not names or cursor != b"0":
            cursor, page = client.cmd("SCAN", cursor, "COUNT", 100)
            names += page
        assert names == [LONG.encode()]
    node.stop()
    clean, output = node.verify()
    assert clean, output


@pytest.mark.slow
def test_a_backup_keeps_its_format(start: Callable[..., Node], tmp_path: str) -> None:
    node = start_old(start)
    with node.client() as client:
        assert client.cmd("XADD", LONG, "*", "event_name", "E") == b"0-1"
    node.cli("backup", "-d", node.dir, str(tmp_path))
    node.kill()
    (name,) = [name for name in os.listdir(tmp_path) if name.startswith("2")]
    restored = node.dir + "-restored"
    node.cli("restore", "-d", restored, os.path.join(tmp_path, name))
    node.dir = restored
    assert node.data_format() == 2
    node.start()
    with node.client() as client:
        assert client.cmd("XLEN", LONG) == 1


@pytest.fixture
def cluster(tmp_path: str, next_port: Callable[[], int]) -> Cluster:
    with three_nodes(tmp_path, next_port) as cluster:
        yield cluster


@pytest.mark.slow
def test_all_nodes_must_know_long_names(cluster: Cluster) -> None:
    """A node that hasn't been heard from since netd's restart may run any version."""
    start_as_upgraded(cluster.nodes, cluster.wait_ok)
    cluster.nodes[2].kill()
    cluster.nodes[0].kill_child("netd")
    cluster.nodes[0].wait_ready()
    with cluster.nodes[0].client() as client:
        assert client.cmd("XADD", "short", "*", "event_name", "E") == b"0-1"
        answer = client.cmd("XADD", LONG, "*", "event_name", "E")
        assert isinstance(answer, Error) and answer.text.startswith(
            "TRYAGAIN node 2 hasn't been reachable since this one was started: this needs 0.2.0 or newer"), answer
        assert [node.data_format() for node in cluster.nodes[:2]] == [1, 1]
        cluster.nodes[2].start(wait=False)
        cluster.wait_ok()
        assert client.cmd("XADD", LONG, "*", "event_name", "E") == b"0-1"
        assert [node.data_format() for node in cluster.nodes] == [2, 2, 2]
    # A node whose directory was lost learns the format from the others.
    cluster.nodes[1].kill()
    cluster.nodes[1].dir += "-new"
    cluster.nodes[1].start(wait=False)
    cluster.wait_ok()
    wait_for("the new directory has the cluster's format", lambda: cluster.nodes[1].data_format() == 2)
    with cluster.nodes[1].client() as client:
        assert client.cmd("XLEN", LONG) == 1
