"""Helpers for tests that erased events also leave the archive.

`erase_some` archives events with searchable marks, and then erases some of them. `wait_erasure_blocked` waits until
only the archive keeps the erasures from being complete, for a reason that contains the given text."""

from typing import Any

from support.archive import bucket_of, deletions, wait_archived
from support.marks import Marks
from support.node import Node, Start, wait_for
from support.s3 import Server

QUICK_ERASURE = {"deletion.streams": "*", "deletion.within_ms": 200}
PEOPLE = [f"person-{number}" for number in range(8)]


def wait_erasure_blocked(node: Node, text: str) -> None:
    def is_the_reason() -> bool:
        rows = deletions(node)
        assert all(row["on_disk"] == "waits" for row in rows)
        return bool(rows) and all(row["waits_for"] == [] and text in row["archive"] for row in rows)

    wait_for(f"the deletions wait for {text}", is_the_reason, every=0.05)


def erase_some(start: Start, server: Server, config: dict[str, Any], *, keeps_versions: bool) -> tuple[Node, Marks]:
    marks = Marks(PEOPLE, 500)
    if keeps_versions:
        enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        server.ok("PUT", f"/{bucket_of(config)}?versioning=", enabled)
    node = start(config | QUICK_ERASURE | {"archive.undo_ms": 0})
    with node.client() as client:
        marks.store(client)
        wait_archived(node)
        marks.erase(client, range(0, 500, 41))
    return node, marks
