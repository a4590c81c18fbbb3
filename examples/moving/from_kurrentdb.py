#!/usr/bin/env python3
"""Prints the events of KurrentDB (EventStoreDB) as lines for `sierradb append`. They keep their order and times.

    python3 -m venv ~/venv && . ~/venv/bin/activate && pip install kurrentdbclient
    python3 from_kurrentdb.py 'kurrentdb://admin:changeit@127.0.0.1:2113?tls=false' | sierradb append

$all keeps deleted, truncated and expired events until a scavenge. So it is read twice: first to learn what readers of
each stream see, then to print that. Run it again whenever you like: what is stored already is recognised by its id.

The order of $all is kept if the target is a single node: docs/guides/moving.md."""

import json
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from kurrentdbclient import KurrentDBClient, RecordedEvent


@dataclass(slots=True)
class Stream:
    """What decides which of a stream's events its readers see."""

    last: int = -1  # the number of its newest event
    has_tombstone: bool = False
    truncate_before: int = 0  # a soft delete sets it above all numbers
    max_count: int = 0  # 0: no limit
    max_age_s: int = 0  # 0: no limit

    def set_metadata(self, data: bytes) -> None:
        """The newest metadata replaces all earlier ones."""
        metadata = json_object(data) or {}
        numbers = {key: value for key, value in metadata.items() if isinstance(value, int) and value > 0}
        self.truncate_before = numbers.get("$tb", 0)
        self.max_count = numbers.get("$maxCount", 0)
        self.max_age_s = numbers.get("$maxAge", 0)

    def shows(self, event: RecordedEvent, now: float) -> bool:
        """Tells whether readers see the event. One that was written after the first pass is left to the next run."""
        first = max(self.truncate_before, self.last + 1 - self.max_count if self.max_count else 0)
        age_s = now - event.recorded_at.timestamp() if event.recorded_at else 0
        is_expired = 0 < self.max_age_s < age_s
        return first <= event.stream_position <= self.last and not self.has_tombstone and not is_expired


def json_object(data: bytes) -> dict[str, object] | None:
    try:
        value = json.loads(data.decode())
    except ValueError:
        return None
    return value if isinstance(value, dict) else None


def survey(source: KurrentDBClient) -> dict[str, Stream]:
    """The first pass: collects each stream's last number, tombstone and metadata.

    The metadata of the stream `name` is in `$$name`. The client's default filter would hide events by their type."""
    streams: dict[str, Stream] = defaultdict(Stream)
    for event in source.read_all(filter_exclude=[r"\$[^$].*"], filter_by_stream_name=True):
        if event.stream_name.startswith("$$"):
            streams[event.stream_name[2:]].set_metadata(event.data)
        elif event.type == "$streamDeleted":
            streams[event.stream_name].has_tombstone = True
        else:
            streams[event.stream_name].last = event.stream_position
    return streams


def content(key: str, value: bytes) -> dict[str, str]:
    """Returns a line's field for these bytes: `key` if they are UTF-8, or else `key_hex`."""
    try:
        return {key: value.decode()}
    except UnicodeDecodeError:
        return {f"{key}_hex": value.hex()}


def with_id(metadata: bytes, event_id: str) -> bytes:
    """Adds the event's old id to its JSON metadata, since other events' metadata may name that id as their cause."""
    members = json_object(metadata.strip() or b"{}")
    member = b'"event_id":"' + event_id.encode() + b'"'
    if members is None or "event_id" in members:
        return metadata
    if not members:
        return b"{" + member + b"}"
    if next(iter(members)) in ("$type", "$id"):  # some serializers read these only in the first place
        return metadata.strip()[:-1] + b"," + member + b"}"
    return b"{" + member + b"," + metadata.strip()[1:].lstrip()


def lines(source: KurrentDBClient) -> Iterator[dict[str, object]]:
    """Yields a line for each visible event. `sierradb append` stores a line with a known `id` only once, and rejects
    one that wouldn't get its `version`, which counts a stream's events from 0."""
    streams, now = survey(source), time.time()
    whole = set()  # streams that are there from their first event on: their events can say their version
    renumbered = set()
    for event in source.read_all(filter_exclude=[r"\$.*"], filter_by_stream_name=True):
        if not streams[event.stream_name].shows(event, now):
            continue
        if event.stream_position == 0:
            whole.add(event.stream_name)
        line: dict[str, object] = {"stream": event.stream_name, "name": event.type, "id": str(event.id)}
        if event.stream_name in whole:
            line["version"] = event.stream_position
        elif event.stream_name not in renumbered:
            renumbered.add(event.stream_name)
            print(f"# {event.stream_name!r} begins at number {event.stream_position}, and at version 0 in a new "
                  "import: lower its readers' checkpoints by as much", file=sys.stderr)
        if event.recorded_at is not None:
            line["timestamp"] = round(event.recorded_at.timestamp() * 1000)
        yield line | content("payload", event.data) | content("metadata", with_id(event.metadata, str(event.id)))


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit("usage: from_kurrentdb.py kurrentdb://USER:PASSWORD@HOST:PORT")
    with KurrentDBClient(sys.argv[1]) as source:
        for line in lines(source):
            print(json.dumps(line))  # ASCII, whatever the locale's encoding is


if __name__ == "__main__":
    main()
