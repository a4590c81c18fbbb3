"""Finds the events of a command's transaction again, from the position of one of them.

A position is a place in the global order, and roughly a time in nanoseconds. The event at that position gives the
transaction's id and its number of events. The command's scope, a stream that it appends to, is read backwards first. If
that doesn't yield them all, `$all` is read in both directions, as far as DISTANCE_MAX. The result is either the whole
transaction or a LookupError.

For a repeated command, the server tells only the position of the event that has recorded it. `repeat_at` searches for
the last one, so that a read model which has reached the repeat's position shows the whole write.

A row begins with the event's version and position, and ends with the transaction's id and number of events. ESCAN reads
from its start towards the end "+" or "-", and for `$all` returns `next`, the position at which to continue."""

import contextlib
import math
from collections.abc import Iterable
from typing import Any

from .deadlines import optional_deadline
from .effects import Operation
from .errors import Error
from .model import FIELDS, Event, Outcome, Versions, Word
from .nodes import as_map
from .opening import open_events
from .reading import logger
from .session import Session

PAGE_EVENTS = 100
# A transaction's events of one partition key lie within this many positions, unless there are more than this number
# divided by the store's number of shards.
RUN_MAX = 4096
# Its events of other keys are searched within this many nanoseconds, in both directions.
DISTANCE_MAX = 60 * 10**9
# A repeat's search reads at most this many pages of the scope, and of `$all` in each direction.
REPEAT_PAGES_MAX = 10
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


def events_of(session: Session, outcome: Outcome, scope: str) -> Operation[list[Event]]:
    """Returns all events of the transaction that a command has stored."""
    recorded_at = outcome.versions.recorded_at if isinstance(outcome.versions, Versions) else None
    position = outcome.position if recorded_at is None else recorded_at
    if not position:
        raise ValueError("only a command that has stored events, now or before with the same scope, can return them")
    events = yield from find(session, position, scope)
    yield from open_events(session, events)
    return events


def repeat_at(session: Session, recorded_at: int, stream: str, deadline: float | None) -> Operation[Outcome]:
    """Returns a repeat's outcome. `stream` is its scope, or else its marker, for which `recorded_at` is 0.

    If the last event can't be found, the outcome gets the store's newest position. The command has taken effect, so
    nothing here makes it fail."""
    versions = Versions()
    versions.position = versions.recorded_at = recorded_at
    with contextlib.suppress(Error, LookupError):
        until = optional_deadline(session, deadline)
        anchor = recorded_at or int((yield from scan(session, stream, "+", "-", until))[b"events"][0][1])
        versions.position = (yield from find(session, anchor, stream, REPEAT_PAGES_MAX, until))[-1].position
        return Outcome([], versions, is_repeat=True)
    try:
        newest = yield from session.ask("EPOSITION", deadline=optional_deadline(session, deadline))
        versions.position = max(int(newest or 0), recorded_at)
    except Error as error:
        logger.warning("the position of a repeated command in %s may lie before its last event: %s", stream, error)
    return Outcome([], versions, is_repeat=True)


def find(
    session: Session, position: int, scope: str, pages_max: float = math.inf, deadline: float | None = None
) -> Operation[list[Event]]:
    """Returns all events of the transaction that has an event at this position."""
    search, start, pages = Search(position), "+", 0
    while (pages := pages + 1) <= pages_max:
        page = yield from scan(session, scope, start, "-", deadline)
        search.add(rows := page[b"events"])
        if not (page[b"has_more"] and rows) or int(rows[-1][1]) < position - RUN_MAX or search.events():
            break
        start = str(rows[-1][0] - 1)
    return search.events() or (yield from search_all(session, search, position, pages_max, deadline))


def search_all(
    session: Session, search: Search, position: int, pages_max: float, deadline: float | None
) -> Operation[list[Event]]:
    """Reads `$all` away from the position, forwards and backwards in turn."""
    starts, pages = {"+": position, "-": position - 1}, 0
    while starts and (pages := pages + 1) <= pages_max:
        for end, start in list(starts.items()):
            page = yield from scan(session, "$all", start, end, deadline)
            search.add(page[b"events"])
            if events := search.events():
                return events
            starts[end] = int(page[b"next"] or 0)
            if not page[b"has_more"] or abs(starts[end] - position) > DISTANCE_MAX or search.is_lost():
                del starts[end]
    raise LookupError(f"some events of the command at position {position} are no longer stored")


def scan(session: Session, source: str, start: Word, end: str, deadline: float | None) -> Operation[dict[bytes, Any]]:
    """Reads one page."""
    words = "ESCAN", source, start, end, "COUNT", PAGE_EVENTS, *COLUMNS
    return as_map((yield from session.ask(*words, stream=source, deadline=deadline or session.deadline())))
