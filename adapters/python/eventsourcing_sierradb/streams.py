"""Appends to and reads the recorders' streams, whose events carry ascending numbers.

A number is an aggregate's version, or the id of a processed notification. Numbers start anywhere and can have gaps, so
they are stored in the metadata. A `version` in this module is always SierraDB's own, which counts a stream's events
from 0.

An append reads the end of each stream, checks that the new numbers are higher, and stores the events with those ends as
expected versions. A concurrent append therefore makes it fail. A read finds a number by binary search.

ESCAN reads a range of versions, backwards if it starts at "+" or ends at "-". An erased event keeps its version, but
has the type ERASED and no metadata. EMAPPEND is atomic, and `datastore.execute` raises IntegrityError if an expected
version is wrong. A partition sequence counts the events of all streams in the application's partition."""

import json
from collections.abc import Iterator, Sequence
from itertools import islice, takewhile
from typing import Any, NamedTuple
from uuid import uuid4

from eventsourcing.persistence import DataError, IntegrityError

from ._sierradb.effects import Command
from ._sierradb.nodes import as_map
from .datastore import ERASED, PAGE_EVENTS, Datastore


class NewEvent(NamedTuple):
    stream: str
    number: int
    name: str
    payload: bytes = b""
    text_id: bool = False  # the aggregate's id is a str, not a UUID


class Event(NamedTuple):
    version: int
    number: int
    name: str
    payload: bytes
    text_id: bool


class End(NamedTuple):
    """A stream's last version, and the number of its last event that isn't erased. None means there is none.

    A stream that a deletion has emptied goes on with its `next_version`."""

    version: int | None
    number: int | None
    next_version: int


def parse(stream: str, version: int, name: bytes, metadata: bytes, payload: bytes = b"") -> Event:
    try:
        fields = json.loads(metadata)
        return Event(version, fields["number"], name.decode(), payload, fields.get("text_id", False))
    except (ValueError, KeyError, TypeError) as error:
        raise DataError(f"Version {version} of {stream} was not written by eventsourcing-sierradb") from error


def find_ends(datastore: Datastore, streams: Sequence[str]) -> dict[str, End]:
    """Reads the end of each stream. That takes one round trip, unless a stream ends with an erased event."""
    fields: Command = ["FIELDS", 3, "stream_version", "event_name", "metadata"]
    replies = datastore.execute(*(["ESCAN", stream, "+", "-", "STATE", "COUNT", 1, *fields] for stream in streams))
    ends = {}
    for stream, page in zip(streams, map(as_map, replies), strict=True):
        ends[stream] = End(None, None, page[b"first"])
        for version, name, metadata in page[b"events"]:
            if name == ERASED:
                last = next(Reader(datastore, stream).backwards(version, count=1), None)
            else:
                last = parse(stream, version, name, metadata)
            ends[stream] = End(version, last.number if last else None, version + 1)
    return ends


def append(datastore: Datastore, events: Sequence[NewEvent]) -> range:
    """Stores all events or none by one EMAPPEND, and returns their partition sequences.

    Raises IntegrityError unless each event's number is higher than all before it in its stream.
    """
    if not events:
        return range(0)
    ends = find_ends(datastore, list({event.stream for event in events}))
    # The idempotency key is random. One made of stream and number would make the server drop a new aggregate with a
    # deleted one's id.
    token = uuid4().hex
    command: list[str | bytes | int] = ["EMAPPEND", datastore.partition_key]
    for index, event in enumerate(events):
        version, number, next_version = ends[event.stream]
        if number is not None and event.number <= number:
            raise IntegrityError(f"{event.stream} is already at {number}, so {event.number} can't be recorded")
        metadata = {"number": event.number, "text_id": True} if event.text_id else {"number": event.number}
        command += [event.stream, event.name, "PAYLOAD", event.payload, "METADATA", json.dumps(metadata)]
        command += ["EXPECTED_VERSION", "empty" if version is None else version, "IDEMPOTENCY_KEY", f"{token}-{index}"]
        ends[event.stream] = End(next_version, event.number, next_version + 1)
    reply = as_map(datastore.execute(command)[0])
    return range(reply[b"first_partition_sequence"], reply[b"last_partition_sequence"] + 1)


class Reader:
    """Reads a stream by its events' numbers, and skips erased events."""

    def __init__(self, datastore: Datastore, stream: str) -> None:
        self._datastore = datastore
        self._stream = stream

    def select(self, gt: int | None, lte: int | None, desc: bool, limit: int | None) -> list[Event]:
        if desc:
            return list(islice(self._newest_first(gt, lte, limit), limit))
        if gt is not None and lte is None and limit is None:
            # What follows a snapshot is near the end, so reading from there saves the search for its start.
            return list(self._newest_first(gt, None, None))[::-1]
        start = 0 if gt is None else self._first_above(gt)
        wanted = PAGE_EVENTS if lte is None else lte - (gt or 0) + 1
        events = self.forwards(start, count=max(1, min(wanted, limit or PAGE_EVENTS, PAGE_EVENTS)))
        return list(islice(takewhile(lambda event: lte is None or event.number <= lte, events), limit))

    def forwards(self, start: int, count: int) -> Iterator[Event]:
        """Yields the events from the version `start` on. The first page has up to `count` events."""
        has_more = True
        while has_more:
            rows, has_more = self._page(start, "+", count)
            yield from self._events(rows)
            if rows:
                start, count = rows[-1][0] + 1, min(2 * count, PAGE_EVENTS)

    def backwards(self, start: int | str, count: int, gt: int | None = None) -> Iterator[Event]:
        """Yields the events from `start` back that have numbers above `gt`.

        Numbers ascend, so at most `number - gt - 1` wanted events lie before an event. That bounds the next page."""
        has_more = True
        while has_more:
            rows, has_more = self._page(start, "-", count)
            count = min(2 * count, PAGE_EVENTS)
            for event in self._events(rows):
                if gt is not None and event.number <= gt:
                    return
                yield event
                if gt is not None and (count := event.number - gt - 1) == 0:
                    return
            if rows:
                start = rows[-1][0] - 1

    def _newest_first(self, gt: int | None, lte: int | None, limit: int | None) -> Iterator[Event]:
        start: int | str = "+"
        if lte is not None:
            start = self._first_above(lte) - 1
            if start < 0:
                return iter(())
        return self.backwards(start, count=limit or (PAGE_EVENTS if gt is None else 1), gt=gt)

    def _first_above(self, number: int) -> int:
        """Finds the version from which on all numbers are higher, by a binary search that first assumes no gaps."""
        last = next(self.backwards("+", count=1), None)
        if last is None:
            return 0
        if last.number <= number:
            return last.version + 1
        low, high = 0, last.version
        guess = max(0, last.version - (last.number - number))
        while low < high:
            event = next(self.forwards(guess, count=1), None)
            if event is None or event.number > number:
                high = guess
            elif event.number == number:
                return event.version + 1
            else:
                low = event.version + 1
            guess = (low + high) // 2
        return low

    def _page(self, start: int | str, end: str, count: int) -> tuple[list[Any], bool]:
        fields: Command = ["FIELDS", 4, "stream_version", "event_name", "metadata", "payload"]
        reply = as_map(self._datastore.execute(["ESCAN", self._stream, start, end, "COUNT", count, *fields])[0])
        return reply[b"events"], bool(reply[b"has_more"])

    def _events(self, rows: list[Any]) -> Iterator[Event]:
        return (parse(self._stream, *row) for row in rows if row[1] != ERASED)
