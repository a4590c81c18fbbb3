"""Tests what follows `archive restore`: all nodes take the source's bucket count, the later members rejoin whatever
their `network.peers` name, and the status is true meanwhile.

No node is given a `bucket.count` for the restore, unless the test says so."""

import json
import shutil
from pathlib import Path

import pytest
from support.archive import wait_archived
from support.node import wait_for
from support.splits import meta_of

pytestmark = pytest.mark.slow

STREAMS = [f"order-{number}" for number in range(16)]


@pytest.fixture
def make(start, next_port, tmp_path):
    """Returns a function that configures a node, without starting it."""

    def make_node(more=None):
        config = {"archive.url": tmp_path / "archive", "archive.interval_ms": 100, "cluster.secret": "5c1e0b7a93d24f68"}
        return start(config | {"network.cluster_address": f"127.0.0.1:{next_port()}"} | (more or {}), wait=None)

    return make_node


def command(node, *words):
    return node.cli(*map(str, words), "-d", node.dir, check=False)


def address(node):
    return node.config["network.cluster_address"]


def wait_whole(nodes):
    def is_whole(node):
        done = command(node, "cluster", "status", "--wait", "--timeout", "0", "--json")
        return done.returncode == 0 and sum(each["alive"] for each in json.loads(done.stdout)["nodes"]) == len(nodes)

    for node in nodes:
        wait_for(f"a whole cluster:\n{node.log_tail(5)}", lambda node=node: is_whole(node), every=0.1)


def fill(node):
    with node.client() as client:
        for stream in STREAMS:
            client.ok("EAPPEND", stream, "Placed")


def check_restored(nodes, count):
    wait_whole(nodes)
    for node in nodes:
        assert meta_of(node)["bucket"]["count"] == count
        with node.client() as client:
            assert [client.ok("XLEN", stream) for stream in STREAMS] == [1] * len(STREAMS)


def lose(nodes):
    """Destroys the nodes once the archive is complete, and forgets their `bucket.count`."""
    wait_archived(nodes[0])
    for node in nodes:
        node.kill()
        shutil.rmtree(node.dir)
        node.config.pop("bucket.count", None)


def start_empty(*nodes):
    for node in nodes:
        node.start(wait=False)
    for node in nodes:
        wait_for("it waits", lambda node=node: "this node is empty" in command(node, "status").stdout, every=0.05)


def restore(node, *words):
    done = command(node, "archive", "restore", *words)
    assert done.returncode == 0, done


def lost_grown_cluster(make, count=1):
    """Returns three stopped, empty nodes. Their archive has a store that began on the first one."""
    first = make({"bucket.count": count}).start()
    fill(first)
    wait_for("cluster add", lambda: command(first, "cluster", "add").returncode == 0, every=0.1)
    nodes = [first] + [make({"node.index": i, "network.peers": address(first)}).start(wait=False) for i in (1, 2)]
    wait_whole(nodes)

    def is_listed():
        try:
            lists = [path.read_bytes() for path in Path(first.config["archive.url"]).glob("*/members/*")]
        except FileNotFoundError:
            return False
        return len(lists) == 1 and all(address(node).encode() in lists[0] for node in nodes[1:])

    wait_for("the archive has all addresses", is_listed)
    lose(nodes)
    return nodes


@pytest.mark.parametrize("count", [1, 8])
def test_the_original_nodes_take_the_count_of_the_archive(make, count):
    nodes = [make({"node.index": index, "bucket.count": count}) for index in range(3)]
    for node in nodes:
        node.config["network.peers"] = ",".join(map(address, nodes))
        node.start(wait=False)
    wait_whole(nodes)
    fill(nodes[0])
    lose(nodes)
    start_empty(*nodes)
    restore(nodes[1])
    check_restored(nodes, count)


def test_a_given_count_is_checked_and_an_unset_one_follows_any_source(make, tmp_path):
    node = make({"bucket.count": 1}).start()
    fill(node)
    node.cli("backup", str(tmp_path / "backups"), "-d", node.dir)
    (backup,) = (tmp_path / "backups").glob("2*")
    lose([node])
    node.config["bucket.count"] = 4
    start_empty(node)
    done = command(node, "archive", "restore")
    assert done.returncode == 1 and "has bucket.count 1, but this node has 4" in done.stderr
    assert "without that key" in done.stderr
    node.stop()
    del node.config["bucket.count"]
    start_empty(node)
    restore(node, "--buckets", 8)
    check_restored([node], 8)
    node.stop()
    check_restored([node.start()], 8)

    # The first copy has begun a store of four buckets. The second is restored while it is stopped.
    running, stopped = make({"archive.url": ""}).start(), make({"archive.url": ""})
    restore(running, backup)
    check_restored([running], 1)
    assert command(stopped, "restore", backup, "--buckets", 2).returncode == 0
    check_restored([stopped.start()], 2)


def test_waiting_members_that_name_only_each_other_rejoin(make):
    first, second, third = nodes = lost_grown_cluster(make, count=8)
    second.config["network.peers"], third.config["network.peers"] = address(third), address(second)
    start_empty(*nodes)
    for node in second, third:
        wait_for("the reason", lambda node=node: "it waits to join, too" in command(node, "status").stdout)
    restore(first)
    check_restored(nodes, 8)


def test_the_status_is_true_until_members_that_were_given_up_return(make):
    """These members have missed the restore's roll call."""
    first, second, third = nodes = lost_grown_cluster(make)
    start_empty(first)
    restore(first, "--lost", "1,2")
    status = wait_for("a leader", lambda: "one disk" in (said := command(first, "cluster", "status").stdout) and said)
    assert "takes no appends" not in status and "unavailable" not in status and "nothing is wrong" not in status
    with first.client() as client:
        client.ok("EAPPEND", "order-later", "Placed")
    second.config["network.peers"] = third.config["network.peers"] = address(second)
    for node in second, third:
        node.start(wait=False)
    check_restored(nodes, 1)
