"""The parts of the benchmark tests/bench/aging that watch a node over time. Each records rows in `model`, with a
threshold that the row meets or misses.

In the background, a bucket merges its sealed segments into runs, which are files sorted by stream, and into lookup
tables of event ids. Its backlog is the number of segments that no run covers yet. `steady` and `largest` append at a
fixed rate, and check that the backlog levels off. `merges` compares what merges cost in two builds. `expiry` lets
streams, schedules (delayed events) and consumers expire in rounds, and checks that memory, idle CPU time and the time
of a start level off, and that little stays on disk.

An `Age` is a store that was filled beforehand, as a scale model of one with a billion events (OLD).

A bucket is a shard, and a sealed segment a full file of its log. A load reads all events of a stream. `settle` waits
until the background work has ended. `model.at_most` and `at_least` record a row, with a tolerance of 5 %."""

import collections
import itertools
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from functools import partial
from pathlib import Path
from typing import NamedTuple

from tests.bench import report
from tests.bench.aging_model import (
    MIB,
    OLD,
    SEGMENT_BYTES,
    UNPACED,
    Age,
    Model,
    append_events,
    append_template,
    bucket_stats,
    copy_data,
    describe,
    say,
    start_ms,
    usage,
)
from tests.bench.aging_requests import LOAD, RECENT_LOAD, Workload
from tests.bench.stores import STREAM_EVENTS, SierraDB, bench_load, settle
from tests.bench.threads import merge_threads
from tests.support.clocks import Clocks
from tests.support.node import process_rss, wait_for

WITHOUT_IDS = "segments_without_ids"
WITHOUT_IDS_MAX = 8
# A value has levelled off if it is at most so many times its earlier value. With steady growth, the mean of the last
# third would be 1.67 times that of the second.
LEVEL_TIMES_MAX = 1.2
# A backlog rises and falls by the segments that start a merge, and an idle node's CPU time has this much noise.
BACKLOG_NOISE, IDLE_PERCENT_NOISE = 2, 0.1
STEADY_SECONDS, STEP_SECONDS = 600, 5
LEVEL_RATE_TIMES_MIN, LOAD_READS_TIMES_MAX = 1.4, 1.1
# The part `merges` lets a store grow by this share, in so many steps.
GROWTH, GROWTH_STEPS = 0.5, 10

ROUNDS, LEVEL_ROUND, EXPIRING = 10, 3, 200_000
GROUPS = 100
IDLE_SECONDS = 10  # the console's period: only some of any shorter times would include its sample
HOUR_S, DAY_S = 3600, 86_400
# What a stream with one event, a schedule and a consumer may leave, apart from sorted runs.
REMAINS_BYTES = {"stream": 750, "schedule": 1100, "consumer": 25}


# --- Merges under steady appends ---


def steady_rate(model: Model) -> int:
    """Returns --rate, or else half of the highest rate of pipelined appends, of the build --before if there is one."""
    if not model.options.rate:
        with model.open(None, {}, programs=model.programs(model.options.before)) as store:
            highest = max(store.append(4, 250, model.options.seconds)["rate"] for _ in range(model.rounds))
        model.options.rate = round(highest / 2)
    return model.options.rate


def append_at_rate(model: Model, store: SierraDB, streams: int, count: int, done: int, rate: int) -> None:
    """Appends `count` events to so many new streams in turn, which already have `done` events together."""
    template = append_template("steady-#")
    bench_load(model.build, "streams", store.port, "fill", 4, streams, count, done + 1, template, rate)


def watch_backlog(
    model: Model, what: str, store: SierraDB, streams: int, rate: int, is_over: Callable[[int], bool]
) -> None:
    """Appends to so many new streams in turn until is_over(events appended), and judges the backlog meanwhile."""
    step = min(rate * STEP_SECONDS, streams)

    def append_steadily() -> float:
        done, began = 0, time.monotonic()
        while not is_over(done):
            append_at_rate(model, store, streams, step, done, rate)
            done += step
        return done / (time.monotonic() - began)

    with ThreadPoolExecutor(1) as pool:
        appends, samples = pool.submit(append_steadily), [bucket_stats(store)]
        while not wait([appends], timeout=0.5).done:
            samples.append(bucket_stats(store))
    model.at_least(f"{what}: appends", appends.result(), rate, "events/s")
    uncovered = [max(bucket["uncovered_segments"] for bucket in sample) for sample in samples]
    say(f"{what}: uncovered segments {uncovered[:: max(1, len(uncovered) // 20)]}")
    third = max(1, len(uncovered) // 3)
    middle, last = statistics.mean(uncovered[third:-third] or uncovered), statistics.mean(uncovered[-third:])
    most = middle * LEVEL_TIMES_MAX + BACKLOG_NOISE
    model.at_most(f"{what}: mean backlog in the last third, after {middle:.1f} in the second", last, most, "segments")
    without_ids = max(bucket.get(WITHOUT_IDS, bucket["segments"] - 1) for sample in samples for bucket in sample)
    model.at_most(f"{what}: most segments of a bucket without a table of ids", without_ids, WITHOUT_IDS_MAX, "segments")


def steady(model: Model) -> None:
    rate = steady_rate(model)
    events = round(rate * STEADY_SECONDS * model.options.fraction)
    with model.open(None, {}) as store:
        watch_backlog(model, "default sizes", store, events // STREAM_EVENTS, rate, lambda done: done >= events)


def largest_runs(store: SierraDB) -> set[Path]:
    """Returns the files of each bucket's oldest run. Their names begin with its first segment."""
    return set(Path(store.node.dir).glob("buckets/*/segments/runs/0000000000-*.run"))


def watch_largest(model: Model, what: str, age: Age, rate: int, programs: str | None = None) -> None:
    """Appends until each bucket's largest run has been merged. That is due before the store has grown by half, and the
    benchmark allows it until the store has doubled."""
    with model.aged(age, programs=programs) as store:
        files, events = largest_runs(store), age.streams * STREAM_EVENTS
        assert files, "the store has no runs"

        def left() -> int:
            return len({path.parent for path in files if path.exists()})

        watch_backlog(model, what, store, age.streams // 2, rate, lambda done: not left() or done >= events)
        model.at_most(f"{what}: buckets whose largest run wasn't merged meanwhile", left(), 0, "buckets")


def largest(model: Model) -> None:
    if model.options.rates:
        compare_level_rates(model)
    else:
        watch_largest(model, "a billion", model.age(OLD), steady_rate(model))


def compare_level_rates(model: Model) -> None:
    """Both builds take each of the rates in turn, on copies of one store. A build stops at the first rate at which it
    misses a threshold. Such a miss is the result, so it doesn't fail the benchmark."""
    age = model.age(OLD, filled_by=model.options.before)
    climbing = {"before": model.programs(model.options.before), "now": model.programs()}
    highest = dict.fromkeys(climbing, 0)
    for number, rate in enumerate(sorted(model.options.rates)):
        for name in sorted(climbing, reverse=number % 2 == 1):
            first = len(model.rows)
            watch_largest(model, f"{name}, {rate:,} a second", age, rate, climbing[name])
            if all(row["met"] for row in model.rows[first:]):
                highest[name] = rate
            else:
                del climbing[name]
            del model.rows[first:]
    if "before" in climbing or not highest["before"]:
        model.tell("the highest level rate before", "not among --rates", "one that is level, and one that isn't", False)
        return
    what = f"the highest rate with a level backlog, {highest['now']:,} against {highest['before']:,} a second"
    model.at_least(what, highest["now"] / highest["before"], LEVEL_RATE_TIMES_MIN, "times")


class Growth(NamedTuple):
    """What merges cost for each appended event, and the mean read calls of each kind of load."""

    merged_bytes: float
    merge_cpu_us: float
    load_reads: float
    recent_load_reads: float


def grow(model: Model, age: Age, programs: str) -> Growth:
    """Lets a store grow, and measures the cost. The number of runs rises and falls, so loads are measured at each
    step."""
    streams, step = age.streams // 2, round(age.streams * STREAM_EVENTS * GROWTH / GROWTH_STEPS)
    reads: dict[str, list[float]] = {LOAD: [], RECENT_LOAD: []}
    with model.aged(age, programs=programs) as store:
        workloads = Workload(model, store, age), Workload(model, store, age._replace(streams=streams))
        merged, cpu_s = store.node.total("merged_bytes_total"), merge_cpu_seconds(store)
        for number in range(GROWTH_STEPS):
            append_at_rate(model, store, streams, step, number * step, steady_rate(model))
            settle(store)
            for name, workload in zip(reads, workloads):
                reads[name].append(workload.measure(name, model.options.requests).reads)
            say(f"{describe(store)}; " + ", ".join(f"{name} {each[-1]:.2f} reads" for name, each in reads.items()))
        merged, cpu_s = store.node.total("merged_bytes_total") - merged, merge_cpu_seconds(store) - cpu_s
    events = GROWTH_STEPS * step
    return Growth(merged / events, 1e6 * cpu_s / events, *map(statistics.mean, reads.values()))


def merge_cpu_seconds(store: SierraDB) -> float:
    return sum(int(Path(f"/proc/{tid}/schedstat").read_text().split()[0]) for tid in merge_threads(store.node)) / 1e9


def merges(model: Model) -> None:
    age = model.age(OLD, filled_by=model.options.before)
    before, now = (grow(model, age, model.programs(build)) for build in (model.options.before, None))
    head = ["", "bytes merged per event", "CPU µs of merges per event", LOAD + ", reads", RECENT_LOAD + ", reads"]
    report.print_table([head, ["before", *map(report.number, before)], ["now", *map(report.number, now)]])
    model.at_most(f"{LOAD}: read calls", now.load_reads / before.load_reads, LOAD_READS_TIMES_MAX, "times")
    recent = now.recent_load_reads / before.recent_load_reads
    model.at_most(f"{RECENT_LOAD}: read calls", recent, LOAD_READS_TIMES_MAX, "times")


# --- Streams, schedules and consumers that expire ---


def add_expiring(store: SierraDB, number: int, count: int) -> None:
    """The schedules fire after an hour. Streams and consumers expire after a day."""
    for stream, more in (f"session-{number}-#", ""), (f"reminder-{number}-#", f"delay {HOUR_S * 1000} "):
        append_events(store, count, count, append_template(stream, more))
        append_events(store, count, count, f"XCFGSET {stream} MAXAGE {DAY_S}")
    reads = (f"XREADGROUP GROUP workers worker-{number}-{n} STREAMS jobs-{n % GROUPS} >" for n in range(count))
    store.requests(store.commands.write("consumers", reads), 16, 100, count)


def let_expire(store: SierraDB, clocks: Clocks, number: int, count: int) -> None:
    """Moves the clocks until the schedules have fired and all has expired. The last day is for compaction's
    deadline."""

    def last_reminders_have(length: int) -> bool:
        with store.node.client() as client:
            return set(client.pipeline([("XLEN", f"reminder-{number}-{n}") for n in range(count)[-100:]])) == {length}

    for seconds, length in (HOUR_S, 2), (DAY_S + HOUR_S, 0), (DAY_S + HOUR_S, 0):
        clocks.advance(seconds)
        wait_for(f"reminders of {length} events", partial(last_reminders_have, length), 900, 0.2)
        settle(store)


def idle_percent(store: SierraDB) -> float:
    before = usage(store).cpu_us
    time.sleep(IDLE_SECONDS)
    return (usage(store).cpu_us - before) / 1e6 / IDLE_SECONDS * 100


def expiry(model: Model) -> None:
    """The node runs through all rounds, so that a leak shows. Its start is compared with that of an earlier copy.
    Segments have their real size. Caches are the model's, so that they are full early."""
    count = max(1, round(EXPIRING * model.options.fraction))
    clocks, earlier = Clocks(model.folder / "clocks", model.programs()), model.folder / "earlier"
    config = model.caches | UNPACED | {"deletion.streams": "session-* reminder-*"}
    if model.options.fraction < 1:
        config["segment.size_bytes"] = max(128 << 10, round(SEGMENT_BYTES * model.options.fraction))
    found: dict[str, list[float]] = collections.defaultdict(list)
    with model.open(None, config, programs=clocks.build) as store:
        with store.node.client() as client:
            client.pipeline([("XGROUP", "CREATE", f"jobs-{n}", "workers", 0, "MKSTREAM") for n in range(GROUPS)])
        for number in range(1, ROUNDS + 1):
            try:
                add_expiring(store, number, count)
            except RuntimeError as error:
                model.tell(f"round {number} of what expires", str(error).strip(), "no refusal", False)
                return
            let_expire(store, clocks, number, count)
            memory = sum(process_rss(pid, "RssAnon") for pid in store.node.children().values())
            found["memory, MiB"].append(memory / MIB)
            found["idle CPU, %"].append(idle_percent(store))
            found["disk, MiB"].append((store.disk_bytes() - store.node.total("run_bytes")) / MIB)
            say(f"round {number}: " + "; ".join(f"{what} {values[-1]:.2f}" for what, values in found.items()))
            if number == LEVEL_ROUND:
                copy_data(store.node.dir, earlier)
        with model.open(earlier, config, programs=clocks.build) as other:
            starts = model.in_turns(lambda: start_ms(store), lambda: start_ms(other))
    model.at_most_times(f"a start after round {ROUNDS} against round {LEVEL_ROUND}", starts, LEVEL_TIMES_MAX, "ms")
    for what, noise in ("memory, MiB", 0), ("idle CPU, %", IDLE_PERCENT_NOISE):
        name, unit = what.split(", ")
        was, now = statistics.median(found[what][LEVEL_ROUND - 1 :][:3]), statistics.median(found[what][-3:])
        model.at_most(f"{name} in the last rounds, after {was:.2f}", now, was * LEVEL_TIMES_MAX + noise, unit)
    disk = found["disk, MiB"][LEVEL_ROUND - 1 :]
    growth = statistics.mean(now - was for was, now in itertools.pairwise(disk)) * MIB / count
    model.at_most("what a stream, a schedule and a consumer leave", growth, sum(REMAINS_BYTES.values()), "bytes")
