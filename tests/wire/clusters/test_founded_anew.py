"""The nodes that bootstrapped a bucket lose their disks, after the bucket has moved to other nodes. They restart empty
while those are down, and so bootstrap the bucket a second time. When all meet, the real log must win and stay intact,
and the status must tell the operator how to remove the second one.

A bucket is one Raft group with its log. A replica would quarantine a log that it gives up as `damaged-N`, which must
not happen to the real one. "The list" is the membership list in a node's meta.json."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from support.node import Node, wait_for

QUICK = {"replication.tick_ms": 20, "replication.election_timeout_ms": 200}


def report(node: Node) -> dict[str, Any]:
    done = node.cli("cluster", "status", "--json", "-d", node.dir, check=False)
    return json.loads(done.stdout) if done.returncode == 0 else {"state": "", "problems": []}


def ask(node: Node, *words: object) -> object:
    with node.client() as client:
        return client.cmd(*words)


def append(node: Node, stream: str) -> None:
    def stored() -> bool:
        return node.cli("run", "-d", node.dir, "EAPPEND", stream, "Placed", check=False).returncode == 0

    wait_for("an append is taken", stored, every=0.05)


@pytest.fixture
def grown(start: Callable[..., Node], next_port: Callable[[], int]) -> tuple[list[Node], list[Node]]:
    """Returns nodes 0 and 1, which began the only bucket and are lost with their disks, and 2 to 4, which hold it and
    run."""
    addresses = [f"127.0.0.1:{next_port()}" for _ in range(5)]
    common = QUICK | {"cluster.secret": "4bd1f8c9273a6e50", "bucket.count": 1, "network.peers": ",".join(addresses[:2])}
    nodes = [
        start(common | {"node.index": index, "network.cluster_address": address}, wait=None)
        for index, address in enumerate(addresses)
    ]
    first, later = nodes[:2], nodes[2:]
    for node in first:
        node.start(wait=False)
    append(first[0], "order-17")
    for node in later:
        node.start(wait=False)
    wait_for("all have joined", lambda: all(report(node).get("node_count") == 5 for node in nodes), every=0.05)
    for index in "01":
        later[0].cli("cluster", "remove", index, "-d", later[0].dir)
    for node in first:
        node.kill()
        shutil.rmtree(node.dir)
    return first, later


@pytest.mark.slow
def test_a_log_that_was_founded_anew_stands_still_and_the_real_one_goes_on(
    grown: tuple[list[Node], list[Node]], tmp_path: Path
) -> None:
    first, later = grown
    for node in later:
        node.kill()
    for node in first:
        node.start(wait=False)
    append(first[0], "unaware")  # no running node knows that the bucket exists
    for node in later:
        node.start(wait=False)

    def outcome() -> bool:
        assert not [path for node in later for path in Path(node.dir).glob("buckets/*/damaged-*")]
        return sum("has bootstrapped it again" in text for text in report(later[0])["problems"]) == len(first)

    wait_for("status names both nodes", outcome, every=0.05)
    assert "stop node 1, move buckets/00000 out of its data directory" in str(report(later[0])["problems"])
    for node in first + later:
        node.wait_ready()
        wait_for("it has the real events", lambda n=node: ask(n, "XLEN", "order-17") == 1, every=0.05)
        append(node, "order-18")
        assert ask(node, "XLEN", "unaware") == 0

    for index, node in enumerate(first):
        assert "event=log.founded_anew" in node.log_text()
        wait_for("it has stored the list", lambda n=node: '"nodes"' in Path(n.dir, "meta.json").read_text("utf-8"))
        node.kill()
        shutil.move(Path(node.dir, "buckets", "00000"), tmp_path / str(index))
        node.start(wait=False)
    wait_for("nothing is wrong", lambda: report(later[0])["state"] == "ok", every=0.05)
    assert not [node for node in later if "log.other_history" in node.log_text()]
    first[0].wait_ready()  # The cluster is in order without the removed nodes, which may still be starting.
    wait_for("the events are there", lambda: ask(first[0], "XLEN", "order-17") == 1, every=0.05)
