"""Tests that reads are as fresh as docs/guides/connecting.md says, while leaders are killed, paused and cut off.

Each stream is a counter that only grows. So a history is linearizable if each read returns at least what any append or
read had returned before it was sent, and at most what had been sent when it returned. That is checked as it goes.

A read at the level `node` only has to see what its own node had acknowledged. Some of these must turn out stale, which
shows that the check can notice staleness.

ECONSISTENCY sets a connection's level. A bucket is a Raft group with a process of its own, and netd is a node's network
process. `trial.finish` checks the history of further clients, which write meanwhile."""

import collections
import contextlib
import itertools
import random
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import hiredis
from nodes import BUCKETS, PARTITIONS, ClusterNode, kill_pids, wait_for
from scenario import busiest, scenario
from support import ids
from support.timing import DEADLINE_S
from trial import Direct, Trial

# Each has a partition of its own, which a Trial's workload leaves alone.
STREAMS = {p: f"{{{ids.key_for_partition(p)}}}fresh-{p}" for p in range(PARTITIONS - 2 * BUCKETS, PARTITIONS)}
WRITE_TIMEOUT_S, RECONNECT_PAUSE_S, WRITE_PAUSE_S, READ_PAUSE_S = 2.0, 0.05, 0.01, 0.01


def length_by_id(entry_id: bytes) -> int:
    """Returns the length of a stream that ends with this entry. An id is VERSION-1, and versions count from 0."""
    return int(entry_id.split(b"-")[0]) + 1


# The words of a read of a partition's stream, and the stream's length by its reply. ESVER returns a stream's last
# version, and EPSEQ a partition's last sequence number, which is the same here. EPSCAN reads a partition.
Read = tuple[Callable[[int], tuple[str, ...]], Callable[[Any], int]]
READS: list[Read] = [
    (lambda p: ("XLEN", STREAMS[p]), int),
    (lambda p: ("ESVER", STREAMS[p]), lambda last: 0 if last is None else last + 1),
    (lambda p: ("EPSEQ", str(p)), lambda last: 0 if last is None else last + 1),
    (lambda p: ("XREVRANGE", STREAMS[p], "+", "-", "COUNT", "1"), lambda rows: length_by_id(rows[0][0]) if rows else 0),
    (lambda p: ("EPSCAN", str(p), "+", "-", "COUNT", "1"),
     lambda page: sum(event[b"stream_version"] + 1 for event in page[b"events"])),
]


class Counters:
    """What is known of the streams' lengths, and what reads have returned against that."""

    def __init__(self, node_count: int) -> None:
        self.lock = threading.Lock()
        self.sent = dict.fromkeys(STREAMS, 0)
        self.returned = dict.fromkeys(STREAMS, 0)  # by any node, to an append or a read
        self.acknowledged = [dict.fromkeys(STREAMS, 0) for _ in range(node_count)]
        self.counts: collections.Counter[str] = collections.Counter()
        self.wrong: list[str] = []

    def acknowledge(self, node: int, p: int, length: int) -> None:
        with self.lock:
            self.returned[p] = max(self.returned[p], length)
            self.acknowledged[node][p] = max(self.acknowledged[node][p], length)

    def wait_appends(self, when: str) -> None:
        """Waits until each stream has had appends that were sent after this call. An append that is in flight now may
        be stored later, so the length must grow by more than two."""
        before = dict(self.acknowledged_anywhere())
        wait_for(f"appends to every stream {when}",
                 lambda: all(length > before[p] + 2 for p, length in self.acknowledged_anywhere()))

    def acknowledged_anywhere(self) -> Iterator[tuple[int, int]]:
        return ((p, max(by_node[p] for by_node in self.acknowledged)) for p in STREAMS)


class Reader:
    """One connection, which reads all streams in one pipeline."""

    def __init__(self, counters: Counters, node: ClusterNode, level: str, seed: int) -> None:
        self.counters, self.node, self.level, self.random = counters, node.index, level, random.Random(seed)
        self.direct = Direct(node)
        self.asked: list[tuple[int, Read, int, int]] = []
        if (reply := self.direct.cmd("ECONSISTENCY", level)) != b"OK":
            raise AssertionError(f"ECONSISTENCY {level}: {reply!r}")

    def send(self) -> None:
        with self.counters.lock:
            self.asked = [(p, self.random.choice(READS), self.counters.returned[p],
                           self.counters.acknowledged[self.node][p]) for p in STREAMS]
        self.direct.sock.sendall(b"".join(hiredis.pack_command(words(p)) for p, (words, _), _, _ in self.asked))

    def check(self) -> None:
        counters = self.counters
        for p, (words, length_of), returned, acknowledged in self.asked:
            reply = self.direct.next()
            with counters.lock:
                if isinstance(reply, hiredis.HiredisError):
                    counters.counts[f"{self.level} refused"] += 1
                    if not str(reply).startswith(("READONLY no quorum", "CLUSTERDOWN")):
                        counters.wrong.append(f"node {self.node}: {words(p)}: {reply}")
                    continue
                length = length_of(reply)
                counters.counts[self.level] += 1
                counters.counts[f"{self.level} stale"] += length < returned
                least = returned if self.level == "linearizable" else acknowledged
                if not least <= length <= counters.sent[p]:
                    counters.wrong.append(f"node {self.node}, {self.level}: {words(p)} shows {length} events, expected "
                                          f"{least} to {counters.sent[p]}")
                counters.returned[p] = max(counters.returned[p], length)

    def close(self) -> None:
        self.direct.sock.close()


class FreshLoad:
    """Writers that go from node to node, and readers of both levels at each node."""

    def __init__(self, nodes: list[ClusterNode], seed: int) -> None:
        self.nodes, self.seed = nodes, seed
        self.counters = Counters(len(nodes))
        self.over = threading.Event()
        jobs: list[tuple[Callable[..., None], tuple[Any, ...]]] = [(self.write, (p,)) for p in STREAMS]
        jobs += [(self.read, (node, level)) for node in nodes for level in ("linearizable", "linearizable", "node")]
        self.threads = [threading.Thread(target=self.repeat, args=(random.Random(seed + number), *job), daemon=True)
                        for number, job in enumerate(jobs)]

    def __enter__(self) -> "FreshLoad":
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.over.set()
        for thread in self.threads:
            thread.join(DEADLINE_S)

    def repeat(self, chance: random.Random, job: Callable[..., None], args: tuple[Any, ...]) -> None:
        """Repeats the job until the load ends, each time with a new connection."""
        while not self.over.is_set():
            try:
                job(chance, *args)
            except OSError:
                time.sleep(RECONNECT_PAUSE_S)
            except Exception as error:  # noqa: BLE001
                self.counters.wrong.append(f"{job.__name__}: {error!r}")
                return

    def write(self, chance: random.Random, p: int) -> None:
        node = chance.choice(self.nodes)
        with Direct(node, WRITE_TIMEOUT_S) as direct:
            for _ in range(20):
                self.counters.sent[p] += 1
                reply = direct.cmd("XADD", STREAMS[p], "*", "event_name", "Counted")
                if isinstance(reply, hiredis.HiredisError):
                    return
                self.counters.acknowledge(node.index, p, length_by_id(reply))
                time.sleep(WRITE_PAUSE_S)

    def read(self, chance: random.Random, node: ClusterNode, level: str) -> None:
        with contextlib.closing(Reader(self.counters, node, level, chance.getrandbits(32))) as reader:
            while not self.over.is_set():
                reader.send()
                reader.check()
                time.sleep(READ_PAUSE_S)

    @contextlib.contextmanager
    def probing(self, node: ClusterNode) -> Iterator[Callable[[], None]]:
        """Gives a function that sends reads to a node which may be paused by then; they are checked afterwards."""
        with contextlib.closing(Reader(self.counters, node, "linearizable", self.seed)) as reader:
            yield reader.send
            with contextlib.suppress(ConnectionError):  # a process that stood still for long is replaced
                reader.check()


def kill_node(_: Trial, load: FreshLoad, node: ClusterNode, __: int) -> None:
    node.kill()
    load.counters.wait_appends("without a node")
    node.start()


def kill_bucket(_: Trial, __: FreshLoad, node: ClusterNode, bucket: int) -> None:
    kill_pids([node.child(bucket)])


def kill_netd(_: Trial, __: FreshLoad, node: ClusterNode, ___: int) -> None:
    kill_pids([node.child("netd")])


def pause(load: FreshLoad, node: ClusterNode, which: int | None) -> None:
    """Pauses a leader, which wakes up deposed, with reads waiting for it."""
    with load.probing(node) as send:
        go_on = node.pause(which)
        try:
            load.counters.wait_appends("during a pause")
            send()
        finally:
            go_on()


def pause_node(_: Trial, load: FreshLoad, node: ClusterNode, __: int) -> None:
    pause(load, node, None)


def pause_bucket(_: Trial, load: FreshLoad, node: ClusterNode, bucket: int) -> None:
    pause(load, node, bucket)


def cut_off(trial: Trial, load: FreshLoad, node: ClusterNode, _: int) -> None:
    trial.cluster.network.isolate(node.index)
    load.counters.wait_appends("with a node cut off")
    with Direct(node) as direct:
        direct.cmd("ECONSISTENCY", "LINEARIZABLE")
        reply = direct.cmd("XLEN", next(iter(STREAMS.values())))
    trial.expect(str(reply).startswith("READONLY no quorum"), f"a linearizable read without a quorum: {reply!r}")
    trial.cluster.network.heal()


FAULTS = [cut_off, pause_node, kill_node, pause_bucket, kill_bucket, kill_netd]


# No replica may begin to serve stale reads, however long a busy machine takes for a fault.
@scenario(network="namespaces", config={"replication.stale_after_ms": 3_600_000}, writers=2, readers=1, subscribers=1,
          probers=0)
def fresh_reads(trial: Trial) -> None:
    """No linearizable read is stale while leaders are killed, paused and cut off; other reads are"""
    cluster, wanted, faults = trial.cluster, trial.rounds(10_000, 100_000), 0
    with FreshLoad(cluster.nodes, trial.seed) as load:
        counts = load.counters.counts
        for fault in itertools.cycle(FAULTS):
            if load.counters.wrong or (faults >= trial.rounds(1, 3) * len(FAULTS) and counts["linearizable"] >= wanted):
                break
            bucket = faults % BUCKETS
            index = busiest(cluster) if fault is cut_off else cluster.leader(bucket)
            trial.fault(f"{fault.__name__} at node {index}")
            fault(trial, load, cluster.nodes[index], bucket)
            load.counters.wait_appends(f"after {fault.__name__}")
            cluster.wait_settled()
            faults += 1
    for level in ("linearizable", "node"):
        trial.say(f"{level}: {counts[level]} reads through {faults} faults, {counts[f'{level} stale']} of them older "
                  f"than what some node had returned; {counts[f'{level} refused']} more were refused")
    trial.expect(not load.counters.wrong, f"{len(load.counters.wrong)} wrong reads: {load.counters.wrong[:5]}")
    trial.expect(counts["node stale"] > 0, "the check finds stale reads among those that aren't linearizable")
    trial.healed()
    trial.finish()
