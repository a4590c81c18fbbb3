"""What tests/bench/run measures of SierraDB alone: single events, a filter, live events, fan-out, groups, transfers,
a restart, memory."""

import os
import random
import signal
import time

from tests.bench import consumers, transfers
from tests.bench.stores import APPEND_STREAMS, CHUNK, SierraDB, bench_load, settle, times
from tests.support.node import process_rss

GETS = {"get a cached event, 1 reader": (1, 1), "get a cached event, 50 readers": (50, 1),
        "get a cached event, 50 readers, 16 in flight each": (50, 16)}
FILTER = "scan with a filter that matches 1 event in 100, 1 reader"
LIVE = "append sent to push received"
FANOUT = "one event to 1,000 subscribers"
RESTART = "restart of a bucket, kill -9 to the first reply"
MEMORY = "memory of all processes"


def measure(bench):
    wanted = [name for name in [*GETS, FILTER, LIVE, FANOUT] if bench.wanted(name)]
    if wanted:
        with bench.open(SierraDB) as store:
            if {*GETS, FILTER} & set(wanted):
                bench.say("loading events to read")
                store.append_events(APPEND_STREAMS)
            ids = event_ids(bench, store) if any(name in GETS for name in wanted) else None
            for _ in range(bench.options.rounds):
                for name in wanted:
                    bench.record(name, *case(bench, store, name, ids))
    groups(bench)
    transactions(bench)
    if bench.wanted(RESTART) or bench.wanted(MEMORY):
        restart(bench)


def case(bench, store, name, ids):
    """(unit, store, result)"""
    if name in GETS:
        return "events/s", store, store.requests(ids, *GETS[name], f"{bench.options.seconds}s")
    if name == FILTER:
        result = store.requests(searches(bench, store), 1, 1, f"{bench.options.seconds}s")
        return "events/s", store, times(result, CHUNK)
    if name == LIVE:
        result = bench_load(store.build, "live", store.port, 2000 * bench.options.seconds)
        return "ms", store, {**result, "rate": result["p50_ms"]}
    result = bench_load(store.build, "fanout", store.port, 1000, 100 * bench.options.seconds)
    return "pushes/s", store, times(result, 1000)


def event_ids(bench, store):
    """A file that gets events at random."""
    ids = []
    with store.node.client() as client:
        for number, length in enumerate(store.lengths()):
            for start in range(0, length, 1000):
                ids += [event[b"event_id"].decode()
                        for event in client.cmd("EPSCAN", number, start, "+", "COUNT", 1000)[b"events"]]
    random.Random(1).shuffle(ids)
    return bench.commands.write("get", (f"EGET {ident}" for ident in ids))


def searches(bench, store):
    """A file of scans with a filter. Each looks at a whole chunk of events, and those are counted."""
    scans = [("EPSCAN", number, start, start + CHUNK - 1, "MATCH", "a-*00")
             for number, length in enumerate(store.lengths()) for start in range(0, length - CHUNK + 1, CHUNK)]
    with store.node.client() as client:
        assert not any(client.ok(*scan)[b"has_more"] for scan in scans)
    return bench.commands.write("searches", (" ".join(map(str, scan)) for scan in scans))


def groups(bench):
    wanted = [name for name in consumers.ROWS if bench.wanted(name)]
    if not wanted:
        return
    with bench.open(SierraDB) as store:
        bench.say("loading events for groups")
        store.append_many()
        settle(store)
        for name in wanted * bench.options.rounds:
            result = consumers.consume(store, consumers.KEY, *consumers.ROWS[name], bench.options.seconds)
            bench.record(name, "events/s", store, result)


def transactions(bench):
    wanted = [name for name in transfers.ROWS if bench.wanted(name)]
    if not wanted or dict(bench.options.set).get("bucket.count") == "1":
        return
    with bench.open(SierraDB) as store:
        across, _ = transfers.files(store)
        for name in wanted * bench.options.rounds:
            bench.record(name, "transfers/s", store,
                         transfers.run(store, across, transfers.ROWS[name], bench.options.seconds))


def memory_mib(node):
    return sum(process_rss(pid) for pid in [node.pid, *node.children().values()]) / 2**20


def restart(bench):
    with bench.open(SierraDB, config={"bucket.count": 1}) as store:
        idle = memory_mib(store.node)
        bench.say("loading events into one bucket")
        count = store.append_many()
        loaded = memory_mib(store.node)
        with store.node.client() as client:
            for _ in range(max(3, bench.options.rounds)):
                old = store.node.child(0)
                start = time.monotonic()
                os.kill(old, signal.SIGKILL)
                client.cmd("EPSEQ", "0")
                took = (time.monotonic() - start) * 1000
                store.node.wait_child_replaced(0, old)
                bench.record(f"{RESTART}, {count:,} events", "ms", store, {"rate": took})
        bench.record(f"{MEMORY}, idle", "MiB", store, {"rate": idle})
        bench.record(f"{MEMORY}, {count:,} events in one bucket", "MiB", store, {"rate": loaded})
