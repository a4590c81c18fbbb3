"""Erasure, and waiting until its content has left all disks."""

import json
import time
from collections import defaultdict
from collections.abc import Iterable

from .effects import Operation, Sleep
from .nodes import as_map
from .reading import PAGE_EVENTS, Cursor
from .session import Session

POLL_S_MIN, POLL_S_MAX = 0.05, 10.0


def erase(session: Session, stream: str, versions: Iterable[int] | None) -> Operation[None]:
    """Both commands can be repeated."""
    if versions is None:
        yield from session.ask("DEL", stream, stream=stream, writes=True)
    entries = [f"{version}-1" for version in versions or ()]
    for at in range(0, len(entries), PAGE_EVENTS):
        yield from session.ask("XDEL", stream, *entries[at : at + PAGE_EVENTS], stream=stream, writes=True)


def erase_tag(session: Session, tag: str) -> Operation[list[str]]:
    """Returns the streams that had such events."""
    streams: set[str] = set()
    cursor = Cursor(f"$tag-{tag}")
    while cursor.has_more:
        found = defaultdict(list)
        for event in (yield from cursor.page(session)):
            found[event.stream].append(event.version)
        for stream, versions in found.items():
            yield from erase(session, stream, versions)
        streams |= found.keys()
    return sorted(streams)


def wait_until_gone(session: Session, streams: Iterable[str], timeout_s: float | None) -> Operation[bool]:
    """For the last deletion in each one's partition, which includes the earlier ones."""
    until = time.monotonic() + (timeout_s if timeout_s is not None else float("inf"))
    wanted: dict[int, tuple[str, int]] = {}
    for stream in streams:
        partition = as_map((yield from session.ask("EERASED", stream)))[b"partition"]
        if partition not in wanted:
            wanted[partition] = stream, (yield from last_erasure(session, partition))
    pause_s = POLL_S_MIN
    for stream, entry in wanted.values():
        while as_map((yield from session.ask("EERASED", stream)))[b"entry"] < entry:
            if time.monotonic() >= until:
                return False
            yield Sleep(max(min(pause_s, until - time.monotonic()), 0))
            pause_s = min(1.5 * pause_s, POLL_S_MAX)
    return True


def last_erasure(session: Session, partition: int) -> Operation[int]:
    """Its entry in the bucket's log, or 0. Trims have no deadline, so they are skipped."""
    end: bytes | str = "+"
    while entries := (yield from session.ask("XREVRANGE", f"$deletions-{partition}", end, "-", "COUNT", 100)):
        for _, flat in entries:
            record = as_map(flat)
            if record[b"event_name"] in (b"Erased", b"Deleted"):
                return int(json.loads(record[b"metadata"])["entry"])
        end = b"(" + entries[-1][0]
    return 0
