"""Fills and runs the stores of the benchmark tests/bench/aging. They are scale models of a default node with 2 GiB,
after 100 million events (YOUNG) and after a billion (OLD).

Events, segments and caches are all divided by the scale. So a bucket has as many segments as the real one, about 1,300
for a billion events, and each cache holds the same share of its data. Streams have 10 events of 203 bytes, which lie
far apart. One event in a hundred belongs to a long stream, which is in nearly every segment.

A store is filled once. Each part measures a copy, in a node that has just started and has read nothing.

A bucket is a shard with its own process, a segment one file of its log, and a run a merged copy of segments that is
sorted by stream. A position is an event's number in the order of all events. `settle` waits until the background work
has ended. `report.paired` compares two sides round by round."""

import argparse
import contextlib
import json
import os
import random
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.bench import report
from tests.bench.stores import STREAM_EVENTS, Commands, SierraDB, bench_load, other_build, settle
from tests.bench.thresholds import Rounds, Thresholds
from tests.support.node import process_cpu_s, process_rss

MIB = 1 << 20
YOUNG, OLD = 100_000_000, 1_000_000_000
# A real segment of these events ends at about this size, because its index is full.
SEGMENT_BYTES, CACHE_BYTES, INDEX_CACHE_BYTES = 48 * MIB, 256 * MIB, 512 * MIB
BUCKETS = 4
LONG_STREAMS, LONG_PART = 16, 100
FILL_STEPS = 200
SAMPLES = 6400
PORTS = 6  # of each store
TOLERANCE = 0.05
# These rates speed up the work that only prepares a store. Measured nodes have the default rates.
UNPACED = {"runs.bytes_per_s": "4GiB", "deletion.bytes_per_s": "4GiB"}


class Age(NamedTuple):
    """A filled store. Ids and positions of random events were noted before its node stopped."""

    folder: Path
    streams: int
    ids: list[str]
    positions: list[str]


class Usage(NamedTuple):
    """The CPU time of all processes, the buckets' read calls (also on sockets), and what the buckets have read from
    disk."""

    cpu_us: float
    reads: float
    disk_kib: float


def say(text: str) -> None:
    print(f"  {time.strftime('%H:%M:%S')} {text}", file=sys.stderr, flush=True)


class Model(Thresholds):
    def __init__(self, options: argparse.Namespace, folder: str) -> None:
        super().__init__(options.rounds)
        self.options, self.folder, self.commands = options, Path(folder), Commands(folder)
        self.build = os.path.abspath(options.build)
        self.caches = {
            "cache.capacity_bytes": CACHE_BYTES // options.scale,
            "cache.index_capacity_bytes": INDEX_CACHE_BYTES // options.scale,
        }
        self.config = self.caches | {
            "segment.size_bytes": SEGMENT_BYTES // options.scale,
            "segment.scrub_bytes_per_s": 4 * MIB // options.scale,
            "deletion.streams": "order-*",
        }
        self.running = 0
        self.costs: list[dict[str, object]] = []

    def at_least(self, what: str, value: float, least: float, unit: str) -> None:
        met = value >= least * (1 - TOLERANCE)
        self.tell(what, f"{report.number(value)} {unit}", f"at least {report.number(least)}", met)

    def at_most(self, what: str, value: float, most: float, unit: str) -> None:
        met = value <= most * (1 + TOLERANCE)
        self.tell(what, f"{report.number(value)} {unit}", f"at most {report.number(most)}", met)

    def at_most_times(self, what: str, found: Rounds, most: float, unit: str) -> None:
        ours, theirs = (report.number(statistics.median(side)) for side in found)
        self.at_most(f"{what}, {ours} against {theirs} {unit}", report.paired(*found), most, "times")

    def memory_outside_caches(self, store: SierraDB) -> int:
        """Returns those bytes for the largest bucket. A bucket's private memory doesn't include the read cache."""
        index_cache = self.caches["cache.index_capacity_bytes"] // BUCKETS
        return max(process_rss(pid, "RssAnon") for pid in bucket_pids(store)) - index_cache

    def programs(self, named: str | None = None) -> str:
        """Returns the nodes' build directory: the one that is measured, unless another or a release is named."""
        return os.path.abspath(other_build(named or self.options.node_build or self.build))

    @contextlib.contextmanager
    def open(
        self, data: Path | None, config: dict[str, object], kind: type[SierraDB] = SierraDB, programs: str | None = None
    ) -> Iterator[SierraDB]:
        """Runs a store on a copy of this data directory, or an empty store."""
        folder, port = self.folder / f"store-{self.running}", self.options.port + PORTS * self.running
        folder.mkdir()
        if data:
            copy_data(data, folder / "data")
        config, programs = config | dict(self.options.set), programs or self.programs()
        self.running += 1
        try:
            with kind(str(folder), port, self.commands, self.build, config=config, node_build=programs) as store:
                yield store
        finally:
            self.running -= 1

    @contextlib.contextmanager
    def aged(self, age: Age, kind: type[SierraDB] = SierraDB, programs: str | None = None) -> Iterator[SierraDB]:
        """Runs a copy of a filled store, and yields it once its background work has ended."""
        with self.open(age.folder / "data", self.config, kind, programs) as store:
            settle(store)
            say(f"{age.folder.name} runs on {store.machines}: {describe(store)}")
            yield store

    def age(self, events: int, has_tags: bool = False, filled_by: str | None = None) -> Age:
        """Returns the model of a store with so many events, and fills it unless an earlier run has kept it."""
        filled_by = filled_by or self.options.filled_by
        streams = max(1, round(events * self.options.fraction / self.options.scale / STREAM_EVENTS))
        name = f"{streams}-streams-at-{self.options.scale}{'-with-tags' if has_tags else ''}"
        name += f"-by-{filled_by.strip('/').replace('/', '-')}" if filled_by else ""
        folder = Path(self.options.keep or self.folder, name)
        if not (folder / "samples.json").exists():
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir(parents=True)
            with self.open(None, self.config | UNPACED, programs=self.programs(filled_by)) as store:
                say(f"filling {name}")
                fill(store, streams, has_tags)
                settle(store)
                samples = sample_events(store)
                store.stop()
                shutil.move(store.node.dir, folder / "data")
            (folder / "samples.json").write_text(json.dumps(samples))
        return Age(folder, streams, **json.loads((folder / "samples.json").read_text()))


def copy_data(source: Path | str, target: Path) -> None:
    """As after filling, the files are on the disk, and in the page cache as far as the kernel keeps them."""
    subprocess.run(["cp", "-a", source, target], check=True)
    subprocess.run(["sync", "--file-system", target], check=True)


def append_template(stream: str, more: str = "") -> str:
    """Returns a command for `bench-load streams`, which replaces `#` by a stream's number and `&` by a payload."""
    return f"XADD {stream} * event_name ItemAdded {more}payload &"


def append_events(store: SierraDB, streams: int, count: int, template: str, first: int = 0) -> None:
    bench_load(store.build, "streams", store.port, "fill", 16, streams, count, first + 1, template)


def fill(store: SierraDB, streams: int, has_tags: bool) -> None:
    events = streams * STREAM_EVENTS
    step = max(LONG_PART * LONG_STREAMS, events // FILL_STEPS)
    template = append_template("order-#", "tags order:# " if has_tags else "")
    for first in range(0, events, step):
        append_events(store, streams, min(step, events - first), template, first)
        append_events(store, LONG_STREAMS, step // LONG_PART, append_template("ledger-#"), first)


def sample_events(store: SierraDB) -> dict[str, list[str]]:
    lengths, chance = store.lengths(), random.Random(1)
    scans = [
        ("EPSCAN", partition, at, at, "FIELDS", 2, "event_id", "position")
        for partition, length in enumerate(lengths)
        for at in sorted(chance.sample(range(length), min(length, SAMPLES // len(lengths))))
    ]
    with store.node.client() as client:
        events = [reply["events"][0] for at in range(0, len(scans), 64) for reply in client.pipeline(scans[at:at + 64])]
    chance.shuffle(events)
    return {"ids": [event[0].decode() for event in events], "positions": [event[1].decode() for event in events]}


def bucket_stats(store: SierraDB) -> list[dict[str, int]]:
    processes = [process for node in store.nodes for process in node.status()["processes"]]
    return [process["stats"] for process in processes if "segments" in process.get("stats", {})]


def describe(store: SierraDB) -> str:
    stats = bucket_stats(store)
    segments, runs = (max(each[key] for each in stats) for key in ("segments", "runs"))
    return f"up to {segments:,} segments and {runs} runs in a bucket"


def bucket_pids(store: SierraDB) -> list[int]:
    return [pid for node in store.nodes for name, pid in node.children().items() if isinstance(name, int)]


def usage(store: SierraDB) -> Usage:
    """Returns what the store's processes have used since they started."""
    counts = [
        dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
        for pid in bucket_pids(store)
    ]
    return Usage(
        cpu_us=1e6 * sum(process_cpu_s(pid) for node in store.nodes for pid in node.children().values()),
        reads=sum(int(each["syscr"]) for each in counts),
        disk_kib=sum(int(each["read_bytes"]) for each in counts) / 1024,
    )


def start_ms(store: SierraDB) -> float:
    """Restarts the store, and returns the time until each bucket has taken an append with an idempotency key."""
    store.stop()
    key, began = os.urandom(12).hex(), time.monotonic()
    store.start()
    with store.node.client() as client:
        replies = client.pipeline([("XADD", f"start-{n}", "IDMP", key, 0, "*", "event_name", "E") for n in range(32)])
    took_ms = (time.monotonic() - began) * 1000
    assert all(reply.endswith(b"-1") for reply in replies), replies
    settle(store)
    return took_ms
