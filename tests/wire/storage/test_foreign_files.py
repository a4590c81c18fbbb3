"""Files that are well-formed, but belong to another store, or seem to. tests/losses tries many more."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest
from support.cluster import three_nodes
from support.node import Node, Start, StartError
from support.resp import Error

CONFIG = {"bucket.count": 1, "segment.size_bytes": "128KiB", "segment.compression": False, "runs.content": "none"}
EVENTS = 60

pytestmark = pytest.mark.slow


def fill(node: Node, mark: str) -> None:
    with node.start().client() as client:
        for _ in range(EVENTS):
            client.ok("XADD", "s", "*", "event_name", "E", "payload", mark * 10000)
    node.stop()


@pytest.mark.parametrize("with_indexes", [False, True])
def test_a_segment_of_a_diverged_copy_is_not_served(start: Start, with_indexes: bool) -> None:
    """The copy has the same cluster id, so all checksums are right. Only the hash chain differs."""
    ours, theirs = start(CONFIG), start(CONFIG, wait=None)
    ours.stop()
    shutil.copytree(ours.dir, theirs.dir, ignore=shutil.ignore_patterns("run"))
    fill(ours, "o")
    fill(theirs, "t")
    source, target = (Path(node.segments()[0][2]) for node in (theirs, ours))
    for path in source.parent.iterdir() if with_indexes else [source]:
        shutil.copy(path, target.parent)
    assert not ours.verify()[0]

    with ours.start().client() as client:
        replies = client.pipeline(("ESCAN", "s", at, at, "FIELDS", 1, "payload") for at in range(EVENTS))
    seen = [reply.code if isinstance(reply, Error) else reply["events"][0][0][:1].decode() for reply in replies]
    assert set(seen) == {"o", "READERR"} and seen[-1] == "o"
    assert ours.status()["problems"]


@pytest.mark.parametrize("change", [{"cluster_id": "80363acb-fce9-4acd-9b71-825bf6e2e2e9"},
                                    {"partition": {"count": 33}}, {"node": {"count": 1, "index": 2}}])
def test_a_rescue_gets_past_a_meta_json_that_contradicts_the_logs(start: Start, tmp_path: Path, change: dict) -> None:
    node, rescued = start(CONFIG, wait=None), start(CONFIG, wait=None)
    fill(node, "o")
    meta = Path(node.dir, "meta.json")
    meta.write_text(json.dumps(json.loads(meta.read_text()) | change))

    done = node.cli("backup", str(tmp_path), "-d", node.dir, "--offline", check=False)
    assert "meta.json contradicts the logs" in done.stderr
    rescued.cli("restore", *map(str, tmp_path.glob("2*")), "-d", rescued.dir)
    with rescued.start().client() as client:
        assert client.ok("XLEN", "s") == EVENTS


def test_a_corrupt_list_of_nodes_does_not_spread(tmp_path: Path, next_port: Callable[[], int]) -> None:
    """The others would learn that node 0 has another data directory, and refuse it."""
    with three_nodes(tmp_path, next_port) as cluster:
        cluster.start()
        node = cluster.nodes[1]
        node.stop()
        path = Path(node.dir, "meta.json")
        meta = json.loads(path.read_text())
        meta["nodes"][0]["directory"] ^= 1
        path.write_text(json.dumps(meta))
        with pytest.raises(StartError, match=r"meta\.json: nodes: entry 0 is corrupt"):
            node.start()
        assert not node.verify()[0]
