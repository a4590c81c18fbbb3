"""Derived files, which a node makes by itself."""

import json

from .broken import Fault
from .history import World

UNCOVERED_SEGMENTS_MAX = 3


def check_merged(world: World) -> None:
    """Whatever has failed before, sorted runs come to cover the log."""
    store = world.store

    def lagging() -> object:
        for node in store.nodes:
            for process in json.loads(store.operate("status", "--json", node=node))["processes"]:
                if (count := process.get("stats", {}).get("uncovered_segments", 0)) > UNCOVERED_SEGMENTS_MAX:
                    store.let_pass(0.25)
                    return f"{count} segments of {process['name']} on {node.listen}"
        return None

    store.eventually(Fault.NEVER_MERGED, lagging)
