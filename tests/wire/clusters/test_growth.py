"""Tests that nodes join a single node and leave again, and what a node is told if it can't join.

The fixture `machines` is a running node with two buckets and one event, in the stream order-17. `machines.make`
configures a node that joins it, and `machines.refusal` returns the log of one that must fail to. meta.json has the
membership list as "nodes". tests/cluster/scenarios_grow.py has growth under load. A bucket is one replicated log, and
netd is a node's process for clients and peers."""

import json
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from support.growth import GrowingCluster
from support.node import Node, wait_for
from support.timing import DEADLINE_S


def cluster(node: Node, *words: str) -> tuple[int, str]:
    done = node.cli("cluster", *words, "-d", node.dir, check=False)
    return done.returncode, done.stdout + done.stderr


def meta_of(node: Node) -> dict[str, Any]:
    return json.loads(Path(node.dir, "meta.json").read_text(encoding="utf-8"))


def has_the_event(node: Node) -> bool:
    with node.client() as client:
        return client.cmd("XLEN", "order-17") == 1


def test_who_cannot_join_is_told_why_and_changes_nothing(machines: GrowingCluster) -> None:
    first = machines.first
    assert cluster(first, "remove", "0") == (
        1,
        "sierradb: this is a single node: `sierradb cluster add` lets others join\n",
    )
    assert cluster(first, "remove")[0] == cluster(first, "keep", "first")[0] == 2
    assert "nodes" not in meta_of(first)
    waiting = machines.make(1, cluster_secret_file="", cluster_secret="x" * 16).start(wait=False)
    wait_for("it says what it waits for", lambda: "needs `sierradb cluster add` first" in waiting.log_text())
    waiting.process.terminate()
    assert waiting.process.wait(DEADLINE_S) == 0

    line = f"  sierradb --peers {machines.address} --cluster-name 'the shop' --cluster-secret-file secret -i 1\n"
    assert line in cluster(first, "add")[1]
    assert line in cluster(first, "add")[1]
    assert os.stat(os.path.join(first.dir, "secret")).st_mode & 0o777 == 0o600
    assert "has another cluster.secret" in machines.refusal(1, cluster_secret="x" * 16)
    assert "has another cluster.secret or cluster.name" in machines.refusal(1, cluster_name="another")
    assert "cluster.secret: expected the secret of the cluster's" in machines.refusal(1, cluster_secret_file="")
    assert "bucket.count is 8 in the new node's configuration, but the cluster began with 2" in machines.refusal(
        1, bucket_count=8
    )
    assert "there is no node 1" in cluster(first, "remove", "1")[1]
    assert [node["index"] for node in meta_of(first)["nodes"]] == [0]


@pytest.mark.slow
def test_the_second_of_two_has_the_events_and_a_backup_of_it_is_a_single_node(
    machines: GrowingCluster, tmp_path: Path
) -> None:
    """The second node of two replicates both buckets, but doesn't vote."""
    first = machines.first
    cluster(first, "add")
    second = machines.make(5, cluster_secret_file="", replication_stale_after_ms=1000)
    os.makedirs(second.dir)
    shutil.copy(os.path.join(first.dir, "secret"), second.dir)
    second.start(wait=False)
    wait_for("it has the events", lambda: cluster(first, "status")[1].count("5 (no vote)") == 2, every=0.05)
    assert "node 5 has the events, but no vote" in cluster(first, "status")[1]
    assert "node 5 runs at 127.0.0.1:" in machines.refusal(5)
    with second.client() as client:
        assert [node["node"] for node in client.ok("ECLUSTER", "NODES")] == [0, 5]
    assert has_the_event(second)

    second.stop()
    second.config = {key: second.config[key] for key in ("network.cluster_address", "replication.stale_after_ms")}
    second.start()  # all else is in its directory
    wait_for("it is ready", lambda: second.status()["ready"], every=0.05)
    first.kill()
    wait_for("it misses the first", lambda: str(second.status()).count("backup_by_ns': 0") == 2, every=0.05)
    assert "may lack its last events" in second.cli("backup", str(tmp_path / "backups"), "-d", second.dir).stderr
    alone = machines.start({"bucket.count": 2}, wait=None)
    machines.nodes.append(alone)
    alone.cli("restore", str(next((tmp_path / "backups").glob("2*"))), "-d", alone.dir)
    assert "nodes" not in meta_of(alone)
    assert has_the_event(alone.start())
    second.stop()
    assert second.verify()[0]


@pytest.mark.slow
def test_a_script_adds_a_node_keeps_it_and_removes_it(machines: GrowingCluster) -> None:
    first = machines.first

    def said(*words: str) -> list[Any]:
        status, text = cluster(first, *words, "--json")
        assert status == 0, text
        return [json.loads(line) for line in text.splitlines()]

    secret = os.path.join(first.dir, "secret")
    assert said("add") == [{"index": 1, "peers": machines.address, "cluster_name": "the shop", "secret_file": secret,
                            "shared_settings": []}]
    for index in 1, 2, 3:
        machines.make(index).start(wait=False)
        wait_for("it is listed", lambda: len(meta_of(first)["nodes"]) == len(machines.nodes), every=0.05)
    assert said("keep", "2") == [{"node": 2, "kept": True}]
    *before, last = said("remove", "2")
    assert last == {"node": 2, "moving_copies": 0, "waiting_copies": 0, "empty": True}
    assert all(not line["empty"] and line["node"] == 2 for line in before)
    assert has_the_event(first)


@pytest.mark.slow
def test_a_netd_that_has_heard_nobody_calls_no_node_empty(machines: GrowingCluster) -> None:
    """A restarted netd knows nothing of the stopped nodes' replicas, so `cluster remove` must wait for them."""
    first = machines.first
    assert cluster(first, "add")[0] == 0
    others = [machines.make(index).start() for index in (1, 2, 3)]
    wait_for("a copy is on node 2", lambda: any(Path(others[1].dir).glob("buckets/*")), every=0.05)
    for node in others:
        node.kill()
    first.wait_child_replaced("netd", first.kill_child("netd"))
    wait_for("netd answers", lambda: cluster(first, "keep", "2")[0] == 0, every=0.05)
    words = [first.binary, "cluster", "remove", "2", "-d", first.dir]
    with subprocess.Popen(
        words, env=first.environment(), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ) as remove:
        assert remove.stdout is not None
        try:
            assert "node 2 may still be needed: neither it nor node" in remove.stdout.readline()
            for node in others[1], others[0], others[2]:
                node.start(wait=False)
            assert "node 2 holds nothing any more" in remove.communicate(timeout=DEADLINE_S)[0]
        finally:
            remove.kill()
    assert remove.returncode == 0
    assert has_the_event(first)
