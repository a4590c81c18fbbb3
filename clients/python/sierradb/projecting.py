"""Reads the batches of a projection, and the events of a stream that is followed.

Both poll with ESCAN from the point that the last reply reached, and let the server block when they have caught up. That
point moves only with a reply, so a request that fails is repeated without skipping an event. While they follow, they
log an outage and try again until they are stopped.

A projection reads many streams in their global order, together with the erasures that the server's deletion log
records. Its checkpoint is a position in that order. A full checkpoint adds the id of the store's history, by which the
server notices a restore.

An erasure removes events' content for good, so a read model must drop what it took from them. The methods that
communicate are generators, whose driver does the I/O. A loop's `goes_on` turns False when the caller or the client
stops it."""

import json
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Any

from .effects import Operation, Sleep
from .errors import UnavailableError
from .filters import Filter
from .keys import bare_name
from .loops import Stop
from .model import Batch, Erasure, Event, Forgetting, Word
from .nodes import as_map
from .opening import open_events
from .personal import is_subject
from .reading import ALL_FIELDS, BLOCK_MS, ORDERED_PREFIXES, PAGE_EVENTS, STREAM_FIELDS, is_ordered, logger
from .session import Session
from .subjects import PREFIX

NOW = "now"
KEYS = "$ce-sealkey"


@dataclass(frozen=True, slots=True)
class ProjectOptions:
    """The keyword arguments of Client.project.

    Without `follow`, the projection ends once it has caught up. Under a `name`, the server reports its lag. With
    `whole_transactions`, the server ends pages between transactions where it can."""

    follow: bool
    erasures: bool
    name: str | None
    whole_transactions: bool
    stop: Stop | None
    types: Iterable[str] = ()
    tags: Iterable[str] = ()
    match: Iterable[str] = ()


def check_key(key: str) -> None:
    """Refuses a key that doesn't span streams, and a list of keys."""
    if not isinstance(key, str):
        raise TypeError(
            f"a projection reads one key, not a {type(key).__name__}. For several categories or types, read $all "
            'with a filter, such as match=["order-*", "invoice-*"] or types=["Placed", "Paid"]'
        )
    if key in ORDERED_PREFIXES:
        raise ValueError(f"the key {key!r} lacks a name after its hyphen. To read all events, use $all")
    if not is_ordered(key):
        raise ValueError(f"a projection reads $all, $ce-NAME, $et-TYPE or $tag-TAG, not {key!r}")


def items_of(rows: list[Event], key: str, conditions: Filter, *, erasures: bool = True) -> list[Event | Erasure]:
    """Replaces records of the deletion log by erasures, except those of streams that the key or the filter rules out.

    Column 8 of a row is the stream's name."""
    items: list[Event | Erasure] = []
    for row in rows:
        if row._row[8] != b"$deletions":  # `stream` would derive a partition key
            items.append(row)
        elif erasures:
            in_key = (erasure for erasure in erasures_in(row) if may_have(key, erasure.stream))
            items += (erasure for erasure in in_key if conditions.may_have(erasure.stream))
    return items


def may_have(key: str, stream: str) -> bool:
    """Tells whether a projection of `key` may have had events of this stream.

    Only a category `$ce-NAME`, the streams that begin with NAME and a - or :, can be ruled out, because nothing tells
    the type or the tags that an erased event had."""
    category = key.removeprefix("$ce-")
    return category == key or bare_name(stream).startswith((category + "-", category + ":"))


def erasures_in(record: Event) -> Iterator[Erasure]:
    """Yields the erasures that one event of the deletion log records. A trim erases nothing.

    For each stream, the record has the `erased` versions, or `erased_below` if all below that version are erased."""
    if record.type in ("Erased", "Deleted"):
        for done in json.loads(record.metadata)["streams"]:
            if done.get("erased_below"):
                yield Erasure(done["stream"], range(done["erased_below"]), record.position)
            if done.get("erased"):
                yield Erasure(done["stream"], done["erased"], record.position)


def forgettings_in(rows: list[Event]) -> list[Forgetting]:
    """Returns the subjects whose keys these rows erase, each once."""
    found: dict[str, Forgetting] = {}
    for erasure in (erasure for row in rows if row._row[8] == b"$deletions" for erasure in erasures_in(row)):
        subject = erasure.stream.removeprefix(PREFIX)
        if subject != erasure.stream and is_subject(subject) and 0 in erasure.versions:
            found.setdefault(subject, Forgetting(subject, erasure.position))
    return list(found.values())


def lacks_keys(key: str) -> bool:
    """Tells whether the deletion log of this ordered key leaves out the streams of subjects' keys."""
    return key.startswith("$ce-") and key != KEYS


def forgettings_of(
    session: Session, key: str, rows: list[Event], after: str, checkpoint: str, **how: Any
) -> Operation[list[Forgetting]]:
    """Returns the subjects that were forgotten between two checkpoints. `rows` is the page, with its DELETIONS.

    A category needs a second read. Its filter matches no event, so only records of the deletion log come."""
    if not lacks_keys(key):
        return forgettings_in(rows)
    records, end, has_more = list[Event](), position_of(checkpoint), True
    while has_more and position_of(after) < end:
        words = "ESCAN", KEYS, "-", end, "AFTER", after, "DELETIONS", "COUNT", PAGE_EVENTS, "EVENT", 1, "Deleted"
        how["deadline"] = session.deadline()
        reply = as_map((yield from session.ask(*words, *ALL_FIELDS, **how)))
        records += map(Event, reply[b"events"])
        after, has_more = reply[b"checkpoint"].decode(), reply[b"has_more"]
    return forgettings_in(records)


def position_of(checkpoint: str) -> int:
    """Returns a checkpoint's position. A full checkpoint is a position, an @, and the id of a history."""
    return int(checkpoint.partition("@")[0])


def wait_out(error: Exception, who: str, goes_on: Callable[[], bool]) -> Operation[None]:
    """Logs an outage and pauses, unless the loop has been stopped."""
    if goes_on():
        logger.warning("%s waits: %s", who, error)
        yield Sleep(BLOCK_MS / 1000)


class Subscription:
    """Reads one stream's events as they come."""

    def __init__(self, session: Session, stream: str, after: int | None, stop: Stop | None) -> None:
        if stream.startswith("$"):
            raise ValueError(f"only a stream can be followed: use `project` for {stream}")
        self._session, self._stream, self._next = session, stream, 0 if after is None else after + 1
        self.loop = session.loops.begin(stop, follows=True)

    def next_page(self) -> Operation[list[Event]]:
        """Returns the next events, and waits through any outage. The page is empty only after a stop."""
        stream, goes_on = self._stream, self.loop.goes_on
        words = "ESCAN", stream, self._next, "+", "COUNT", PAGE_EVENTS, "BLOCK", BLOCK_MS, *STREAM_FIELDS
        while goes_on():
            try:
                reply = yield from self._session.ask(*words, stream=stream, is_pooled=False, retries=goes_on)
                events = [Event(row, stream) for row in as_map(reply)[b"events"]]
                yield from open_events(self._session, events, retries=goes_on)
            except UnavailableError as error:
                yield from wait_out(error, f"the subscription to {stream}", goes_on)
                continue
            if events:
                self._next = events[-1].version + 1
                return events
        return []


class Projection:
    """Reads a projection's batches. It keeps the full checkpoint, even if the caller stores only the position."""

    def __init__(self, session: Session, key: str, after: int | str, options: ProjectOptions) -> None:
        check_key(key)
        self._filter = Filter(key, options.types, options.tags, options.match)
        self._key, self._after, self._checkpoint, self._options = key, after, str(after or 0), options
        if after != NOW and not self._checkpoint.partition("@")[0].isdecimal():
            raise ValueError(f'expected a batch\'s full_checkpoint, "0" for the start, or "now", not {after!r:.100}')
        self._session, self.loop = session, session.loops.begin(options.stop, follows=options.follow)
        self._goes_on = self.loop.goes_on
        self._is_caught_up = False

    def next_batch(self) -> Operation[Batch | None]:
        """Returns the next batch, or None at the end. A projection that follows outlasts any outage."""
        while self._goes_on() and (self._options.follow or not self._is_caught_up):
            try:
                if self._checkpoint == NOW:
                    self._checkpoint = (yield from self._session.ask("EPOSITION", retries=self._goes_on)).decode()
                batch = yield from self._read(PAGE_EVENTS, *(("BLOCK", BLOCK_MS) if self._is_caught_up else ()))
            except UnavailableError as error:
                if not self._options.follow and self._goes_on():
                    raise
                yield from wait_out(error, f"the projection of {self._key}", self._goes_on)
                continue
            # A batch without items is returned too if its position has moved, or its `is_caught_up` has changed.
            is_news = (batch.checkpoint, batch.is_caught_up) != (position_of(self._checkpoint), self._is_caught_up)
            self._checkpoint, self._is_caught_up = batch.full_checkpoint, batch.is_caught_up
            if is_news:
                batch.after = self._after
                self._after = batch.full_checkpoint if isinstance(self._after, str) else batch.checkpoint
                return batch
        if self._options.name and self._goes_on():
            yield from self._read(0)  # tells the server that the last batch is done
        return None

    def _read(self, count: int, *block: Word) -> Operation[Batch]:
        """Reads one page."""
        session, options, after = self._session, self._options, self._checkpoint
        forgets = session.secrets is not None
        words: list[Word] = ["ESCAN", self._key, "-", "+", "AFTER", after, "COUNT", count, *block]
        words += *self._filter.words, *ALL_FIELDS
        words += ["DELETIONS"] * (options.erasures or (forgets and not lacks_keys(self._key)))
        words += ["WHOLE"] * options.whole_transactions
        words += ("READER", options.name) if options.name else ()
        deadline = None if block else session.deadline()
        page = as_map((yield from session.ask(*words, deadline=deadline, is_pooled=not block, retries=self._goes_on)))
        rows, end, forgotten = list(map(Event, page[b"events"])), page[b"checkpoint"].decode(), list[Forgetting]()
        if forgets:
            forgotten = yield from forgettings_of(session, self._key, rows, after, end, retries=self._goes_on)
            yield from open_events(session, rows, retries=self._goes_on)
        items = items_of(rows, self._key, self._filter, erasures=options.erasures)
        batch = Batch(items, position_of(end), not page[b"has_more"])
        batch.full_checkpoint, batch.forgotten = end, [one.subject for one in forgotten]
        return batch
