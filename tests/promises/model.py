"""What a store must hold, by the manual: events in streams, and what each group still needs. No I/O.

The model doesn't predict when the server trims or fires. history.py tells it what has happened, and it says whether
that was allowed."""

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
    """What a command, a stream's retention or a policy may remove."""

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
    """An event before it is stored. Its mark is unique, and makes its content and its idempotency key."""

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
        """Random bytes that nothing precedes are literals in an LZ4 block, so compressed files show them too."""
        return self.payload[6:18]


@dataclass(eq=False)
class Stream:
    """ref: how commands name it, which is `{key}name` if it has an explicit partition key."""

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
        """The one that counts."""
        return next((last for last in self.events[-1:] if last.is_schedule and last.is_there), None)


@dataclass(eq=False)
class Event:
    """A record of the deletion log has no draft. sent_s: it wasn't stored before that."""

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
        """The copy of a schedule, or the schedule of a copy."""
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
        """Readers must get it."""
        return self.draft is not None and self.is_there and not self.may_be_erased

    def __repr__(self) -> str:
        return f"{'the schedule ' * self.is_schedule}{self.stream.ref[:60]} {self.version}-1"


@dataclass(frozen=True)
class Selection:
    """A key, and a filter."""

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
        """What a checkpoint of this key counts."""
        return event.version if self.is_stream else event.position if self.is_ordered else event.sequence

    def id_of(self, number: int) -> str:
        return "{}-{}".format(*divmod(number, 10**6)) if self.is_ordered else f"{number}-1"

    def __repr__(self) -> str:
        return " ".join(map(str, [self.key[:60], *self.filter()]))

    def filter(self) -> list[object]:
        return [*(["MATCH", self.match] if self.match else []), *(["EVENT", 1, self.type] if self.type else []),
                *(["TAGS", self.tag] if self.tag else [])]


@dataclass(eq=False)
class Group:
    """finished: it may never get these. acked: it must not get them again. deliveries: those that count.
    rewound: a stream group may have these pending, and yet comes to them once more."""

    of: Selection
    name: str
    max_deliveries: int = 0
    finished: set[Event] = field(default_factory=set)
    acked: set[Event] = field(default_factory=set)
    deliveries: Counter[Event] = field(default_factory=Counter)
    rewound: set[Event] = field(default_factory=set)

    def limit(self, is_claim: bool) -> int | None:
        """is_claim: or a read of the consumer's history. Only the group's own setting limits these."""
        return self.max_deliveries or (None if self.of.is_stream or is_claim else MAX_DELIVERIES)

    def covers(self, event: Event) -> bool:
        return event.draft is not None and self.of.covers(event.stream, event.draft.type, event.draft.tags)

    def needs(self, event: Event) -> bool:
        return event.is_promised and not event.is_schedule and self.covers(event) and event not in self.finished

    def id_of(self, event: Event) -> str:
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
        self.requests: dict[int, Sequence[Draft]] = {}  # of ECOMMIT, those that were stored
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
        """Those of clients, and the copies of their schedules."""
        return (event for stream in self.streams.values() for event in stream.events)

    def selected(self, selection: Selection) -> list[Event]:
        return [event for event in self.events() if selection.covers(event.stream, event.type, event.draft.tags)]

    def needed_by(self, event: Event) -> Group | None:
        return next((group for group in self.groups.values() if group.needs(event)), None)
