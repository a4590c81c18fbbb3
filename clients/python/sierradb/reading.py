"""Reads in pages, and the batches of a projection."""

import json
import logging
from collections.abc import Iterator
from itertools import repeat
from operator import attrgetter
from typing import Any

from .effects import Command, Operation, Sleep
from .errors import UnavailableError
from .keys import EXPLICIT, key_of
from .model import FIELDS, Batch, Erasure, Event, Query, Word
from .nodes import as_map
from .session import Session

PAGE_EVENTS = 1000
# Well below the timeout of a socket. It is also how long `close` may take to end a loop.
BLOCK_MS = 500
ORDERED_PREFIXES = "$ce-", "$et-", "$tag-"
ALL_FIELDS = ("FIELDS", len(FIELDS), *FIELDS)
STREAM_FIELDS = ("FIELDS", 8, *FIELDS[:8])
AT_NODE, LINEARIZABLE = ("ECONSISTENCY", "NODE"), ("ECONSISTENCY", "LINEARIZABLE")
logger = logging.getLogger("sierradb")


def is_ordered(source: str) -> bool:
    """It has events of many streams, in the global order."""
    return source == "$all" or source.startswith(ORDERED_PREFIXES)


class Cursor:
    """A read on its way. `last` is the version or position up to which it has all events; backwards, down to which."""

    def __init__(
        self,
        source: str | Query,
        after: int | None = None,
        *,
        backwards: bool = False,
        limit: int | None = None,
        linearizable: bool = True,
        deadline: float | None = None,
    ) -> None:
        """Without a deadline, each page has its own."""
        if isinstance(source, str) and source.startswith("$") and not is_ordered(source):
            raise ValueError(f"expected a stream, $all, $ce-NAME, $et-TYPE, $tag-TAG or a Query, not {source!r}")
        self.source, self.last, self.backwards, self.left = source, after, backwards, limit
        self._is_linearizable, self._deadline = linearizable, deadline
        self.has_more = limit != 0 and not (backwards and after == 0)

    def page(self, session: Session, *options: Word, end: Word = "+") -> Operation[list[Event]]:
        """May be empty, although more follows."""
        source, count = self.source, min(self.left or PAGE_EVENTS, PAGE_EVENTS)
        step = -1 if self.backwards else 1
        start = ("+" if self.backwards else "-") if self.last is None else self.last + step
        if isinstance(source, Query):
            bound = ("BEFORE", self.last or "+") if self.backwards else ("AFTER", self.last or 0)
            words = str(key_of(source.key)), *bound, "COUNT", count, *ALL_FIELDS, *source.words()
            reply = yield from self._ask(session, ("EQUERY", *words), source.key)
            events = list(map(Event, reply[b"events"]))
            self.last = int(reply[b"position"] or 0)
        elif source[:1] == "$":
            words = source, start, "-" if self.backwards else end, "COUNT", count, *options, *ALL_FIELDS
            reply = yield from self._ask(session, ("ESCAN", *words), None, blocks="BLOCK" in options)
            events = list(map(Event, reply[b"events"]))
            self.last = max(int(reply[b"next"]) - step, 0) if reply[b"next"] else self.last
        else:
            words = source, start, "-" if self.backwards else "+", "COUNT", count, *STREAM_FIELDS
            reply = yield from self._ask(session, ("ESCAN", *words), source)
            events = list(map(Event, reply[b"events"], repeat(source)))
            self.last = events[-1].version if events else self.last
        self.left = None if self.left is None else self.left - len(events)
        self.has_more = bool(reply[b"has_more"]) and self.left != 0
        return events

    def _ask(
        self, session: Session, command: Command, stream: str | None, *, blocks: bool = False
    ) -> Operation[dict[bytes, Any]]:
        deadline = None if blocks else self._deadline or session.deadline()
        if self._is_linearizable:
            [reply] = yield from session.request([command], stream, deadline=deadline, is_pooled=not blocks)
        else:
            _, reply, _ = yield from session.request([AT_NODE, command, LINEARIZABLE], stream, deadline=deadline)
        return as_map(reply)

    def rest(self, session: Session, *options: Word, end: Word = "+") -> Operation[list[Event]]:
        """All pages."""
        events: list[Event] = []
        while self.has_more:
            events += yield from self.page(session, *options, end=end)
        return events


def erasures_in(record: Event) -> Iterator[Erasure]:
    """Of one event of the deletion log. A trim erases nothing."""
    if record.type in ("Erased", "Deleted"):
        for done in json.loads(record.metadata)["streams"]:
            if done.get("erased_below"):
                yield Erasure(done["stream"], range(done["erased_below"]), record.position)
            if done.get("erased"):
                yield Erasure(done["stream"], done["erased"], record.position)


class Projection:
    """Only `$all` has the deletion log. For another key, it is searched over the positions of each page."""

    def __init__(self, session: Session, key: str, after: int, *, follows: bool, erasures: bool) -> None:
        if not is_ordered(key):
            raise ValueError(f"a projection reads $all, $ce-NAME, $et-TYPE or $tag-TAG, not {key!r}")
        self._key, self._checkpoint, self._follows, self._erasures = key, after, follows, erasures
        self._session, self._goes_on = session, session.until_closed(follows=follows)
        self._is_caught_up = False

    def next_batch(self) -> Operation[Batch | None]:
        """None at the end. While it follows, it outlasts any outage."""
        while self._goes_on() and (self._follows or not self._is_caught_up):
            try:
                batch = yield from self._read(self._session)
            except UnavailableError as error:
                if not self._follows:
                    raise
                logger.warning("the projection of %s waits: %s", self._key, error)
                yield Sleep(BLOCK_MS / 1000)
                continue
            if (batch.checkpoint, batch.is_caught_up) != (self._checkpoint, self._is_caught_up):
                batch.after = self._checkpoint
                self._checkpoint, self._is_caught_up = batch.checkpoint, batch.is_caught_up
                return batch
        return None

    def _may_have(self, erasure: Erasure) -> bool:
        """Nothing tells the type or the tags that an erased event had."""
        category, explicit = self._key.removeprefix("$ce-"), EXPLICIT.match(erasure.stream)
        name = erasure.stream[explicit.end() if explicit else 0 :]
        return category == self._key or name.startswith((category + "-", category + ":"))

    def _read(self, session: Session) -> Operation[Batch]:
        cursor = Cursor(self._key, self._checkpoint or None)
        events = yield from cursor.page(session, *(("BLOCK", BLOCK_MS) if self._is_caught_up else ()))
        checkpoint = max(cursor.last or 0, self._checkpoint)
        records = []
        if self._key == "$all":
            records = [event for event in events if event.stream == "$deletions"]
            events = [event for event in events if event.stream != "$deletions"] if records else events
        elif self._erasures and checkpoint > self._checkpoint:
            log = Cursor("$all", self._checkpoint or None)
            records = yield from log.rest(session, "MATCH", "$deletions", end=checkpoint)
        items: list[Event | Erasure] = list(events)
        if self._erasures and records:
            items += (erasure for record in records for erasure in erasures_in(record) if self._may_have(erasure))
            items.sort(key=attrgetter("position"))
        return Batch(items, checkpoint, not cursor.has_more)
