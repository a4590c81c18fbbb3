"""Builds logs whose segments a test can tell apart, harms them, and runs the manual's rescue.

The store has two buckets. Even partitions are in bucket 0, which is the log that the tests harm."""

import re
import shutil
from pathlib import Path
from typing import Any

from support import ids
from support.node import Node, Start
from support.resp import Client

from .data_files import flip

PARTITIONS = 4
CONFIG = {
    "bucket.count": 2,
    "partition.count": PARTITIONS,
    "segment.size_bytes": 128 << 10,
    "segment.compression": False,
    "segment.scrub_bytes_per_s": 0,
    "runs.content": "none",
    "deletion.streams": "*",
}


def stream(prefix: str, partition: int = 0) -> str:
    return ids.stream_in_partition(prefix, partition, PARTITIONS)


def add(client: Client, name: str, payload: str = "p", *fields: object) -> str:
    return client.ok("XADD", name, "*", "event_name", "Noted", "payload", payload, *fields).decode()


def roll(node: Node, client: Client) -> None:
    """Begins a new segment in bucket 0, by events of partition 2."""
    count = len(node.segments()[0])
    while len(node.segments()[0]) == count:
        add(client, stream("padding", 2), "." * 20000)


def copy_of(node: Node, start: Start) -> Node:
    """Returns a copy of a stopped node, not started."""
    copy = start(node.config, wait=None)
    shutil.copytree(node.dir, copy.dir, ignore=shutil.ignore_patterns("run"))
    return copy


def find(node: Node, text: str) -> list[tuple[Path, int]]:
    """Returns the file and the offset of each occurrence of the text in bucket 0's log."""
    paths = [Path(path) for path in node.segments()[0]]
    return [(path, found.start()) for path in paths for found in re.finditer(text.encode(), path.read_bytes())]


def corrupt(node: Node, text: str, occurrence: int = 0) -> None:
    flip(*find(node, text)[occurrence], 1)


def rescue(
    node: Node, start: Start, folder: Path, *options: object, config: dict[str, Any] | None = None
) -> tuple[Node, str]:
    """Restores an offline backup of the node, or the one that `folder` already has. Returns the new node, verified and
    not started, and all that `restore` has printed."""
    if not list(folder.glob("2*")):
        node.cli("backup", str(folder), "-d", node.dir, "--offline", "--rate", "0", check=False)
    [made] = folder.glob("2*")
    rescued = start(config or node.config, wait=None)
    done = rescued.cli("restore", str(made), "-d", rescued.dir, *map(str, options))
    is_clean, report = rescued.verify()
    assert is_clean, report
    return rescued, done.stdout + done.stderr


def listed(said: str, heading: str) -> set[str]:
    """Returns the indented lines below each warning that has this text."""
    found = re.findall(rf"{heading}.*\n((?:  .*\n)*)", said)
    return {line.strip() for lines in found for line in lines.splitlines()}
