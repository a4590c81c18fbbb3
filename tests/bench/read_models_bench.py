"""Compares a library's read model with a loop by hand around `project`. Both keep a table of email addresses in
PostgreSQL, with one INSERT for each event. It measures the time from an append until its row is committed, on an idle
node, and then the rate and the memory of a rebuild. Fails if it misses a threshold."""

import argparse
import os
import subprocess
import sys
import tempfile
from functools import partial

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path[:0] = [ROOT, os.path.join(ROOT, "tests")]

import psycopg  # noqa: E402
from support.node import Node, build_dir, first_port, process_peak  # noqa: E402
from support.postgresql import PostgreSQL  # noqa: E402

from tests.bench.thresholds import Thresholds  # noqa: E402

STREAMS = 10_000
PAYLOAD = b'{"address":"ann@example.org"}'
# The programs take the arguments that read_models_program.py describes. Their heaps are limited, because a runtime
# with room to spare collects no garbage, and its peak then says nothing.
PYTHON = [sys.executable, os.path.join(ROOT, "tests", "bench", "read_models_program.py")]
PROGRAMS = {
    "python": {"blocking": [*PYTHON, "blocking"], "asyncio": [*PYTHON, "asyncio"]},
    "typescript": {"typescript": ["node", "--max-old-space-size=64", "dist/test/read-models-bench.js"]},
    "java": {"java": ["java", "-Xmx64m", "-cp", "target/classes:target/test-classes:target/dependency/*",
                      "io.sierradb.suite.ReadModelsBench"]},
}
SIDES = "library", "hand"
EMPTY_TABLES = """DROP TABLE IF EXISTS emails, progress, sierradb_models;
    CREATE TABLE emails (stream text, version bigint, address text);
    CREATE TABLE progress AS SELECT '0' AS checkpoint"""


class Programs:
    """Runs each measurement in a new process, on empty tables. `peaks_mb` has the memory of each side's rebuilds."""

    def __init__(self, language: str, node: Node, server: PostgreSQL) -> None:
        self.folder, self.server, self.events = os.path.join(ROOT, "clients", language), server, 0
        jdbc = f"jdbc:postgresql://127.0.0.1:{server.port}/postgres?user=ann"
        self.urls = f"redis://127.0.0.1:{node.port}", jdbc if language == "java" else server.url()
        self.peaks_mb: dict[str, list[float]] = {side: [] for side in SIDES}

    def run(self, program: list[str], side: str, work: str, number: int) -> tuple[float, int]:
        """Returns the program's result and its peak of resident bytes. It must have left a row for each event."""
        with psycopg.connect(self.server.url(), autocommit=True) as sql:
            sql.execute(EMPTY_TABLES)
            sql.execute("CHECKPOINT")
            with subprocess.Popen([*program, side, work, str(number), *self.urls], cwd=self.folder, text=True,
                                  env=os.environ | {"PYTHONPATH": self.folder}, stdin=subprocess.PIPE,
                                  stdout=subprocess.PIPE) as process:
                found = float(process.stdout.readline()), process_peak(process.pid)
            [rows] = sql.execute("SELECT count(*) FROM emails").fetchone()
        assert rows == self.events, f"{side} has {rows} rows for {self.events} events"
        return found

    def latency_ms(self, program: list[str], side: str, appends: int) -> float:
        self.events += 2 * appends
        return self.run(program, side, "latency", appends)[0]

    def rebuild_rate(self, program: list[str], side: str) -> float:
        seconds, peak = self.run(program, side, "rebuild", 0)
        self.peaks_mb[side].append(peak / 1e6)
        return self.events / seconds


def fill(node: Node, count: int) -> None:
    with node.client() as client:
        for done in range(0, count, STREAMS):
            client.pipeline(("EAPPEND", f"person-{number}", "EmailAdded", "PAYLOAD", PAYLOAD)
                            for number in range(min(STREAMS, count - done)))


def measure(language: str, node: Node, server: PostgreSQL, bench: Thresholds, events: int, appends: int) -> None:
    programs = Programs(language, node, server)
    for name, program in PROGRAMS[language].items():
        found = bench.in_turns(*(partial(programs.latency_ms, program, side, appends) for side in SIDES))
        bench.tell_times(f"{name}: median from an append to the return of wait_for", "ms", found, most=3)
    fill(node, events - programs.events)
    programs.events = max(events, programs.events)
    for name, program in PROGRAMS[language].items():
        found = bench.in_turns(*(partial(programs.rebuild_rate, program, side) for side in SIDES))
        bench.tell_times(f"{name}: rebuild of {programs.events:,} events", "events/s", found, least=0.9)
        ours, theirs = (programs.peaks_mb[side][-bench.rounds:] for side in SIDES)
        bench.tell_times("    peak memory", "MB", (ours, theirs), most=1.5)


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/bench/read_models", description=__doc__)
    parser.add_argument("language", nargs="?", choices=PROGRAMS, default="python")
    parser.add_argument("--events", type=int, default=1_000_000, help="of a rebuild")
    parser.add_argument("--appends", type=int, default=200, help="whose latency is measured in each round")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--build", type=os.path.abspath, default=build_dir())
    parser.add_argument("--port", type=int, default=first_port(9180))
    options = parser.parse_args()
    bench = Thresholds(options.rounds)
    with tempfile.TemporaryDirectory(prefix="sierradb-read-models-") as base, \
            Node(os.path.join(base, "data"), options.port, build=options.build) as node, \
            PostgreSQL(options.port + 1, is_durable=True) as server:
        measure(options.language, node, server, bench, options.events, options.appends)
    sys.exit(not all(row["met"] for row in bench.rows))


if __name__ == "__main__":
    main()
