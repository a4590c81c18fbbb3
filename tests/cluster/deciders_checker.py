"""What deciders have seen, and the check of their conditions (docs/guides/tags.md) against the events that are
stored."""

import copy
import graphlib
import itertools
import math
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Literal, NamedTuple


class Append(NamedTuple):
    """A decision has at most one for each key."""

    key: str
    kind: str
    tags: frozenset[str]


class Event(NamedTuple):
    """As it is stored. `name` is that of its decision."""

    position: int
    name: str
    append: Append


class Item(NamedTuple):
    """Of a query. Without a kind, any matches."""

    kind: str
    tags: frozenset[str]


class Condition(NamedTuple):
    """One EUNLESS."""

    key: str
    after: int
    items: tuple[Item, ...]

    def is_broken_by(self, event: Event) -> bool:
        """It matches, and has come after the read."""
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
    """Of a history whose transactions are all settled."""

    def __init__(self, history: History) -> None:
        self.decisions = history.decisions
        self.keys: dict[str, list[Event]] = defaultdict(list)
        self.parts: dict[str, list[Append]] = defaultdict(list)
        for event in history.events:
            self.keys[event.append.key].append(event)
            self.parts[event.name].append(event.append)

    def violations(self) -> Iterator[str]:
        """None, if all conditions were decided correctly."""
        if strangers := self.parts.keys() - self.decisions.keys():
            yield f"outcome: nobody has sent {sorted(strangers)[:5]}"
            return
        yield from self.check_outcomes()
        yield from self.check_refusals()
        yield from self.check_stored()

    def first_matches(self, decision: Decision) -> Iterator[Decision]:
        """For each of its conditions, the other decision that has broken it first."""
        for condition in decision.conditions:
            matches = (one for one in self.keys[condition.key] if condition.is_broken_by(one))
            if match := next((one for one in matches if one.name != decision.name), None):
                yield self.decisions[match.name]

    def check_outcomes(self) -> Iterator[str]:
        """Each one is stored as a whole and once, or not at all, as its answer says."""
        for one in self.decisions.values():
            stored, whole = sorted(self.parts.get(one.name, [])), sorted(one.appends)
            if stored not in {"stored": [whole], "refused": [[]], "unknown": [whole, []]}[one.outcome]:
                yield f"outcome: {stored} is stored of {one}"

    def check_refusals(self) -> Iterator[str]:
        """Each one has a match that is stored, and was sent before the answer came."""
        for one in self.decisions.values():
            if one.outcome == "refused" and not any(match.begun < one.done for match in self.first_matches(one)):
                yield f"refused without a match: {one}"

    def check_stored(self) -> Iterator[str]:
        """One order agrees with each key's events, and has each decision before all that break its conditions."""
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
    """Behind all other events."""
    last = history.events[-1].position
    history.events += [Event(last + 1 + i, decision.name, append) for i, append in enumerate(decision.appends)]


def store_a_refused_one(history: History) -> None:
    """As a leader would that overlooks the match."""
    refused = (one for one in history.decisions.values() if one.outcome == "refused")
    decision = next(one for one in refused if {it.key for it in one.conditions} <= {it.key for it in one.appends})
    decision.outcome = "stored"
    store(history, decision)


def refuse_the_last_one(history: History) -> None:
    """No match can have come behind it."""
    last = history.decisions[history.events[-1].name]
    last.outcome, last.done = "refused", last.begun
    last.conditions = [one._replace(after=history.events[-1].position) for one in last.conditions]
    history.events = [event for event in history.events if event.name != last.name]


def store_again(outcome: str) -> Callable[[History], None]:
    """Its answer stays."""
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
