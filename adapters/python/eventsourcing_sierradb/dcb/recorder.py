"""Implements the eventsourcing library's recorder for Dynamic Consistency Boundaries (DCB).

All events of an application are in one stream. A read is a query by types and tags (EQUERY), and also returns a head:
the position up to which it has seen every match. A conditional append is one ECOMMIT, whose guard UNLESS fails if an
event after the condition's position matches.

The library counts positions from 1 without gaps, so its `position` is the stream's version plus 1. EQUERY and UNLESS
take SierraDB's own positions, which this module calls a `cursor`.

ESCAN reads a stream by version. A row of either read begins with the version and the cursor. The hash tag names the
partition key whose streams a query searches. `datastore.execute` repeats a pipeline after a lost reply, so each
commit has an idempotency key (REQUEST)."""

from collections import deque
from collections.abc import Sequence
from typing import Any, NamedTuple, Self
from uuid import uuid4

from eventsourcing.dcb.api import (
    DCBAppendCondition,
    DCBEvent,
    DCBQuery,
    DCBReadResponse,
    DCBRecorder,
    DCBSequencedEvent,
    DCBSubscription,
)
from eventsourcing.persistence import IntegrityError, ProgrammingError

from .._sierradb.effects import Command
from .._sierradb.nodes import as_map
from ..datastore import BLOCK_MS, PAGE_EVENTS, Datastore
from ..recorders import SierraDBRecorder
from .encoding import decode_event, encode_event, encode_query

# The size of the cache of recent heads and their cursors, which saves a conditional append one round trip.
HEADS_MAX = 10_000


class Place(NamedTuple):
    """An event's position and cursor. Both numbers are 0 before the first event."""

    position: int
    cursor: int


class Page(NamedTuple):
    events: list[DCBSequencedEvent]
    last: Place  # of its last event
    cursor: int  # every match up to here has been returned
    has_more: bool


class SierraDBDCBRecorder(SierraDBRecorder, DCBRecorder):
    def __init__(self, datastore: Datastore) -> None:
        super().__init__(datastore)
        self.stream = "dcb" + datastore.hash_tag
        self._cursors: dict[int, int] = {}

    def read(
        self, query: DCBQuery | None = None, *, after: int | None = None, limit: int | None = None
    ) -> DCBReadResponse:
        """The head is the position of the application's last event or, with a limit, of the last one returned."""
        events, head = self._read_all(query, after or 0) if limit is None else self._read_some(query, after or 0, limit)
        if len(self._cursors) >= HEADS_MAX:
            self._cursors.clear()
        self._cursors[head.position] = head.cursor
        return SierraDBDCBReadResponse(events, head.position or None)

    def append(self, events: Sequence[DCBEvent], condition: DCBAppendCondition | None = None) -> int:
        if not events:
            raise ProgrammingError("An append needs at least one event")
        command: list[str | bytes | int] = ["ECOMMIT", "REQUEST", uuid4().hex]
        if condition is not None:
            after = self._cursor_of(condition.after or 0)
            guard: Command = [self.datastore.hash_tag, "AFTER", after, *self._select(condition.fail_if_events_match)]
            command += ["UNLESS", len(guard), *guard]
        for event in events:
            command += ["EVENT", self.stream, *encode_event(event)]
        try:
            [reply] = self.datastore.execute(command)
        except IntegrityError as error:
            raise IntegrityError(condition) from error
        return int(as_map(reply)[b"versions"][-1]) + 1

    def erase(self, query: DCBQuery) -> int:
        """Erases the events that match, and returns their number. Each item needs a tag, so no mistake erases all."""
        if not query.items or not all(item.tags for item in query.items):
            raise ProgrammingError("Each item of a query for erasure needs a tag")
        versions = [found.position - 1 for found in self.read(query)]
        with self.datastore.errors():
            self.datastore.client.erase(self.stream, versions)
        return len(versions)

    def subscribe(self, query: DCBQuery | None = None, *, after: int | None = None) -> DCBSubscription[Self]:
        return SierraDBDCBSubscription(self, query, after)

    def _read_all(self, query: DCBQuery | None, after: int) -> tuple[list[DCBSequencedEvent], Place]:
        first = self._query(query, self._cursor_of(after), PAGE_EVENTS)
        replies = self.datastore.execute(self._last_up_to("+"), first)
        head, page = parse_place(replies[0]), parse_page(replies[1], after)
        events, head = page.events, max(head, page.last)
        # Pipelined reads can run in any order. The query must reach the head, or a condition would miss a match.
        while page.has_more or page.cursor < head.cursor:
            page = self._page(query, after, page.cursor, PAGE_EVENTS)
            events += page.events
            head = max(head, page.last)
        return events, head

    def _read_some(self, query: DCBQuery | None, after: int, limit: int) -> tuple[list[DCBSequencedEvent], Place]:
        events: list[DCBSequencedEvent] = []
        head, cursor, has_more = Place(0, 0), self._cursor_of(after), True
        while has_more and len(events) < limit:
            found, last, cursor, has_more = self._page(query, after, cursor, min(limit - len(events), PAGE_EVENTS))
            events += found
            head = max(head, last)
        return events, head

    def _page(self, query: DCBQuery | None, after: int, cursor: int, count: int, options: Command = ()) -> Page:
        return parse_page(self.datastore.execute(self._query(query, cursor, count, options))[0], after)

    def _cursor_of(self, position: int) -> int:
        """Returns the cursor of the last event up to this position, which may be trimmed or not exist yet."""
        if position <= 0:
            return 0
        if (cursor := self._cursors.get(position)) is not None:
            return cursor
        return parse_place(self.datastore.execute(self._last_up_to(position - 1))[0]).cursor

    def _last_up_to(self, version: int | str) -> Command:
        """Returns the command that reads, backwards, the last event up to this version. "+" is the stream's end."""
        return ["ESCAN", self.stream, version, "-", "COUNT", 1, "FIELDS", 2, "stream_version", "position"]

    def _query(self, query: DCBQuery | None, cursor: int, count: int, options: Command = ()) -> Command:
        command: Command = ["EQUERY", self.datastore.hash_tag, "AFTER", cursor, "COUNT", count, *options]
        fields: Command = ["FIELDS", 6, "stream_version", "position", "event_name", "tags", "metadata", "payload"]
        return [*command, *fields, *self._select(query)]

    def _select(self, query: DCBQuery | None) -> Command:
        """MATCH leaves out the key's other streams, and lets a restricted user run the query."""
        return ["MATCH", self.stream, *encode_query(query)]


class SierraDBDCBReadResponse(DCBReadResponse):
    def __init__(self, events: Sequence[DCBSequencedEvent], head: int | None) -> None:
        self._events = iter(events)
        self._head = head

    @property
    def head(self) -> int | None:
        return self._head

    def __next__(self) -> DCBSequencedEvent:
        return next(self._events)


class SierraDBDCBSubscription(DCBSubscription[Any]):
    """Polls by blocking reads in the caller's thread. They leave no state on the server, so any node can serve them."""

    _recorder: SierraDBDCBRecorder

    def __init__(self, recorder: SierraDBDCBRecorder, query: DCBQuery | None, after: int | None) -> None:
        super().__init__(recorder, query, after)
        self._after = after or 0
        self._cursor = recorder._cursor_of(self._after)
        self._received: deque[DCBSequencedEvent] = deque()

    def __next__(self) -> DCBSequencedEvent:
        while not self._has_been_stopped:
            if self._received:
                return self._received.popleft()
            page = self._recorder._page(self._query, self._after, self._cursor, PAGE_EVENTS, ["BLOCK", BLOCK_MS])
            self._received.extend(page.events)
            self._cursor = page.cursor
        raise StopIteration


def parse_place(reply: list[Any]) -> Place:
    rows = as_map(reply)[b"events"]
    return place_of(rows[0]) if rows else Place(0, 0)


def parse_page(reply: list[Any], after: int) -> Page:
    """Parses a reply of EQUERY, and leaves out the events up to the position `after`.

    The reply has such events if `after` lay beyond the stream's end when its cursor was looked up."""
    fields = as_map(reply)
    rows = [row for row in fields[b"events"] if place_of(row).position > after]
    events = [DCBSequencedEvent(decode_event(*row[2:]), place_of(row).position) for row in rows]
    last = place_of(rows[-1]) if rows else Place(0, 0)
    return Page(events, last, int(fields[b"position"]), bool(fields[b"has_more"]))


def place_of(row: list[Any]) -> Place:
    return Place(row[0] + 1, int(row[1]))
