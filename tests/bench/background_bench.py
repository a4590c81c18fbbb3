"""What a node's background work costs appends, and how long that work takes. Fails if a threshold is missed.

schedules  100,000 schedules are due at once, beside one writer
split      500,000 events are split from 4 to 16 buckets, beside one writer
join       three nodes with 256 MB become five, beside 8 writers

Each part compares the p99 of appends during the work with the usual one, which it measures just before. With --before,
it also compares the work's duration with that build's, under the load and on an idle node. `tests/bench/archive cost`
does the same for the archive."""

import argparse
import contextlib
import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path[:0] = [ROOT, os.path.join(ROOT, "tests"), os.path.join(ROOT, "tests", "cluster")]

from network import Loopback  # noqa: E402
from nodes import Cluster  # noqa: E402
from scenarios_grow import give_port, join, unplaced  # noqa: E402
from support.node import build_dir, first_port, wait_for  # noqa: E402
from support.timing import now_ms, wait_until_ms  # noqa: E402

from tests.bench.latencies import latencies  # noqa: E402
from tests.bench.stores import PAYLOAD_BYTES, STREAM_EVENTS, Commands, bench_load, other_build  # noqa: E402
from tests.bench.thresholds import Thresholds  # noqa: E402

P99_TIMES_MAX, LOADED_TIMES_MAX, IDLE_TIMES_MAX = 3, 2.5, 1.1
SCHEDULES, SPLIT_EVENTS, JOIN_BYTES, JOIN_WRITERS = 100_000, 500_000, 256_000_000, 8
USUAL_S, DUE_IN_MS = 1.5, 4500

Work = Callable[[], object]


class Stage(NamedTuple):
    """A part's running nodes. `p99_ms` does some work beside the part's writers, and returns their p99."""

    p99_ms: Callable[[Work], float]
    work: Work
    await_start: Work = lambda: None


class Result(NamedTuple):
    seconds: float
    p99_ms: float
    usual_ms: float


class Bench(Thresholds):
    def __init__(self, options: argparse.Namespace, folder: str) -> None:
        super().__init__(options.rounds)
        self.options, self.folder, self.commands = options, folder, Commands(folder)

    @contextlib.contextmanager
    def cluster(self, build: str, nodes: int) -> Iterator[Cluster]:
        with (
            tempfile.TemporaryDirectory(dir=self.folder) as folder,
            Cluster(Loopback(nodes, self.options.port), folder, {}, os.path.abspath(build)) as cluster,
        ):
            if nodes == 1:
                give_port(cluster)
            yield cluster.start()


def one_writer(port: int, work: Work) -> float:
    return latencies(port, work)[1] * 1000


def many_writers(bench: Bench, cluster: Cluster, work: Work) -> float:
    ports = ",".join(str(node.port) for node in cluster.nodes)
    words = ["requests", ports, bench.commands.append, str(JOIN_WRITERS), "1", "3600s"]
    program = os.path.join(build_dir(), "tests", "bench", "bench-load")
    with subprocess.Popen([program, *words], stdout=subprocess.PIPE) as load:
        try:
            work()
        finally:
            load.send_signal(signal.SIGUSR1)
        return float(json.loads(load.communicate()[0])["p99_us"]) / 1000


@contextlib.contextmanager
def schedules(bench: Bench, build: str) -> Iterator[Stage]:
    with bench.cluster(build, 1) as cluster, cluster.nodes[0].client() as client:
        port, due = cluster.nodes[0].port, now_ms() + DUE_IN_MS
        lines = (f"XADD job-{n} * event_name Due due {due} payload {bench.commands.payload}" for n in range(SCHEDULES))
        bench_load(build_dir(), "requests", port, bench.commands.write("schedules", lines), 4, 250, SCHEDULES)

        def await_due() -> None:
            assert b"schedules:waiting=%d" % SCHEDULES in client.ok("INFO", "groups"), "none is due yet"
            wait_until_ms(due)

        def have_fired() -> bool:
            info = client.ok("INFO", "groups")
            return b"schedules:waiting=" not in info or b"schedules:waiting=0" in info

        yield Stage(partial(one_writer, port), lambda: wait_for("all have fired", have_fired, every=0.01), await_due)


@contextlib.contextmanager
def split(bench: Bench, build: str) -> Iterator[Stage]:
    with bench.cluster(build, 1) as cluster:
        node = cluster.nodes[0]
        bench_load(build_dir(), "streams", node.port, "fill", 16, SPLIT_EVENTS // STREAM_EVENTS, SPLIT_EVENTS, 1)
        yield Stage(partial(one_writer, node.port), lambda: node.cli("cluster", "buckets", "16", "-d", node.dir))


@contextlib.contextmanager
def joining(bench: Bench, build: str) -> Iterator[Stage]:
    with bench.cluster(build, 3) as cluster:
        first = cluster.nodes[0]
        bench_load(build_dir(), "requests", first.port, bench.commands.append, 4, 250, JOIN_BYTES // PAYLOAD_BYTES)
        cluster.wait_settled()

        def grow() -> None:
            for index in 3, 4:
                join(cluster, index)
            wait_for("the replicas are placed", lambda: not unplaced(first.report(), set(range(5))), every=0.25)

        yield Stage(partial(many_writers, bench, cluster), grow)


PARTS = {"schedules": schedules, "split": split, "join": joining}


def run_once(bench: Bench, part: str, build: str, is_loaded: bool) -> Result:
    with PARTS[part](bench, build) as stage:
        os.sync()
        usual_ms = stage.p99_ms(partial(time.sleep, USUAL_S)) if is_loaded else 0
        stage.await_start()
        begin, p99_ms = time.monotonic(), 0.0
        if is_loaded:
            p99_ms = stage.p99_ms(stage.work)
        else:
            stage.work()
        return Result(time.monotonic() - begin, p99_ms, usual_ms)


def run_in_turns(bench: Bench, part: str, builds: list[str], is_loaded: bool) -> list[list[Result]]:
    """Returns each build's results. Each goes first in turn."""
    found: list[list[Result]] = [[] for _ in builds]
    for number in range(bench.rounds):
        for step in range(len(builds)):
            side = (number + step) % len(builds)
            found[side].append(run_once(bench, part, builds[side], is_loaded))
    return found


def measure(bench: Bench, part: str, builds: list[str]) -> None:
    ours, *others = run_in_turns(bench, part, builds, is_loaded=True)
    p99s = [run.p99_ms for run in ours], [run.usual_ms for run in ours]
    bench.tell_times(f"{part}: p99, against the usual", "ms", p99s, most=P99_TIMES_MAX)
    if not others:
        print(f"{part}: {statistics.median(run.seconds for run in ours):.2f} s under load")
        return
    times = statistics.median(run.p99_ms / run.usual_ms for run in others[0])
    print(f"{part}: p99 before, against the usual: {times:.2f} times")
    idle = run_in_turns(bench, part, builds, is_loaded=False)
    for what, sides, most in ("under load", [ours, *others], LOADED_TIMES_MAX), ("idle", idle, IDLE_TIMES_MAX):
        now, before = ([run.seconds * 1000 for run in side] for side in sides)
        bench.tell_times(f"{part}: duration {what}, against before", "ms", (now, before), most=most)


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/bench/background", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help="only these")
    parser.add_argument("--rounds", type=int, default=7, help="default %(default)s")
    parser.add_argument("--build", default=build_dir(), help="of the nodes")
    parser.add_argument("--before", metavar="DIR", help="another build, or a released version")
    parser.add_argument("--port", type=int, default=first_port(9200), help="first of ten ports")
    parser.add_argument("--dir", help="where the data is, on the disk that counts")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"no part {' '.join(unknown)}; there are: {' '.join(PARTS)}")
    builds = [options.build, *([other_build(options.before)] if options.before else [])]
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so its nodes end, too
    with tempfile.TemporaryDirectory(prefix="sierradb-background-", dir=options.dir) as folder:
        bench = Bench(options, folder)
        for part in options.parts or PARTS:
            measure(bench, part, builds)
    sys.exit(0 if all(row["met"] for row in bench.rows) else 1)


if __name__ == "__main__":
    main()
