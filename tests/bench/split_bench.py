"""What a split from 4 to 16 buckets costs a node with the default settings, while 32 clients append at a steady pace.

The pause is the longest time between two acknowledgements of any client. It is compared with the pause of a store with
a tenth of the events. The latency while the node copies is compared with the latency while another node joins it. A
minute after the switch, the read calls of the buckets for each request are compared with those of a store that had 16
buckets from the start. Both have cold caches then, also the kernel's. Fails if a result misses its
threshold.

The disk needs room for five times --gb."""

import argparse
import contextlib
import itertools
import os
import random
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path[:0] = [ROOT, os.path.join(ROOT, "tests"), os.path.join(ROOT, "tests", "cluster")]

from network import Loopback  # noqa: E402
from nodes import PARTITIONS, Cluster, ClusterNode  # noqa: E402
from scenarios_grow import command, give_port, join  # noqa: E402
from support.node import build_dir, first_port, wait_for  # noqa: E402

from tests.bench.aging_model import TOLERANCE, say, usage  # noqa: E402
from tests.bench.stores import STREAM_EVENTS, bench_load  # noqa: E402
from tests.bench.thresholds import Thresholds  # noqa: E402
from tests.bench.writers import BUCKETS, Writer, running, wait_appends  # noqa: E402

PAUSE_S_MAX, GROWTH_MAX, LATENCY_MAX, READS_MAX = 5.0, 1.5, 1.0, 1.5
OLD_BUCKETS, CLIENTS, EVENT_BYTES, REQUESTS = 4, 32, 203, 3200
LATER_S, PATIENCE_S = 60, 7200


class Disturbance(NamedTuple):
    seconds: float
    pause_s: float
    p99_ms: float


def copy_or_link(source: str, target: str) -> None:
    """Without deletions, nothing writes to a sealed segment, a run or a table. Links to them save disk space."""
    path = Path(source)
    if path.suffix in (".run", ".table") or path.with_name("index.eidx").exists():
        os.link(source, target)
    else:
        shutil.copy2(source, target)


@contextlib.contextmanager
def store(options: argparse.Namespace, buckets: int, data: str | None = None) -> Iterator[Cluster]:
    """One node, with a copy of this data directory or an empty one."""
    with (
        tempfile.TemporaryDirectory(prefix=".bench-", dir=options.folder) as folder,
        Cluster(Loopback(1, options.port), folder, {"bucket.count": buckets}, options.build) as cluster,
    ):
        if data:
            sockets = shutil.ignore_patterns("run")
            shutil.copytree(data, cluster.nodes[0].dir, ignore=sockets, copy_function=copy_or_link, dirs_exist_ok=True)
            os.sync()
        give_port(cluster)
        yield cluster.start()


def fill(node: ClusterNode, streams: int) -> dict[str, list[str]]:
    """Stores orders, and returns requests for random ones of them. The node is restarted, which empties its caches."""
    say(f"filling {streams:,} streams")
    bench_load(build_dir(), "streams", node.port, "fill", 16, streams, streams * STREAM_EVENTS, 1)
    wait_for("its runs are merged", lambda: not node.is_merging(), PATIENCE_S, 1)
    with node.client() as client:
        ids = [
            client.ok("EPSCAN", partition, at, at, "FIELDS", 1, "event_id")["events"][0][0].decode()
            for partition in range(PARTITIONS)
            for at in random.sample(range(client.ok("EPSEQ", partition)), REQUESTS // PARTITIONS)
        ]
    node.stop()
    node.cluster.start()
    return {
        "a load": [f"XRANGE order-{number} - +" for number in random.sample(range(streams), REQUESTS)],
        "a lookup by id": [f"EGET {event_id}" for event_id in random.sample(ids, len(ids))],
    }


def drop_page_cache(folder: str) -> None:
    """A page that the kernel lacks takes three read calls instead of one: an attempt, a thread's read, and the wakeup.
    `fill` has read the very events that are looked up, but a split leaves those files behind."""
    os.sync()
    for path in Path(folder).rglob("*"):
        if path.is_file():
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def read_calls(cluster: Cluster, requests: dict[str, list[str]]) -> dict[str, float]:
    time.sleep(LATER_S)
    found, path = {}, Path(cluster.base, "requests")
    for kind, lines in requests.items():
        path.write_text("\n".join(lines) + "\n", encoding="ascii")
        drop_page_cache(cluster.nodes[0].dir)
        before = usage(cluster).reads
        result = bench_load(build_dir(), "once", cluster.nodes[0].port, path, 1, 1, f"{PATIENCE_S // 2}s")
        assert result["done"] == len(lines) and not result["nulls"], result
        found[kind] = (usage(cluster).reads - before) / len(lines)
    return found


def under_load(cluster: Cluster, disturb: Callable[[Cluster], None]) -> Disturbance:
    writers = [Writer(number, cluster.nodes[0]) for number in range(CLIENTS)]
    with running(writers) as stop:
        wait_appends(writers, stop)
        firsts, begin = [len(writer.acknowledged) for writer in writers], time.time()
        disturb(cluster)
        seconds, lasts = time.time() - begin, [len(writer.acknowledged) for writer in writers]
        wait_appends(writers, stop)
    spans = zip(writers, firsts, lasts, strict=True)
    latencies = [latency for writer, first, last in spans for latency in writer.latencies[first:last]]
    pause_s = max(end - start for writer in writers for start, end in itertools.pairwise(writer.acknowledged))
    found = Disturbance(seconds, pause_s, 1000 * statistics.quantiles(latencies, n=100)[-1])
    say(f"{disturb.__name__}: {found.seconds:.0f} s, pause {found.pause_s:.2f} s, p99 {found.p99_ms:.1f} ms")
    return found


def split(cluster: Cluster) -> None:
    node = cluster.nodes[0]
    words = [node.binary, "cluster", "buckets", str(BUCKETS), "-d", node.dir]
    subprocess.run(words, env=node.environment(), stdout=subprocess.DEVNULL, check=True)


def add_node(cluster: Cluster) -> None:
    """Ends when the new node has caught up."""
    assert command(cluster.nodes[0], "add").returncode == 0
    events, node = cluster.nodes[0].total("stored_events"), join(cluster, 1)
    node.wait_answers()
    wait_for("the new node has all events", lambda: node.total("stored_events") >= events, PATIENCE_S, 1)


def measure(options: argparse.Namespace) -> bool:
    streams = round(options.gb * 1e9 / EVENT_BYTES / STREAM_EVENTS)
    with store(options, OLD_BUCKETS) as cluster:
        fill(cluster.nodes[0], streams // 10)
        small = under_load(cluster, split)
    with store(options, OLD_BUCKETS) as cluster:
        requests = fill(cluster.nodes[0], streams)
        cluster.nodes[0].stop()
        with store(options, OLD_BUCKETS, cluster.nodes[0].dir) as copy:
            joined = under_load(copy, add_node)
        large = under_load(cluster.start(), split)
        ours = read_calls(cluster, requests)
    with store(options, BUCKETS) as cluster:
        born = read_calls(cluster, fill(cluster.nodes[0], streams))

    bench = Thresholds(1)
    bench.tell("the pause", f"{large.pause_s:.2f} s", f"at most {PAUSE_S_MAX:g} s", large.pause_s <= PAUSE_S_MAX)
    for what, unit, value, other, most in (
        ("the pause, against a tenth of the events", "s", large.pause_s, small.pause_s, GROWTH_MAX),
        ("p99 while it copies, against a join", "ms", large.p99_ms, joined.p99_ms, LATENCY_MAX),
        *((f"{kind}, against a store born so", "read calls", ours[kind], born[kind], READS_MAX) for kind in ours),
    ):
        result = f"{value:.2f} against {other:.2f} {unit}: {value / other:.2f} times"
        bench.tell(what, result, f"at most {most:g} times", value <= other * most * (1 + TOLERANCE))
    return all(row["met"] for row in bench.rows)


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so its nodes end, too
    parser = argparse.ArgumentParser(prog="tests/bench/split", description=__doc__,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--gb", type=float, default=10, help="of payloads; default 10, and at least 0.1")
    parser.add_argument("--folder", default=ROOT, help="where the data lies meanwhile")
    parser.add_argument("--build", default=build_dir(), help="of the nodes")
    parser.add_argument("--port", type=int, default=first_port(9200), help="first of four ports")
    sys.exit(not measure(parser.parse_args()))


if __name__ == "__main__":
    main()
