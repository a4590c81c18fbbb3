"""Finds, dumps and corrupts the files of a node's bucket 0, and waits for its background indexing.

A run is derived from sealed segments, and is sorted by stream. A names file indexes a segment by event type."""

import glob
import json
import os
from pathlib import Path
from typing import Any

from support.node import Node, wait_for

# Without compression, marks can be found in files.
RUNS_CONFIG = {"bucket.count": 1, "segment.size_bytes": 128 << 10, "segment.compression": False,
               "deletion.streams": "*", "deletion.within_ms": 1000}


def flip(path, at, bit):
    """Inverts the bits of the mask `bit` in the byte at this offset."""
    with open(path, "r+b") as file:
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ bit]))


def dump_file(node: Node, path: object) -> list[dict[str, Any]]:
    return [json.loads(line) for line in node.cli("dump", "--json", str(path)).stdout.splitlines()]


def runs_folder(node):
    return Path(node.dir) / "buckets/00000/segments/runs"


def run_files(node):
    return sorted(runs_folder(node).glob("*.run"))


def count_runs(node):
    """A run may have several files, as when a compaction has interrupted its merge. Their names differ at the end."""
    return len({path.stem.rpartition("-")[0] for path in run_files(node)})


def wait_merged(node):
    wait_for("the merges have ended", lambda: node.total("runs") and not node.is_merging(), every=0.05)
    wait_for("their inputs are removed", lambda: count_runs(node) == node.total("runs"), every=0.05)


def names_files(node: Node) -> list[str]:
    return sorted(glob.glob(os.path.join(node.dir, "buckets", "00000", "segments", "*", "name.nidx")))


def wait_names_files(node: Node) -> None:
    indexes = glob.glob(os.path.join(node.dir, "buckets", "00000", "segments", "*", "index.eidx"))
    assert len(indexes) >= 2
    wait_for("all names files", lambda: len(names_files(node)) == len(indexes))
