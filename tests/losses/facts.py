"""What a store has acknowledged to its clients. story.py records it, and oracle.py holds nodes to it."""

import dataclasses
from typing import NamedTuple

PARTITIONS, BUCKETS = 4, 2  # Partition p lies in bucket p modulo BUCKETS.
ERASED, SCHEDULED = b"$erased", b"$scheduled"
CONSUMER = "worker"

Command = tuple[object, ...]


class Event(NamedTuple):
    stream: str
    version: int
    id: bytes
    type: bytes
    payload: bytes
    partition: int
    sequence: int
    position: bytes
    tag: str = ""
    request: Command = ()  # the ECOMMIT that stored it; empty if the server wrote it

    def __str__(self) -> str:
        return f"version {self.version} of {self.stream}"

    @property
    def mark(self) -> bytes:
        """Returns the start of the payload, which no other event has but the copy of a schedule."""
        return self.payload.partition(b";")[0]


class Change(NamedTuple):
    """An erasure, a trim or a setting of retention."""

    command: Command
    record: Event  # in the deletion log


@dataclasses.dataclass
class Facts:
    events: list[Event] = dataclasses.field(default_factory=list)
    last_versions: dict[str, int] = dataclasses.field(default_factory=dict)
    erased: dict[Event, Change] = dataclasses.field(default_factory=dict)
    trimmed: dict[Event, Change] = dataclasses.field(default_factory=dict)
    retention: dict[str, Change] = dataclasses.field(default_factory=dict)  # the last XCFGSET of a stream
    due: set[Event] = dataclasses.field(default_factory=set)  # schedules that must fire after the next start
    groups: dict[str, Command] = dataclasses.field(default_factory=dict)  # the XGROUP CREATE of each key
    processed: set[Event] = dataclasses.field(default_factory=set)  # acknowledged to their group
    # These may be delivered again, or not.
    maybe_processed: set[Event] = dataclasses.field(default_factory=set)
    # Events with these payloads may be stored or not: their append got an error, or a later copy of the store has them.
    maybe_stored: set[bytes] = dataclasses.field(default_factory=set)

    def copy(self) -> "Facts":
        return Facts(**{name: value.copy() for name, value in vars(self).items()})

    def add(self, event: Event) -> None:
        self.events.append(event)
        self.last_versions[event.stream] = max(event.version, self.last_versions.get(event.stream, -1))

    def by_stream(self) -> dict[str, list[Event]]:
        streams: dict[str, list[Event]] = {stream: [] for stream in self.last_versions}
        for event in self.events:
            streams[event.stream].append(event)
        return streams

    def readable(self) -> list[Event]:
        return [event for event in self.events if event not in self.erased and event not in self.trimmed]

    def records(self) -> set[Event]:
        return {change.record for each in (self.erased, self.trimmed, self.retention) for change in each.values()}

    def transactions(self) -> dict[Command, list[Event]]:
        requests: dict[Command, list[Event]] = {}
        for event in self.events:
            if event.request:
                requests.setdefault(event.request, []).append(event)
        return requests


def is_in_group(event: Event, key: str) -> bool:
    return key in (event.stream, "$ce-" + event.stream.partition("-")[0])


def id_in_group(event: Event, key: str) -> bytes:
    return (f"{event.version}-1" if key == event.stream else f"{event.partition}-{event.sequence + 1}").encode()


def max_age_of(change: Change) -> int:
    """Returns the seconds that an XCFGSET has set, or 0 for PERSIST."""
    return 0 if change.command[-1] == "PERSIST" else int(str(change.command[-1]))
