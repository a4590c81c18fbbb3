"""Tests consumer groups while their workers, the buckets' processes and whole nodes are killed.

Two groups read the same orders (docs/guides/groups.md). Billing acknowledges in the transaction that stores its result,
so each event must have exactly one result, in order. Shipping uses plain XACK and logs its steps: an event may come
again, but never too early, and never after its XACK was answered. Further scenarios show that a group's state survives
the loss of its leader, and of each disk in turn.

KEY has the events of all streams `order-*`, and a group on it keeps each stream's order. A bucket is a Raft group,
whose process is bucketd. An entry's id in a stream is VERSION-1. XNACK with FATAL parks an event as a dead letter.
`trial` runs further clients, whose history `trial.finish` checks, and `trial.rounds` chooses a count by the run's
length."""

import collections
import itertools
import json
import multiprocessing
import os
import random
import signal
import time
from collections.abc import Callable, Iterator
from typing import Any

import redis
from nodes import BUCKETS, PARTITIONS, wait_for
from redis.backoff import NoBackoff
from redis.retry import Retry
from scenario import GAP_GOAL_S, scenario, show_votes
from support import ids
from support.groups import PARKED, Group, Held, entries, overview
from support.resp import Error
from trial import Trial, percentile
from workload import ACTIVE

KEY = "$ce-order"
WORKERS = 4
WORK_S = 0.004  # for each event: so workers have events in hand when they are killed
# Other partitions than those of the trial's own clients, which go on beside the groups.
ORDERS = [ids.stream_in_partition(f"order-{n}", ACTIVE + n % (PARTITIONS - ACTIVE)) for n in range(100)]
LIGHT = {"writers": 4, "readers": 0, "subscribers": 1, "probers": 0, "pause_ms": 30.0}
Event = tuple[str, int]  # stream and version
Note = Callable[[str, object], None]


def bill(db: redis.Redis, name: str, _: Note) -> None:
    """Stores an invoice for each event, in one transaction with its XACK (the process manager of
    docs/guides/groups.md). If the event is no longer pending, EXEC returns null and stores nothing, which redis-py
    raises as WatchError."""
    for _, events in db.xreadgroup("billing", name, {KEY: ">"}, count=100, block=1000):
        for id, event in events:
            time.sleep(WORK_S)
            both = db.pipeline()
            both.xadd("invoice-{%s}" % event["stream_id"], {"for": event["stream_version"]})
            both.xack(KEY, "billing", id)
            try:
                both.execute()
            except redis.WatchError:
                pass


def ship(db: redis.Redis, name: str, note: Note) -> None:
    """Handles events with plain XACK. Each step is noted before it is taken, and each reply after it has come."""
    note("asks", None)
    for _, events in db.xreadgroup("shipping", name, {KEY: ">"}, count=100, block=1000):
        places = [(event["stream_id"], int(event["stream_version"])) for _, event in events]
        note("got", places)
        for (id, _), place in zip(events, places):
            time.sleep(WORK_S)
            note("handled", place)
            db.xack(KEY, "shipping", id)
            note("acknowledged", place)


class Workers:
    """Processes that do one kind of work, each at any node that answers. Their notes go to one file, in their order."""

    def __init__(self, trial: Trial, work: Callable[[redis.Redis, str, Note], None]) -> None:
        self.work, self.nodes, self.numbers = work, trial.cluster.nodes, itertools.count()
        self.path = os.path.join(trial.base, f"{work.__name__}.ndjson")
        self.processes = [self.begin() for _ in range(WORKERS)]

    def begin(self) -> Any:
        process = multiprocessing.get_context("fork").Process(target=self.run, args=(next(self.numbers),), daemon=True)
        process.start()
        return process

    def run(self, number: int) -> None:
        name, file = f"worker-{number}", os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)

        def note(what: str, value: object) -> None:
            os.write(file, b"\n" + json.dumps([name, what, value]).encode())

        for turn in itertools.count(number):
            node = self.nodes[turn % len(self.nodes)]
            with redis.Redis(node.host, node.port, protocol=2, decode_responses=True, socket_timeout=30.0,
                             retry=Retry(NoBackoff(), 0)) as db:
                try:
                    while True:
                        self.work(db, name, note)
                except redis.RedisError as error:
                    note("error", type(error).__name__)
                    time.sleep(0.05)  # paces the tries while a node is away

    def replace(self, index: int) -> None:
        self.end(self.processes[index])
        self.processes[index] = self.begin()

    @staticmethod
    def end(process: Any) -> None:
        process.kill()
        process.join()

    def __enter__(self) -> "Workers":
        return self

    def __exit__(self, *_: object) -> None:
        for process in self.processes:
            self.end(process)

    def notes(self) -> Iterator[list[Any]]:
        """Yields the workers' notes. A kill may have cut off a worker's last one."""
        with open(self.path, encoding="utf-8") as file:
            for line in file:
                try:
                    yield json.loads(line)
                except json.JSONDecodeError:
                    continue


def judge(notes: Iterator[list[Any]], stored: list[Event]) -> collections.Counter[str]:
    """Counts the events that the notes of `ship` show as missing, handled again, delivered too early, or delivered
    after their acknowledgement ("forgotten")."""
    found: collections.Counter[str] = collections.Counter()
    asked: dict[str, int] = {}
    handled: set[Event] = set()
    acknowledged: dict[Event, int] = {}
    for at, (worker, what, value) in enumerate(notes):
        if what == "asks":
            asked[worker] = at
        elif what == "handled":
            found["handled again"] += tuple(value) in handled
            handled.add(tuple(value))
        elif what == "acknowledged":
            acknowledged.setdefault(tuple(value), at)
        elif what == "got":
            answer = [tuple(place) for place in value]
            for position, (stream, version) in enumerate(answer):
                earlier = {(stream, before) for before in range(version)}
                found["too early"] += bool(earlier - handled - set(answer[:position]))
                found["forgotten"] += acknowledged.get((stream, version), at) < asked[worker]
    found["missing"] = len(set(stored) - handled)
    return found


def store(trial: Trial, events: list[Event]) -> None:
    """Appends the events, and repeats that until all are acknowledged."""
    commands = [("XADD", stream, "IDMP", "shop", version, f"{version}-1", "a", "b") for stream, version in events]
    with trial.cluster.alive()[0].client() as client:
        wait_for("they are stored", lambda: not any(isinstance(r, Error) for r in client.pipeline(commands)))


def kill(trial: Trial, number: int, chance: random.Random, crews: tuple[Workers, ...], events: list[Event]) -> None:
    """Stores the events, and kills while the workers handle them: by `number`, a worker of each group, the process of a
    bucket's leader, or its whole node."""
    bucket = chance.randrange(BUCKETS)
    node = trial.cluster.nodes[trial.cluster.leader(bucket)]
    pid = node.child(bucket)
    store(trial, events)
    trial.run_for(chance.uniform(0, 8 * WORK_S))
    if number % 3 == 0:
        trial.fault("workers killed")
        for crew in crews:
            crew.replace(chance.randrange(WORKERS))
        return
    trial.fault(f"node {node.index}: " + (f"bucketd {bucket} killed" if number % 3 == 1 else "all killed"))
    os.kill(pid, signal.SIGKILL)
    if number % 3 == 2:
        node.kill()
    trial.wait_progress("after the kill", least=2)
    if number % 3 == 2:
        node.start()
    trial.cluster.wait_settled()


@scenario(quick=True, config={"groups.lease_ms": 1000, "groups.max_deliveries": 1000, "segment.size_bytes": 1 << 20},
          **LIGHT)
def groups_killed(trial: Trial) -> None:
    """Workers, leaders and nodes are killed: each event takes effect once, and in its stream's order"""
    kills, chance = trial.rounds(30, 200, quick=6), random.Random(trial.seed)
    streams = ORDERS * (kills // 2)
    chance.shuffle(streams)
    versions = collections.defaultdict(itertools.count)
    events = [(stream, next(versions[stream])) for stream in streams]
    with trial.cluster.nodes[0].client() as client:
        for name in "billing", "shipping":
            Group(client, KEY, name).create()

    def is_done() -> bool:
        """Lag says nothing here: what the trial's clients append counts, until the groups have looked at it."""
        billed = sum(client.pipeline(("XLEN", f"invoice-{{{order}}}") for order in ORDERS))
        shipped = {tuple(value) for _, what, value in shipping.notes() if what == "handled"}
        return min(billed, len(shipped)) >= len(events) and not any(g["pending"] for g in overview(client).values())

    with Workers(trial, bill) as billing, Workers(trial, ship) as shipping:
        for number in range(kills):
            share = events[number * len(events) // kills:(number + 1) * len(events) // kills]
            kill(trial, number, chance, (billing, shipping), share)
        trial.healed()
        with trial.cluster.nodes[0].client() as client:
            trial.guard("the groups", lambda: wait_for("they have done it all", is_done, every=0.2))
            results = {order: [int(fields["for"]) for _, fields in
                               entries(client.ok("XRANGE", f"invoice-{{{order}}}", "-", "+"))] for order in ORDERS}
    wrong = {order: found for order, found in results.items() if found != list(range(kills // 2))}
    trial.expect(not wrong, f"XACK in MULTI: each event has one result, in order; not so in {wrong}")
    found = judge(shipping.notes(), events)
    for what in "missing", "too early", "forgotten":
        trial.expect(found[what] == 0, f"plain XACK: {found[what]} events {what}")
    trial.say(f"{kills} kills, {len(events)} events. XACK in MULTI: {sum(map(len, results.values()))} results, "
              f"{len(wrong)} streams wrong")
    trial.say("plain XACK: " + ", ".join(f"{count} {what}" for what, count in sorted(found.items())))
    trial.finish()


@scenario(config={"groups.lease_ms": 3600000}, **LIGHT)
def groups_leader_killed(trial: Trial) -> None:
    """A leader is killed right after it has answered XACK: the next one knows it, and soon gives events"""
    gaps, forgotten = [], 0
    for number in range(trial.rounds(12, 1000, quick=4)):
        bucket = number % BUCKETS
        leader = trial.cluster.nodes[trial.cluster.leader(bucket)]
        stream = ids.stream_in_partition(f"job{number}", ACTIVE + bucket)
        with trial.cluster.nodes[(leader.index + 1) % trial.cluster.count].client() as client:
            queue, ordered = (Group(client, key).create("$") for key in (stream, f"$ce-job{number}"))
            # Each group gets 20 of 21 events, and acknowledges 10. The next leader must keep the other 10 pending, and
            # deliver only the last event.
            client.pipeline([("XADD", stream, "*", "a", "b")] * 21)
            given = {group: [id for id, _ in group.read("c", "COUNT", 20)] for group in (queue, ordered)}
            pid = leader.child(bucket)
            answers = client.pipeline(("XACK", group.key, "g", *some[:10]) for group, some in given.items())
            os.kill(pid, signal.SIGKILL)
            killed = time.monotonic()
            trial.fault(f"bucketd {bucket} of node {leader.index} killed")
            following = [id for id, _ in queue.read("c")]
            gaps.append(time.monotonic() - killed)
            trial.expect(answers == [10, 10] and following == ["20-1"], f"round {number}: {answers}, then {following}")
            for group, some in given.items():
                pending = group.pending()
                forgotten += len({held.id for held in pending} & set(some[:10]))
                trial.expect(pending[:10] == [Held(id, "c", 1) for id in some[10:]], f"{group.key}: {pending}")
                client.ok("XGROUP", "DESTROY", group.key, "g")
        leader.wait_child_replaced(bucket, pid)
        trial.cluster.wait_settled()
    trial.healed()
    trial.finish()
    trial.say(f"{len(gaps)} leaders killed: {forgotten} answered acknowledgements forgotten; events again after p50 "
              f"{percentile(gaps, 0.5):.2f} s, p99 {percentile(gaps, 0.99):.2f} s, max {max(gaps):.2f} s")
    trial.goal("consumers get events again", max(gaps), GAP_GOAL_S)


@scenario(config={"groups.lease_ms": 3600000, "segment.size_bytes": 131072}, **LIGHT)
def groups_disks_lost(trial: Trial) -> None:
    """One node after the other loses its disk: in the end the groups have only their copies, and are the same"""
    nodes, done = trial.cluster.nodes, []
    for node in nodes:
        with node.client() as client:
            group = Group(client, KEY).create() if node is nodes[0] else Group(client, KEY)
            for _ in range(3):  # some segments in each bucket
                client.pipeline(("XADD", order, "*", "a", os.urandom(2000)) for order in ORDERS)
                given = [id for id, _ in group.read_all(f"at-{node.index}")]
                group.nack("FATAL", given[1])
                group.ack(*given[2:])
                done += given[2:]
            before = group.pending(), group.pending(PARKED)
        trial.fault(f"node {node.index} wiped")
        node.kill()
        node.wipe()
        node.start()
        trial.cluster.wait_ready(node.index)
        trial.cluster.wait_settled()
        # This kills another node for a while, so that appends need the rebuilt node's votes.
        show_votes(trial, nodes[(node.index + 1) % len(nodes)])
        with node.client() as client:
            after = Group(client, KEY).pending(), Group(client, KEY).pending(PARKED)
        trial.expect(after == before, f"after the loss of node {node.index}: {after} instead of {before}")
    with nodes[0].client() as client:
        group = Group(client, KEY)
        group.ack(*(held.id for some in before for held in some))
        rest = [id for id, _ in group.read_all("last")]
    given = [*done, *(held.id for some in before for held in some), *rest]
    trial.expect(len(given) == len(set(given)) == 3 * len(nodes) * len(ORDERS), f"{len(given)} events were given")
    trial.healed()
    trial.finish()
