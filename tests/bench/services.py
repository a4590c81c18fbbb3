"""The rows of tests/bench/run that measure what an event-sourced service does, in SierraDB and in other stores.

`measure` fills a store of each kind, and then runs the wanted rows on them. The stores take turns, in short "slices" if
their clients start quickly, so that changes in the machine's speed affect all. Nothing is read ahead.

A load reads all events of a random stream. A cycle is a load, and an append with the version that it has seen. With an
idempotency key, the server also looks that up. Streams have ten events, which lie far apart, as if they had been
written over days. All servers do the same number of cycles, so that their streams stay equally long.

A bucket is a shard, a segment one file of its log, and a run a merged copy of segments that is sorted by stream.
`settle` waits until a store's background work has ended. `bench.record` adds a result to a row, whose value is the
result's "rate" in whatever unit. `store.append(clients, pipeline, seconds)` measures plain appends."""

import contextlib
import functools
import os
import random
import statistics
import time
from concurrent.futures import ThreadPoolExecutor

from tests.bench import consumers
from tests.bench.replicated import NATS, ThreePostgreSQL, ThreeRedis
from tests.bench.rivals import PostgreSQL
from tests.bench.stores import (
    CHUNK,
    KEYED_CYCLE,
    OneBucket,
    Redis,
    RespStore,
    SierraDB,
    as_time,
    disk_reads,
    new_seed,
    orders,
    settle,
    times,
)
from tests.bench.threads import merge_threads, standing_still
from tests.bench.three_nodes import SpreadNodes, ThreeNodes
from tests.support.groups import Group
from tests.support.node import process_rss, wait_for

SMALL, LARGE = 100_000, 1_000_000
LONG_STREAMS = {1000: 100, 100_000: 1}  # so many events in each of so many streams
CYCLES = {1: 1500, 4: 4000, 16: 8000, 64: 12_000}  # for each second of a row, by the number of clients
SPREAD_CYCLES = {1: 500, 16: 3000, 64: 6000}  # the same on three nodes
SMALL_CACHE_BYTES = 256 << 20
COLD_LOADS = {16: 10_000, 1: 1000}  # by the number of clients
COLD_GETS = 10_000
PATTERNS = (1, 10, 100)
MANY_SEGMENTS = {"segment.size_bytes": 3 << 20}  # 1,000 of them, with the large store
# These settings give that store as many segments and as little cache for its size as 10,000,000 streams would.
SCALE_MODEL = MANY_SEGMENTS | {"cache.capacity_bytes": 32 << 20, "cache.index_capacity_bytes": 51 << 20}
ROW_PREFIXES = (f"{SMALL:,} streams", f"{LARGE:,} streams", "1,000 segments", "streams of", "beside saturating",
                "scale model")
# The manual's rows (tests/bench/publish). The README has those with True, and all in which a rival beats the default.
PUBLISHED = {
    "100,000 streams: load, 1 client": False,
    "100,000 streams: load, 16 clients": False,
    "100,000 streams: cycle, 1 client": True,
    "100,000 streams: cycle, 4 clients": False,
    "100,000 streams: cycle, 16 clients": True,
    "100,000 streams: cycle, 64 clients": True,
    f"100,000 streams: {KEYED_CYCLE}, 16 clients": True,
    "100,000 streams, three nodes: cycle, 16 clients": True,
    f"100,000 streams, three nodes: {KEYED_CYCLE}, 16 clients": False,
    "streams of 1,000 events, written in one go: load": False,
    "streams of 100,000 events, written in one go: load": False,
    "1,000,000 streams: load, 1 client": False,
    "1,000,000 streams: load, 16 clients": False,
    "1,000,000 streams: cycle, 16 clients": True,
    f"1,000,000 streams: {KEYED_CYCLE}, 16 clients": False,
    "1,000,000 streams: disk space": False,
    "1,000,000 streams, cache of 256 MiB: load, 16 clients": False,
    "1,000,000 streams, cache of 256 MiB: cycle, 16 clients": False,
    "1,000,000 streams from the disk: load, 16 clients": False,
    "1,000,000 streams from the disk: cycle, 16 clients": True,
}


def clients_text(count: int) -> str:
    return f"{count} client{'s' if count > 1 else ''}"


# Three nodes beside other replicated stores. SierraDB's clients go to the leaders, or else to any node.
REPLICATED_ROWS = {count: f"{SMALL:,} streams, replicated: cycle, {clients_text(count)}" for count in SPREAD_CYCLES}
ANY_NODE_ROWS = {count: f"{SMALL:,} streams, at any node: cycle, {clients_text(count)}" for count in SPREAD_CYCLES}


def measure(bench, kinds) -> None:
    """Each part fills stores of its own, if any of its rows is wanted."""
    replicated = [kind for kind in map(on_three_machines, kinds) if kind and bench.is_installed(kind)]
    kinds = [kind for kind in kinds if kind.machines == 1]
    nodes = [kind for kind in kinds if issubclass(kind, SierraDB) and kind is not OneBucket]
    large_rows = [*in_memory(LARGE, (1, 16), (16,)), *with_keys(LARGE), *against_fewer_streams(), *with_small_cache(),
                  *single_events(), *from_disk(), *writers_beside_merges(), *filtered_readers()]
    parts = [
        (kinds, SMALL, {}, [*in_memory(SMALL, (1, 16), (1, 4, 16, 64)), *with_keys(SMALL), *long_streams()]),
        (nodes, SMALL, {"as_kind": ThreeNodes}, list(on_three_nodes())),
        (replicated, SMALL, {}, list(replicated_cycles())),
        # Four large stores would not fit into the page cache, so PostgreSQL comes after the others.
        ([kind for kind in kinds if kind is not PostgreSQL], LARGE, {}, large_rows),
        ([kind for kind in kinds if kind is PostgreSQL], LARGE, {}, large_rows),
        (nodes, LARGE, {"config": MANY_SEGMENTS}, list(writers_beside_readers("1,000 segments"))),
    ]
    for taking_part, streams, options, rows in parts:
        if rows := [(name, run) for name, run in rows if bench.wanted(name) and taking_part]:
            with contextlib.ExitStack() as stack:
                stores = [stack.enter_context(filled(bench, kind, streams, **options)) for kind in taking_part]
                for name, run in rows:
                    run(bench, stores, name)


def on_three_machines(kind):
    """Returns the replicated form of a kind of store, or None."""
    if issubclass(kind, SierraDB):
        return type(kind.__name__, (SpreadNodes, kind), {})
    return {Redis: ThreeRedis, PostgreSQL: ThreePostgreSQL, NATS: NATS}.get(kind)


@contextlib.contextmanager
def filled(bench, kind, streams, **options):
    with bench.open(kind, **options) as store:
        bench.say(f"{store.name}: storing {streams:,} streams")
        store.fill_orders(streams)
        began = time.monotonic()
        settle(store)
        bench.say(f"{store.name}: idle after {time.monotonic() - began:.0f} s")
        yield store


@contextlib.contextmanager
def in_page_cache(stores):
    with contextlib.ExitStack() as stack:
        for store in stores:
            stack.enter_context(store.in_page_cache())
        yield


def on_disk(stores):
    """Redis holds all its data in memory."""
    return [store for store in stores if not isinstance(store, Redis)]


def nodes_of(stores):
    return [store for store in stores if isinstance(store, SierraDB)]


def in_turn(bench, stores, run):
    """Yields each store with its run(store, seconds, seed). Those with slices take turns within each round."""
    sliced = [store for store in stores if store.has_slices]
    for _ in range(bench.options.rounds):
        for part in range(bench.options.slices):
            seed = new_seed()
            for store in sliced if part % 2 == 0 else sliced[::-1]:
                yield store, run(store, bench.options.seconds / bench.options.slices, seed)
        for store in stores:
            if store not in sliced:
                yield store, run(store, bench.options.seconds, new_seed())


def serve(store, work, clients, streams, **amount):
    """Runs the work, and returns its result with the server's CPU time and disk reads."""
    cpu_before, reads_before = store.cpu_seconds(), disk_reads(store.folder)
    result = store.serve(work, clients, streams, **amount)
    cpu_s = store.cpu_seconds() - cpu_before
    return result | {"cpu_s": cpu_s, "cpu_us": 1e6 * cpu_s / result["done"],
                     "reads": disk_reads(store.folder) - reads_before}


def record_costs(bench, name, store, results) -> None:
    done = sum(result["done"] for result in results)
    for what, unit, total in (("server CPU", "µs", 1e6 * sum(result["cpu_s"] for result in results)),
                              ("disk", "reads", sum(result["reads"] for result in results))):
        bench.record(f"{name}, {what} per load", unit, store, {"rate": round(total / done, 2)})


def serve_in_turn(streams, work, clients, bench, stores, name, cycles=CYCLES) -> None:
    def run(store, seconds, seed):
        count = max(clients, round(cycles[clients] * seconds)) if work != "load" else None
        return serve(store, work, clients, streams, seconds=seconds, count=count, seed=seed)

    stores = [store for store in stores if store.can(work)]
    with in_page_cache(stores):
        results = list(in_turn(bench, stores, run))
    for store, result in results:
        bench.record(name, "loads/s" if work == "load" else "cycles/s", store, result)
    for store in stores if (work, clients) == ("load", 16) else ():
        record_costs(bench, name, store, [result for other, result in results if other is store])


def compare_nodes(bench, name, store, streams, other, other_streams) -> None:
    """Records rows with the rates of `store` as shares of those of `other`."""
    for work in "load", "cycle":
        def run(node, seconds, seed, work=work):
            return node.serve(work, 16, streams if node is store else other_streams, seconds, seed=seed)

        with in_page_cache([store, other]):
            results = list(in_turn(bench, [store, other], run))
        ours, theirs = ([result["rate"] for node, result in results if node is side] for side in (store, other))
        for our, their in zip(ours, theirs, strict=True):
            bench.record(f"{name}: {work}, 16 clients", "of that rate", store, {"rate": our / their})


def after_cold_starts(bench, stores, name, unit, run) -> None:
    """Records run(store) right after a start with empty caches."""
    for _ in range(bench.options.rounds):
        for store in on_disk(stores):
            store.restart_cold()
            bench.record(name, unit, store, run(store))


# --- Rows: each function yields their names, and what measures them ---


def in_memory(streams, loaders, cyclers):
    for work, counts in ("load", loaders), ("cycle", cyclers):
        for clients in counts:
            yield (f"{streams:,} streams: {work}, {clients_text(clients)}",
                   functools.partial(serve_in_turn, streams, work, clients))
    if streams == LARGE:
        yield f"{streams:,} streams: memory of all processes", memory
        yield f"{streams:,} streams: disk space", disk_space


def with_keys(streams):
    def run(bench, stores, name):
        for store in stores:
            store.add_keys()
        serve_in_turn(streams, KEYED_CYCLE, 16, bench, stores, name)
        for store in stores:
            store.drop_keys()

    yield f"{streams:,} streams: {KEYED_CYCLE}, 16 clients", run


def on_three_nodes():
    for work in "cycle", KEYED_CYCLE:
        yield f"{SMALL:,} streams, three nodes: {work}, 16 clients", functools.partial(serve_in_turn, SMALL, work, 16)


def replicated_cycles():
    def run(clients, finds_leaders, bench, stores, name):
        for store in stores:
            store.clients_find_leaders = finds_leaders
        serve_in_turn(SMALL, "cycle", clients, bench, stores, name, SPREAD_CYCLES)

    for rows, finds_leaders in (REPLICATED_ROWS, True), (ANY_NODE_ROWS, False):
        for clients, name in rows.items():
            yield name, functools.partial(run, clients, finds_leaders)


def memory(bench, stores, name):
    """The read caches count once."""
    for store in nodes_of(stores):
        children = store.node.children()
        total = sum(map(process_rss, [store.pid, *children.values()])) - process_rss(children["netd"], "RssShmem")
        bench.record(name, "MiB", store, {"rate": total / 2**20})


def disk_space(bench, stores, name):
    for store in on_disk(stores):
        bench.record(name, "MiB", store, {"rate": store.disk_bytes() / 2**20})
        if isinstance(store, SierraDB):
            bench.record(f"{name} of sorted runs", "MiB", store, {"rate": store.node.total("run_bytes") / 2**20})


def against_fewer_streams():
    def run(bench, stores, name):
        for store in nodes_of(stores):
            with filled(bench, type(store), SMALL) as fewer:
                compare_nodes(bench, name, store, LARGE, fewer, SMALL)

    yield f"{LARGE:,} streams, against {SMALL:,}", run


def with_small_cache():
    def limited(measure_row, bench, stores, name):
        for store in on_disk(stores):
            store.restart_with_cache(SMALL_CACHE_BYTES)
        measure_row(bench, on_disk(stores), name)
        for store in on_disk(stores):
            store.restart_with_cache(None)

    def scale_model(bench, stores, name):
        for store in nodes_of(stores):
            with filled(bench, type(store), LARGE, config=SCALE_MODEL) as model:
                compare_nodes(bench, name, model, LARGE, store, LARGE)

    for work in "load", "cycle":
        yield (f"{LARGE:,} streams, cache of 256 MiB: {work}, 16 clients",
               functools.partial(limited, functools.partial(serve_in_turn, LARGE, work, 16)))
    yield "scale model, against 1,000,000 streams with a cache of 256 MiB", functools.partial(limited, scale_model)


def long_streams():
    def run(length, count, bench, stores, name):
        stores = [store for store in stores if isinstance(store, RespStore)]
        with orders(bench.options.build, 1, length) as printer:
            payloads = [line.split()[3] for line in printer.stdout]
        keys = [f"long-{length}-{number}" for number in range(count)]
        fill = bench.commands.write("long", (f"XADD {key} * event_name ItemAdded payload {payload}"
                                             for key in keys for payload in payloads))
        read = bench.commands.write("long-read", (f"XRANGE {key} - +" for key in keys))
        for store in stores:
            store.requests(fill, 1, 100, length * count)
        for store in nodes_of(stores):
            store.restart_cold()
        with in_page_cache(stores):
            for store, result in in_turn(bench, stores,
                                         lambda store, seconds, _: store.requests(read, 1, 1, as_time(seconds))):
                bench.record(name, "events/s", store, times(result, length))

    for length, count in LONG_STREAMS.items():
        yield f"streams of {length:,} events, written in one go: load", functools.partial(run, length, count)


def single_events():
    """Yields the rows that get single events, and those that read in bulk: a replay, and a group."""

    def get(bench, store):
        chance, lengths = random.Random(), store.lengths()
        scans = [("EPSCAN", partition, at, at, "FIELDS", 1, "event_id") for partition, length in enumerate(lengths)
                 for at in chance.sample(range(length), COLD_GETS // len(lengths))]
        with store.node.client() as client:
            ids = [reply["events"][0][0].decode() for at in range(0, len(scans), 500)
                   for reply in client.pipeline(scans[at:at + 500])]
        chance.shuffle(ids)
        path = bench.commands.write("cold-gets", (f"EGET {id}" for id in ids))
        return lambda: store.requests(path, 16, 1, len(ids))

    def replay(bench, store):
        """Reads the oldest fifth of the events, so that no chunk is read twice."""
        starts = sorted((start, partition) for partition, length in enumerate(store.lengths())
                        for start in range(0, length // 5, CHUNK))
        path = bench.commands.write("replay", (f"EPSCAN {partition} {start} + COUNT {CHUNK} FIELDS 2 event_name payload"
                                               for start, partition in starts))
        return lambda: times(store.requests(path, 1, 1, len(starts)), CHUNK)

    def group(bench, store):
        return lambda: consumers.consume(store, "$ce-order", 4, 100, bench.options.seconds)

    def run(prepare, cached, bench, stores, name):
        for _ in range(bench.options.rounds):
            for store in nodes_of(stores):
                act = prepare(bench, store)
                if cached:
                    store.stop()
                    store.start()
                else:
                    store.restart_cold()
                with in_page_cache([store] if cached else []):
                    bench.record(name, "events/s", store, act())

    whats = {"get an event, 16 clients": get, "replay, 1 client": replay, "group, 4 consumers, COUNT 100": group}
    for where, cached in ("after a restart", True), ("from the disk", False):
        for what, prepare in whats.items():
            yield f"{LARGE:,} streams {where}: {what}", functools.partial(run, prepare, cached)


def from_disk():
    def run(work, clients, bench, stores, name):
        results = {store: [] for store in on_disk(stores)}

        def cold(store):
            results[store].append(serve(store, work, clients, LARGE, count=COLD_LOADS[clients]))
            return results[store][-1]

        after_cold_starts(bench, stores, name, f"{work}s/s", cold)
        for store in results if (work, clients) == ("load", 16) else ():
            record_costs(bench, name, store, results[store])

    for work, clients in ("load", 1), ("load", 16), ("cycle", 16):
        yield (f"{LARGE:,} streams from the disk: {work}, {clients_text(clients)}",
               functools.partial(run, work, clients))
    yield from writers_beside_readers(f"{LARGE:,} streams")


def writers_beside_readers(store_text):
    """The writers append to streams of their own."""

    def run(bench, stores, name):
        def slowdown(store):
            alone = store.append(4, 1, bench.options.seconds)
            store.restart_cold()
            with ThreadPoolExecutor() as pool:
                readers = pool.submit(store.serve, "load", 16, LARGE, bench.options.seconds)
                beside = store.append(4, 1, bench.options.seconds)
                readers.result()
            return {**beside, "rate": beside["p99_ms"] / alone["p99_ms"]}

        after_cold_starts(bench, nodes_of(stores), name, "times", slowdown)

    yield f"{store_text} from the disk: p99 of 4 writers beside 16 readers, to their p99 alone", run


def writers_beside_merges():
    """All buckets build their runs from nothing, as after an upgrade. For as long as all of them do, their merges run
    and stand still in turn."""

    def all_merge(store):
        stats = [process["stats"] for process in store.node.status()["processes"] if "events" in process]
        return all(each["merging_segments"] or each["uncovered_segments"] >= 2 for each in stats)

    def run(bench, stores, name):
        seconds = bench.options.seconds / bench.options.slices
        for store in (store for store in stores if type(store) is SierraDB):
            store.restart_with_runs("none")
            settle(store)
            store.restart_with_runs("auto")
            threads = wait_for("merges in all buckets", functools.partial(merge_threads, store.node))
            turns = []
            while not turns or all_merge(store):
                beside = store.append(4, 1, seconds)
                with standing_still(threads):
                    turns.append((beside, store.append(4, 1, seconds)))
            for what, unit, key in ("rate", "of their rate alone", "rate"), ("p99", "times", "p99_ms"):
                ratio = statistics.median(beside[key] / alone[key] for beside, alone in turns)
                bench.record(f"{name}: {what}", unit, store, {"rate": ratio})
            settle(store)

    yield f"{LARGE:,} streams, 4 writers beside merges", run


def filtered_readers():
    """One reader whose filter finds nothing, from the first event on, beside pipelines that saturate the node."""

    def scan(patterns, store, client, until):
        words = [word for number in range(patterns) for word in ("MATCH", f"tenant-{number}/*")]
        positions = [0] * len(store.lengths())
        while time.monotonic() < until:
            partition = positions.index(min(positions))
            positions[partition] = client.ok("EPSCAN", partition, positions[partition], "+", *words)["next"]
        return sum(positions)

    def consume(store, client, until):
        group = Group(client, "$ce-nothing", f"g-{os.urandom(4).hex()}").create()
        with store.node.client() as consumer:
            consumer.send(*group.reading("c", "BLOCK", 0))  # it has no reply: the scan goes on while it waits
            time.sleep(max(0.0, until - time.monotonic()))
            lag = group.info()["lag"]
            scanned = sum(store.lengths()) - lag
        client.ok("XGROUP", "DESTROY", group.key, group.name)
        return scanned

    def has_grown(store, before):
        return sum(store.lengths()) > before

    def run(read, bench, stores, name):
        seconds = bench.options.seconds
        for store in nodes_of(stores):
            for _ in range(bench.options.rounds):
                with store.in_page_cache(), store.node.client() as client, ThreadPoolExecutor() as pool:
                    before = sum(store.lengths())
                    writers = pool.submit(store.append, 4, 250, seconds)
                    wait_for("the first append", functools.partial(has_grown, store, before), every=0)
                    scanned = read(store, client, time.monotonic() + seconds)
                    appended = writers.result()["done"]
                    bench.record(name, "per append", store, {"rate": scanned / appended})

    readers = {f"{count} pattern{'s' if count > 1 else ''}": functools.partial(scan, count) for count in PATTERNS}
    for what, read in (readers | {"a group of $ce-": consume}).items():
        yield f"beside saturating pipelines: events scanned by a filter, {what}", functools.partial(run, read)
