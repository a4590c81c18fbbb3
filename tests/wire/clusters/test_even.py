"""Tests which stores get even placement, in which the nodes' numbers of replicas and of leaders differ by one at most.
A new store has it by itself, unless it has fewer than three replicas. An upgraded one keeps its placement until its
first membership change, such as `sierradb cluster rebalance`. meta.json shows the choice as "even", and the membership
list as "nodes". tests/cluster/scenarios_even.py has larger clusters under load.

A bucket is one replicated log. `waited` returns the status once nothing is wrong and no replica moves. `start_old`
starts a store of version 0.2.0. `cluster add` lets other nodes join, and so begins the list."""

import json
import os
import tarfile
from collections import Counter
from pathlib import Path

import pytest
from support.cluster import unstarted_cluster, waited
from support.command_line import json_lines, sierradb
from support.disks import Disk
from support.growth import GrowingCluster
from support.node import ROOT, wait_for
from support.ordered import start_old
from support.resp import Error


def meta(node):
    return json.loads(Path(node.dir, "meta.json").read_text(encoding="utf-8"))


def spreads(node):
    """Returns by how many replicas, and by how many leaders, the nodes differ once the leaders have settled."""
    status = wait_for("the leaders have settled", lambda: not (got := waited(node))["settling"] and got)
    holds = Counter(replica["node"] for bucket in status["buckets"] for replica in bucket["replicas"])
    leads = Counter(bucket["leader"] for bucket in status["buckets"])
    shares = [[counts[each["node"]] for each in status["nodes"]] for counts in (holds, leads)]
    return [max(share) - min(share) for share in shares]


def advice(node):
    return [note for note in waited(node)["notes"] if "`sierradb cluster rebalance`" in note]


def test_a_new_single_node_needs_no_rebalance(node):
    assert "nodes" not in meta(node)
    assert json_lines(node, "cluster", "rebalance") == [{"rebalance": True}]
    assert "nodes" not in meta(node) and not advice(node)
    done = sierradb(node, "cluster", "rebalance", "now")
    assert done.returncode == 2 and "unexpected argument 'now'" in done.stderr


@pytest.mark.slow
def test_an_upgraded_single_node_is_even_when_it_opens(start, next_port):
    node = start_old(start, **{"network.cluster_address": f"127.0.0.1:{next_port()}"})
    wait_for("cluster add", lambda: sierradb(node, "cluster", "add").returncode == 0, every=0.1)
    node.kill()
    assert meta(node)["even"]


@pytest.mark.slow
def test_a_restored_store_is_even_when_it_grows_again(start, next_port, tmp_path):
    first = GrowingCluster(start, next_port).first
    first.cli("cluster", "add", "-d", first.dir)
    waited(first)
    (backup,) = json_lines(first, "backup", str(tmp_path / "backups"))
    restored = start({"bucket.count": 2, "network.cluster_address": f"127.0.0.1:{next_port()}"}, wait=None)
    restored.cli("restore", "-d", restored.dir, backup["path"])
    assert "even" not in meta(restored)
    restored.start().cli("cluster", "add", "-d", restored.dir)
    assert meta(restored)["even"]


@pytest.mark.slow
@pytest.mark.parametrize("config", [{}, {"runs.content": "events"}])
def test_a_new_cluster_is_even_although_it_had_events_before_its_last_node(start, next_port, config):
    *early, late = unstarted_cluster(start, next_port, 5, {"bucket.count": 4} | config)
    for node in early:
        node.start(wait=False)
    appends = [("XADD", f"order-{number}", "*", "event_name", "Placed") for number in range(16)]
    wait_for("the first node replies", lambda: sierradb(early[0], "run", "PING").returncode == 0, every=0.1)
    with early[0].client() as client:
        wait_for("an append", lambda: not all(isinstance(reply, Error) for reply in client.pipeline(appends)))
    late.start(wait=False)
    assert max(spreads(early[0])) <= 1 and not advice(late)
    assert all(meta(node)["even"] for node in (*early, late))


@pytest.mark.slow
def test_a_new_cluster_keeps_a_lower_replication_factor_until_it_is_rebalanced(start, next_port):
    nodes = unstarted_cluster(start, next_port, 3, {"bucket.count": 4, "replication.factor": 1})
    for node in nodes:
        node.start(wait=False)
    assert waited(nodes[0])["replication_factor"] == 1 and "nodes" not in meta(nodes[0])
    assert advice(nodes[0])[0].endswith("and gives each bucket 3 replicas")
    assert "placement is even from now on" in sierradb(nodes[0], "cluster", "rebalance").stdout
    # Each of the three nodes now holds all four buckets, and one leads two of them.
    assert spreads(nodes[0]) == [0, 1] and waited(nodes[0])["replication_factor"] == 3 and not advice(nodes[0])


@pytest.mark.parametrize(
    "words", ["add", *(pytest.param(words, marks=pytest.mark.slow) for words in ("remove 3", "rebalance", "buckets 4"))]
)
def test_a_new_cluster_can_be_changed_as_soon_as_the_wait_has_ended(start, next_port, tmp_path, words):
    """With slow syncs, node 0 hears of a leader long before that leader's first commit. And with one replica, the
    first membership list ends the nodes' sessions for a moment, which a split must outlast."""
    disk = Disk(tmp_path / "disk")
    count = 4 if words.startswith("remove") else 3  # A cluster never scales in below three nodes.
    nodes = unstarted_cluster(start, next_port, count, {"bucket.count": 2, "replication.factor": 1})
    nodes[1].build = disk.build
    disk.delay_syncs(150, 150)
    for node in nodes:
        node.start(wait=False)
    waited(nodes[0])
    disk.delay_syncs(0, 0)
    nodes[0].cli("cluster", *words.split(), "-d", nodes[0].dir)


@pytest.mark.slow
def test_an_upgraded_cluster_keeps_its_placement_until_it_is_rebalanced(start, next_port, tmp_path):
    nodes = unstarted_cluster(start, next_port, 3, {"bucket.count": 4})
    with tarfile.open(Path(ROOT, "tests/upgrade/0.5.0/cluster.tar.xz")) as recorded:
        recorded.extractall(tmp_path / "recorded")
    for index, node in enumerate(nodes):
        node.dir = str(tmp_path / "recorded" / f"n{index}")
        node.start(wait=False)
    for node in nodes:
        spreads(node)
        assert "nodes" not in meta(node)
    for _ in range(2):
        assert json_lines(nodes[0], "cluster", "rebalance") == [{"rebalance": True}]
    wait_for("all have the list", lambda: all(meta(node).get("even") for node in nodes))


@pytest.mark.slow
def test_something_is_wrong_until_a_lost_replica_is_rebuilt(start, next_port):
    nodes = unstarted_cluster(start, next_port, 3, {"cluster.copy_bytes_per_s": "16KiB"})
    for node in nodes:
        node.start(wait=False)
    waited(nodes[0])
    with nodes[0].client() as client:
        for _ in range(16):
            client.ok("XADD", "file-1", "*", "content", os.urandom(500_000))
    nodes[2].kill()
    nodes[2].dir += "-new"
    nodes[2].start(wait=False)

    def copying():
        status = json.loads(sierradb(nodes[2], "cluster", "status", "--json").stdout or "{}")
        return status.get("moving", {}).get("bytes_done") and status

    status = wait_for("the replica is being copied", copying, every=0.1)
    assert status["state"] == "degraded" and "the replica on node 2 isn't in sync" in status["problems"][-1]
