"""Runs deciders against a cluster. Each reads by a query, and appends unless a match has been stored since.
deciders_checker.py judges them.

Each decision is a transaction of EUNLESS conditions and appends, on keys that lie in different buckets. It enters the
history before it is sent. The load itself checks that a repeat gets the same outcome, and that after a refusal a read
shows a match. `finish` adds the stored events, and returns the history for the checker.

A bucket is a shard. EQUERY reads the events of one partition key that match, and returns the position up to which it
has looked. EUNLESS makes EXEC return null if there is a match after that position. From the base class, `roam` repeats
a step at random nodes until it returns True, and moves on after a lost connection or a RefusedError. RETRIED are the
errors that allow a retry. `holds` lists the transactions that still lock keys."""

import itertools
import random
import time
from collections import Counter
from collections.abc import Iterator, Sequence

from bank_load import holds, streams_named
from deciders_checker import Append, Condition, Decision, Event, History, Item
from nodes import BUCKETS, ClusterNode, wait_for
from ordered_load import RETRIED, Load, RefusedError, Visit
from support.resp import Client, Error
from support.timing import DEADLINE_S

DECIDERS = 16
# A stream in each bucket, with a partition key of its own.
KEYS = streams_named("decisions", BUCKETS)
KINDS = ("Joined", "Left")
TAGS = ("course:1", "course:2", "student:1", "student:2")
# With this payload, a key soon has more events than a leader searches for a condition in one go.
PADDING = "." * 2000
REST_S = 0.05
Command = tuple[object, ...]


class DecidersLoad(Load):
    """Runs from its creation until `finish`."""

    def __init__(self, nodes: Sequence[ClusterNode], seed: int) -> None:
        super().__init__(nodes, seed)
        self.history = History()
        self.numbers = itertools.count()
        self.replies = Counter[str]()
        self.deciders = [self.spawn(self.decide, number) for number in range(DECIDERS)]

    def decide(self, number: int) -> None:
        """Runs one decider. A decision with tokens (idempotency keys) is sent until it has an outcome, and some again
        later, at other nodes."""
        chance = random.Random(f"{self.seed} {number}")
        with_tokens: list[Decision] = []

        def step(visit: Visit) -> bool:
            if with_tokens and with_tokens[-1].outcome == "unknown":
                self.execute(visit, with_tokens[-1], chance, tokens=True)
                return False
            if self.enough.wait(REST_S):
                return True
            choice = chance.random()
            if choice < 0.4:
                self.execute(visit, self.plan(visit, chance), chance, tokens=False)
            elif choice < 0.9 or not with_tokens:
                with_tokens.append(self.plan(visit, chance))
                self.execute(visit, with_tokens[-1], chance, tokens=True)
            else:
                self.execute(visit, chance.choice(with_tokens), chance, tokens=True)
            return False

        self.roam(f"decider {number}", step)

    def plan(self, visit: Visit, chance: random.Random) -> Decision:
        """Reads and plans a decision.

        Most decisions have one key. Some only read a second one, or write both; some also claim a name without any
        read."""
        key, other = chance.sample(KEYS, 2)
        read, written = chance.choice([([key], [key])] * 5 + [([other], [key]), ([key, other], [key, other])])
        conditions = [read_on(visit, Condition(one, 0, some_items(chance))) for one in read]
        tags = some_tags(chance)
        if chance.random() < 0.2:
            name = frozenset([f"name:{chance.randrange(len(self.history.decisions) // 10 + 1)}"])
            conditions.append(Condition(key, 0, (Item("", name),)))
            tags |= name
        appends = [Append(one, chance.choice(KINDS), tags) for one in written]
        decision = Decision(f"decision-{next(self.numbers)}", time.monotonic(), conditions, appends)
        self.history.decisions[decision.name] = decision
        return decision

    def execute(self, visit: Visit, decision: Decision, chance: random.Random, *, tokens: bool) -> None:
        """Sends a decision and records its outcome. A decision without tokens is never sent again.

        Some get a further condition that holds, but needs a long read."""
        commands = list(commands_of(decision, tokens=tokens))
        if chance.random() < 0.2:
            commands.append(("EUNLESS", braced(decision.conditions[0].key), "MATCH", "*nobody*"))
        decision.tries += 1
        reply = visit.client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1]
        code = reply.code if isinstance(reply, Error) else "refused" if reply is None else "stored"
        self.replies[code] += 1
        if code in RETRIED:
            raise RefusedError(reply.text)
        assert code in ("stored", "refused"), f"{decision}: {reply!r}"
        assert decision.outcome in ("unknown", code), f"{decision} is now answered {reply!r}"
        decision.done = min(decision.done, time.monotonic())
        decision.outcome = "stored" if code == "stored" else "refused"
        if code == "refused":
            assert any(shows_match(visit, one) for one in decision.conditions), f"no read shows a match of {decision}"
            return
        for append in decision.appends:
            self.acked[KEYS.index(append.key)] += 1

    def finish(self) -> History:
        """Ends the load. All nodes must run."""
        self.enough.set()
        for decider in self.deciders:
            decider.join(DEADLINE_S)
            assert not decider.is_alive(), "a decision with tokens has no outcome"
        assert not self.failures, self.failures
        with self.nodes[0].client() as client:
            client.ok("ECONSISTENCY", "LINEARIZABLE")
            wait_for("no hold is left", lambda: holds(client) == set(), every=0.1)
            self.history.events = sorted(event for key in KEYS for event in scan(client, key))
        return self.history

    def summary(self) -> str:
        """Returns a line of statistics for the test's output."""
        decisions = self.history.decisions.values()
        return (
            f"decisions: {dict(Counter(one.outcome for one in decisions))}; "
            f"{sum(one.tries > 1 for one in decisions)} sent again; replies of EXEC: {dict(self.replies)}"
        )


def some_tags(chance: random.Random) -> frozenset[str]:
    """Returns one or two random tags."""
    return frozenset(chance.sample(TAGS, chance.choice((1, 2))))


def some_items(chance: random.Random) -> tuple[Item, ...]:
    """Returns one or two random items of a query."""
    return tuple(Item(chance.choice(("", *KINDS)), some_tags(chance)) for _ in range(chance.choice((1, 2))))


def braced(key: str) -> str:
    """A stream's partition key."""
    return f"{{{key}}}"


def words_of(condition: Condition) -> list[object]:
    """Returns the arguments of the condition's EQUERY, which are also those of its EUNLESS."""
    words: list[object] = [braced(condition.key), "AFTER", condition.after]
    for number, (kind, tags) in enumerate(condition.items):
        words += [*(["OR"] if number else []), *(["EVENT", 1, kind] if kind else []), "TAGS", ",".join(sorted(tags))]
    return words


def read_on(visit: Visit, condition: Condition) -> Condition:
    """Reads the query to its end, and returns the condition with its position behind all matches."""
    while True:
        page = visit.ask("EQUERY", *words_of(condition), "COUNT", 5000, "FIELDS", 1, "position")
        condition = condition._replace(after=int(page["position"]))
        if not page["has_more"]:
            return condition


def shows_match(visit: Visit, condition: Condition) -> bool:
    """Tells whether a read on this connection finds an event that violates the condition."""
    while True:
        page = visit.ask("EQUERY", *words_of(condition), "COUNT", 1, "FIELDS", 1, "position")
        if page["events"] or not page["has_more"]:
            return bool(page["events"])
        condition = condition._replace(after=int(page["position"]))


def commands_of(decision: Decision, *, tokens: bool) -> Iterator[Command]:
    """Yields the decision's commands, which go between MULTI and EXEC."""
    options = ("IDMP", "deciders", decision.name) if tokens else ()
    for condition in decision.conditions:
        yield "EUNLESS", *words_of(condition)
    for key, kind, tags in decision.appends:
        fields = "event_name", kind, "metadata", decision.name, "payload", PADDING, "tags", ",".join(sorted(tags))
        yield "XADD", key, *options, "*", *fields


def scan(client: Client, key: str) -> Iterator[Event]:
    """Yields a stream's events, read by the stream's index, which knows nothing of tags."""
    fields = ("FIELDS", 4, "position", "metadata", "event_name", "tags")
    for begin in itertools.count(0, 1000):
        rows = client.ok("ESCAN", key, begin, "+", "COUNT", 1000, *fields)["events"]
        for position, name, kind, tags in rows:
            yield Event(int(position), name.decode(), Append(key, kind.decode(), frozenset(tags.decode().split(","))))
        if len(rows) < 1000:
            return
