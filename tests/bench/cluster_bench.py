"""The benchmark behind tests/bench/cluster: three nodes with three copies of everything beside one node alone, in turn,
medians of several rounds.

All run on this machine, client included, so three nodes share the processors and the disk that one has for itself.
The appends are those of tests/bench/run, sent to one node of the three: what others lead goes there first. Each node
has its turn at that, so it doesn't matter where the leaders are.
So are the cycles, in fewer streams.
Bytes on peer links are those that the nodes have counted themselves, heartbeats included.
Reads are XRANGE of cached streams of ten events, with each consistency; writers beside them append to other streams
through the same node. Of an older build only default reads are measured, and both kinds are compared with these."""

import argparse
import contextlib
import os
import signal
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path[:0] = [ROOT, os.path.join(ROOT, "tests"), os.path.join(ROOT, "tests", "cluster")]

from network import Loopback  # noqa: E402
from nodes import Cluster  # noqa: E402
from support.node import build_dir, first_port  # noqa: E402

from tests.bench.report import paired, print_table  # noqa: E402
from tests.bench.stores import (  # noqa: E402
    KEYED_CYCLE,
    READ_EVENTS,
    READ_STREAMS,
    Commands,
    SierraDB,
    as_time,
    bench_load,
    new_seed,
    other_build,
)

# name: connections, in flight on each
APPENDS = {"1 connection": (1, 1), "50 connections": (50, 1), "50 connections, 16 in flight each": (50, 16),
           "500 connections": (500, 1)}
# name: what bench-load appends, unless it is its own XADD
CYCLES = {"cycle, 16 clients": (), f"{KEYED_CYCLE}, 16 clients": (SierraDB.keyed_append,)}
# name: connections, in flight on each, writers beside them
READS = {"cached reads, 1 connection": (1, 1, 0), "cached reads, 16 connections": (16, 1, 0),
         "cached reads, 16 connections, 16 in flight each": (16, 16, 0),
         "cached reads, 16 connections, beside 16 writers": (16, 1, 16)}
CASES = APPENDS | CYCLES | READS
CONFIG = {"segment.size_bytes": 256 << 20}


class Size:
    """One size of cluster of one build, through all rounds."""

    def __init__(self, options, folder, commands, name, count, build, linearizable=False):
        self.options, self.folder, self.commands = options, folder, commands
        self.name, self.count, self.build = name, count, build
        self.config = CONFIG | ({"network.linearizable_reads": True} if linearizable else {}) | dict(options.set)
        self.results = {case: [] for case in chosen(options, READS if linearizable else CASES)}
        self.cluster = None

    @contextlib.contextmanager
    def running(self, port):
        """A new cluster for each round: where its files and its leaders are, changes the figures."""
        with tempfile.TemporaryDirectory(dir=self.folder) as folder, Cluster(
                Loopback(self.count, port), folder, self.config, self.build) as self.cluster:
            self.cluster.start()
            for part in range(self.count):
                self.append(part, 10, 1, 0.1)
            yield

    def fill(self):
        """The streams that are read, and each node's cache of them."""
        bench_load(self.options.build, "requests", self.cluster.nodes[0].port, self.commands.fill, 4, 250, READ_EVENTS)
        self.cluster.wait_settled(lag_max=0)
        for node in self.cluster.nodes:
            bench_load(self.options.build, "requests", node.port, self.commands.streams, 4, 16, READ_STREAMS)

    def fill_orders(self):
        bench_load(self.options.build, "streams", self.cluster.nodes[0].port, "fill", 8, READ_STREAMS, READ_EVENTS, 1)
        self.cluster.wait_settled(lag_max=0)

    def measure(self, part, case):
        before = sent_bytes(self.cluster)
        work = self.append if case in APPENDS else self.cycle if case in CYCLES else self.read
        result = work(part, *CASES[case], seconds=self.options.seconds / self.options.slices)
        result["peer_bytes"] = (sent_bytes(self.cluster) - before) / result["done"]
        self.results[case].append(result)
        print(f"  {self.name}, {case}: {result['rate']:,.0f}/s, p99 {result['p99_ms']:.2f} ms",
              file=sys.stderr, flush=True)

    def append(self, part, connections, in_flight, seconds):
        return bench_load(self.options.build, "requests", self.cluster.nodes[part % self.count].port,
                          self.commands.append, connections, in_flight, as_time(seconds))

    def cycle(self, part, *append, seconds):
        return bench_load(self.options.build, "streams", self.cluster.nodes[part % self.count].port, "cycle", 16,
                          READ_STREAMS, as_time(seconds), new_seed(), *append)

    def read(self, part, connections, in_flight, writers, seconds):
        with ThreadPoolExecutor() as pool:
            beside = [pool.submit(self.append, part, writers, 1, seconds)] if writers else []
            result = bench_load(self.options.build, "requests", self.cluster.nodes[part % self.count].port,
                                self.commands.streams, connections, in_flight, as_time(seconds))
            for appends in beside:
                appends.result()
        return result

    def median(self, case, key):
        return statistics.median(result[key] for result in self.results[case])

    def times(self, other, case):
        return paired(*([result["rate"] for result in size.results[case]] for size in (self, other)))


def chosen(options, cases):
    return [case for case in cases if not options.only or any(word in case for word in options.only)]


def run_round(number, sizes, port, slices):
    """All run side by side, and are measured one after the other, row by row and slice by slice."""
    sizes = sizes if number % 2 else sizes[::-1]
    with contextlib.ExitStack() as stack:
        for place, size in enumerate(sizes):
            stack.enter_context(size.running(port + 2 * max(size.count for size in sizes) * place))
        for cases, fill in (APPENDS, None), (CYCLES, Size.fill_orders), (READS, Size.fill):
            rows = chosen(sizes[0].options, cases)
            for size in sizes if rows and fill else ():
                fill(size)
            for case in rows:
                for part in range(slices):
                    for size in sizes if part % 2 else sizes[::-1]:
                        if case in size.results:
                            size.measure(part, case)


def sent_bytes(cluster):
    """By all nodes to all others."""
    total = 0
    for node in cluster.nodes:
        if cluster.count > 1:
            total += sum(row["bytes_out"] for row in node.report()["nodes"] if not row["self"])
    return total


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so its nodes end, too
    parser = argparse.ArgumentParser(prog="tests/bench/cluster", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3, help="default 3")
    parser.add_argument("--seconds", type=float, default=2, help="for each row in a round; default 2")
    parser.add_argument("--slices", type=int, default=12,
                        help="all take turns so often within these seconds, each time at the next node; default 12")
    parser.add_argument("--only", action="append", metavar="TEXT", help="cases whose name holds TEXT; may be repeated")
    parser.add_argument("--nodes", type=int, default=3, help="default 3")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", type=lambda text: text.split("=", 1),
                        help="a key of all nodes' configuration; may be repeated")
    parser.add_argument("--folder", help="where the data lies meanwhile (default: beside the project)")
    parser.add_argument("--build", default=build_dir())
    parser.add_argument("--before", metavar="DIR", type=other_build,
                        help="a build directory of another commit, or a release: its cluster is measured in turn, too")
    parser.add_argument("--port", type=int, default=first_port(9200))
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix=".bench-", dir=options.folder or ROOT) as folder:
        print(f"{os.cpu_count()} processors, load {os.getloadavg()[0]:.1f} at the start, "
              f"{time.strftime('%Y-%m-%d %H:%M')}", flush=True)
        commands = Commands(folder)
        kinds = [("1 node", 1, options.build), (f"{options.nodes} nodes", options.nodes, options.build)]
        kinds += [("before", options.nodes, options.before)] if options.before else []
        one, many, *before = sizes = [Size(options, folder, commands, *kind) for kind in kinds]
        strict = Size(options, folder, commands, "linearizable", options.nodes, options.build, linearizable=True)
        if not one.results:
            parser.error(f"--only matches none of: {'; '.join(CASES)}")
        for number in range(1, options.rounds + 1):
            run_round(number, sizes + ([strict] if strict.results else []), options.port, options.slices)
    show(append_table(options, one, many, before))
    show(read_table(options, one, many, strict, before))


def latencies(size, case):
    return f"{size.median(case, 'p50_ms'):.2f} / {size.median(case, 'p99_ms'):.2f} ms"


def append_table(options, one, many, before):
    table = [["appends/s", one.name, many.name, f"{many.name}: p50 / p99", "bytes between nodes for each event",
              *(["× before"] if before else [])]]
    for case in chosen(options, APPENDS | CYCLES):
        table.append([case, *(f"{size.median(case, 'rate'):,.0f}" for size in (one, many)), latencies(many, case),
                      f"{many.median(case, 'peer_bytes'):,.0f}", *(f"{many.times(size, case):.2f}" for size in before)])
    return table


def read_table(options, one, many, strict, before):
    table = [["reads/s", one.name, many.name, "p50 / p99", f"{many.name}, linearizable", "p50 / p99",
              *(["× before", "linearizable × before"] if before else [])]]
    for case in chosen(options, READS):
        table.append([case, f"{one.median(case, 'rate'):,.0f}",
                      *(text for size in (many, strict)
                        for text in (f"{size.median(case, 'rate'):,.0f}", latencies(size, case))),
                      *(f"{size.times(old, case):.2f}" for old in before for size in (many, strict))])
    return table


def show(table):
    if len(table) == 1:
        return
    print()
    print_table(table)


if __name__ == "__main__":
    main()
