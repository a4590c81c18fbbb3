"""The benchmark behind tests/bench/run: SierraDB and others in turn, medians of several rounds, one table.

Events have 256 random characters. Every append is on disk before it is answered. All servers run side by side and are
measured one after the other, row by row; their data is below one folder (--folder, on the disk that is to be
measured). UmaDB, PostgreSQL and NATS take part if they are installed. `1 bucket` is SierraDB with that setting."""

import argparse
import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path.insert(0, ROOT)

from tests.bench import flat, own, plot, report, services  # noqa: E402
from tests.bench.perf import Profile  # noqa: E402
from tests.bench.replicated import NATS  # noqa: E402
from tests.bench.rivals import PostgreSQL, UmaDB  # noqa: E402
from tests.bench.stores import (  # noqa: E402
    Commands,
    OneBucket,
    Redis,
    RespStore,
    SierraDB,
    cpu_seconds,
    disk_probe,
    hop_probe,
    other_build,
    settle,
)

STORES = {store.name: store for store in (SierraDB, OneBucket, Redis, UmaDB, PostgreSQL, NATS)}
CLUSTERS_MAX, CLUSTER_PORTS = 6, 6


class Before(SierraDB):
    """The node of another build, usually from before a change."""

    name = "before"


# name, method of a store, its arguments
APPENDS = [(f"append, {writers} writer{'s' if writers > 1 else ''}", "append", (writers, 1))
           for writers in (1, 4, 16, 64, 256)] + [("append, 4 writers, 250 in flight each", "append", (4, 250))]
READS = [(f"read cached streams, {readers} reader{'s' if readers > 1 else ''}", "read_streams", (readers,))
         for readers in (1, 4, 16)] + [
    (f"read everything, cached, {readers} reader{'s' if readers > 1 else ''}", "read_all", (readers,))
    for readers in (1, 4)]
CPU_FROM, CPU = "append, 64 writers", "server CPU for an append, 64 writers"
DISK = "disk space for an event of 256 bytes"
# The rows of each table that tests/bench/publish writes. The README has the first two.
TABLES = {
    "services": [name for name in services.PUBLISHED if "three nodes" not in name],
    "replicated": list(services.REPLICATED_ROWS.values()),
    "any-node": list(services.ANY_NODE_ROWS.values()),
    "appends": [name for name, _, (writers, _) in APPENDS if writers <= 64],
}


class Bench:
    """Opens servers and keeps results: {row: {"unit": ..., "stores": {name: [result, ...]}}}."""

    def __init__(self, options, folder):
        self.options, self.folder = options, folder
        self.rows = {}
        self.opened = 0
        self.versions = {}  # of the servers that have taken part
        self.commands = Commands(folder)

    def wanted(self, row):
        is_in_table = not self.options.table or any(row in TABLES[table] for table in self.options.table)
        return is_in_table and (not self.options.only or any(word in row for word in self.options.only))

    def say(self, text):
        print(f"  {text}", file=sys.stderr, flush=True)

    def is_installed(self, store):
        if missing := store.missing():
            self.say(f"{store.name} takes no part{' on three nodes' * (store.machines > 1)}: {missing} isn't installed")
        return not missing

    def open(self, store, as_kind=None, **options):
        """A server in a new folder; of those that run at a time, each has ports of its own. as_kind: a subclass of
        SierraDB, which takes this one's name and build."""
        self.opened += 1
        if issubclass(store, Before):
            options["node_build"] = self.options.before_build
        if issubclass(store, SierraDB):
            options.setdefault("node_build", self.options.node_build)
            options["config"] = {**dict(self.options.set), **options.get("config", {})}
        port = self.options.port + self.opened % 8
        if as_kind:
            options["name"] = store.name
        if (as_kind or store).machines > 1:
            port = self.options.port + 8 + CLUSTER_PORTS * (self.opened % CLUSTERS_MAX)
        return (as_kind or store)(os.path.join(self.folder, f"store-{self.opened}"), port, self.commands,
                                  self.options.build, **options)

    def record(self, row, unit, store, result):
        stores = self.rows.setdefault(row, {"unit": unit, "stores": {}})["stores"]
        stores.setdefault(store.name, []).append(result)
        if store.name not in self.versions:
            self.versions[store.name] = store.version()
        latency = f", p50 {result['p50_ms']:.2f} ms, p99 {result['p99_ms']:.2f} ms" if "p50_ms" in result else ""
        self.say(f"{store.name:12} {row}: {report.number(result['rate'])} {unit}{latency}")

    def measure(self, store, row, method, args):
        """One row of one server; None if it can't do that."""
        profile = self.options.perf and isinstance(store, SierraDB)
        before = cpu_seconds(store.pid)
        seconds = self.options.seconds / self.options.slices if isinstance(store, RespStore) else self.options.seconds
        with Profile(store.node, row, self.folder) if profile else contextlib.nullcontext():
            result = getattr(store, method)(*args, seconds)
        if result:
            result["cpu_us"] = (cpu_seconds(store.pid) - before) * 1e6 / result["done"]
            self.record(row, "appends/s" if method == "append" else "events/s", store, result)
            if row == CPU_FROM:
                self.record(CPU, "µs", store, {"rate": result["cpu_us"]})


def compare(bench, stores):
    """All rows, each with all servers in turn. The clients of the others count whole seconds: they have no slices."""
    sliced = [store for store in stores if isinstance(store, RespStore)]
    whole = [store for store in stores if store not in sliced]
    for rows, prepare in (APPENDS, lambda store: store.append(4, 1, 1)), (READS, lambda store: store.fill()):
        rows = [row for row in rows if bench.wanted(row[0])]
        for store in stores if rows else ():
            bench.say(f"{store.name}: preparing")
            prepare(store)
            settle(store)
        for number in range(bench.options.rounds):
            for store in sliced if rows and number > 0 else ():
                settle(store)
            for row in rows:
                for part in range(bench.options.slices):
                    for store in sliced if (number + part) % 2 == 0 else sliced[::-1]:
                        bench.measure(store, *row)
                for store in whole:
                    bench.measure(store, *row)


def disk(bench, stores):
    """By how much a server's whole folder grows with each further event. Segments are small, so that most are full and
    have their indexes."""
    for store in stores if bench.wanted(DISK) else ():
        options = {"config": {"segment.size_bytes": 4 << 20}} if issubclass(store, SierraDB) else {}
        with bench.open(store, **options) as server:
            sizes = []
            for _ in range(2):
                events = server.append_many()
                settle(server)
                os.sync()
                sizes.append(server.disk_bytes())
            if events:
                bench.record(DISK, "bytes", server, {"rate": (sizes[1] - sizes[0]) / events})


def arguments():
    parser = argparse.ArgumentParser(prog="tests/bench/run", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3, help="default 3")
    parser.add_argument("--seconds", type=int, default=1, help="for each row of each server in a round; default 1")
    parser.add_argument("--slices", type=int, default=10,
                        help="SierraDB and Redis take turns so often within these seconds, because a machine's speed "
                             "changes; default 10")
    parser.add_argument("--only", action="append", metavar="TEXT",
                        help="rows whose name holds TEXT; may be repeated")
    parser.add_argument("--table", action="append", choices=TABLES,
                        help="only the rows of this table of the manual; may be repeated")
    parser.add_argument("--stores", default=",".join(STORES), metavar="NAMES", help="default: %(default)s")
    parser.add_argument("--json", metavar="FILE", help="keep the results")
    parser.add_argument("--before", metavar="DIR",
                        help="a build directory of another commit, or a release: measured in turn, too")
    parser.add_argument("--plot", metavar="FILE", help="draw the results as an SVG")
    parser.add_argument("--flat", action="store_true",
                        help="compare an empty node with one of many segments and one of many streams instead")
    parser.add_argument("--segments", type=int, default=1000, help="of 4 MiB, for --flat; default 1000")
    parser.add_argument("--streams", type=int, default=10000000, help="for --flat; default 10000000")
    parser.add_argument("--perf", action="store_true", help="perf record of the node's processes for each row")
    parser.add_argument("--folder", help="where the data lies meanwhile (default: beside the project)")
    parser.add_argument("--build", default=os.path.join(ROOT, "build"), help="build directory (default: build)")
    parser.add_argument("--node-build", metavar="DIR", type=os.path.abspath,
                        help="another build for the nodes, such as build/package, which is built with a profile")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", type=lambda text: text.split("=", 1),
                        help="a setting of the SierraDB nodes, as in bucket.count=1; may be repeated")
    parser.add_argument("--port", type=int, default=9180, help="first of 44 ports; default 9180")
    return parser.parse_args()


def busy_processors():
    """How many others keep busy, in a second."""
    def idle():
        with open("/proc/stat", encoding="ascii") as file:
            return sum(map(int, file.readline().split()[4:6])) / os.sysconf("SC_CLK_TCK")
    before, began = idle(), time.monotonic()
    time.sleep(1)
    return max(0.0, os.cpu_count() - (idle() - before) / (time.monotonic() - began))


def about(options):
    commit = subprocess.run(["git", "describe", "--always", "--dirty"], cwd=ROOT, capture_output=True, text=True,
                            check=False).stdout.strip()
    return {"date": time.strftime("%Y-%m-%d"), "commit": commit, "processors": os.cpu_count(),
            "hardware": report.hardware(options.folder or ROOT),
            "busy": round(busy_processors(), 1), "rounds": options.rounds, "seconds": options.seconds,
            "before": options.before, "settings": dict(options.set)}


def run(bench):
    if bench.options.flat:
        flat.measure(bench, compare)
        return
    stores = [STORES[name] for name in bench.options.stores.split(",") if bench.is_installed(STORES[name])]
    if bench.options.before:
        stores.append(Before)
    services.measure(bench, [store for store in stores if store is not UmaDB])
    stores = [store for store in stores if store.machines == 1]
    if any(bench.wanted(row[0]) for row in APPENDS + READS):
        with contextlib.ExitStack() as stack:
            compare(bench, [stack.enter_context(bench.open(store)) for store in stores])
    disk(bench, stores)
    if SierraDB in stores:
        own.measure(bench)


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so its nodes end, too
    options = arguments()
    options.before_build = other_build(options.before)  # before the machine is looked at
    with tempfile.TemporaryDirectory(prefix=".bench-", dir=options.folder or ROOT) as folder:
        os.chmod(folder, 0o711)  # PostgreSQL runs as another user
        results = {"about": about(options), "disk": disk_probe(options.build, folder),
                   "hops": hop_probe(options.build)}
        report.print_head(results)
        bench = Bench(options, folder)
        try:
            run(bench)
        finally:
            results["about"]["versions"] = bench.versions
            results["rows"] = report.medians(bench.rows)
            report.print_rows(results)
    if options.json:
        report.save(results, options.json)
    if options.plot:
        plot.write(results, list(results["rows"]), options.plot)


if __name__ == "__main__":
    main()
