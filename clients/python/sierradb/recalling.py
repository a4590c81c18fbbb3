"""Finds the events of a command's transaction again, from the position of one of them.

A position is a place in the global order, and roughly a time in nanoseconds. The event at that position gives the
transaction's id and its number of events. The command's scope, a stream that it appends to, is read backwards first. If
that doesn't yield them all, `$all` is read in both directions, as far as DISTANCE_MAX. The result is either the whole
transaction or a LookupError.

A row begins with the event's version and position, and ends with the transaction's id and number of events. ESCAN reads
from its start towards the end "+" or "-", and for `$all` returns `next`, the position at which to continue."""

from collections.abc import Iterable
from typing import Any

from .effects import Operation
from .model import FIELDS, Event, Word
from .nodes import as_map
from .session import Session

PAGE_EVENTS = 100
# A transaction's events of one partition key lie within this many positions, unless there are more than this number
# divided by the store's number of shards.
RUN_MAX = 4096
# Its events of other keys are searched within this many nanoseconds, in both directions.
DISTANCE_MAX = 60 * 10**9
COLUMNS = ("FIELDS", len(FIELDS) + 3, *FIELDS, "due", "transaction_id", "transaction_events")


class Search:
    """Collects the rows of the transaction that has an event at the position."""

    def __init__(self, position: int) -> None:
        self._position = position
        self._anchor: list[Any] | None = None
        self._rows: dict[int, list[Any]] = {}

    def add(self, rows: Iterable[list[Any]]) -> None:
        """Keeps the transaction's rows. Until the event at the position has come, it keeps all rows near it."""
        by_position = self._rows | {int(row[1]): row for row in rows}
        anchor = self._anchor = by_position.get(self._position)
        self._rows = {
            position: row
            for position, row in by_position.items()
            if (row[-2] == anchor[-2] if anchor else abs(position - self._position) < RUN_MAX)
        }

    def is_lost(self) -> bool:
        """Tells whether the event at the position hasn't come."""
        return self._anchor is None

    def events(self) -> list[Event] | None:
        """Returns the transaction's events in order, or None until all have come."""
        if self._anchor is None or len(self._rows) < (self._anchor[-1] or 0):
            return None
        return [Event(row[:-2]) for _, row in sorted(self._rows.items())]


def events_of(session: Session, position: int, scope: str) -> Operation[list[Event]]:
    """Returns all events of the transaction that has an event at this position."""
    if not position:
        raise ValueError("only a command that has stored events, now or before with the same scope, can return them")
    search, start = Search(position), "+"
    while True:
        page = yield from scan(session, scope, start, "-")
        search.add(rows := page[b"events"])
        if not (page[b"has_more"] and rows) or int(rows[-1][1]) < position - RUN_MAX or search.events():
            break
        start = str(rows[-1][0] - 1)
    return search.events() or (yield from search_all(session, search, position))


def search_all(session: Session, search: Search, position: int) -> Operation[list[Event]]:
    """Reads `$all` away from the position, forwards and backwards in turn."""
    starts = {"+": position, "-": position - 1}
    while starts:
        for end, start in list(starts.items()):
            page = yield from scan(session, "$all", start, end)
            search.add(page[b"events"])
            if events := search.events():
                return events
            starts[end] = int(page[b"next"] or 0)
            if not page[b"has_more"] or abs(starts[end] - position) > DISTANCE_MAX or search.is_lost():
                del starts[end]
    raise LookupError(f"some events of the command at position {position} are no longer stored")


def scan(session: Session, source: str, start: Word, end: str) -> Operation[dict[bytes, Any]]:
    """Reads one page."""
    words = "ESCAN", source, start, end, "COUNT", PAGE_EVENTS, *COLUMNS
    return as_map((yield from session.ask(*words, stream=source, deadline=session.deadline())))
