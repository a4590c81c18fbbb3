"""SIGKILL of random processes of a node under load, again and again; then nothing acknowledged may be missing.

Each cycle kills one bucketd (sometimes two), netd, or all processes of the node at a random moment, and waits until
acknowledged progress resumes in every bucket. The node is a cluster of one, with the clients and the checker of
tests/cluster. More is demanded of it than of a cluster: no read is stale, no client gets an error, and killing a
bucketd costs no connection. At the end, a restart must change no event."""

import argparse
import os
import random
import shutil
import statistics
import tempfile
import time
from collections import defaultdict

from checker_self_test import self_test
from history import final_lines, now
from network import Loopback
from nodes import BUCKETS, PARTITIONS, ClusterNode
from script import scan_all
from support.node import build_dir, first_port, wait_for
from support.report import Result
from support.timing import DEADLINE_S
from trial import Trial

CONFIG = {"segment.size_bytes": 131072, "supervisor.restart_backoff_ms_max": 100, "supervisor.crash_limit": 1000}
BYTES_MAX = 24000  # With such small segments, a transaction of 32 KiB would get -MAXSIZE.
LOAD = {"writers": 6, "readers": 1, "subscribers": 3, "probers": 0, "pause_ms": 1.5, "hot": 0.1}


class Kills(Trial):
    """`outages` has the start and the end of each kill that breaks the clients' connections."""

    def __init__(self, base: str, options: argparse.Namespace, result: Result) -> None:
        super().__init__(base, Loopback(1, options.port), options.seed, result, CONFIG,
                         build=os.path.abspath(options.build), timeout_s=DEADLINE_S, **LOAD)
        self.common |= {"wrong": 0.04, "old": 0.3, "wildcard": True, "bytes_max": BYTES_MAX}
        self.stale_s = 0
        self.node, self.rng = self.cluster.nodes[0], random.Random(options.seed)
        self.outages: list[tuple[int, int]] = []
        self.stored: dict[int, list] = {}

    def run(self, cycles: int) -> None:
        pauses = defaultdict(list)
        for _ in range(cycles):
            time.sleep(self.rng.random() ** 2 * 0.3)  # the random moment
            kind = self.rng.choices(["bucketd", "two bucketds", "netd", "all"], [66, 8, 13, 13])[0]
            begin = self.fault(kind)
            self.kill(kind)
            if kind in ("netd", "all"):
                self.outages.append((begin, now()))
            if kind == "all":
                self.node.start()
            self.wait_resumed()
            pauses[kind].append((now() - begin) / 1e9)
        for kind, times in sorted(pauses.items()):
            self.say(f"{len(times)} times {kind}: progress in every bucket after median "
                     f"{statistics.median(times):.2f} s, worst {max(times):.2f} s")
        self.finish()
        self.judge_clients()
        self.node.start().wait_ready()
        self.expect(scan_all(self.node, range(PARTITIONS)) == self.stored, "the same after a restart")

    def kill(self, kind: str) -> None:
        if kind == "all":
            self.node.kill()
        elif kind == "netd":
            # A client that connects meanwhile may still reach the process that is about to die.
            self.node.wait_child_replaced("netd", self.node.kill_child("netd"))
        else:
            for bucket in self.rng.sample(range(BUCKETS), 2 if kind == "two bucketds" else 1):
                self.node.kill_child(bucket)

    def wait_resumed(self) -> None:
        floors = self.acked()

        def has_resumed() -> bool:
            self.node.check_runs()
            return all(count > floor + 2 for count, floor in zip(self.acked(), floors))

        wait_for("acknowledged progress in every bucket", has_resumed)

    def scan_all(self, nodes: list[ClusterNode]) -> dict[int, list]:
        """Unlike a cluster's scan, this one covers the unused partitions too, and keeps every field of each event."""
        self.stored = scan_all(self.node, range(PARTITIONS))
        lines = final_lines("scan", self.stored)
        self.lines += lines
        return {line["p"]: line["log"] for line in lines}

    def judge_clients(self) -> None:
        for stats in self.last_stats:
            self.expect(not stats["errors"] and not stats["timeouts"], f"clients got errors or no reply: {stats}")
        unexplained = [line for line in self.history if line["op"] == "disconnect"
                       and not any(line["since"] <= end and begin <= line["t"] for begin, end in self.outages)]
        self.expect(not unexplained, f"disconnected without a kill of netd: {unexplained[:10]}")
        short = [line for line in self.history if line.get("more") and len(line["events"]) != line["count"]]
        self.expect(not short, f"pages that aren't full, though more events follow: {short[:3]}")


def check_checker(result: Result) -> None:
    _, failed, messages, _ = self_test(1)
    result.expect(failed == 0, "; ".join(messages))


def kill_under_load(base: str, options: argparse.Namespace, result: Result) -> None:
    with Kills(base, options, result) as trial:
        try:
            trial.begin().run(options.cycles)
        except Exception:
            print(trial.node.log_tail(), flush=True)
            raise


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/crash/run", description=__doc__)
    parser.add_argument("--cycles", type=int, default=200)
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(2**31))
    parser.add_argument("--build", default=build_dir())
    parser.add_argument("--port", type=int, default=first_port(9160))
    parser.add_argument("--dir", default=None, help="where to put the node's directory; kept when something fails")
    options = parser.parse_args()
    print(f"seed {options.seed}, {options.cycles} cycles", flush=True)
    result = Result()
    result.case("checker-self-test", check_checker, result)
    base = tempfile.mkdtemp(prefix="sierradb-crash-", dir=options.dir)
    if result.case("kills-under-load", kill_under_load, base, options, result):
        shutil.rmtree(base)
    else:
        print(f"kept: {base}")
    result.finish()


if __name__ == "__main__":
    main()
