"""Stores events with marks that can be searched for in files, so that tests see what deleting leaves on a disk. A mark
is the text `<mark N>` in a payload, with a number of its own for each event."""

import json
import os
import re
from collections.abc import Iterable, Sequence

from .node import Node, wait_for
from .resp import Client, Error

MARK = re.compile(rb"<mark (\d+)>")
BATCH = 500


def on_disk(directory: str) -> set[int]:
    """Returns the marks in all files below a directory. A running node may remove or rename files meanwhile."""
    found: set[int] = set()
    for folder, _, names in os.walk(directory):
        for path in (os.path.join(folder, name) for name in names):
            try:
                if os.path.isfile(path):
                    with open(path, "rb") as file:
                        found.update(map(int, MARK.findall(file.read())))
            except FileNotFoundError:
                continue
    return found


def wait_gone(node: Node) -> None:
    """Waits until the node says of each erasure, a command that removes events' content, that this content is on no
    disk. Trims and retention settings aren't waited for. There must be at least one erasure."""

    def is_gone() -> bool:
        lines = node.cli("deletions", "--json", "-d", node.dir, check=False).stdout.splitlines()
        rows = [row for row in map(json.loads, lines) if row["command"].split()[0] not in ("XTRIM", "XCFGSET")]
        return {row["on_disk"] for row in rows} == {"gone"}

    wait_for("the erased events are on no disk", is_gone, every=0.1)


class Marks:
    """Mark n is the event with version n // len(streams) of the stream n % len(streams)."""

    def __init__(self, streams: Sequence[str], count: int) -> None:
        self.streams, self.count = streams, count
        self.erased: set[int] = set()

    def place(self, mark: int) -> tuple[str, str]:
        """Returns the mark's stream and its entry id, which is VERSION-1."""
        return self.streams[mark % len(self.streams)], f"{mark // len(self.streams)}-1"

    def kept(self) -> set[int]:
        return set(range(self.count)) - self.erased

    def append_of(self, mark: int) -> tuple[object, ...]:
        """Returns the idempotent append of a mark. The payload is too short to be compressed."""
        stream, id = self.place(mark)
        return "XADD", stream, "IDMP", "marks", mark, id, "event_name", "Marked", "payload", f"<mark {mark}>" + "." * 80

    def store(self, client: Client) -> None:
        for begin in range(0, self.count, BATCH):
            send(client, [self.append_of(mark) for mark in range(begin, min(begin + BATCH, self.count))])

    def erase(self, client: Client, marks: Iterable[int]) -> None:
        marks = set(marks)
        send(client, [("XDEL", *self.place(mark)) for mark in marks])
        self.erased |= marks

    def shown(self, client: Client) -> set[int]:
        """Returns the marks that readers get, and asserts that each event is there, with its mark or as `$erased`."""
        events = [event for stream in self.streams for event in client.ok("XRANGE", stream, "-", "+")]
        marks = {int(mark) for _, fields in events for mark in MARK.findall(b" ".join(fields))}
        erased = sum(b"$erased" in fields for _, fields in events)
        assert len(marks) + erased == len(events) == self.count, f"{len(marks)} marks, {erased} erased events"
        return marks


def send(client: Client, commands: list[tuple[object, ...]]) -> None:
    """Sends the commands again and again, until all are acknowledged."""
    wait_for("they are acknowledged", lambda: not any(isinstance(r, Error) for r in client.pipeline(commands)))
