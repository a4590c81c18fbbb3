"""Defines the values that applications pass to the client and get back: events, queries, results and groups.

A version counts a stream's events from 0. A position is an event's place in the global order of all streams. Streams
with the same partition key are stored together, and can be queried together. A checkpoint is the position up to which a
projection has read. Several classes also encode themselves as words, the arguments of a command.

A key that begins with `$` spans streams: `$et-OrderPlaced` has all events of that type. To erase an event is to remove
its content for good. A command is one call of `decide`, and a repeat is one whose id the server has recorded before,
within the stream that is its scope."""

import io
import json
from collections.abc import Iterable, Sequence
from dataclasses import KW_ONLY, dataclass, fields, replace
from datetime import UTC, datetime, timedelta
from typing import Any, NamedTuple, Self
from uuid import NAMESPACE_URL, uuid5

from .errors import DecodingError
from .forms import MARK, MARK_BYTES, MARKED_ENDINGS, SEALED_VERSION, draft_of
from .forms import to_bytes as to_bytes
from .keys import decode, full_name
from .personal import Personal
from .unsealing import WITHOUT_SECRETS, UnreadableError, Unsealer

type Word = bytes | str | int
# The columns of an event's row in a reply, which Event reads by index. A read of a single stream has only the first
# eight. Either kind of row may end with `due`, which makes its length odd.
FIELDS = (
    "stream_version",
    "position",
    "event_name",
    "payload",
    "metadata",
    "tags",
    "event_id",
    "timestamp",
    "stream_id",
    "partition_key",
)


def join_tags(tags: Iterable[str]) -> str:
    """Joins tags with commas. Refuses a tag that has one, and a bare string, whose letters would become tags."""
    if isinstance(tags, str):
        raise TypeError(f"expected a list of tags, not the string {tags!r}")
    tags = list(tags)
    if wrong := [tag for tag in tags if "," in tag or not tag]:
        raise ValueError(f"a tag must not be empty or have a comma, so encode or hash {wrong[0]!r}")
    return ",".join(tags)


def milliseconds(time: timedelta | datetime) -> int:
    """Returns a duration in milliseconds, or a time in milliseconds since 1970."""
    return round(1000 * (time.total_seconds() if isinstance(time, timedelta) else time.timestamp()))


@dataclass(frozen=True, slots=True)
class NewEvent:
    """An event to append. With `due` it is a schedule: it fires then, unless its stream has a later event."""

    stream: str
    type: str
    payload: Any = None
    _: KW_ONLY
    metadata: Any = None
    tags: Sequence[str] = ()
    due: timedelta | datetime | None = None

    def options(self) -> list[Word]:
        """Returns the event's options as ECOMMIT takes them, after the word "payload"."""
        words: list[Word] = ["payload", to_bytes(self.payload)]
        if self.metadata is not None:
            words += "metadata", to_bytes(self.metadata)
        if self.tags:
            words += "tags", join_tags(self.tags)
        if self.due is not None:
            words += ("delay" if isinstance(self.due, timedelta) else "due", milliseconds(self.due))
        return words


@dataclass(frozen=True, slots=True, eq=False)
class UnwrappedEvent(NewEvent):
    """A new event in which a plain downcast has put values of these subjects. Its commit fails if one is forgotten."""

    subjects: tuple[str, ...] = ()

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, NewEvent):
            return NotImplemented
        return all(getattr(self, one.name) == getattr(other, one.name) for one in fields(NewEvent))

    __hash__ = NewEvent.__hash__

    def __repr__(self) -> str:
        return f"<new {self.type} for {self.stream}, with plain personal values>"


class Event:
    """A stored event. Its fields are decoded when they are asked for."""

    __slots__ = "_row", "_stream", "_unsealer"
    _unsealer: Unsealer  # is set only for an event with personal fields, once its keys are fetched

    def __init__(self, row: Sequence[Any], stream: str | None = None) -> None:
        self._row, self._stream = row, stream

    @classmethod
    def of(cls, event: NewEvent, version: int = 0, position: int = 0) -> Event:
        """Makes an event for tests, as if it had been stored in 1970. Its boxes are only numbers, and need no key."""
        draft = draft_of(event.payload, event.metadata)
        values = [text for _, text in draft.values()]
        payload = draft.sealed([str(number) for number in range(len(values))])
        texts = ("$scheduled" if event.due is not None else event.type, payload, draft.metadata)
        event_id = str(uuid5(NAMESPACE_URL, f"{event.stream}/{version}"))
        due = None if event.due is None else milliseconds(event.due)
        made = Event(
            [version, position, *map(to_bytes, (*texts, join_tags(event.tags), event_id)), 0, due], event.stream
        )
        if values:
            made._unsealer = Unsealer(lambda subject, box: Personal(subject, json.loads(values[int(box)])))
        return made

    @property
    def stream(self) -> str:
        """The stream's name, with its partition key in front if that was given explicitly."""
        return self._stream or full_name(self._row[8], self._row[9])

    @property
    def version(self) -> int:
        """The event's number in its stream, from 0."""
        return int(self._row[0])

    @property
    def position(self) -> int:
        """The event's place in the global order."""
        return int(self._row[1])

    @property
    def type(self) -> str:
        """The event type. It is `$erased` for an erased event, and `$scheduled` for a schedule."""
        # The function `decode` is inlined, because the call would take a twentieth of a replay's time.
        return self._row[2].decode("utf-8", "surrogateescape")  # type: ignore[no-any-return]

    @property
    def payload(self) -> bytes:
        """The payload's bytes, as they are stored."""
        return self._row[3]  # type: ignore[no-any-return]

    @property
    def data(self) -> Any:
        """The payload, parsed as JSON. None if it is empty.

        Each personal field is a Personal. Raises DecodingError if one can't be opened, as without its key."""
        if (metadata := self._row[4]) and metadata.find(MARK_BYTES) >= 0:
            if metadata.endswith(MARKED_ENDINGS):
                return self._unsealed(SEALED_VERSION)
            if MARK in (meta := self.meta):
                return self._unsealed(meta[MARK])
        return json.loads(self._row[3] or "null")

    def _unsealed(self, sealed_version: object) -> Any:
        if type(sealed_version) is int and sealed_version == SEALED_VERSION:
            try:
                return getattr(self, "_unsealer", WITHOUT_SECRETS).data_of(self._row[3])
            except UnreadableError as error:
                reason = str(error)
        else:
            reason = f"it has the {MARK} {sealed_version!r:.20}: upgrade this reader"
        raise DecodingError(self.stream, self.version, self.type, reason)

    @property
    def text(self) -> str:
        """The payload, if it was given as a string."""
        return decode(self._row[3])

    @property
    def fields(self) -> dict[str, bytes]:
        """The fields of an `$entry`, which a Redis client has appended without `event_name`. Otherwise empty."""
        strings = self._entry_strings() if self._row[2] == b"$entry" else []
        return dict(zip(map(decode, strings[::2]), strings[1::2], strict=True))

    def _entry_strings(self) -> list[bytes]:
        """Parses an entry's payload, which is a RESP array of its field names and values."""
        payload, strings = io.BytesIO(self.payload), []
        for _ in range(int(payload.readline()[1:])):
            strings.append(payload.read(int(payload.readline()[1:])))
            payload.readline()
        return strings

    @property
    def metadata(self) -> bytes:
        """The metadata's bytes, as they are stored."""
        return self._row[4]  # type: ignore[no-any-return]

    @property
    def meta(self) -> dict[str, Any]:
        """The metadata, if it is a JSON object. Otherwise empty."""
        try:
            parsed = json.loads(self._row[4] or "{}")
        except ValueError:
            return {}
        return parsed if isinstance(parsed, dict) else {}

    @property
    def tags(self) -> list[str]:
        """The tags, in the order in which they were given."""
        return decode(self._row[5]).split(",") if self._row[5] else []

    @property
    def id(self) -> str:
        """The event's id, a UUID."""
        return decode(self._row[6])

    @property
    def timestamp(self) -> int:
        """The event's time, in milliseconds since 1970."""
        return int(self._row[7])

    @property
    def due(self) -> datetime | None:
        """The time at which a schedule fires, or None for any other event."""
        due = self._row[-1] if len(self._row) % 2 else None
        return None if due is None else datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=due)

    @property
    def deliveries(self) -> int:
        """How often a group has delivered it, this time included. 0 if that isn't known."""
        return 0

    @property
    def is_of_single_stream(self) -> bool:
        """Tells whether it was read from its stream, and not from a key or a query that spans streams."""
        return self._stream is not None

    @property
    def is_erased(self) -> bool:
        """Tells whether the event is erased. It then has no payload, metadata or tags."""
        return bool(self._row[2] == b"$erased")

    def _compared(self) -> tuple[object, ...]:
        """Returns what equality compares: stream, version, type, payload, metadata, tags and id."""
        return self.stream, self.version, *self._row[2:7]

    def __eq__(self, other: object) -> bool:
        return self._compared() == other._compared() if isinstance(other, Event) else NotImplemented

    def __hash__(self) -> int:
        return hash(self._compared())

    def __repr__(self) -> str:
        shown = "personal fields" if b"$personal" in self.payload else repr(self.payload[:60])
        return f"<{self.type} {self.stream} version {self.version}: {shown}>"


def with_sealed_version(events: Iterable[Event]) -> list[Event]:
    """Returns the events that have personal fields. A search of the bytes rules out most others."""
    likely = [one for one in events if (metadata := one._row[4]) and metadata.find(MARK_BYTES) >= 0]
    return [one for one in likely if one._row[4].endswith(MARKED_ENDINGS) or MARK in one.meta]


@dataclass(frozen=True, slots=True)
class Query:
    """The events of one partition key that have one of the types and all of the tags. `a | b` has those of both.

    `key` is any stream with that partition key. `match` has patterns for the names of streams.
    """

    key: str
    _: KW_ONLY
    types: Sequence[str] = ()
    tags: Sequence[str] = ()
    match: Sequence[str] = ()
    # Its key may differ from that of all appended events, although it then never matches any of them.
    elsewhere: bool = False
    others: tuple[Query, ...] = ()

    def __or__(self, other: Self) -> Self:
        if (other.key, list(other.match)) != (self.key, list(self.match)):
            raise ValueError("the alternatives of a query need the same key and the same patterns")
        return replace(self, others=(*self.others, other, *other.others))

    def words(self) -> list[Word]:
        """Returns the query as EQUERY and UNLESS take it. An alternative without types and tags matches everything."""
        alternatives: list[Query] = [self, *self.others]
        if isinstance(self.match, str) or any(isinstance(item.types, str) for item in alternatives):
            raise TypeError("expected a list for `types` and `match`, not a string")
        patterns: list[Word] = [word for pattern in self.match for word in ("MATCH", pattern)]
        items: list[Word] = []
        for item in alternatives:
            if not item.types and not item.tags:
                return patterns
            items.append("OR")
            if item.types:
                items += "EVENT", len(item.types), *item.types
            if item.tags:
                items += "TAGS", join_tags(item.tags)
        return patterns + items[1:]


class Versions(list[int]):
    """The versions of appended events. A read model has them once its checkpoint reaches `position` (0 if unknown)."""

    position = 0
    recorded_at: int | None = None  # of a repeated command: the position of the event that has recorded it


class OutcomeTuple(NamedTuple):
    """What unpacking an Outcome gives."""

    events: list[NewEvent]
    versions: list[int]
    is_repeat: bool = False


class Outcome(OutcomeTuple):
    """The result of `decide`. For a repeated command, both lists are empty."""

    __slots__ = ()

    @property
    def position(self) -> int:
        """The position of the commit's last event, or 0. A repeat has it too, or a later one if it can't be found."""
        return self.versions.position if isinstance(self.versions, Versions) else 0


@dataclass(frozen=True, slots=True)
class Erased:
    """What `erase` has done: a count of 0 may mean a mistyped name. `wait_until_gone` takes it.

    The receipt is the erasure's entry in the server's log: 0 if there is nothing to wait for, None if the server gives
    none."""

    stream: str
    count: int
    receipt: int | None

    @property
    def position(self) -> int:
        """Always 0, for unknown: the server doesn't tell it. A read model's `wait_for` then waits for all events."""
        return 0


class Erasure(NamedTuple):
    """Events of this stream have lost their content, so a read model must drop what it took from them."""

    stream: str
    versions: Sequence[int]
    position: int

    @property
    def below(self) -> int:
        """All versions below this one are erased, as after the erasure of a whole stream. `versions` has them too."""
        versions = self.versions
        return len(versions) if isinstance(versions, range) and versions == range(len(versions)) else 0

    @property
    def ranges(self) -> list[tuple[str, int, int]]:
        """The stream, the first and the last version of each run of erased versions. A whole stream is one run.

        They are the parameters of `executemany` for `… WHERE stream = ? AND version BETWEEN ? AND ?`."""
        if self.below:
            return [(self.stream, 0, self.below - 1)]
        listed = set(self.versions)
        firsts = sorted(version for version in listed if version - 1 not in listed)
        lasts = sorted(version for version in listed if version + 1 not in listed)
        return [(self.stream, first, last) for first, last in zip(firsts, lasts, strict=True)]


class Forgetting(NamedTuple):
    """A subject's key was erased at this position, so a read model must drop the subject's personal values."""

    subject: str
    position: int


class BatchTuple(NamedTuple):
    """What unpacking a Batch gives."""

    items: list[Event | Erasure]
    checkpoint: int
    is_caught_up: bool


class Batch(BatchTuple):
    """A projection's batch. Apply its items in order, and store `full_checkpoint` in the same transaction.

    Do so only if the stored one is still `after`. Otherwise another instance has applied some of them. `after` is a
    string if `project` was given one. The integer `checkpoint` is a bare position, which doesn't notice every restore.
    `full_checkpoint` adds the id of the store's history, which each restore changes.

    If the client has `secrets`, `forgotten` has the subjects that were forgotten within the batch, whatever its filter.
    Clear their values after the items, in the same transaction."""

    after: Any = 0
    forgotten: Sequence[str] = ()
    full_checkpoint = "0"


@dataclass(frozen=True, slots=True)
class Group:
    """A consumer group on a stream, or on a key such as `$et-OrderPlaced`. Workers create it and apply its settings.

    A delivered event stays with its worker for `lease` without a renewal. After a failure it waits for `backoff`, which
    doubles up to `backoff_max`. After `max_deliveries` it becomes a dead letter."""

    key: str
    name: str
    _: KW_ONLY
    lease: timedelta = timedelta(seconds=30)
    backoff: timedelta = timedelta(seconds=1)
    backoff_max: timedelta = timedelta(minutes=5)
    max_deliveries: int = 20
    # If this is False, an existing group keeps its settings, as an operator may have changed them.
    applies_settings: bool = True
    # The remaining fields apply only when the group is created. A group that spans streams keeps the order of each
    # partition key, or with `order_by_stream` of each stream. With `skips_history`, it gets only new events. The last
    # three fields filter as those of a Query do.
    order_by_stream: bool = False
    skips_history: bool = False
    types: Sequence[str] = ()
    tags: Sequence[str] = ()
    match: Sequence[str] = ()

    def filter_words(self) -> list[Word]:
        """Returns the group's filter as XGROUP CREATE takes it."""
        return Query(self.key, types=self.types, tags=self.tags, match=self.match).words()

    def settings(self) -> list[Word]:
        """Returns the group's settings as XGROUP takes them."""
        backoff = (milliseconds(self.backoff), milliseconds(max(self.backoff, self.backoff_max)))
        return ["LEASE", milliseconds(self.lease), "MAXDELIVERIES", self.max_deliveries, "BACKOFF", *backoff]
