"""Reads a stream, a query or a source in the global order, page by page.

A Cursor keeps the version or position that it has reached, and asks for each page from there. The server keeps nothing
for it, so any page may be repeated or come from another node. Reads are linearizable unless the caller asks
otherwise.

A version counts a stream's events from 0, and a position is an event's place in the global order. `$all` has all
events, and `$ce-`, `$et-` and `$tag-` those of one category of streams, type or tag. A query selects events among the
streams of one partition key. The methods are generators, whose driver does the I/O."""

import logging
from itertools import repeat
from typing import Any

from .effects import Command, Operation
from .keys import key_of
from .model import FIELDS, Event, Query, Word
from .nodes import as_map
from .opening import open_events
from .session import Session

PAGE_EVENTS = 1000
# How long a read blocks: well below the timeout of a socket. It is also how long `close` may take to end a loop.
BLOCK_MS = 500
ORDERED_PREFIXES = "$ce-", "$et-", "$tag-"
# These options choose a row's columns. The last two of FIELDS name the stream, which a read of one stream knows.
ALL_FIELDS = ("FIELDS", len(FIELDS) + 1, *FIELDS, "due")
STREAM_FIELDS = ("FIELDS", 9, *FIELDS[:8], "due")
AT_NODE, LINEARIZABLE = ("ECONSISTENCY", "NODE"), ("ECONSISTENCY", "LINEARIZABLE")
logger = logging.getLogger("sierradb")


def is_ordered(source: str) -> bool:
    """Tells whether the source has the events of many streams, in the global order."""
    return source == "$all" or source.startswith(ORDERED_PREFIXES)


class Cursor:
    """A read in progress. It has all events up to the version or position `last`, or down to it if backwards."""

    def __init__(
        self,
        source: str | Query,
        after: int | None = None,
        *,
        backwards: bool = False,
        limit: int | None = None,
        linearizable: bool = True,
        deadline: float | None = None,
        with_state: bool = False,
        opens: bool = True,
    ) -> None:
        """Without a `deadline`, each page has its own.

        `with_state` asks for what a commit's guards need: the source's bounds, and a token that detects later erasures.
        The first reply, which has them, is kept as `state`. Unless it `opens` them, personal fields get no keys."""
        if isinstance(source, str) and source.startswith("$") and not is_ordered(source):
            raise ValueError(f"expected a stream, $all, $ce-NAME, $et-TYPE, $tag-TAG or a Query, not {source!r}")
        if isinstance(after, str) and after.isdecimal():  # Replies and JSON have positions as strings.
            after = int(after)
        self.source, self.last, self.backwards, self.left = source, after, backwards, limit
        self._is_linearizable, self._deadline = linearizable, deadline
        self._opens = opens
        self._state_words = () if not with_state else ("STATE",) if linearizable else ("STATE", "CONSISTENCY", "NODE")
        self.state: dict[bytes, Any] = {}
        self.has_more = limit != 0 and not (backwards and after == 0)

    def page(self, session: Session, *options: Word) -> Operation[list[Event]]:
        """Reads the next page, which may be empty although more follows.

        A query's reply has the `position` that it has reached. That of a `$` source has `next`, the first position that
        it hasn't covered. `options` apply only to a `$` source."""
        source, count = self.source, min(self.left or PAGE_EVENTS, PAGE_EVENTS)
        step = -1 if self.backwards else 1
        start = ("+" if self.backwards else "-") if self.last is None else self.last + step
        if isinstance(source, Query):
            bound = ("BEFORE", self.last or "+") if self.backwards else ("AFTER", self.last or 0)
            words = (str(key_of(source.key)), *self._state_words, *bound, "COUNT", count, *ALL_FIELDS, *source.words())
            reply = yield from self._ask(session, ("EQUERY", *words), source.key)
            events = list(map(Event, reply[b"events"]))
            self.last = int(reply[b"position"] or 0)
        elif source[:1] == "$":
            words = (source, start, "-" if self.backwards else "+", "COUNT", count, *options, *ALL_FIELDS)
            reply = yield from self._ask(session, ("ESCAN", *words), None)
            events = list(map(Event, reply[b"events"]))
            self.last = max(int(reply[b"next"]) - step, 0) if reply[b"next"] else self.last
        else:
            words = (source, start, "-" if self.backwards else "+", *self._state_words, "COUNT", count, *STREAM_FIELDS)
            reply = yield from self._ask(session, ("ESCAN", *words), source)
            events = list(map(Event, reply[b"events"], repeat(source)))
            self.last = events[-1].version if events else self.last
        if self._opens and session.secrets is not None:
            yield from open_events(session, events, deadline=self._deadline)
        self.left = None if self.left is None else self.left - len(events)
        self.has_more = bool(reply[b"has_more"]) and self.left != 0
        return events

    def _ask(self, session: Session, command: Command, stream: str | None) -> Operation[dict[bytes, Any]]:
        deadline = self._deadline or session.deadline()
        if self._state_words:  # CONSISTENCY NODE among them allows stale data
            page = as_map((yield from session.ask(*command, stream=stream, deadline=deadline)))
            self.state = self.state or page
            return page
        if self._is_linearizable:
            [reply] = yield from session.request([command], stream, deadline=deadline)
        else:
            # Connections are linearizable by default, so the pipeline switches that off and on again.
            _, reply, _ = yield from session.request([AT_NODE, command, LINEARIZABLE], stream, deadline=deadline)
        return as_map(reply)

    def rest(self, session: Session, *options: Word) -> Operation[list[Event]]:
        """Reads all remaining pages, and returns their events."""
        events: list[Event] = []
        while self.has_more:
            events += yield from self.page(session, *options)
        return events
