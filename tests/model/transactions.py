#!/usr/bin/env python3
"""Checks a model of the two-phase commit over several keys (docs/guides/transactions.md), in all its interleavings.

netd prepares a transaction's keys bucket by bucket in ascending order. A prepare locks its keys with a hold, and other
requests for them wait in the leader's line. Storing the part of the last written key, the commit key, commits the
transaction. Settle requests then store the other parts and end the holds. For an overdue hold, any netd asks the commit
key's bucket, which either has the commit or closes its deadline for good. The shelf is netd's read cache.

tests/model/transactions.py [--deep] [--trace RULE]

Explores each scene with all rules, then once without each rule. A case passes if nothing is violated with all rules,
or if something is without its rule. The last line is "N passed, N failed".

Raft is taken as given (bucket.pml checks it). A request's entries are committed and then answered, or the leader
changes, any prefix of them survives, and no answer leaves. Faults: a change of leader or a restart, a lost answer, a
copy of a request that arrives at any later time, a lost settle_req, an unreadable event, the death of netd. There is no
clock: a hold may count as overdue, and a deadline may pass, at any moment.

Every state is compared with a reference store, which executes a whole transaction when its commit record is stored.
Not modelled: reads on followers, bytes on disk, segments, erasure, limits.

netd is a node's network process, which coordinates and stores nothing. A bucket is a Raft group, and a token an
idempotency key. A position is an entry's number in the order of all buckets, up to which a restore may cut."""
import argparse
import sys
from collections import deque
from collections.abc import Iterable, Iterator
from typing import NamedTuple

# rule: (the scene that shows it, what is done instead)
RULES = {
    "ascending": ("transfer", "keys are prepared in the client's order"),
    "all_keys_at_once": ("one bucket", "the keys of a bucket are prepared one by one"),
    "hold_commit_key": ("write skew", "the commit key is never held"),
    "hold_written": ("transfer", "a prepare doesn't hold the keys that it writes"),
    "hold_watched": ("write skew", "it doesn't hold those that it only watches"),
    "hold_logged": ("write skew", "a hold without events is only in the leader's memory"),
    "hold_acks": ("workers", "a prepare doesn't hold the events that it acknowledges"),
    "answer_committed": ("transfer", "a prepare is answered before it is committed"),
    "own_hold": ("transfer", "a repeated prepare waits for its own hold"),
    "plain_waits": ("plain appends", "a plain append passes a hold"),
    "leave_frame": ("write skew", "a request that waits blocks all others to its bucket"),
    "same_writer": ("pipeline", "an append overtakes a waiting one of its connection"),
    "duplicates_first": ("transfer", "conditions are checked before duplicates"),
    "deadline": ("transfer", "a commit is stored after its deadline"),
    "late_never_waits": ("write skew", "a late commit goes on waiting"),
    "skip_stored": ("one bucket", "a repeated settle stores its parts again"),
    "settled_last": ("one bucket", "a hold ends before its parts are stored"),
    "promise_first": ("transfer", "the outcome is 'aborted' before the deadline is closed"),
    "promise_durable": ("transfer", "a closed deadline is only in the leader's memory"),
    "same_transaction": ("reused id", "the commit event is known by its id alone"),
    "unreadable_is_unknown": ("transfer", "an unreadable commit event means 'aborted'"),
    "ask_if_maybe": ("plain appends", "netd aborts while a copy of the commit is unanswered"),
    "token_first": ("token", "netd passes a refusal on without looking for the token"),
    "overdue": ("transfer", "nobody settles an overdue hold"),
    "reads_wait": ("reads", "a read doesn't wait for a prepared part"),
    "shelf_hides": ("reads", "a prepared part's streams stay on the shelf"),
    "shelf_not_held": ("reads", "a query puts a held stream on the shelf"),
    "commit_above": ("backups", "the commit's position may be below a prepare's"),
    "parts_above": ("backups", "a part's position may be below the commit's"),
}

Keys = tuple[int, ...]
Streams = tuple[tuple[int, ...], ...]  # for each key, the transactions that are stored in it


class Tx(NamedTuple):
    token: str  # makes the ids of its events
    writes: Keys
    guards: tuple[tuple[int, int], ...] = ()  # (key, length)
    acks: Keys = ()  # keys that stand for pending events of a group
    behind: int | None = None  # it follows that transaction in one pipeline


class Scene(NamedTuple):
    buckets: tuple[int, ...]  # of each key
    txs: list[Tx]
    faults: int
    shelf: bool = False
    highs: tuple[tuple[int, ...], ...] = ((),)  # choices for the buckets' first positions; empty: there are none


BOTH_EMPTY = ((0, 0), (1, 0))
SCENES = {
    "transfer": Scene((0, 1), [Tx("a", (0, 1), BOTH_EMPTY), Tx("b", (1, 0))], 2),
    "write skew": Scene((0, 1), [Tx("a", (0,), BOTH_EMPTY), Tx("b", (1,), BOTH_EMPTY)], 2),
    "plain appends": Scene((0, 1), [Tx("a", (0, 1), ((0, 0), (1, 1))), Tx("b", (1,)), Tx("c", (0,))], 2),
    "ring": Scene((0, 1, 2), [Tx("a", (0, 1)), Tx("b", (1, 2), ((1, 0),)), Tx("c", (2, 0))], 1),
    "one bucket": Scene((0, 0, 0), [Tx("a", (0, 1, 2)), Tx("b", (2, 1, 0))], 2),
    "pipeline": Scene((0, 0, 1), [Tx("a", (0, 2)), Tx("b", (0,)), Tx("c", (1,), behind=1), Tx("d", (1, 2))], 0),
    "token": Scene((0, 1, 2), [Tx("a", (1, 2), BOTH_EMPTY), Tx("a", (1, 2), BOTH_EMPTY), Tx("c", (0,))], 1),
    "reused id": Scene((0, 1, 2), [Tx("a", (0, 2)), Tx("a", (1, 2))], 2),
    "workers": Scene((0, 1, 2), [Tx("a", (0,), ((1, 0),), (1,)), Tx("b", (2,), ((1, 0),), (1,))], 2),
    "reads": Scene((0, 1), [Tx("a", (0, 1)), Tx("b", (0, 1))], 1, shelf=True),
    "backups": Scene((0, 1, 2), [Tx("a", (0, 1, 2)), Tx("b", (0, 2))], 1, highs=((9, 0, 0), (0, 0, 9))),
}


class Request(NamedTuple):
    kind: str  # prepare, commit; settle-commit, settle-abort; promise
    bucket: int
    tx: int
    keys: Keys = ()


class Waiter(NamedTuple):
    request: Request
    awaited: bool  # netd still wants its answer


class Call(NamedTuple):
    """A transaction in netd."""
    step: int = 0  # of its plan
    waits: bool = False  # in a leader's line
    maybe: bool = False  # an earlier copy of the request is unanswered
    repeat: bool = False  # its token was stored before it began
    told: str | None = None  # to the client


class Mark(NamedTuple):
    """An entry with a position."""
    kind: str  # prepare, commit, part
    tx: int
    where: int  # a prepare's bucket, else the key
    position: int


class State(NamedTuple):
    streams: Streams
    reference: Streams
    lines: tuple[tuple[Waiter, ...], ...]  # of each bucket
    calls: tuple[Call, ...]
    faults: int  # that may still happen
    highs: tuple[int, ...]
    holds: frozenset[Request] = frozenset()  # the open prepares
    closed: frozenset[int] = frozenset()  # transactions whose deadline has passed at their commit key
    net: frozenset[Request] = frozenset()  # on their way, and nobody waits for the answer
    shelf: frozenset[int] = frozenset()  # keys that netd reads without asking the bucket
    marks: frozenset[Mark] = frozenset()


Step = tuple[tuple[object, ...], State]  # what happened, and the next state


class ViolationError(Exception):
    """A guarantee doesn't hold."""


def put[Item](items: tuple[Item, ...], index: int, item: Item) -> tuple[Item, ...]:
    return items[:index] + (item,) + items[index + 1:]


def with_call(s: State, t: int, call: Call) -> State:
    return s._replace(calls=put(s.calls, t, call))


def settle_request(bucket: int, t: int, commit: bool) -> Request:
    return Request("settle-commit" if commit else "settle-abort", bucket, t)


def is_held_by(s: State, t: int, key: int) -> bool:
    return any(hold.tx == t and key in hold.keys for hold in s.holds)


class Model:
    def __init__(self, scene: Scene, without: str | None = None, more_faults: int = 0) -> None:
        self.scene, self.without, self.txs, self.home = scene, without, scene.txs, scene.buckets
        self.faults = scene.faults + more_faults if scene.faults else 0
        self.commit_key = [max(tx.writes) if self.rule("ascending") else tx.writes[-1] for tx in self.txs]
        self.plans = [self.plan(t) for t in range(len(self.txs))]

    def rule(self, name: str) -> bool:
        assert name in RULES
        return name != self.without

    def plan(self, t: int) -> list[Request]:
        """A prepare for each bucket, then the commit. A plain append has only the commit."""
        tx, last, home = self.txs[t], self.commit_key[t], self.home
        keys = list(dict.fromkeys([*tx.writes, *dict(tx.guards)]))
        if self.rule("ascending"):
            keys.sort()
        alone = all(home[k] < home[last] for k in keys if k != last)
        if alone or not self.rule("hold_commit_key") or not self.rule("ascending"):
            keys.remove(last)
        groups = [tuple(k for k in keys if home[k] == b) for b in dict.fromkeys(home[k] for k in keys)]
        if not self.rule("all_keys_at_once"):
            groups = [(k,) for k in dict.fromkeys([*tx.writes, *keys]) if k in keys]
        return [*(Request("prepare", home[g[0]], t, g) for g in groups), Request("commit", home[last], t, (last,))]

    def starts(self) -> list[State]:
        empty: Streams = ((),) * len(self.home)
        return [State(empty, empty, ((),) * (max(self.home) + 1), (Call(),) * len(self.txs), self.faults, highs)
                for highs in self.scene.highs]

    def is_plain(self, t: int) -> bool:
        return len(self.plans[t]) == 1

    def parts(self, prepare: Request) -> list[int]:
        """The keys whose content is in this prepare's entry."""
        tx = self.txs[prepare.tx]
        return [k for k in prepare.keys if k in tx.writes + tx.acks and k != self.commit_key[prepare.tx]]

    def has_part(self, s: State, key: int) -> bool:
        return any(key in self.parts(hold) for hold in s.holds)

    def stored_by(self, s: State, t: int, key: int) -> int | None:
        """Returns the transaction that has stored an event with the id that t has in this key, or None."""
        return next((u for u in s.streams[key] if self.txs[u].token == self.txs[t].token), None)

    def is_repeat(self, s: State, t: int) -> bool:
        first = self.stored_by(s, t, self.commit_key[t])
        return first is not None and self.txs[first] == self.txs[t]

    # --- a bucket's leader ---

    def blocks(self, holder: int, key: int) -> bool:
        tx = self.txs[holder]
        return self.rule("hold_written" if key in tx.writes else "hold_acks" if key in tx.acks else "hold_watched")

    def is_late(self, s: State, request: Request) -> bool:
        return request.kind == "commit" and request.tx in s.closed and self.rule("deadline")

    def must_wait(self, s: State, request: Request, ahead: tuple[Waiter, ...]) -> bool:
        t, keys = request.tx, request.keys
        if request in s.holds:
            return not self.rule("own_hold")
        if self.is_plain(t) and not self.rule("plain_waits"):
            return False
        if self.is_late(s, request) and self.rule("late_never_waits") or all(is_held_by(s, t, k) for k in keys):
            return False
        if any(hold.tx != t and k in hold.keys and self.blocks(hold.tx, k) for hold in s.holds for k in keys):
            return True
        if self.rule("same_writer") and any(other.tx == self.txs[t].behind for other, _ in ahead):
            return True
        return any(k in other.keys for other, _ in ahead for k in keys)

    def duplicate(self, s: State, request: Request) -> str | None:
        tx = self.txs[request.tx]
        for key in request.keys:
            if key in tx.writes and (first := self.stored_by(s, request.tx, key)) is not None:
                return "stored" if first == request.tx else "repeat" if self.txs[first] == tx else "exists"
        return None

    def decide(self, s: State, request: Request, ahead: tuple[Waiter, ...]) -> tuple[State, str | None]:
        """Returns the new state and the leader's answer, which is None if the request waits in the line."""
        duplicate = self.duplicate(s, request)
        if duplicate and self.rule("duplicates_first"):
            return s, duplicate
        if self.must_wait(s, request, ahead):
            return s, None
        if request in s.holds:
            return s, "prepared"
        if self.is_late(s, request):
            return s, "late"
        if any(len(s.streams[k]) != length for k, length in self.txs[request.tx].guards if k in request.keys):
            return s, "changed"
        if duplicate:
            return s, duplicate
        if request.kind == "commit":
            return self.commit(s, request.tx), "stored"
        hidden = self.parts(request) if self.rule("shelf_hides") else []
        s = s._replace(holds=s.holds | {request}, shelf=s.shelf.difference(hidden))
        return self.stamp(s, "prepare", request.tx, request.bucket, None), "prepared"

    def commit(self, s: State, t: int) -> State:
        tx = self.txs[t]
        if any(len(s.reference[k]) != length for k, length in tx.guards):
            raise ViolationError(f"transaction {t} is stored although a condition doesn't hold")
        reference = tuple((*have, t) if k in tx.writes + tx.acks else have for k, have in enumerate(s.reference))
        return self.store(s._replace(reference=reference), "commit", t, self.commit_key[t],
                          "prepare" if self.rule("commit_above") else None)

    def store(self, s: State, kind: str, t: int, key: int, above: str | None) -> State:
        return self.stamp(s._replace(streams=put(s.streams, key, (*s.streams[key], t))), kind, t, key, above)

    def stamp(self, s: State, kind: str, t: int, where: int, above: str | None) -> State:
        """Gives an entry its position, above the transaction's entries of that kind."""
        if not s.highs:
            return s
        bucket = where if kind == "prepare" else self.home[where]
        position = 1 + max([s.highs[bucket], *(m.position for m in s.marks if m.tx == t and m.kind == above)])
        return s._replace(highs=put(s.highs, bucket, position), marks=s.marks | {Mark(kind, t, where, position)})

    def settle(self, s: State, request: Request) -> Iterator[State]:
        """The state after each of its entries."""
        t = request.tx
        mine = {hold for hold in s.holds if (hold.bucket, hold.tx) == (request.bucket, t)}
        if not self.rule("settled_last"):
            s = s._replace(holds=s.holds - mine)
        for key in sorted(k for hold in mine for k in self.parts(hold)) if request.kind == "settle-commit" else ():
            if t not in s.streams[key] or not self.rule("skip_stored"):
                s = self.store(s, "part", t, key, "commit" if self.rule("parts_above") else None)
                yield s
        yield s._replace(holds=s.holds - mine)

    def outcome(self, s: State, t: int) -> tuple[State, bool]:
        """outcome_req: t is committed, or its deadline is closed in the same step."""
        found = self.stored_by(s, t, self.commit_key[t])
        if found == t or found is not None and not self.rule("same_transaction"):
            return s, True
        return s._replace(closed=s.closed | {t}), False

    def new_leader(self, s: State, bucket: int) -> State:
        calls = tuple(c._replace(waits=False, maybe=True) if c.waits and self.plans[t][c.step].bucket == bucket else c
                      for t, c in enumerate(s.calls))
        s = s._replace(lines=put(s.lines, bucket, ()), calls=calls, faults=s.faults - 1)
        if not self.rule("hold_logged"):
            s = s._replace(holds=frozenset(hold for hold in s.holds if hold.bucket != bucket or self.parts(hold)))
        if not self.rule("promise_durable"):
            s = s._replace(closed=frozenset(t for t in s.closed if self.home[self.commit_key[t]] != bucket))
        return s

    def arrive(self, s: State, waiter: Waiter, ahead: tuple[Waiter, ...]) -> State:
        """A prepare or commit is decided, or joins the line."""
        bucket, t = waiter.request.bucket, waiter.request.tx
        s, answer = self.decide(s, waiter.request, ahead)
        if answer is not None:
            return self.answered(s, t, answer) if waiter.awaited else s
        s = s._replace(lines=put(s.lines, bucket, (*s.lines[bucket], waiter)))
        return with_call(s, t, s.calls[t]._replace(waits=True)) if waiter.awaited else s

    def deliver(self, s: State, request: Request) -> State:
        if request.kind.startswith("settle"):
            return list(self.settle(s, request))[-1]
        if request.kind == "promise":
            abort = settle_request(request.bucket, request.tx, False)
            return s._replace(closed=s.closed | {request.tx}, net=s.net | {abort})
        return self.arrive(s, Waiter(request, False), s.lines[request.bucket])

    # --- netd ---

    def answered(self, s: State, t: int, answer: str) -> State:
        call = s.calls[t]
        if answer == "prepared":
            return with_call(s, t, Call(call.step + 1, repeat=call.repeat))
        at_commit = self.plans[t][call.step].kind == "commit" and not self.is_plain(t)
        if answer != "stored" and at_commit and call.maybe and self.rule("ask_if_maybe"):
            s, committed = self.outcome(s, t)
            answer = "stored" if committed and self.rule("duplicates_first") else answer
        if answer == "changed" and self.rule("token_first") and self.rule("duplicates_first") and self.is_repeat(s, t):
            answer = "repeat"
        settles = {settle_request(request.bucket, t, answer == "stored")
                   for request in self.plans[t][:call.step + 1] if request.kind == "prepare"}
        return with_call(s._replace(net=s.net | settles), t, Call(told=answer, repeat=call.repeat))

    # --- steps ---

    def steps(self, s: State) -> list[Step]:
        """All that can happen. On the way, checks that something does while work is left."""
        steps, unanswered = list(self.progress(s)), not all(call.told for call in s.calls)
        if not steps and unanswered and s.faults == self.faults:
            raise ViolationError("deadlock: only a timeout would help")
        if not steps and any(c.waits and self.plans[t][c.step] in s.holds for t, c in enumerate(s.calls)):
            raise ViolationError("a transaction waits for itself")
        steps += self.timeouts(s)
        if (s.holds or unanswered) and all(after == s for _, after in steps):
            raise ViolationError("a key is held for ever")
        return [*steps, *self.chances(s), *(self.failures(s) if s.faults else ())]

    def progress(self, s: State) -> Iterator[Step]:
        """What needs neither a fault nor a timeout."""
        for t, call in enumerate(s.calls):
            behind, request = self.txs[t].behind, self.plans[t][call.step]
            if call.told or call.waits or behind is not None and s.calls[behind] == Call():
                continue
            repeats = call == Call() and self.is_repeat(s, t) and t not in s.streams[self.commit_key[t]]
            line = s.lines[request.bucket]
            if self.rule("leave_frame") or not line:
                sent = with_call(s, t, call._replace(repeat=True)) if repeats else s
                yield ("netd sends", request), self.arrive(sent, Waiter(request, True), line)
        for bucket, line in enumerate(s.lines):
            for i, waiter in enumerate(line):
                if not self.must_wait(s, waiter.request, line[:i]):
                    rest = s._replace(lines=put(s.lines, bucket, line[:i] + line[i + 1:]))
                    yield ("leaves the line:", waiter.request), self.arrive(rest, waiter, line[:i])
                    break
        for request in sorted(s.net):
            yield ("arrives:", request), self.deliver(s._replace(net=s.net - {request}), request)

    def timeouts(self, s: State) -> Iterator[Step]:
        for hold in sorted(s.holds) if self.rule("overdue") else ():
            after, committed = self.outcome(s, hold.tx)
            request = settle_request(hold.bucket, hold.tx, committed)
            if not committed and not self.rule("promise_first"):
                after, request = s, request._replace(kind="promise")
            yield ("overdue:", hold), after._replace(net=s.net | {request})

    def chances(self, s: State) -> Iterator[Step]:
        """What may happen at any time, and needn't."""
        for t, call in enumerate(s.calls):
            if not call.told and not self.is_plain(t) and self.plans[t][call.step].kind == "commit":
                yield ("the deadline passes for transaction", t), s._replace(closed=s.closed | {t})
        for key in range(len(self.home)) if self.scene.shelf else ():
            if not self.has_part(s, key) or not self.rule("shelf_not_held"):
                yield ("a query puts on the shelf: key", key), s._replace(shelf=s.shelf | {key})

    def failures(self, s: State) -> Iterator[Step]:
        spent = s._replace(faults=s.faults - 1)
        for bucket in range(len(s.lines)):
            yield ("a new leader in bucket", bucket), self.new_leader(s, bucket)
        for t, call in enumerate(s.calls):
            if not call.told and not self.is_plain(t):
                yield from self.call_failures(spent, t)
        for request in sorted(request for request in s.net if request.kind.startswith("settle")):
            yield ("lost:", request), spent._replace(net=s.net - {request})
            for after in self.settle(s, request):
                yield ("a new leader within", request), self.new_leader(after, request.bucket)
        for hold in () if self.rule("unreadable_is_unknown") else sorted(s.holds):
            abort = settle_request(hold.bucket, hold.tx, False)
            yield ("no readable outcome for", hold), spent._replace(closed=s.closed | {hold.tx}, net=s.net | {abort})

    def call_failures(self, s: State, t: int) -> Iterator[Step]:
        call = s.calls[t]
        request = self.plans[t][call.step]
        lines = tuple(tuple(w._replace(awaited=False) if w.request.tx == t else w for w in line) for line in s.lines)
        for what, left in (("netd gives up waiting for", call._replace(waits=False, maybe=True)),
                           ("netd dies at", Call(told="nothing"))):
            after = with_call(s._replace(lines=lines), t, left)
            yield (what, request), after
            if not call.waits:  # also a lost answer: the copy arrives first
                yield (what, request, "with a copy on its way"), after._replace(net=s.net | {request})
        if not self.rule("answer_committed") and not call.waits:
            if self.decide(s, request, s.lines[request.bucket])[1] == "prepared":
                yield ("answered, then cut:", request), self.answered(s, t, "prepared")

    # --- what must hold in each state ---

    def check(self, s: State) -> None:
        for key, (have, reference) in enumerate(zip(s.streams, s.reference)):
            if have != reference[:len(have)]:
                raise ViolationError("a stream has a part that isn't committed, or out of order, or twice")
            if not all(is_held_by(s, t, key) for t in reference[len(have):]):
                raise ViolationError("half a transaction: a committed part is neither stored nor prepared")
            if len({self.txs[t].token for t in reference}) < len(reference):
                raise ViolationError("a token is stored twice")
            if have != reference and (key in s.shelf or not self.rule("reads_wait") or not self.has_part(s, key)):
                raise ViolationError("a read misses a part of a transaction whose commit record can be read")
        for t, call in enumerate(s.calls):
            committed, behind = t in s.reference[self.commit_key[t]], self.txs[t].behind
            if call.told not in (None, "nothing") and committed != (call.told == "stored"):
                raise ViolationError(f"the client of transaction {t} is told '{call.told}', which isn't true")
            if committed and behind is not None and not s.calls[behind].told:
                raise ViolationError("a connection's appends to one bucket have changed places")
            if call.repeat and call.told not in (None, "nothing", "repeat"):
                raise ViolationError("a repeated token doesn't get the first answer")
        for cut in {mark.position for mark in s.marks}:
            kept = {(mark.kind, mark.tx, mark.where) for mark in s.marks if mark.position <= cut}
            if not all(kept.issuperset(self.needs(kind, t)) for kind, t, _ in kept):
                raise ViolationError(f"a restore up to position {cut} has half a transaction")

    def needs(self, kind: str, t: int) -> Iterable[tuple[str, int, int]]:
        """The entries without which a restored entry of this kind doesn't lead to a whole transaction."""
        if kind == "part":
            return [("commit", t, self.commit_key[t])]
        return [("prepare", t, request.bucket) for request in self.plans[t][:-1] if kind == "commit"]


def explore(model: Model) -> tuple[list[State], list[str] | None]:
    """Explores all states breadth first. Returns them, and the shortest trace to a violation or None."""
    came: dict[State, Step | None] = dict.fromkeys(model.starts())
    queue = deque(came)
    while queue:
        state = queue.popleft()
        try:
            model.check(state)
            for what, after in model.steps(state):
                if after not in came:
                    came[after] = (what, state)
                    queue.append(after)
        except ViolationError as violation:
            trace = [f"WRONG: {violation}"]
            while step := came[state]:
                what, state = step
                trace.insert(0, " ".join(map(str, what)))
            return list(came), trace
    return list(came), None


def holds(scene: Scene, more_faults: int) -> bool:
    """A protocol that stores nothing violates nothing, so that fails too."""
    states, trace = explore(Model(scene, more_faults=more_faults))
    told = sorted({call.told for state in states for call in state.calls if call.told})
    print(f"{len(states):,} states; clients are told: {', '.join(told)}", *(trace or []), sep="\n    ")
    return trace is None and "stored" in told


def counterexample(rule: str) -> list[str] | None:
    return explore(Model(SCENES[RULES[rule][0]], rule))[1]


def is_needed(rule: str) -> bool:
    trace = counterexample(rule)
    print(f"If {RULES[rule][1]}: " + (f"{trace[-1]}, after {len(trace) - 1} steps" if trace else "NOT FOUND"))
    return trace is not None


def report(name: str, passed: bool) -> bool:
    print("PASSED" if passed else "FAILED", name, flush=True)
    return passed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--trace", choices=RULES, metavar="RULE", help="the shortest counterexample without this rule")
    parser.add_argument("--deep", action="store_true", help="one more fault in each scene that has faults")
    options = parser.parse_args()
    if options.trace:
        print(*counterexample(options.trace) or ["no violation"], sep="\n")
        return 0
    results = [report(name, holds(scene, int(options.deep))) for name, scene in SCENES.items()]
    results += [report(f"without {name}", is_needed(name)) for name in RULES]
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
