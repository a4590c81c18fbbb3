#!/usr/bin/env python3
"""Checks a model of the rules behind the order of all events (docs/guides/order.md), in all their interleavings.

tests/model/positions.py [--trace RULE]

Explores each scene with all rules, then once without each rule, and makes long random runs. A case passes if nothing
is violated with all rules, or if something is without its rule. The last line is "N passed, N failed".

Raft is taken as given (bucket.pml checks it), with what matters here. Only the newest leader commits, and only through
an entry of its own term. A new leader may have any log that was ever written and has all that is committed, so a tail
that seemed lost can come back. It has none of its predecessor's memory: that is also a crash and restart of a single
replica. A deposed leader never learns of it, and goes on taking appends and answering. A reader gets any committed
prefix, as from a follower that lags. A node's time is any of the scene's times, anew for each append.
Not modelled: the median of clocks (no guarantee rests on it), filters, damage, splitting, restore.

A position is an event's number in that order. A node proposes one from its clock, and the bucket's leader takes the
next free one in its lane, its share of each tick of numbers, above `high`, the highest that it has used or closed. To
close a position is to promise a reader that no further event will lie at or below it. A bound is the log entry that
makes such promises outlast the leader. The reader delivers up to the lowest frontier of all buckets. Old events, from
before an upgrade, have computed positions below FLOOR. `Model.check` has the guarantees.

A bucket is a Raft group, and netd is a node's network process. A bucket's frontier is the position up to which the
reader is sure to have all its events. A scene's `times` are the nodes' clocks, in positions."""
import argparse
import random
import sys
from collections import deque, namedtuple

TICK, BUCKETS, WINDOW, FLOOR = 4, 2, 4, 100  # really 4096, bucket.count, 250 ms, 2^57
WIDTH = TICK // BUCKETS
RANDOM_RUNS, RANDOM_STEPS_MAX = 600, 2000

# rule: (the scene that shows it, what is done instead)
RULES = {
    "lanes": ("two nodes", "a bucket takes any number, not only those of its lane"),
    "fit": ("two nodes", "a transaction begins where the rest of the lane is too short for it"),
    "above_high": ("two nodes", "a leader takes a proposal as it is"),
    "learn_acks": ("three appends", "the answer to an append doesn't raise the node's clock"),
    "learn_reads": ("two nodes", "a read doesn't raise the node's clock"),
    "learn_at_start": ("netd restarts", "a new netd begins with its time alone"),
    "chain": ("pipeline", "a proposal doesn't raise the node's clock"),
    "close_behind_own": ("pipeline", "a node closes positions that it has proposed itself and that are unanswered"),
    "raise_high": ("leaders", "a promise doesn't raise `high`"),
    "bound": ("leaders", "a leader promises from memory, without a bound in the log"),
    "bound_committed": ("leaders", "it promises as soon as it has written the bound"),
    "inherit": ("leaders", "a new leader goes on behind the last event, not behind the bound"),
    "drain": ("leaders", "it promises while an event at or below the promise isn't committed"),
    "settled": ("leaders", "it promises before it has committed an entry of its own term"),
    "proof": ("leaders", "it tells the head of its log without a proof that it still leads"),
    "reach_last": ("leaders", "a reader uses a promise before its replica has shown it `last`"),
    "sticky": ("upgrade", "an append without a proposal is stored without a position, whatever the log has"),
    "old_waits": ("upgrade", "a replica shows old events before it has committed a position or a bound"),
    "no_clock": ("idle", "readers close up to the time, not up to the newest event"),
}

# appends: for each append the buckets it may go to. elect: buckets whose leader may change, and how often in all.
# far: node 1 has sent all appends at the start, and gets no answer: they may arrive at any time, at any leader.
Scene = namedtuple("Scene", "nodes appends sizes times elect elections restarts reads reader upgrade far",
                   defaults=((1,), (0,), (), 0, 0, False, False, False, False))
ANY = (0, 1)
SCENES = {
    "two nodes": Scene(2, (ANY, ANY), sizes=(1, 2), times=(0, 108), reads=True),
    "three appends": Scene(2, ((1,), (1,), (0,)), times=(0, 108)),
    "netd restarts": Scene(1, (ANY, ANY), times=(0, 108), elect=ANY, elections=1, restarts=1),
    "pipeline": Scene(1, (ANY, ANY), times=(0, 108), reader=True),
    "leaders": Scene(2, ((1,), (0,), (1,)), elect=(0,), elections=2, reader=True, far=True),
    "upgrade": Scene(2, ((1,), (0,), (0,)), elect=(0,), elections=1, reader=True, upgrade=True, far=True),
    "idle": Scene(1, ((1,),), times=(108, 124), reader=True),
}
EVERYTHING = [Scene(3, (ANY,) * 8, (1, 2, 3), (0, 104, 120, 5000), ANY, 5, 0, True, True, False),
              Scene(3, (ANY,) * 8, (1, 2, 3), (0, 104, 120, 5000), ANY, 5, 0, True, True, True),
              Scene(1, (ANY,) * 8, (1, 2, 3), (0, 104, 120, 5000), ANY, 5, 3, True, True, False)]

Tx = namedtuple("Tx", "id positions causes")  # causes: the highest position that its node had shown or acknowledged
Bound = namedtuple("Bound", "position")
Noop = namedtuple("Noop", "term")
Leader = namedtuple("Leader", "log commit begun high")  # begun: the length of its log with its own Noop
Node = namedtuple("Node", "clock told on")  # told: what clients know. Only the checks use it
Append = namedtuple("Append", "id node bucket proposal size causes")
# promises: for each bucket (closed, last). frontier, delivered: the reader's.
State = namedtuple("State", "leaders nodes pending sent promises frontier delivered elections restarts")


class ViolationError(Exception):
    """A guarantee doesn't hold."""


def transactions(log):
    return [entry for entry in log if isinstance(entry, Tx)]


def positions(log):
    return [p for tx in transactions(log) for p in tx.positions]


def last(log):
    """What the log has reached. Old events aren't sorted: they count when no further one can come."""
    return max([p for p in positions(log) if p >= FLOOR] + [FLOOR - 1 if bound(log) else 0])


def bound(log):
    return max((entry.position for entry in log if isinstance(entry, Bound)), default=0)


def committed(leader):
    return leader.log[:leader.commit]


def put(items, index, item):
    return items[:index] + (item,) + items[index + 1:]


class Model:
    def __init__(self, scene, without=None):
        self.scene, self.without = scene, without

    def rule(self, name):
        assert name in RULES
        return name != self.without

    def start(self):
        nodes = tuple(Node(0, 0, not (self.scene.upgrade and n > 0)) for n in range(self.scene.nodes))
        s = State(((Leader((), 0, 0, 0),),) * BUCKETS, nodes, (), 0, ((0, 0),) * BUCKETS, 0, (), 0, 0)
        for buckets in self.scene.appends if self.scene.far else ():
            s = self.send(s, 1, buckets[0], 1, 0)[1]
        return s

    def place(self, bucket, least, size):
        """The positions of a transaction. With two buckets, reversing the bits of their numbers changes nothing."""
        def lane(p):
            return not self.rule("lanes") or p % TICK // WIDTH == bucket
        p, found = max(least, FLOOR), []
        while self.rule("fit") and size <= WIDTH and not all(lane(p + i) for i in range(size)):
            p += 1
        while len(found) < size:
            found += [p] * lane(p)
            p += 1
        return tuple(found)

    # --- steps: each yields (what happened, the next state) ---

    def steps(self, s):
        if self.scene.far:  # fewer states: the reader, and the bucket that keeps its leader, act at once
            urgent = list(self.deliver(s)) or [step for step in self.logs(s) if step[0].startswith("bucket 1 commits")]
            if urgent:
                yield from urgent
                return
        else:
            yield from self.clients(s)
        yield from self.logs(s)
        if self.scene.reader:
            yield from self.reader(s)

    def clients(self, s):
        scene = self.scene
        for n, node in enumerate(s.nodes):
            for bucket in scene.appends[s.sent] if s.sent < len(scene.appends) else ():
                for size in scene.sizes:
                    for time in scene.times:
                        yield self.send(s, n, bucket, size, time)
            for b in range(BUCKETS) if scene.reads else ():
                head = last(committed(s.leaders[b][-1]))
                if head > node.told:
                    yield f"a client of node {n} reads {head}", self.learn(s, n, head, "learn_reads")
            if s.restarts < scene.restarts:
                clock = max(last(committed(ls[-1])) for ls in s.leaders) if self.rule("learn_at_start") else 0
                yield f"netd {n} restarts", s._replace(nodes=put(s.nodes, n, node._replace(clock=clock)), pending=(),
                                                       restarts=s.restarts + 1)
        for i, append in enumerate(s.pending):
            for tx in transactions(committed(s.leaders[append.bucket][-1])):
                if tx.id == append.id:
                    rest = s._replace(pending=s.pending[:i] + s.pending[i + 1:])
                    yield f"append {tx.id} is answered", self.learn(rest, append.node, tx.positions[-1], "learn_acks")

    def send(self, s, n, bucket, size, time):
        node, proposal = s.nodes[n], 0
        if node.on or node.clock >= FLOOR:
            wanted = self.place(bucket, max(node.clock + 1, time), size)
            proposal = wanted[0]
            node = node._replace(clock=wanted[-1]) if self.rule("chain") else node
        append = Append(s.sent, n, bucket, proposal, size, node.told)
        return (f"node {n} (time {time}) proposes {proposal} for append {s.sent} of {size} to bucket {bucket}",
                s._replace(nodes=put(s.nodes, n, node), pending=s.pending + (append,), sent=s.sent + 1))

    def learn(self, s, n, position, rule):
        node = s.nodes[n]
        clock = max(node.clock, position) if self.rule(rule) else node.clock
        return s._replace(nodes=put(s.nodes, n, node._replace(clock=clock, told=max(node.told, position))))

    def logs(self, s):
        for b, leaders in enumerate(s.leaders):
            for term, leader in enumerate(leaders):
                stored, waiting = {tx.id for tx in transactions(leader.log)}, set()
                for append in s.pending:  # of each node, the first that this log lacks
                    if append.bucket == b and append.id not in stored and append.node not in waiting:
                        waiting.add(append.node)
                        after = self.store(b, leader, append)
                        yield (f"leader {b}.{term} stores append {append.id} at {after.log[-1].positions}",
                               self.with_leader(s, b, term, after))
            newest, done = leaders[-1], committed(leaders[-1])
            if newest.commit < len(newest.log):
                after = newest._replace(commit=max(newest.commit + 1, newest.begun))
                yield f"bucket {b} commits {after.commit} entries", self.with_leader(s, b, len(leaders) - 1, after)
            if b in self.scene.elect and s.elections < self.scene.elections:
                heirs = dict.fromkeys(one.log[:k] for one in leaders if one.log[:len(done)] == done
                                      for k in range(len(done), len(one.log) + 1))
                for log in heirs:
                    high = max(last(log), bound(log) if self.rule("inherit") else 0)
                    new = Leader(log + (Noop(len(leaders)),), len(done), len(log) + 1, high)
                    yield (f"leader {b}.{len(leaders)} is elected with {list(log)}",
                           s._replace(leaders=put(s.leaders, b, leaders + (new,)), elections=s.elections + 1))

    def store(self, b, leader, append):
        if append.proposal == 0 and (leader.high == 0 or not self.rule("sticky")):
            partition = b + BUCKETS * (append.id < 2)
            sequence = sum(p < FLOOR and p % 4 == partition for p in positions(leader.log))
            old = tuple(4 + 4 * (sequence + i) + partition for i in range(append.size))
            return leader._replace(log=leader.log + (Tx(append.id, old, 0),))
        least = max(append.proposal, leader.high + 1) if self.rule("above_high") else append.proposal
        tx = Tx(append.id, self.place(b, least, append.size), append.causes)
        return leader._replace(log=leader.log + (tx,), high=tx.positions[-1])

    @staticmethod
    def with_leader(s, b, term, leader):
        return s._replace(leaders=put(s.leaders, b, put(s.leaders[b], term, leader)))

    def reader(self, s):
        """Yields the steps of the reader, which is on node 0."""
        head = max(last(committed(ls[-1])) for ls in s.leaders)
        targets = {max(head, FLOOR - 1) if self.scene.upgrade else head}
        targets |= set() if self.rule("no_clock") else set(self.scene.times)
        for b, leaders in enumerate(s.leaders):
            own = [a.proposal - 1 for a in s.pending if a.node == 0 and a.bucket == b and a.proposal]
            for term, leader in enumerate(leaders):
                settled = leader.commit >= leader.begun
                proven = term == len(leaders) - 1 or not self.rule("proof")
                if proven and settled and last(committed(leader)) < last(committed(leaders[-1])):
                    raise ViolationError(f"leader {b}.{term} tells EPOSITION a head that lacks an acknowledged event")
                for target in sorted(targets):
                    target = min([target] + own) if self.rule("close_behind_own") else target
                    if target > s.promises[b][0] and (settled or not self.rule("settled")):
                        yield from self.close(s, b, term, leader, target)
        yield from self.deliver(s)

    def close(self, s, b, term, leader, target):
        """Yields the next step of a close_req, which first has its effects, and then is answered, if ever."""
        after = leader._replace(high=max(leader.high, target)) if self.rule("raise_high") else leader
        if target > max(bound(leader.log), last(leader.log)) and self.rule("bound"):
            after = after._replace(log=leader.log + (Bound(target + WINDOW),))
        if after != leader:
            writes = f", writes {after.log[-1]}" if after.log != leader.log else ""
            yield f"leader {b}.{term} closes {target}{writes}", self.with_leader(s, b, term, after)
            return
        done = committed(leader)
        covered = target <= max(last(done), bound(done if self.rule("bound_committed") else leader.log))
        drained = all(p > target for p in positions(leader.log[leader.commit:]))
        if (covered or not self.rule("bound")) and (drained or not self.rule("drain")):
            yield (f"leader {b}.{term} promises: nothing behind {last(done)} up to {target}",
                   s._replace(promises=put(s.promises, b, (target, last(done)))))

    def deliver(self, s):
        views = []
        for (closed, needed), leaders in zip(s.promises, s.leaders):
            done, choices = committed(leaders[-1]), {}
            for k in range(len(done) + 1):
                read = last(done[:k])
                frontier = read if self.rule("old_waits") else max(positions(done[:k]) + [read])
                if read >= needed or not self.rule("reach_last"):
                    frontier = max(frontier, closed)
                choices[frontier, tuple(positions(done[:k]))] = None
            views.append(choices)
        for one, ones in views[0]:
            for other, others in views[1]:
                frontier = min(one, other)
                if frontier > s.frontier:
                    news = tuple(sorted(p for p in ones + others if s.frontier < p <= frontier))
                    yield (f"the reader delivers {list(news)} and is at {frontier}",
                           s._replace(frontier=frontier, delivered=s.delivered + news))

    # --- what must hold in each state ---

    def check(self, s):
        logs = [committed(leaders[-1]) for leaders in s.leaders]
        every = sorted(p for log in logs for p in positions(log))
        txs = sorted(tx for log in logs for tx in transactions(log))
        if len(set(every)) < len(every):
            raise ViolationError("two events have one position")
        if any(a >= max(b, FLOOR) for log in logs for a, b in zip(positions(log), positions(log)[1:])):
            raise ViolationError("a log isn't sorted")
        if tuple(p for p in every if p <= s.frontier) != s.delivered:
            raise ViolationError(f"the reader has passed an event: it has {list(s.delivered)} of {every}")
        for tx in txs:
            if tx.positions[0] <= tx.causes:
                raise ViolationError(f"append {tx.id} at {tx.positions[0]} stands before its cause {tx.causes}")
            first, size = tx.positions[0], len(tx.positions)
            if first >= FLOOR and size <= WIDTH and tx.positions[-1] - first >= size:
                raise ViolationError(f"transaction {tx.id} isn't consecutive")
        if self.scene.nodes == 1 and s.elections + s.restarts == 0 and [p for tx in txs for p in tx.positions] != every:
            raise ViolationError("a single node's order isn't the order of arrival")
        for leaders in s.leaders:
            if bound(leaders[-1].log) > max(every + [FLOOR]) + WINDOW:
                raise ViolationError("a bucket writes a bound that no event has made necessary")


def explore(model):
    """Explores all states breadth first. Returns their number, and the shortest trace to a violation or None."""
    start = model.start()
    came, queue = {start: None}, deque([start])
    while queue:
        state = queue.popleft()
        try:
            model.check(state)
            for what, after in model.steps(state):
                if after not in came:
                    came[after] = (state, what)
                    queue.append(after)
        except ViolationError as violation:
            trace = [f"WRONG: {violation}"]
            while came[state]:
                state, what = came[state]
                trace.insert(0, what)
            return len(came), trace
    return len(came), None


def wander(model, seed):
    """Takes random steps until none is left, which shows that an idle store comes to rest. The reader must then have
    all events."""
    dice, state = random.Random(seed), model.start()
    for taken in range(RANDOM_STEPS_MAX):
        model.check(state)
        kinds = {}
        for what, after in model.steps(state):
            kinds.setdefault(("elected" in what, "restarts" in what, what[:4]), []).append(after)
        if not kinds:
            if len(state.delivered) != sum(len(positions(ls[-1].log)) for ls in state.leaders):
                raise ViolationError(f"seed {seed}: the reader is stuck")
            return taken
        keys = sorted(kinds)
        state = dice.choice(kinds[dice.choices(keys, [0.2 if key[0] or key[1] else 1 for key in keys])[0]])
    raise ViolationError(f"seed {seed}: no rest")


def holds(scene):
    states, trace = explore(Model(scene))
    print(f"{states:,} states", *(trace or []), sep="\n    ")
    return trace is None


def is_needed(rule):
    scene, instead = RULES[rule]
    trace = explore(Model(SCENES[scene], rule))[1]
    print(f"If {instead}: " + (f"{trace[-1]}, after {len(trace) - 1} steps" if trace else "NOT FOUND"))
    return trace is not None


def comes_to_rest():
    try:
        steps = sum(wander(Model(EVERYTHING[seed % len(EVERYTHING)]), seed) for seed in range(RANDOM_RUNS))
    except ViolationError as violation:
        print(f"WRONG: {violation}")
        return False
    print(f"{RANDOM_RUNS} runs of {steps:,} steps in all")
    return True


def report(name, passed):
    print("PASSED" if passed else "FAILED", name, flush=True)
    return passed


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--trace", choices=RULES, metavar="RULE", help="the shortest counterexample without this rule")
    rule = parser.parse_args().trace
    if rule:
        print(*explore(Model(SCENES[RULES[rule][0]], rule))[1] or ["no violation"], sep="\n")
        return 0
    results = [report(name, holds(scene)) for name, scene in SCENES.items()]
    results += [report(f"without {name}", is_needed(name)) for name in RULES]
    results.append(report("random runs", comes_to_rest()))
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
