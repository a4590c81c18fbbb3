"""What conditions on tags cost, under one partition key. A condition (EUNLESS) refuses an append if an event with its
tags exists, optionally only AFTER a position. Fails if a threshold is missed. Takes under 5 minutes on a quiet machine.

rival     a unique name, read-and-append, and a condition with a tag that all events have: rate and CPU time beside
          UmaDB, if it is installed (.venv/bin/pip install umadb)
cost      among a million events: the bucket's CPU time against an append without a condition, and other appends
          beside the worst conditions
segments  ten million events in 10,000 small segments: a recent AFTER against an empty store, and a condition without
          AFTER after a restart"""

import argparse
import contextlib
import os
import signal
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path[:0] = [ROOT, os.path.join(ROOT, "tests")]

from tests.bench import report  # noqa: E402
from tests.bench.rivals import UmaDB  # noqa: E402
from tests.bench.stores import READ_STREAMS, Commands, SierraDB, as_time, bench_load, cpu_seconds, settle  # noqa: E402
from tests.bench.thresholds import Thresholds  # noqa: E402
from tests.support.node import build_dir, first_port, process_cpu_s  # noqa: E402

RIVAL_RATE_TIMES_MIN, RIVAL_CPU_TIMES_MAX = 2.0, 0.5
OTHERS_MS_MORE_MAX, SEGMENTS_TIMES_MAX, RESTART_MS_MORE_MAX = 2.0, 1.2, 10.0

WRITERS = 64
EVENTS, SEGMENT_EVENTS, FILL_LINES = 1_000_000, 10_000_000, 100_000
SEGMENT_PAYLOAD_BYTES = 78  # so that SEGMENT_EVENTS fill over 10,000 segments of the smallest size
UNIQUE = 2**63  # random numbers below it don't repeat

Result = dict[str, float]


class Decision(NamedTuple):
    """One cycle of `bench-load decide`: an optional query, and an append with these tags under the condition. The
    generator replaces `#` by a random number below `numbers`, and `@` by the last position that it has seen."""

    condition: str | None
    tags: str = "all,name:#"
    read: str | None = None
    numbers: int = UNIQUE


# The keys are the modes of umadb_load.py.
RIVAL_DECISIONS = {
    "unique": ("a unique name", Decision("TAGS name:#")),
    "decide": ("read and append", Decision("AFTER @ TAGS item:#", "all,item:#", "TAGS item:#", READ_STREAMS)),
    "common": (
        "read and append, with a tag that all have",
        Decision("AFTER @ TAGS all,item:#", "all,item:#", "TAGS item:#", READ_STREAMS),
    ),
}
NEVER_MEET, RARE_NAME = "TAGS side:0,side:1", "EVENT 1 Closed TAGS all"
COSTS = {
    "a recent `AFTER`, a new tag": ("AFTER @ TAGS name:#", 1.5),
    "a recent `AFTER`, two large tags that never meet": (f"AFTER @ {NEVER_MEET}", 1.5),
    "a recent `AFTER`, a tag that all have and a rare name": (f"AFTER @ {RARE_NAME}", 1.5),
    "no `AFTER`, a new tag": ("TAGS name:#", 2),
    "no `AFTER`, a tag that all have and a rare name": (RARE_NAME, 10),
}
WORST = {"two large tags that never meet": NEVER_MEET, "a name alone": "EVENT 1 Closed"}


class Bench(Thresholds):
    def __init__(self, options: argparse.Namespace, folder: str) -> None:
        super().__init__(options.rounds)
        self.options, self.folder, self.commands = options, folder, Commands(folder)
        self.build = os.path.abspath(options.build)

    def store(self, number: int = 0, config: dict[str, object] | None = None) -> SierraDB:
        folder = os.path.join(self.folder, f"node-{number}")
        return SierraDB(folder, self.options.port + number, self.commands, self.build, config=config)

    def decide(self, store: SierraDB, decision: Decision, writers: int, count: int | None = None) -> Result:
        read = f"EQUERY {{school}} {decision.read}" if decision.read else "-"
        condition = f"EUNLESS {{school}} {decision.condition}" if decision.condition else "-"
        append = f"EAPPEND school Ev TAGS {decision.tags} PAYLOAD {self.commands.payload}"
        amount = count or as_time(self.options.seconds)
        return bench_load(self.build, "decide", store.port, decision.numbers, writers, amount, read, condition, append)

    def bucket_us(self, store: SierraDB, condition: str | None) -> float:
        """Returns the CPU time of a store's only bucket for each append."""
        work = partial(self.decide, store, Decision(condition), WRITERS)
        return with_cpu(store.node.child(0), work, process_cpu_s)["cpu_us"]

    def fill(self, store: SierraDB, events: int, tags: Callable[[int], str], payload: str = "x") -> None:
        """Only another key has events of the rare name, so that conditions on it hold."""
        lines = [f"XADD school * event_name Ev tags {tags(i)} payload {payload}" for i in range(FILL_LINES - 1)]
        path = self.commands.write("tagged", ["XADD other * event_name Closed tags all payload x", *lines])
        store.requests(path, 16, 100, max(1, round(events * self.options.fraction)))
        settle(store)

    def beside(self, store: SierraDB, work: Callable[[], object]) -> Result:
        """Returns the result of one writer without conditions, which runs beside the work."""
        with ThreadPoolExecutor(1) as pool:
            plain = pool.submit(self.decide, store, Decision(None), 1)
            work()
            return plain.result()

    def tell_more(self, what: str, found: tuple[list[float], list[float]], most_ms: float) -> None:
        ours, theirs = map(statistics.median, found)
        result = f"{ours:.2f} against {theirs:.2f} ms"
        self.tell(what, result, f"at most {most_ms:g} ms more", ours - theirs <= most_ms)


def with_cpu(pid: int, work: Callable[[], Result], clock: Callable[[int], float] = cpu_seconds) -> Result:
    before = clock(pid)
    result = work()
    return {**result, "cpu_us": max(clock(pid) - before, 0.001) / result["done"] * 1e6}


def compare_with_rival(bench: Bench, what: str, works: list[Callable[[], Result]]) -> None:
    results: list[list[Result]] = [[] for _ in works]
    for number in range(bench.rounds):
        for side in range(len(works))[:: 1 if number % 2 == 0 else -1]:
            results[side].append(works[side]())
    for name, unit, bound in (
        ("rate", "appends/s", {"least": RIVAL_RATE_TIMES_MIN}),
        ("cpu_us", "µs of CPU", {"most": RIVAL_CPU_TIMES_MAX}),
    ):
        ours, *theirs = ([result[name] for result in side] for side in results)
        if theirs:
            bench.tell_times(f"{what}, against UmaDB", unit, (ours, theirs[0]), **bound)
        else:
            bench.tell(what, f"{report.number(statistics.median(ours))} {unit}", "none: UmaDB isn't installed", True)


def rival(bench: Bench) -> None:
    other = UmaDB(os.path.join(bench.folder, "umadb"), bench.options.port + 1, bench.commands, bench.build)
    with bench.store() as store, contextlib.nullcontext() if UmaDB.missing() else other as uma:
        for mode, (what, decision) in RIVAL_DECISIONS.items():
            for writers in 1, 16, WRITERS:
                works = [partial(with_cpu, store.pid, partial(bench.decide, store, decision, writers))]
                if uma:
                    works.append(partial(with_cpu, uma.pid, partial(uma.client, mode, writers, bench.options.seconds)))
                compare_with_rival(bench, f"{what}, {writers} writer{'s' * (writers > 1)}", works)


def cost(bench: Bench) -> None:
    with bench.store(config={"bucket.count": 1}) as store:
        bench.fill(store, EVENTS, lambda number: f"all,side:{number % 2},item:{number}")
        for what, (condition, most) in COSTS.items():
            bench.bucket_us(store, condition)  # loads the pages of the indexes
            found = bench.in_turns(*(partial(bench.bucket_us, store, one) for one in (condition, None)))
            bench.tell_times(f"{what}, against no condition", "µs of the bucket's CPU", found, most=most)

        def p50_ms(work: Callable[[], object]) -> float:
            return bench.beside(store, work)["p50_ms"]

        for what, condition in WORST.items():
            worst = partial(bench.decide, store, Decision(condition), 1)
            found = bench.in_turns(partial(p50_ms, worst), partial(p50_ms, lambda: None))
            bench.tell_more(f"an append's p50 beside conditions on {what}", found, OTHERS_MS_MORE_MAX)


def segments(bench: Bench) -> None:
    config = {"bucket.count": 1, "segment.size_bytes": "128KiB"}
    with bench.store(config=config) as full, bench.store(1, config) as empty:
        bench.fill(full, SEGMENT_EVENTS, lambda _: "all", bench.commands.payload[:SEGMENT_PAYLOAD_BYTES])
        what = f"{len(full.node.segments()[0]):,} segments"
        found = bench.in_turns(*(partial(bench.bucket_us, store, f"AFTER @ {RARE_NAME}") for store in (full, empty)))
        unit = "µs of the bucket's CPU"
        bench.tell_times(f"a recent `AFTER` in {what}, against an empty store", unit, found, most=SEGMENTS_TIMES_MAX)

        def decide_once() -> None:
            time.sleep(bench.options.seconds / 5)  # the other writer has begun
            bench.decide(full, Decision("TAGS name:#"), 1, count=1)

        def longest_ms(work: Callable[[], object]) -> float:
            full.stop()
            full.start()
            bench.decide(full, Decision(None), 1)  # its own first appends are cold, too
            return bench.beside(full, work)["max_us"] / 1000

        found = bench.in_turns(partial(longest_ms, decide_once), partial(longest_ms, lambda: None))
        what = f"the longest append beside a condition without `AFTER`, after a restart with {what}"
        bench.tell_more(what, found, RESTART_MS_MORE_MAX)


PARTS = {part.__name__: part for part in (rival, cost, segments)}


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/bench/tags", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help="only these")
    parser.add_argument("--json", metavar="FILE", help="save the results")
    parser.add_argument("--rounds", type=int, default=3, help="default %(default)s")
    parser.add_argument("--seconds", type=float, default=0.7, help="for a measurement; default %(default)s")
    parser.add_argument("--fraction", type=float, default=1, help="of the events that are stored beforehand")
    parser.add_argument("--build", default=build_dir())
    parser.add_argument("--port", type=int, default=first_port(9180), help="first of 2 ports")
    parser.add_argument("--dir", help="where the data is, on the disk that counts")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"no part {' '.join(unknown)}; there are: {' '.join(PARTS)}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so its nodes end, too
    with tempfile.TemporaryDirectory(prefix="sierradb-tags-", dir=options.dir) as folder:
        about = {"date": time.strftime("%Y-%m-%d"), "hardware": report.hardware(folder), "rounds": options.rounds}
        bench = Bench(options, folder)
        for name in options.parts or PARTS:
            PARTS[name](bench)
            if options.json:
                report.save({"about": about, "tags": bench.rows}, options.json)
    return 0 if all(row["met"] for row in bench.rows) else 1


if __name__ == "__main__":
    sys.exit(main())
