"""Does throughput grow with the number of nodes? Measures real clusters on one small machine. Fails if a threshold is
missed by more than 5 percent, which allows for noise. With --before it only prints: it checks no threshold and saves
nothing. Needs root, 2 idle CPUs and 4 GiB of memory, and takes about 8 minutes.

Every node gets the same small computer: a cgroup with 1/20 of a CPU, and clocks that run 20 times slower. By its own
clock it has one whole CPU, so its timers cost what they would cost there. All rates and latencies are by that clock.
The network has no delay.

Efficiency is a cluster's rate per node, divided by that of 3 nodes with the default 4 buckets. Those run at the same
time, because the machine's speed varies. Each figure is the median of several turns.

A SHAPE is NODESxBUCKETS. With +zone all nodes name the same zone, which makes their shares even. With +direct, writers
connect to the leader of their streams. A ROW is append, cycle (load 10 events, then append), transfer (two keys), or
one: a single writer with 100 appends a second, by real clocks. +all adds a subscriber of $all, and +group four
consumers of $ce-order on each node.

A shape with +grown begins as one node with 4 buckets, and grows under the quotas while clients of the Python library
use it. Its efficiency is then compared with that of a cluster that was born in that shape, which is measured after it.
24x32+grown takes long, so it runs only if it is named.

The columns after the latencies are the CPU time of netd, a node's network process, and of its other processes for each
operation, the share of the CPU that is used, and each operation's syncs, writes to other nodes, and bytes in those."""

import argparse
import concurrent.futures
import contextlib
import dataclasses
import datetime
import resource
import signal
import statistics
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
sys.path[:1] = [str(ROOT), str(ROOT / "clients" / "python")]

from tests.bench import report  # noqa: E402
from tests.bench.scale import cgroups  # noqa: E402
from tests.bench.scale.cluster import (  # noqa: E402
    STEPS_PER_DOUBLING,
    WORKS,
    Cluster,
    NotMeasuredError,
    Sample,
    Setup,
    Shape,
)
from tests.bench.scale.grown import GrownCluster  # noqa: E402
from tests.support.node import build_dir, first_port  # noqa: E402

Figures = dict[str, float]

REFERENCE = Shape(3, 4)
TRAITS = "zone", "direct", "grown"
LOADS = ["append", "cycle", "transfer"]
LIGHT = ["one", "one+all", "one+group"]
PLAN = {"6x8+zone": ["append"], "12x16+zone": ["append"], "24x32+zone": ["append"],
        "6x8+zone+direct": ["append"], "12x16+zone+direct": ["append"], "24x32+zone+direct": ["append"],
        "3x64": ["append"], "6x64": ["append"], "12x64": [*LIGHT, "append"],
        "24x64": [*LOADS, *(f"{load}+all+group" for load in LOADS)], "24x64+direct": ["append"]}
# The threshold for each (shape, row, figure) is its least value, or its greatest if it is negative.
BARS = {**{("24x64", load, "efficiency"): 0.45 for load in LOADS},
        **{("24x64", f"{load}+all+group", "efficiency"): 0.4 for load in LOADS},
        **{("24x64", f"{load}+all+group", kept): 0.8 for load in LOADS for kept in ("pushed", "consumed")},
        ("24x32+zone", "append", "efficiency"): 0.55, ("24x64+direct", "append", "efficiency"): 0.8,
        ("24x32+grown", "append", "share of born"): 0.9,
        ("12x64", "one+group", "frames"): -100, ("24x64", "append+all+group", "bytes"): -4000}
TOLERANCE = 0.05
# Nodes keep their subscriptions to other nodes for so long after their readers have left.
LINGER_S = 2.3
HEAD = (f"{'shape':18}{'row':19}{'ops/s':>7}{'p50 ms':>8}{'p99':>7} |{'netd µs':>8}{'rest':>6}{'busy':>6} |"
        f"{'syncs':>6}{'frames':>8}{'bytes':>7} | efficiency, and the share of events that readers got")


def figures_of(cluster: Cluster, row: str, first: Sample, last: Sample) -> Figures:
    counts = {name: last.counts[name] - first.counts[name] for name in last.counts}
    done, seconds = counts["done"], (last.real_s - first.real_s) / cluster.slow
    if done == 0 or counts["errors"] > done / 100:
        raise NotMeasuredError(f"{cluster.shape} {row}: {done} operations, {counts['errors']} errors")
    latencies = [after - before for before, after in zip(first.latencies, last.latencies, strict=True)]

    def quantile_ms(share: float) -> float:
        step = next(step for step in range(len(latencies)) if sum(latencies[:step + 1]) >= share * sum(latencies))
        return 2 ** (step / STEPS_PER_DOUBLING) / 1000 / cluster.slow

    netd_s, rest_s = last.netd_s - first.netd_s, last.rest_s - first.rest_s
    events = done * (2 if row.startswith("transfer") else 1)
    return {"rate": done / seconds, "p50_ms": quantile_ms(0.5), "p99_ms": quantile_ms(0.99),
            "netd_us": 1e6 * netd_s / done, "rest_us": 1e6 * rest_s / done,
            "busy": (netd_s + rest_s) / cluster.shape.nodes / seconds,
            **{name: counts[name] / events for name in ("pushed", "consumed")},
            **{name: counts[name] / done for name in ("syncs", "frames", "bytes")}}


def begin(clusters: list[Cluster], row: str) -> None:
    """Starts the row's clients. As in real use, consumers have found nothing and have blocked before events come."""
    work, *readers = row.split("+")
    for cluster in clusters:
        if work != "one" and cluster.slow == 1:
            cluster.slow_down()
        if "all" in readers:
            cluster.begin_subscriber()
    if "group" in readers and "consumers" not in clusters[0].loads:
        for cluster in clusters:
            cluster.pause_writers(True)
        time.sleep(clusters[0].slow / 20)
        for cluster in clusters:
            cluster.begin_consumers()
        time.sleep(clusters[0].slow / 4)
    for cluster in clusters:
        cluster.pause_writers(False)
        cluster.begin_writers(work)
    if len(clusters[0].loads) != 1 + len(readers):
        raise NotMeasuredError(f"{row}: the readers of an earlier row are still there; put it before that")


def measure(reference: Cluster, cluster: Cluster, row: str, options: argparse.Namespace) -> tuple[Figures, Figures]:
    both = [reference, cluster]
    begin(both, row)
    time.sleep(options.warm)
    turns = []
    for _ in range(options.turns):
        samples = [each.sample() for each in both]
        time.sleep(options.seconds)
        base, found = (figures_of(each, row, first, each.sample()) for each, first in zip(both, samples, strict=True))
        found["efficiency"] = found["rate"] / cluster.shape.nodes / (base["rate"] / reference.shape.nodes)
        turns.append((base, found))
    if row.startswith("one"):
        for each in both:
            each.end_loads()
        time.sleep(LINGER_S)
    base, found = ({name: statistics.median(turn[side][name] for turn in turns) for name in turns[0][side]}
                   for side in (0, 1))
    efficiencies = [turn[1]["efficiency"] for turn in turns]
    return base, found | {"efficiency_min": min(efficiencies), "efficiency_max": max(efficiencies)}


def print_row(shape: Shape, row: str, found: Figures) -> None:
    line = (f"{shape!s:18}{row:19}{found['rate']:7.0f}{found['p50_ms']:8.1f}{found['p99_ms']:7.1f} |"
            f"{found['netd_us']:8.0f}{found['rest_us']:6.0f}{found['busy']:6.0%} |"
            f"{found['syncs']:6.2f}{found['frames']:8.2f}{found['bytes']:7.0f} |")
    if "efficiency" in found and not row.startswith("one"):
        line += f" {found['efficiency']:.2f} ({found['efficiency_min']:.2f} to {found['efficiency_max']:.2f})"
    for reader, name in ("+all", "pushed"), ("+group", "consumed"):
        line += f" {name} {found[name]:.0%}" if reader in row else ""
    print(line, flush=True)


def measure_shape(setup: Setup, shape: Shape, rows: list[str], options: argparse.Namespace) -> dict[str, Figures]:
    results = {}
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="scale-", dir=options.folder)))
        reference = dataclasses.replace(shape, grown=False) if options.before else REFERENCE
        both = [stack.enter_context(contextlib.closing(kind(setup, each, build, folder / name, port)))
                for kind, each, build, name, port in (
                    (Cluster, reference, options.before or options.build, "a", options.port),
                    (GrownCluster if shape.grown else Cluster, shape, options.build, "b", options.port + 200))]
        for cluster in both:
            cluster.launch()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda cluster: cluster.make_ready(), both))
        for row in sorted(rows, key=lambda row: not row.startswith("one")):  # clocks never speed up again
            base, results[row] = measure(both[0], both[1], row, options)
            print_row(both[0].shape, row, base)
            print_row(shape, row, results[row])
    if shape.grown and not options.before:
        for row, born in measure_shape(setup, dataclasses.replace(shape, grown=False), rows, options).items():
            results[row]["share of born"] = results[row]["efficiency"] / born["efficiency"]
    return results


def count_missed(results: dict[str, dict[str, Figures]]) -> int:
    missed = 0
    for (shape, row, name), bar in BARS.items():
        if row in results.get(shape, {}):
            value = results[shape][row][name]
            is_met = value >= bar * (1 - TOLERANCE) if bar > 0 else value <= -bar * (1 + TOLERANCE)
            missed += not is_met
            print(f"{shape} {row}: {name} {value:.2f}, at {'least' if bar > 0 else 'most'} {abs(bar)}"
                  f"{'' if is_met else '   MISSED'}")
    return missed


def parse_shape(text: str) -> Shape:
    size, *words = text.split("+")
    nodes, _, buckets = size.partition("x")
    if not (nodes.isdigit() and buckets.isdigit() and 3 <= int(nodes) <= 50 and set(words) <= set(TRAITS)):
        raise argparse.ArgumentTypeError(f"{text}: expected 3 to 50 nodes and their buckets, as in 12x16+zone+direct")
    return Shape(int(nodes), int(buckets), *(trait in words for trait in TRAITS))


def parse_rows(text: str) -> list[str]:
    for work, *readers in (row.split("+") for row in text.split(",")):
        if work not in WORKS or not set(readers) <= {"all", "group"}:
            raise argparse.ArgumentTypeError(f"{text}: expected {', '.join(WORKS)}, each perhaps with +all and +group")
    return text.split(",")


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/bench/scale/run", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("shapes", nargs="*", type=parse_shape, metavar="SHAPE", help=f"default: {' '.join(PLAN)}")
    add("--rows", type=parse_rows, metavar="ROW,...", help="default: those that the shape is known for, or append")
    add("--turns", type=int, default=3, help="default %(default)s")
    add("--seconds", type=float, default=3, help="real time of a turn; default %(default)s")
    add("--warm", type=float, default=3, help="real seconds before a row's first turn; default %(default)s")
    add("--clients", type=int, default=64, help="on each node; default %(default)s")
    add("--slow", type=int, default=20, help="so many times slower are a node's CPU and clocks; default %(default)s")
    add("--sync-ms", type=float, default=0.1, help="the least time of a sync; default %(default)s")
    add("--before", metavar="DIR", help="compare with the same shape of this build, and not with 3 nodes")
    add("--json", metavar="FILE", help="save the results, for tests/bench/publish")
    add("--folder", help="where the data lies meanwhile: on a disk, with a short path")
    add("--build", default=build_dir())
    add("--port", type=int, default=first_port(21500))
    return parser.parse_args()


def main() -> int:
    options = parse()
    root = cgroups.find_root()
    if root is None:
        raise NotMeasuredError("no cgroup with a CPU quota can be made: run this as root")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that its nodes and cgroups go, too
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    setup = Setup(Path(build_dir(), "tests", "bench"), root, options.clients, options.slow, options.sync_ms)
    print(HEAD)
    results = {str(shape): measure_shape(setup, shape, options.rows or PLAN.get(str(shape), ["append"]), options)
               for shape in options.shapes or map(parse_shape, PLAN)}
    if options.before:
        return 0
    if options.json:
        about = {"date": str(datetime.date.today()), "hardware": report.hardware(options.folder or "/tmp"),
                 "rounds": options.turns}
        report.save({"about": about, "scale": results}, options.json)
    return int(count_missed(results) > 0)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (NotMeasuredError, TimeoutError) as error:
        print(f"not measured: {error}", file=sys.stderr)
        sys.exit(2)
