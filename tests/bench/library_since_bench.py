"""Compares a client library with that of an earlier commit, in turn, on the rows of library_bench.py. Each row also
shows the CPU time of the client and of the node, which other load on the machine disturbs less than a rate. Fails if a
row is slower."""

import argparse
import asyncio
import contextlib
import importlib.util
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from library_bench import CALLERS, CYCLES, PAYLOAD, PROGRAM_CYCLES, PROGRAMS, ROOT, STREAM_EVENTS, STREAMS, any_stream
from support.node import Node, build_dir, first_port, process_cpu_s

from tests.bench.thresholds import Thresholds

# Two runs of one commit differ by about this much.
LEAST = 0.97
# These commands build an earlier library with the present one's dependencies.
BUILDS = {
    "typescript": "ln -s {0}/node_modules . && node_modules/.bin/tsc --noCheck",
    "java": "mkdir -p target/classes && ln -s {0}/target/dependency target && javac -nowarn -d target/classes "
    "-cp 'target/dependency/*' -sourcepath src/main/java:src/test/java src/test/java/io/sierradb/suite/Bench.java",
}


class Side(NamedTuple):
    """One library. `run` takes a row's kind and its callers, and returns the rate and the number of operations."""

    pid: int
    run: Callable[[str, int], tuple[float, int]]


def load(folder: Path) -> Any:
    """Imports the package in this folder under a name of its own."""
    spec = importlib.util.spec_from_file_location(f"sierradb_{len(sys.modules)}", folder / "sierradb" / "__init__.py")
    sys.modules[spec.name] = module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@contextlib.contextmanager
def python_side(folder: Path, url: str) -> Iterator[Side]:
    library = load(folder)
    db, async_db = library.Client(url), library.AsyncClient(url)

    def decided(stream: str, events: list[Any]) -> Any:
        assert sum(len(event.payload) for event in events if event.type == "Added")
        return library.NewEvent(stream, "Added", PAYLOAD)

    def call(streams: Iterator[str]) -> None:
        for stream in streams:
            db.decide(lambda view, stream=stream: decided(stream, view.read(stream)))

    async def decide(stream: str, view: Any) -> Any:
        return decided(stream, await view.read(stream))

    async def call_async(streams: Iterator[str]) -> None:
        for stream in streams:
            await async_db.decide(partial(decide, stream))

    async def gather(streams: Iterator[str], callers: int) -> None:
        await asyncio.gather(*(call_async(streams) for _ in range(callers)))

    def run(kind: str, callers: int) -> tuple[float, int]:
        streams, count, begun = iter([any_stream() for _ in range(CYCLES)]), CYCLES, time.perf_counter()
        if kind == "replay":
            count = sum(bool(event.payload) for event in db.read("$all") if event.type == "Added")
        elif kind == "asyncio":
            runner.run(gather(streams, callers))
        else:
            list(threads.map(call, [streams] * callers))
        return count / (time.perf_counter() - begun), count

    with ThreadPoolExecutor(max(CALLERS)) as threads, asyncio.Runner() as runner:
        yield Side(os.getpid(), run)


@contextlib.contextmanager
def program_side(language: str, folder: Path, url: str) -> Iterator[Side]:
    def run(kind: str, callers: int) -> tuple[float, int]:
        print("library", kind, callers, file=process.stdin, flush=True)
        return float(process.stdout.readline()), STREAMS * STREAM_EVENTS if kind == "replay" else PROGRAM_CYCLES

    with subprocess.Popen([*PROGRAMS[language], url, str(STREAMS), str(PROGRAM_CYCLES)], text=True, cwd=folder,
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield Side(process.pid, run)


def compare(bench: Thresholds, sides: list[Side], node: Node, kind: str, callers: int) -> None:
    def measure(side: Side, costs: list[tuple[float, float]]) -> float:
        client_s, node_s = process_cpu_s(side.pid), process_cpu_s(*node_pids)
        rate, count = side.run(kind, callers)
        costs.append((1e6 * (process_cpu_s(side.pid) - client_s) / count,
                      1e6 * (process_cpu_s(*node_pids) - node_s) / count))
        return rate

    node_pids, costs = list(node.children().values()), ([], [])
    for side in sides:
        side.run(kind, callers)  # opens the connections
    rates = bench.in_turns(*(partial(measure, *pair) for pair in zip(sides, costs, strict=True)))
    bench.tell_times(f"{kind} by {callers}", "a second", rates, least=LEAST)
    now, then = ([statistics.median(column) for column in zip(*side, strict=True)] for side in costs)
    print(f"    CPU for each: client {now[0]:.1f} against {then[0]:.1f} µs, node {now[1]:.1f} against {then[1]:.1f} µs")


def check_out(commit: str, language: str, folder: Path) -> None:
    """Puts that commit's library into the folder, and builds it."""
    archive = subprocess.check_output(["git", "archive", f"{commit}:clients/{language}"], cwd=ROOT)
    folder.mkdir()
    subprocess.run(["tar", "x"], input=archive, cwd=folder, check=True)
    if language in BUILDS:
        subprocess.run(BUILDS[language].format(Path(ROOT, "clients", language)), shell=True, cwd=folder, check=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/bench/library_since", description=__doc__)
    parser.add_argument("commit")
    parser.add_argument("language", nargs="?", choices=["python", *PROGRAMS], default="python")
    parser.add_argument("--callers", type=int, action="append", help="only the cycles by so many callers")
    parser.add_argument("--rounds", type=int, default=11)
    parser.add_argument("--build", type=os.path.abspath, default=build_dir())
    parser.add_argument("--port", type=int, default=first_port(9180))
    options = parser.parse_args()
    bench, language = Thresholds(options.rounds), options.language
    start = python_side if language == "python" else partial(program_side, language)
    kinds = ("cycles", "asyncio") if language == "python" else ("cycles",)
    rows = [("replay", 1)] * (not options.callers) + [(kind, n) for kind in kinds for n in options.callers or CALLERS]
    with contextlib.ExitStack() as stack:
        base = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sierradb-library-")))
        check_out(options.commit, language, base / "earlier")
        node = stack.enter_context(Node(str(base / "data"), options.port, build=options.build))
        client, url = stack.enter_context(node.client()), f"redis://127.0.0.1:{node.port}"
        for _ in range(STREAM_EVENTS):
            client.pipeline(("EAPPEND", f"order-{number}", "Added", "PAYLOAD", PAYLOAD) for number in range(STREAMS))
        folders = Path(ROOT, "clients", language), base / "earlier"
        sides = [stack.enter_context(start(folder, url)) for folder in folders]
        for row in rows:
            compare(bench, sides, node, *row)
    sys.exit(not all(row["met"] for row in bench.rows))


if __name__ == "__main__":
    main()
