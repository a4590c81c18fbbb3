"""Runs `sierradb backup`, and `sierradb restore` from a backup or an archive."""

import json
from pathlib import Path
from typing import Any

from support.node import Node, Start
from support.ordered import Stored, read_all

SMALL_SEGMENTS = {"segment.size_bytes": 131072, "segment.compression": False}
ERASABLE = SMALL_SEGMENTS | {"deletion.streams": "*"}


def backup(node: Node, target: Path, *args: str, rate: str = "0") -> dict[str, Any]:
    return json.loads(node.cli("backup", str(target), "-d", node.dir, "--json", "--rate", rate, *args).stdout)


def restore(start: Start, *args: object, config: dict[str, Any] = SMALL_SEGMENTS) -> tuple[Node, str]:
    """Restores into a new node. Returns the node, which isn't started yet, and the command's output."""
    node = start(config, wait=None)
    done = node.cli("restore", *map(str, args), "-d", node.dir)
    return node, done.stdout + done.stderr


def refused_restore(node: Node, folder: Path, *args: object) -> tuple[int, str]:
    done = node.cli("restore", *map(str, args), "-d", str(folder / "refused"), check=False)
    assert not list(folder.glob("refused/*"))
    return done.returncode, done.stderr


def restored_events(start: Start, *args: object, config: dict[str, Any] = SMALL_SEGMENTS) -> list[Stored]:
    """Restores a new node with these arguments, and returns all its events."""
    with restore(start, *args, config=config)[0].start() as node, node.client() as client:
        return read_all(client)
