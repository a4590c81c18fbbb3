"""Checks what the clients of a bank saw (bank_load.py) against the guarantees of docs/guides/transactions.md.

A History has each operation as its client saw it, and the events that are stored at the end. Each violation names its
guarantee:

- G1: a transaction is stored whole or not at all, as its client was told.
- G2: one serial order agrees with all streams, all reads and real time, and no account is overdrawn. The order is found
  by a topological sort, in which a cycle is a violation.
- G3: the node that has acknowledged a transaction shows all of it.
- G4: the balances have the same sum in each snapshot.
- G5: each reader of all events (a feed) gets exactly the stored ones, in their order.
- G6: a restore has exactly the transactions that begin at or before its position, each of them whole.
- G7: each retry is answered with the versions that are stored.

Each account is a stream, whose events have the versions 0, 1, 2 and so on. A position is an event's number in the order
of all streams' events, which `$all` has. A snapshot is an operation that has read the lengths of all accounts."""

import bisect
import graphlib
import itertools
import math
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

OPENING_BALANCE = 100
DEBITED = "Debited"


class Event(NamedTuple):
    """A stored event. `name` is the name of the operation that has appended it."""

    position: int
    stream: str
    version: int
    kind: str
    name: str
    amount: int
    transaction_id: bytes
    transaction_events: int


class Append(NamedTuple):
    """An event that an operation sends. An operation has at most one for each stream."""

    stream: str
    kind: str
    amount: int


@dataclass
class Operation:
    """A transaction or a linearizable read, from its first request to its answer."""

    name: str
    begun: float
    appends: list[Append] = field(default_factory=list)
    lengths: dict[str, int] = field(default_factory=dict)  # of the streams that it has read, and relies on
    cause: str = ""  # the operation whose debit it acknowledges
    outcome: Literal["done", "refused", "unknown"] = "unknown"
    done: float = math.inf
    answers: list[list[int]] = field(default_factory=list)  # the versions of its appends, from each try that told them
    later_lengths: list[int] = field(default_factory=list)  # stream lengths, read afterwards at the same node
    tries: int = 0


class Restored(NamedTuple):
    """The events of a store that was restored up to a position."""

    until: int
    events: list[Event]


@dataclass
class History:
    """All lists of events are in the order of their positions."""

    accounts: list[str]
    operations: list[Operation] = field(default_factory=list)
    events: list[Event] = field(default_factory=list)  # as the streams have them in the end
    feeds: dict[str, list[Event]] = field(default_factory=dict)  # what each reader of `$all` has got
    restored: list[Restored] = field(default_factory=list)


class Checker:
    """Checks a history whose transactions are all committed or aborted."""

    def __init__(self, history: History) -> None:
        self.history = history
        self.streams: dict[str, list[Event]] = defaultdict(list)
        self.parts: dict[str, list[Event]] = defaultdict(list)
        for event in history.events:
            self.streams[event.stream].append(event)
            self.parts[event.name].append(event)
        self.effective = [one for one in history.operations if one.outcome == "done" or one.name in self.parts]

    def violations(self) -> Iterator[str]:
        """Yields a line for each violation, and nothing if all guarantees hold."""
        yield from self.check_outcomes()
        yield from self.check_answers()
        yield from self.check_money()
        yield from self.check_serial_order()
        yield from self.check_feeds()
        yield from self.check_reactions()
        yield from self.check_restored()

    def check_outcomes(self) -> Iterator[str]:
        """G1: what is stored of each operation fits its outcome, and nothing else is stored."""
        for one in self.history.operations:
            stored = sorted(Append(event.stream, event.kind, event.amount) for event in self.parts.get(one.name, []))
            whole = sorted(one.appends)
            if stored not in {"done": [whole], "refused": [[]], "unknown": [whole, []]}[one.outcome]:
                yield f"G1: {stored} is stored of {one}"
        if strangers := self.parts.keys() - {one.name for one in self.history.operations}:
            yield f"G1: nobody has sent {sorted(strangers)[:5]}"
        for stream, events in self.streams.items():
            if [event.version for event in events] != list(range(len(events))):
                yield f"G1: the versions of {stream} don't follow its positions"

    def check_answers(self) -> Iterator[str]:
        """G7, and G3 for the node that has answered."""
        for one in self.effective:
            stored = {event.stream: event.version for event in self.parts.get(one.name, [])}
            versions = [stored.get(append.stream, -1) for append in one.appends]
            if any(answer != versions for answer in one.answers):
                yield f"G7: {one} is stored at {versions}"
            if any(length <= version for length, version in zip(one.later_lengths, versions, strict=False)):
                yield f"G3: its node didn't show all of {one}"

    def check_money(self) -> Iterator[str]:
        """No account is ever overdrawn, and the sum is the same in each snapshot (G4) and in the end."""
        accounts = self.history.accounts
        balances = {name: [0, *itertools.accumulate(one.amount for one in self.streams[name])] for name in accounts}
        for name, steps in balances.items():
            if min(steps) < 0:
                yield f"G2: {name} was overdrawn"
        end = {name: len(self.streams[name]) for name in accounts}
        for lengths in [*(one.lengths for one in self.effective if one.lengths.keys() == end.keys()), end]:
            total = sum(balances[name][min(length, end[name])] for name, length in lengths.items())
            if total != OPENING_BALANCE * len(accounts):
                yield f"G4: the sum is {total} at {lengths}"

    def check_serial_order(self) -> Iterator[str]:
        """G2, G3 and G4: one order agrees with each stream, with all that was read, and with real time."""
        order: graphlib.TopologicalSorter[str | float] = graphlib.TopologicalSorter()
        for events in self.streams.values():
            for earlier, later in itertools.pairwise(events):
                order.add(later.name, earlier.name)
        # Real time enters the graph as a chain of the operations' end times. An operation precedes its own end, and
        # follows the last end before its start.
        ends = sorted({one.done for one in self.effective})
        for earlier_end, later_end in itertools.pairwise(ends):
            order.add(later_end, earlier_end)
        for one in self.effective:
            order.add(one.done, one.name)
            if ended := bisect.bisect_left(ends, one.begun):
                order.add(one.name, ends[ended - 1])
            for stream, length in one.lengths.items():
                events = self.streams[stream]
                if length > len(events):
                    yield f"G1: {one} has seen events of {stream} that aren't stored"
                elif length:
                    order.add(one.name, events[length - 1].name)
                if length < len(events) and events[length].name != one.name:
                    order.add(events[length].name, one.name)
        try:
            order.prepare()
        except graphlib.CycleError as error:
            yield f"G2: no serial order: {' before '.join(step for step in error.args[1] if isinstance(step, str))}"

    def check_feeds(self) -> Iterator[str]:
        """G5: all feeds agree with the streams, and each event names its transaction and that one's size."""
        for who, events in self.history.feeds.items():
            if events != self.history.events:
                differing = sorted(set(events) ^ set(self.history.events))
                yield f"G5: {who} has {len(events)} of {len(self.history.events)} events; it differs in {differing[:3]}"
        for name, parts in self.parts.items():
            # An event's last two fields are its transaction's id, and that transaction's number of events.
            if {part[-2:] for part in parts} != {(parts[0].transaction_id, len(parts))}:
                yield f"G5: the parts of {name} don't name one transaction and its events: {parts}"
        if len({event.transaction_id for event in self.history.events}) < len(self.parts):
            yield "G5: two transactions have the same id"

    def check_reactions(self) -> Iterator[str]:
        """Checks that the process manager, a consumer group's worker, has reacted to each debit exactly once."""
        reactions = Counter(one.cause for one in self.effective if one.cause)
        reactions.subtract(event.name for event in self.history.events if event.kind == DEBITED)
        for name, surplus in reactions.items():
            if surplus:
                yield f"exactly once: the debit of {name} has {surplus:+} reactions"

    def check_restored(self) -> Iterator[str]:
        """Checks G6. Events after the restore's position may have got new positions, so these aren't compared."""
        for until, events in self.history.restored:
            wanted = {event[1:] for parts in self.parts.values() if parts[0].position <= until for event in parts}
            differing = wanted ^ {event[1:] for event in events}
            if differing or len(events) != len(wanted):
                yield f"G6: {len(events)} of {len(wanted)} events up to {until}; it differs in {sorted(differing)[:3]}"
