"""Unpacks the stores in tests/upgrade/leftovers, in which an earlier release has left a state that today's version
can't create. The test that opens a store says what is in it."""

import json
import tarfile
from pathlib import Path
from typing import Any

from support.node import ROOT, Node


def unpack(name: str, node: Node) -> dict[str, Any]:
    """Gives the store to a node that hasn't started, and puts its archive, if any, into the folder `archive` beside it.
    Returns what the release had replied."""
    folder = Path(node.dir).parent
    with tarfile.open(Path(ROOT, "tests/upgrade/leftovers", f"{name}.tar.xz")) as file:
        file.extractall(folder)
    return json.loads((folder / "facts.json").read_text(encoding="utf-8"))
