"""Checks that conditional appends (EUNLESS, docs/guides/tags.md) were decided correctly.

A decider is a client that reads events by a query, and then appends unless a matching event has been stored since. The
checker compares each such decision with the events that the store has in the end:

1. A decision is stored atomically and once, or not at all, as its reply says.
2. A refused decision has a stored match that was sent before the refusal came.
3. The stored decisions have a serial order in which none follows an event that breaks its conditions.

`blind_spots` tests the checker itself, by spoiling a correct history.

A key is a partition key, within which a query searches. A position is an event's number in the order of all events.
`begun` and `done` are the client's times of a decision's first request and first outcome."""

import copy
import graphlib
import itertools
import math
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Literal, NamedTuple


class Append(NamedTuple):
    """An event that a decision appends. A decision has at most one for each key."""

    key: str
    kind: str
    tags: frozenset[str]


class Event(NamedTuple):
    """A stored event. `name` is the name of its decision."""

    position: int
    name: str
    append: Append


class Item(NamedTuple):
    """One alternative of a query: an event type and tags that must all be there. An empty `kind` matches any type."""

    kind: str
    tags: frozenset[str]


class Condition(NamedTuple):
    """One EUNLESS: the key must have no event after the position `after` that matches one of the items."""

    key: str
    after: int
    items: tuple[Item, ...]

    def is_broken_by(self, event: Event) -> bool:
        """Returns whether the event matches the query, and was stored after the decider's read."""
        key, kind, tags = event.append
        matches = any(item.kind in ("", kind) and item.tags <= tags for item in self.items)
        return key == self.key and event.position > self.after and matches


@dataclass
class Decision:
    """A transaction, from its first request to its first answer."""

    name: str
    begun: float
    conditions: list[Condition]
    appends: list[Append]
    outcome: Literal["stored", "refused", "unknown"] = "unknown"
    done: float = math.inf
    tries: int = 0


@dataclass
class History:
    """The events are in the order of their positions."""

    decisions: dict[str, Decision] = field(default_factory=dict)
    events: list[Event] = field(default_factory=list)


class Checker:
    """Checks a history whose transactions are all settled."""

    def __init__(self, history: History) -> None:
        self.decisions = history.decisions
        self.keys: dict[str, list[Event]] = defaultdict(list)
        self.parts: dict[str, list[Append]] = defaultdict(list)
        for event in history.events:
            self.keys[event.append.key].append(event)
            self.parts[event.name].append(event.append)

    def violations(self) -> Iterator[str]:
        """Yields a description of each violation, and nothing if all decisions were correct."""
        if strangers := self.parts.keys() - self.decisions.keys():
            yield f"outcome: nobody has sent {sorted(strangers)[:5]}"
            return
        yield from self.check_outcomes()
        yield from self.check_refusals()
        yield from self.check_stored()

    def first_matches(self, decision: Decision) -> Iterator[Decision]:
        """Yields, for each condition of the decision, the first other decision that has broken it."""
        for condition in decision.conditions:
            matches = (one for one in self.keys[condition.key] if condition.is_broken_by(one))
            if match := next((one for one in matches if one.name != decision.name), None):
                yield self.decisions[match.name]

    def check_outcomes(self) -> Iterator[str]:
        """Checks rule 1: a decision is stored atomically and once, or not at all, as its reply says."""
        for one in self.decisions.values():
            stored, whole = sorted(self.parts.get(one.name, [])), sorted(one.appends)
            if stored not in {"stored": [whole], "refused": [[]], "unknown": [whole, []]}[one.outcome]:
                yield f"outcome: {stored} is stored of {one}"

    def check_refusals(self) -> Iterator[str]:
        """Checks rule 2: a refused decision has a stored match that was sent before the refusal came."""
        for one in self.decisions.values():
            if one.outcome == "refused" and not any(match.begun < one.done for match in self.first_matches(one)):
                yield f"refused without a match: {one}"

    def check_stored(self) -> Iterator[str]:
        """Checks rule 3: one order agrees with each key's events, and has each decision before all that break it."""
        order: graphlib.TopologicalSorter[str] = graphlib.TopologicalSorter()
        for events in self.keys.values():
            for earlier, later in itertools.pairwise(events):
                if earlier.name != later.name:
                    order.add(later.name, earlier.name)
        for name in self.parts:
            for match in self.first_matches(self.decisions[name]):
                order.add(match.name, name)
                if match.outcome == "stored" and match.done < self.decisions[name].begun:
                    yield f"stored against its condition: {self.decisions[name]} was sent after {match}"
        try:
            order.prepare()
        except graphlib.CycleError as error:
            yield f"stored against its condition: {' before '.join(error.args[1][:20])}"


def store(history: History, decision: Decision) -> None:
    """Adds the decision's events to the end of the history."""
    last = history.events[-1].position
    history.events += [Event(last + 1 + i, decision.name, append) for i, append in enumerate(decision.appends)]


def store_a_refused_one(history: History) -> None:
    """Stores a refused decision, as a leader would that overlooks the match."""
    refused = (one for one in history.decisions.values() if one.outcome == "refused")
    decision = next(one for one in refused if {it.key for it in one.conditions} <= {it.key for it in one.appends})
    decision.outcome = "stored"
    store(history, decision)


def refuse_the_last_one(history: History) -> None:
    """Turns the last stored decision into a refusal, which no match can justify."""
    last = history.decisions[history.events[-1].name]
    last.outcome, last.done = "refused", last.begun
    last.conditions = [one._replace(after=history.events[-1].position) for one in last.conditions]
    history.events = [event for event in history.events if event.name != last.name]


def store_again(outcome: str) -> Callable[[History], None]:
    """Returns a spoiler that stores the events of a decision with this outcome, and leaves its reply as it is."""
    return lambda history: store(history, next(one for one in history.decisions.values() if one.outcome == outcome))


def blind_spots(history: History) -> Iterator[str]:
    """Spoils a correct history in each way that the checker must find, and names those that it doesn't."""
    spoilers = {
        "a refused one is stored": (store_a_refused_one, "stored against its condition"),
        "the last one is refused": (refuse_the_last_one, "refused without a match"),
        "stored twice": (store_again("stored"), "outcome"),
        "refused and stored": (store_again("refused"), "outcome"),
    }
    for name, (spoil, expected) in spoilers.items():
        spoiled = copy.deepcopy(history)
        spoil(spoiled)
        if not any(text.startswith(expected) for text in Checker(spoiled).violations()):
            yield name
