"""Runs clients that depend on the order of all events, and checks its guarantees (docs/guides/order.md).

An event's position is its number in that order. Writers send each transaction until it is acknowledged. Readers keep
only their last position, and go on from it at any node. `OrderedLoad.finish` checks:

- G1, G2: all nodes and readers have the same events in ascending order, at the positions that were acknowledged.
- G3: an append lies after each position that its node had shown before it was sent.
- G4: an end of the store covers all earlier acknowledgements, and later appends lie after it.
- G5: a transaction's positions are consecutive.

Other loads share the base class `Load`, and `shake`, which kills and pauses processes and makes clocks jump.

netd is a node's network process, which has a new id after each restart. A bucket is a Raft group with a process of its
own (bucketd), and the supervisor restarts both. The key `$all` has all events in their order."""

import bisect
import itertools
import random
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple, Self

from nodes import BUCKETS, Cluster, ClusterNode, wait_for
from support import ids
from support.ordered import id_of, position_of
from support.report import Result
from support.resp import Client, Closed, Error, as_dict
from support.timing import DEADLINE_S

WRITERS = 3
PAGE = 200
# A client gives a silent node up after this time, and asks another one.
PATIENCE_S = 1.0
# This pause between requests spares the CPUs, which the nodes need.
PACE_S = 0.005
# A new netd waits so long at most to learn what its predecessor has shown.
LEARNING_S = 2.0
RETRIED = {"TRYAGAIN", "CLUSTERDOWN", "READONLY", "LOADING", "TIMEOUT"}
FIELDS = ("FIELDS", 2, "position", "event_name")
KINDS = ("netd", "bucketd", "supervisor")
# The offsets from the true time to which `shake` sets clocks in turn.
CLOCKS = ("+1y", "+0", "-1y", "+0")
# Longer than an election timeout, and than netd's patience with a silent replica.
LONG_PAUSE_S = 2.0
# The configuration for `shake`, which may kill a process before it is ready.
RESTLESS = {"supervisor.crash_limit": 1000, "supervisor.restart_backoff_ms_max": 100}
Event = tuple[int, bytes]  # its position and its type


class Append(NamedTuple):
    """An acknowledged transaction. `netds` are all that it was sent to, of which the last has replied."""

    begun: float
    done: float
    netds: list[bytes]
    name: bytes
    positions: list[int]


class Seen(NamedTuple):
    """A netd has shown this position, in an answer to a request that was sent at `begun`."""

    begun: float
    done: float
    netd: bytes
    position: int


class RefusedError(Exception):
    """The client may send the same again."""


class Visit:
    """A connection to one netd."""

    def __init__(self, node: ClusterNode) -> None:
        self.node = node
        self.client: Client = node.client(None, timeout=PATIENCE_S)
        try:
            self.netd: bytes = self.ask("HELLO", 3)["peer_id"]
        except BaseException:
            self.client.close()
            raise

    def ask(self, *words: object) -> Any:
        """Returns the reply, or raises RefusedError for an error that allows a retry."""
        reply = self.client.cmd(*words)
        if isinstance(reply, Error):
            assert reply.code in RETRIED, f"{words}: {reply!r}"
            raise RefusedError(reply.text)
        return reply


class Highest:
    """The highest position by each moment."""

    def __init__(self, seen: Iterable[tuple[float, int]]) -> None:
        by_time = sorted(seen)
        self.times = [moment for moment, _ in by_time]
        self.positions = [0, *itertools.accumulate((position for _, position in by_time), max)]

    def before(self, moment: float) -> int:
        """Returns the highest position that was seen before this moment, or 0."""
        return self.positions[bisect.bisect_left(self.times, moment)]


class Load:
    """Clients in threads, which go from node to node. They run from their creation until the end of `with`."""

    def __init__(self, nodes: Sequence[ClusterNode], seed: int) -> None:
        self.nodes, self.seed = nodes, seed
        self.acked = [0] * BUCKETS
        self.failures: list[str] = []
        self.threads: list[threading.Thread] = []
        self.enough, self.over = threading.Event(), threading.Event()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.over.set()
        for thread in self.threads:
            thread.join()

    def spawn(self, work: Callable[..., None], *arguments: object) -> threading.Thread:
        """Starts a thread, whose exception becomes one of the failures."""

        def run() -> None:
            try:
                work(*arguments)
            except Exception as error:  # noqa: BLE001 - reported by the main thread
                self.failures.append(f"{work.__name__}: {error!r}")

        thread = threading.Thread(target=run)
        thread.start()
        self.threads.append(thread)
        return thread

    def roam(self, name: str, work: Callable[[Visit], bool | None], steps: int = 20) -> None:
        """Repeats the work at one node after another, until it returns True."""
        chance = random.Random(f"{self.seed} {name}")
        while not self.over.wait(PACE_S):
            try:
                visit = Visit(chance.choice(self.nodes))
                with visit.client:
                    if any(work(visit) or self.over.wait(PACE_S) for _ in range(steps)):
                        return
            except (OSError, Closed, RefusedError):
                continue

    def wait_progress(self, when: str) -> None:
        """Waits until each bucket has acknowledged a further transaction."""
        before = list(self.acked)
        wait_for(
            f"an append in every bucket {when}",
            lambda: self.failures or all(now > then for now, then in zip(self.acked, before, strict=True)),
            every=PACE_S,
        )
        assert not self.failures, self.failures


class OrderedLoad(Load):
    """Runs from its creation until `finish`."""

    def __init__(self, nodes: Sequence[ClusterNode], seed: int) -> None:
        super().__init__(nodes, seed)
        self.appends: list[Append] = []
        self.shown: list[Seen] = []
        self.ends: list[Seen] = []
        self.writers = [self.spawn(self.write, number) for number in range(WRITERS)]
        ways = (self.by_xrange, self.by_xread, self.by_escan, self.by_esub)
        self.lists: dict[str, list[Event]] = {way.__name__: [] for way in ways}
        for way in ways:
            self.spawn(self.read, way)
        self.spawn(self.find_ends)

    def write(self, writer: int) -> None:
        """Appends transactions of 1 to 3 events, to each bucket in turn."""
        number, begun, netds = 0, 0.0, []

        def send(visit: Visit) -> bool:
            nonlocal number, begun, netds
            if self.enough.is_set() and not netds:
                return True
            name, bucket = b"W%d.%d" % (writer, number), (writer + number) % BUCKETS
            # The last partitions, which the workload of a Trial leaves alone.
            key = ids.key_for_partition(32 - BUCKETS + bucket)
            events = [(f"ordered-{bucket}", name, "IDEMPOTENCY_KEY", name + b".%d" % i) for i in range(1 + number % 3)]
            begun = begun if netds else time.monotonic()
            netds.append(visit.netd)
            reply = visit.ask("EMAPPEND", key, *itertools.chain(*events))
            positions = [int(event["position"]) for event in reply["events"]]
            self.appends.append(Append(begun, time.monotonic(), netds, name, positions))
            self.acked[bucket] += 1
            number, netds = number + 1, []
            return False

        wait_for("positions are on", lambda: self.ends or self.over.is_set())
        self.roam(f"writer {writer}", send)

    def find_ends(self) -> None:
        """Asks for the end of the store by EPOSITION, again and again."""

        def ask(visit: Visit) -> None:
            begun = time.monotonic()
            position = int(visit.ask("EPOSITION"))
            self.ends.append(Seen(begun, time.monotonic(), visit.netd, position))
            self.over.wait(10 * PACE_S)

        self.roam("ends", ask)

    def read(self, way: Callable[[Visit, int], Iterator[list[Event]]]) -> None:
        """Runs a reader, which carries only the last position from one request to the next."""
        got = self.lists[way.__name__]

        def go_on(visit: Visit) -> None:
            for events in way(visit, got[-1][0] if got else 0):
                got.extend(events)
                self.shown += [Seen(0, time.monotonic(), visit.netd, position) for position, _ in events[-1:]]
            self.over.wait(4 * PACE_S)

        self.roam(way.__name__, go_on, 1 if way == self.by_esub else 10)

    def by_xrange(self, visit: Visit, last: int) -> Iterator[list[Event]]:
        """Reads one page. A short page also tells the end of the store."""
        begun = time.monotonic()
        events = of_entries(visit.ask("XRANGE", "$all", f"({id_of(last)}" if last else "-", "+", "COUNT", PAGE))
        if len(events) < PAGE:
            self.ends.append(Seen(begun, time.monotonic(), visit.netd, events[-1][0] if events else last))
        yield events

    def by_xread(self, visit: Visit, last: int) -> Iterator[list[Event]]:
        """Reads one page by a blocking XREAD."""
        reply = visit.ask("XREAD", "COUNT", PAGE, "BLOCK", 200, "STREAMS", "$all", id_of(last))
        yield of_entries(reply["$all"]) if reply else []

    def by_escan(self, visit: Visit, last: int) -> Iterator[list[Event]]:
        """One page."""
        page = visit.ask("ESCAN", "$all", last + 1, "+", "COUNT", PAGE, *FIELDS)
        yield [(int(position), name) for position, name in page["events"]]

    def by_esub(self, visit: Visit, last: int) -> Iterator[list[Event]]:
        """Subscribes so briefly that the reader often goes from history to live events."""
        visit.ask("ESUB", "$all", "FROM", last + 1, *FIELDS)
        for _ in range(PAGE * 2):
            push = visit.client.push()
            if push[0] == b"message":
                position, name = push[3]
                yield [(int(position), name)]

    def finish(self, result: Result) -> str:
        """Ends the load and checks it; returns a summary. All nodes must run."""
        self.enough.set()
        for writer in self.writers:
            writer.join(DEADLINE_S)
            assert not writer.is_alive(), "an append has no outcome"
        with self.nodes[0].client() as client:
            end = int(client.ok("EPOSITION"))
        wait_for(
            "all readers are at the end",
            lambda: self.failures or all(got and got[-1][0] >= end for got in self.lists.values()),
        )
        self.__exit__()
        stores = {f"node {node.index}": stored_until(node, end) for node in self.nodes}
        violations = [*self.failures, *self.check_lists(stores, end), *self.check_causes(), *self.check_ends()]
        result.expect(not violations, f"{len(violations)} violations: {violations[:5]}")
        return self.summary()

    def check_lists(self, stores: dict[str, list[Event]], end: int) -> Iterator[str]:
        """Checks G1, G2 and G5."""
        whole = next(iter(stores.values()))
        for who, got in (stores | self.lists).items():
            if differing := set(whole) ^ {event for event in got if event[0] <= end}:
                yield f"G1, G2: {who} differs in {len(differing)} events, first {min(differing)}"
            if any(first[0] >= second[0] for first, second in itertools.pairwise(got)):
                yield f"G1: {who} has positions that don't ascend"
        stored = defaultdict(list)
        for position, name in whole:
            stored[name].append(position)
        for append in self.appends:
            if stored[append.name] != append.positions:
                yield f"G1: {append} is stored at {stored[append.name]}"
            if append.positions[-1] - append.positions[0] != len(append.positions) - 1:
                yield f"G5: {append}"

    def check_causes(self) -> Iterator[str]:
        """G3. An append that went to several nodes may have been stored by any of them."""
        seen = [Seen(0, one.done, one.netds[-1], one.positions[-1]) for one in self.appends] + self.shown
        node_of = self.nodes_of_netds()
        by_node = defaultdict(list)
        for one in seen:
            by_node[node_of.get(one.netd, one.netd)].append((one.done, one.position))
        highest = defaultdict(lambda: Highest([]), {node: Highest(pairs) for node, pairs in by_node.items()})
        for append in self.appends:
            cause = min(highest[node_of.get(netd, netd)].before(append.begun) for netd in append.netds)
            if append.positions[0] <= cause:
                yield f"G3: {append} is before {cause}"

    def nodes_of_netds(self) -> dict[bytes, bytes]:
        """The netds of a single node count as one, unless a new one may have stopped waiting for its buckets."""
        node_of: dict[bytes, bytes] = {}
        if len(self.nodes) == 1:
            for earlier, later in itertools.pairwise(sorted(self.appends, key=lambda one: one.done)):
                old, new = earlier.netds[-1], later.netds[-1]
                is_soon = later.done - earlier.done < LEARNING_S
                node_of.setdefault(new, node_of.setdefault(old, old) if is_soon else new)
        return node_of

    def check_ends(self) -> Iterator[str]:
        """Checks G4."""
        acked = Highest((append.done, append.positions[-1]) for append in self.appends)
        ended = Highest((end.done, end.position) for end in self.ends)
        for end in self.ends:
            if end.position < acked.before(end.begun):
                yield f"G4: {end} lacks {acked.before(end.begun)}"
        for append in self.appends:
            if append.positions[0] <= ended.before(append.begun):
                yield f"G4: {append} is before the end {ended.before(append.begun)}"

    def summary(self) -> str:
        """Returns a line of statistics for the test's output."""
        again = sum(len(append.netds) > 1 for append in self.appends)
        netds = len({append.netds[-1] for append in self.appends})
        return (
            f"{len(self.appends)} transactions through {netds} netds, {again} sent again; {len(self.ends)} ends; "
            f"{len(self.lists)} readers with {min(map(len, self.lists.values()))} events each"
        )


def shake(cluster: Cluster, load: Load, faults: int, seed: int) -> str:
    """Injects this many faults for each kind of process, kills and pauses in turn, and returns a summary.

    Clocks jump before a quarter of the faults. After each, the load must make progress."""
    chance, done = random.Random(seed), Counter[str]()
    clocks = itertools.cycle(CLOCKS)
    for number, kind in itertools.product(range(faults), KINDS):
        node = chance.choice(cluster.nodes)
        which = chance.randrange(BUCKETS) if kind == "bucketd" else kind
        if chance.random() < 0.25:
            offset = next(clocks)
            for other in cluster.nodes if chance.random() < 0.5 else [chance.choice(cluster.nodes)]:
                other.clock.set(offset)
            done["jumps of clocks"] += 1
        if number % 2 == 0:
            kill(node, which)
        else:
            go_on = node.pause(which)
            time.sleep(LONG_PAUSE_S if number % 40 == 1 else chance.uniform(0, 0.1))
            go_on()
        done[f"{'pauses' if number % 2 else 'kills'} of {kind}"] += 1
        load.wait_progress(f"after fault {number} of {which} on node {node.index}")
    for node in cluster.nodes:
        node.clock.set("+0")
    cluster.wait_settled()
    return ", ".join(f"{count} {what}" for what, count in sorted(done.items()))


def kill(node: ClusterNode, which: str | int) -> None:
    """Kills a process, and returns when it runs again. A supervisor takes its children with it."""
    if which == "supervisor":
        node.kill()
        node.start(wait=True)
    else:
        node.wait_child_replaced(which, node.kill_child(which))


def of_entries(entries: list[Any]) -> list[Event]:
    """Converts the entries of an XRANGE or XREAD reply."""
    return [(position_of(entry_id), bytes(as_dict(fields)["event_name"])) for entry_id, fields in entries]


def stored_until(node: ClusterNode, end: int) -> list[Event]:
    """Returns all events up to `end` in their order, which must agree with that of each partition."""
    events: list[Event] = []
    sequences: dict[int, int] = defaultdict(int)
    fields = ("FIELDS", 4, "position", "event_name", "partition_id", "partition_sequence")
    page = {"has_more": True, "next": "-"}
    with node.client() as client:
        while page["has_more"]:
            page = client.ok("ESCAN", "$all", page["next"], end, "COUNT", 5000, *fields)
            for position, name, partition, sequence in page["events"]:
                assert sequence == sequences[partition], f"G1: {position} is {sequence} of partition {partition}"
                sequences[partition] += 1
                events.append((int(position), name))
    return events
