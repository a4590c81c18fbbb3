"""Tests the cleanup after a bug of 0.4.0, whose compaction leaves trimmed content in sorted runs, the merged copies of
sealed segments. Today's version must rebuild such runs, at its first start only.

A segment is one file of the log, a trim removes a stream's oldest events, and compaction rewrites segments without
them. The recorded store has 500 streams `session-N`, each of one event with the mark N, a numbered string for which the
files are searched. 0.4.0 has trimmed and compacted the first 40."""

import os
import tarfile
import tempfile
from pathlib import Path

from support.marks import on_disk
from support.node import Node, wait_for
from support.report import Result

STORE = Path(__file__).parent / "leftovers" / "trimmed-in-runs.tar.xz"
CONFIG = {"bucket.count": 1, "segment.size_bytes": 128 << 10, "segment.compression": False, "deletion.streams": "*",
          "deletion.within_ms": 1000}


def in_log(node: Node) -> set[int]:
    return {mark for path in Path(node.dir).glob("buckets/00000/segments/0*") for mark in on_disk(str(path))}


def in_runs_only(node: Node) -> set[int]:
    return on_disk(os.path.join(node.dir, "buckets/00000/segments/runs")) - in_log(node)


def wait_merged(node: Node) -> None:
    wait_for("runs", lambda: node.total("runs") and not node.is_merging(), every=0.05)


def unpacked(base: str, build: str, port: int) -> Node:
    with tarfile.open(STORE) as file:
        file.extractall(base)
    return Node(os.path.join(base, "data"), port, CONFIG, build, wait=None)


def start_clean(node: Node, rebuilds: bool, result: Result) -> None:
    """Starts the node, and waits until the runs have no mark that the log lacks. `rebuilds` says whether the node
    must log that it has found outdated runs."""
    logged = node.log_text().count("run.outdated") if os.path.exists(node.log_path) else 0
    node.start()
    wait_for("the runs have only what the log has", lambda: not in_runs_only(node), every=0.2)
    wait_merged(node)
    result.expect((node.log_text().count("run.outdated") > logged) == rebuilds, f"runs are rebuilt: {rebuilds}")
    with node.client() as client:
        [(_, fields)] = client.ok("XRANGE", "session-200", "-", "+")
        result.expect(b"<mark 200>" in b"".join(fields), "what isn't trimmed is there")


def upgrade(build: str, port: int, result: Result) -> None:
    with tempfile.TemporaryDirectory(prefix="sierradb-leftovers-") as base, unpacked(base, build, port) as node:
        result.expect(bool(in_runs_only(node)), "the recorded runs have content that the log lacks")
        start_clean(node, True, result)
        node.kill()
        start_clean(node, False, result)
