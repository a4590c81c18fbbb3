"""Tests the settings node.zone and cluster.leader_zone, and what `cluster status` tells an operator who gives a running
cluster's nodes their zones one by one. tests/cluster/scenarios_zones.py has the placement of replicas under load.

A zone is a failure domain, over which a bucket's replicas are spread once all nodes have one. The nodes of
cluster.leader_zone are preferred as leaders. Notes in the status are advice, so it still says "nothing is wrong".
"nodes" in meta.json is the membership list, and `cluster keep` undoes a removal."""

import json
import os
from collections.abc import Callable
from pathlib import Path

import pytest
from support.node import Node, Start, wait_for


def status(node: Node, *words: str) -> str:
    return node.cli("cluster", "status", "-d", node.dir, *words, check=False).stdout


def zones(node: Node) -> list[str]:
    return [each["zone"] for each in json.loads(status(node, "--json") or "{}").get("nodes", [])]


@pytest.mark.parametrize(
    ("key", "zone"), [("node.zone", "eu 1"), ("node.zone", "z" * 64), ("cluster.leader_zone", "zürich")]
)
def test_a_wrong_name_is_refused(start: Start, key: str, zone: str) -> None:
    node = start({key: zone}, wait=None)
    done = node.cli("--check-config", "-d", node.dir, check=False)
    assert done.returncode == 1
    assert f"{key}: expected a zone of 1 to 63 characters from A-Z, a-z, 0-9, '.', '_' and '-'" in done.stderr


def test_a_single_node_only_shows_its_zone_and_an_empty_variable_leaves_the_files(start: Start, tmp_path: Path) -> None:
    file = tmp_path / "sierradb.yaml"
    file.write_text("node: {zone: rack-1}\n", encoding="utf-8")
    node = start({"node.zone": ""}, args=["-c", str(file)])
    with node.client() as client:
        assert client.ok("ECLUSTER", "NODES")[0]["zone"] == b"rack-1"
    assert "nodes" not in json.loads(Path(node.dir, "meta.json").read_text(encoding="utf-8"))


@pytest.mark.slow
def test_a_cluster_grows_into_zones(start: Start, next_port: Callable[[], int]) -> None:
    address = f"127.0.0.1:{next_port()}"
    first = start({"network.cluster_address": address, "bucket.count": 1})

    def join(index: int, zone: str) -> Node:
        config = {
            "node.index": index,
            "node.zone": zone,
            "network.peers": address,
            "network.cluster_address": f"127.0.0.1:{next_port()}",
            "cluster.secret_file": os.path.join(first.dir, "secret"),
        }
        return start(config, wait=False)

    def restart(node: Node, keys: dict[str, str]) -> None:
        node.stop()
        node.config |= keys
        node.start(wait=False)

    def says(*texts: str) -> None:
        wait_for(f"the status says {texts}", lambda: all(text in status(first) for text in texts), every=0.05)

    first.cli("cluster", "add", "-d", first.dir)
    second, third, fourth, gone = (join(index, "") for index in range(1, 5))
    wait_for("all have joined", lambda: zones(first) == [""] * 5, every=0.05)
    says("nothing is wrong")
    assert "ZONE" not in status(first)

    # A removed node needs no zone, and isn't waited for.
    first.cli("cluster", "remove", "4", "-d", first.dir)
    gone.stop()
    restart(first, {"node.zone": "a", "cluster.leader_zone": "b", "cluster.bootstrap": False})
    says("ZONE", "note: nodes 1, 2, 3 have no zone", "note: cluster.leader_zone has no effect", "nothing is wrong")
    restart(second, {"node.zone": "b", "cluster.leader_zone": "b"})
    says("b (preferred)", "note: nodes 2, 3 have no zone", "nothing is wrong")
    for node, zone in (third, "a"), (fourth, "b"):
        restart(node, {"node.zone": zone})
        says(f" {zone} ", "nothing is wrong")
    wait_for("all have a zone", lambda: zones(first) == ["a", "b", "a", "b"], every=0.05)
    says("note: 1 of 1 buckets would lose the quorum if zone", "it takes three zones", "nothing is wrong")

    done = first.cli("cluster", "keep", "4", "-d", first.dir, check=False)
    assert done.returncode == 1 and "first restart node 4 with node.zone" in done.stderr
    restart(gone, {"node.zone": "c"})
    wait_for("it has told its zone", lambda: "c" in zones(first), every=0.05)
    first.cli("cluster", "keep", "4", "-d", first.dir)
    wait_for("no note on zones is left", lambda: "note:" not in status(first), every=0.05)
    says("nothing is wrong")
