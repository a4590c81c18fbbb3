"""Tests the cleanup after a bug of 0.4.0, whose compaction leaves trimmed content in sorted runs, the merged copies of
sealed segments. Today's version must rebuild such runs at its first start only, and again after a downgrade. Each event
has a mark, a numbered string for which the files are searched.

`python3 tests/upgrade/leftovers.py BUILD PORT`, with tests/ in PYTHONPATH and a build of 0.4.0, records the store.

A segment is one file of the log, a trim removes a stream's oldest events, and compaction rewrites segments without
them. In the recorded store, 0.4.0 has trimmed and compacted the first 40 of 500 streams."""

import os
import sys
import tarfile
import tempfile
from pathlib import Path

from released import Release
from support.marks import on_disk, send
from support.node import Node, wait_for
from support.report import Result

STORE = Path(__file__).parent / "leftovers" / "trimmed-in-runs.tar.xz"
CONFIG = {"bucket.count": 1, "segment.size_bytes": 128 << 10, "segment.compression": False, "deletion.streams": "*",
          "deletion.within_ms": 1000}
MARKS = 500  # each is the one event of its stream; a segment has about 40


def in_log(node: Node) -> set[int]:
    return {mark for path in Path(node.dir).glob("buckets/00000/segments/0*") for mark in on_disk(str(path))}


def in_runs_only(node: Node) -> set[int]:
    return on_disk(os.path.join(node.dir, "buckets/00000/segments/runs")) - in_log(node)


def wait_merged(node: Node) -> None:
    wait_for("runs", lambda: node.total("runs") and not node.is_merging(), every=0.05)


def compact(node: Node, marks: range) -> None:
    """Trims the streams of these marks, and waits until the log has lost the one in the middle."""
    with node.client() as client:
        send(client, [("XTRIM", f"session-{mark}", "MAXLEN", 0) for mark in marks])
    wait_for("compaction", lambda: marks[len(marks) // 2] not in in_log(node), every=0.2)


def record(build: str, port: int) -> None:
    with tempfile.TemporaryDirectory() as base, Node(f"{base}/data", port, CONFIG, build) as node:
        with node.client() as client:
            send(client, [("XADD", f"session-{mark}", "*", "payload", f"<mark {mark}>" + "." * 3000)
                          for mark in range(MARKS)])
        wait_merged(node)
        compact(node, range(40))
        node.stop()
        assert in_runs_only(node)
        STORE.parent.mkdir(exist_ok=True)
        with tarfile.open(STORE, "w:xz") as file:
            file.add(node.dir, "data", filter=lambda info: None if info.name in {"data/run", "data/figures"} else info)


def unpacked(base: str, build: str, port: int) -> Node:
    with tarfile.open(STORE) as file:
        file.extractall(base)
    return Node(os.path.join(base, "data"), port, CONFIG, build, wait=None)


def start_clean(node: Node, build: str, rebuilds: bool, result: Result) -> None:
    """Starts this build, and waits until the runs have no mark that the log lacks. `rebuilds` says whether the node
    must log that it has found outdated runs."""
    node.build = build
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
        start_clean(node, build, True, result)
        node.kill()
        start_clean(node, build, False, result)


def downgrade(release: Release, build: str, port: int, result: Result) -> None:
    with tempfile.TemporaryDirectory(prefix="sierradb-leftovers-") as base, unpacked(base, build, port) as node:
        start_clean(node, build, True, result)
        compact(node, range(40, 100))
        node.stop()
        start_clean(node, release.build(), False, result)
        compact(node, range(100, 160))
        node.kill()
        result.expect(bool(in_runs_only(node)), f"{release.version} has left content in the runs again")
        start_clean(node, build, True, result)
        node.stop()
        start_clean(node, build, False, result)


if __name__ == "__main__":
    record(sys.argv[1], int(sys.argv[2]))
