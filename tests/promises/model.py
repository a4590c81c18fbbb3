"""The model of what a store must hold according to the manual: streams, their events, and consumer groups.

The model does no I/O, and doesn't predict when the server trims a stream or fires a schedule. history.py records here
what it has observed, and judges that with the model's predicates:

- `Event.is_promised`: readers must get the event, because nothing has trimmed or erased it.
- `Trim.covers`: a trim is allowed to remove the event.
- `Group.needs`: the group must still be delivered the event.

A *schedule* is an event that was appended with a delay. When it fires, the server appends its *copy* as the stream's
next event. A later event in the stream supersedes a schedule that hasn't fired.

An event's version counts within its stream, its sequence within its partition, and its position in the order of all
events. The keys `$all`, `$ce-`, `$et-` and `$tag-` select all events, or those of a category, a type or a tag, in the
order of positions. A trim with `acked` spares what groups need. An erasure destroys an event's content."""

import fnmatch
import hashlib
import re
import uuid
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from support import ids

PARTITIONS = 8
MAX_DELIVERIES = 3  # groups.max_deliveries
HOUR_S, DAY_S = 3600, 86400


@dataclass(frozen=True)
class Trim:
    """The limits of a trim, which comes from a command, a stream's retention setting or a retention policy."""

    max_len: int | None = None
    min_id: int | None = None
    max_age_s: int | None = None
    acked: bool = False
    is_approximate: bool = False  # `~`, which trims as much

    def covers(self, event: "Event", now_s: float) -> bool:
        return ((self.max_len is not None and event.version < len(event.stream.events) - self.max_len)
                or (self.min_id is not None and event.version < self.min_id)
                or (self.max_age_s is not None and now_s - event.sent_s >= self.max_age_s))

    def words(self) -> list[object]:
        limits = {"MAXLEN": self.max_len, "MINID": self.min_id, "MAXAGE": self.max_age_s}
        return [word for name, limit in limits.items() if limit is not None
                for word in (name, *["~"] * self.is_approximate, limit)] + ["ACKED"] * self.acked


RULES = {"newest-*=3": Trim(max_len=3), "aged-*=1d": Trim(max_age_s=DAY_S)}  # deletion.rules


@dataclass(frozen=True)
class Draft:
    """An event before it is stored. Its content and its idempotency key derive from `mark`, which is unique."""

    stream: str
    mark: int
    type: str
    tags: tuple[str, ...] = ()
    size: int = 0
    delay_ms: int | None = None

    @property
    def payload(self) -> bytes:
        return hashlib.shake_128(b"%d" % self.mark).digest(24 + self.size)

    @cached_property
    def secret(self) -> bytes:
        """Returns the bytes by which the payload is searched for in files and replies after an erasure.

        Random bytes are literals in an LZ4 block, so compressed files show them too."""
        return self.payload[6:18]


@dataclass(eq=False)
class Stream:
    """A stream with all events that it ever had. Those below the version `first` are trimmed.

    `ref` is how commands name the stream, which is `{key}name` if it has an explicit partition key."""

    ref: str
    events: list["Event"] = field(default_factory=list)
    first: int = 0
    retention: Trim | None = None
    may_lack_retention: bool = False  # EERASE THROUGH the last version removes it, as DEL does

    def __post_init__(self) -> None:
        explicit, tag = re.fullmatch(r"\{([-0-9a-f]{36})\}(.+)", self.ref), re.search(r"\{(.+?)\}", self.ref)
        self.name = explicit[2] if explicit else self.ref
        self.key = uuid.UUID(explicit[1]) if explicit else ids.default_key(tag[1] if tag else self.ref)
        self.partition = ids.partition_of(self.key, PARTITIONS)

    def retentions(self) -> list[Trim]:
        policies = [trim for rule, trim in RULES.items() if fnmatch.fnmatchcase(self.name, rule.partition("=")[0])]
        return policies[:1] + [self.retention] * (self.retention is not None)

    def schedule(self) -> "Event | None":
        """Returns the schedule that may still fire, which can only be the stream's last event."""
        return next((last for last in self.events[-1:] if last.is_schedule and last.is_there), None)


@dataclass(eq=False)
class Event:
    """A stored event. A record of the deletion log has no draft. The event wasn't stored before `sent_s`.

    `is_erased` means that the content must be gone. `may_be_erased` means that either outcome is allowed."""

    stream: Stream
    version: int
    sequence: int
    position: int
    id: bytes
    draft: Draft | None
    sent_s: float = 0.0
    is_copy: bool = False
    due_ms: int = 0
    is_erased: bool = False
    may_be_erased: bool = False
    is_placeholder: bool = False  # a read has shown it as `$erased`

    @property
    def is_schedule(self) -> bool:
        return self.draft is not None and self.draft.delay_ms is not None and not self.is_copy

    @property
    def twin(self) -> "Event | None":
        """Returns the copy of a schedule, the schedule of a copy, or None."""
        if self.is_copy:
            return self.stream.events[self.version - 1]
        return next((after for after in self.stream.events[self.version + 1:][:1] if after.is_copy), None)

    @property
    def type(self) -> str:
        return "$scheduled" if self.is_schedule else self.draft.type

    @property
    def is_there(self) -> bool:
        return self.version >= self.stream.first and not self.is_erased

    @property
    def is_promised(self) -> bool:
        """Returns whether readers must get the event."""
        return self.draft is not None and self.is_there and not self.may_be_erased

    def __repr__(self) -> str:
        return f"{'the schedule ' * self.is_schedule}{self.stream.ref[:60]} {self.version}-1"


@dataclass(frozen=True)
class Selection:
    """The events that a read or a group selects: a stream or a key such as `$all`, and an optional filter."""

    key: str
    match: str | None = None
    type: str | None = None
    tag: str | None = None

    @property
    def is_stream(self) -> bool:
        return not self.key.startswith("$")

    @property
    def partition(self) -> int | None:
        return int(self.key.removeprefix("$partition-")) if self.key.startswith("$partition-") else None

    @property
    def is_ordered(self) -> bool:
        return not self.is_stream and self.partition is None

    def covers(self, stream: Stream, type: str, tags: Iterable[str]) -> bool:
        kind, _, rest = self.key.partition("-")
        by_key = {"$all": True, "$partition": self.partition == stream.partition, "$et": type == rest,
                  "$ce": stream.name.startswith((rest + "-", rest + ":")), "$tag": rest in tags}
        return (by_key.get(kind, self.key == stream.ref) and fnmatch.fnmatchcase(stream.name, self.match or "*")
                and self.type in (None, type) and self.tag in (None, *tags))

    def number_of(self, event: Event) -> int:
        """Returns the number that a checkpoint of this key uses for the event: version, position or sequence."""
        return event.version if self.is_stream else event.position if self.is_ordered else event.sequence

    def id_of(self, number: int) -> str:
        """Returns the Redis id for such a number. A position is split into milliseconds and the rest."""
        return "{}-{}".format(*divmod(number, 10**6)) if self.is_ordered else f"{number}-1"

    def __repr__(self) -> str:
        return " ".join(map(str, [self.key[:60], *self.filter()]))

    def filter(self) -> list[object]:
        return [*(["MATCH", self.match] if self.match else []), *(["EVENT", 1, self.type] if self.type else []),
                *(["TAGS", self.tag] if self.tag else [])]


@dataclass(eq=False)
class Group:
    """A consumer group, with what it has done with each event.

    - `finished` has the events that the group is allowed never to deliver.
    - `acked` has the events that it must not deliver again.
    - `deliveries` counts the deliveries that count towards the limit.
    - `rewound` has the events that may be pending from before an XGROUP SETID, and so come a second time."""

    of: Selection
    name: str
    max_deliveries: int = 0
    finished: set[Event] = field(default_factory=set)
    acked: set[Event] = field(default_factory=set)
    deliveries: Counter[Event] = field(default_factory=Counter)
    rewound: set[Event] = field(default_factory=set)

    def limit(self, is_claim: bool) -> int | None:
        """Returns how often an event may be delivered, or None if there is no limit.

        `is_claim` is also true for a read of the consumer's history. Only the group's own setting limits those."""
        return self.max_deliveries or (None if self.of.is_stream or is_claim else MAX_DELIVERIES)

    def covers(self, event: Event) -> bool:
        return event.draft is not None and self.of.covers(event.stream, event.draft.type, event.draft.tags)

    def needs(self, event: Event) -> bool:
        return event.is_promised and not event.is_schedule and self.covers(event) and event not in self.finished

    def id_of(self, event: Event) -> str:
        """Returns the id by which the group delivers the event. On an ordered key, that is PARTITION-(SEQUENCE + 1)."""
        if self.of.is_ordered:
            return f"{event.stream.partition}-{event.sequence + 1}"
        return self.of.id_of(self.of.number_of(event))

    def __repr__(self) -> str:
        return f"the group {self.name} on {self.of}"


class Model:
    def __init__(self) -> None:
        self.streams: dict[str, Stream] = {}
        self.logs: list[list[Event]] = [[] for _ in range(PARTITIONS)]
        self.deletion_logs = [Stream(f"$deletions-{partition}") for partition in range(PARTITIONS)]
        self.groups: dict[tuple[str, str], Group] = {}  # by key and name
        self.requests: dict[int, Sequence[Draft]] = {}  # the stored ECOMMIT requests
        self.commands: set[tuple[str, int]] = set()
        self.bounded_erasures: list[tuple[Sequence[object], list[Event]]] = []  # each EERASE, and what it names
        for partition, stream in enumerate(self.deletion_logs):
            stream.name, stream.partition = "$deletions", partition

    def stream(self, ref: str) -> Stream:
        if ref.startswith("$deletions-"):
            return self.deletion_logs[int(ref.removeprefix("$deletions-"))]
        if ref not in self.streams:
            self.streams[ref] = Stream(ref)
        return self.streams[ref]

    def stream_named(self, partition: int, name: str) -> Stream | None:
        streams = (*self.streams.values(), *self.deletion_logs)
        return next((stream for stream in streams if (stream.partition, stream.name) == (partition, name)), None)

    def events(self) -> Iterator[Event]:
        """Yields the events that clients have appended, and the copies of their schedules."""
        return (event for stream in self.streams.values() for event in stream.events)

    def selected(self, selection: Selection) -> list[Event]:
        return [event for event in self.events() if selection.covers(event.stream, event.type, event.draft.tags)]

    def needed_by(self, event: Event) -> Group | None:
        return next((group for group in self.groups.values() if group.needs(event)), None)
