"""Compares a client library with the same commands sent through its plain Redis client: a replay of all events, and
cycles of load, decide and append. Python is measured in this process, and the other languages by a program that takes
its orders on standard input. Fails if it misses a threshold."""

import argparse
import asyncio
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from typing import Any

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path[:0] = [ROOT, os.path.join(ROOT, "tests"), os.path.join(ROOT, "clients", "python")]

import redis  # noqa: E402
import redis.asyncio  # noqa: E402
from sierradb import AsyncClient, AsyncView, Client, Codec, Event, NewEvent, View  # noqa: E402
from sierradb.reading import ALL_FIELDS, STREAM_FIELDS  # noqa: E402
from support.node import Node, build_dir, first_port  # noqa: E402

from tests.bench.thresholds import Rounds, Thresholds  # noqa: E402

STREAMS, STREAM_EVENTS, CYCLES = 10_000, 10, 1000
PAYLOAD = b'{"text":"' + b"x" * 189 + b'"}'
PROGRAM_CYCLES, ENCODINGS = 3000, 20_000
CALLERS = 1, 16, 64
PROGRAMS = {
    "typescript": ["node", "--expose-gc", "dist/test/bench.js"],
    "java": ["java", "-cp", "target/classes:target/test-classes:target/dependency/*", "io.sierradb.suite.Bench"],
}


def rate(count: int, work: Callable[[], object]) -> Callable[[], float]:
    def measure() -> float:
        begun = time.perf_counter()
        work()
        return count / (time.perf_counter() - begun)

    return measure


@dataclass
class Added:
    text: str


def any_stream() -> str:
    return f"order-{random.randrange(STREAMS)}"


def decided(stream: str, events: list[Event]) -> NewEvent:
    assert sum(len(event.payload) for event in events if event.type == "Added")
    return NewEvent(stream, "Added", PAYLOAD)


def plain_load(stream: str) -> list[Any]:
    return ["ESCAN", stream, "-", "+", "STATE", "CONSISTENCY", "NODE", "COUNT", 1000, *STREAM_FIELDS]


def plain_commit(stream: str, page: list[Any]) -> list[Any]:
    *_, token, _, rows = page
    assert sum(len(row[3]) for row in rows if row[2].decode() == "Added")
    return ["ECOMMIT", "REQUEST", uuid.uuid4().hex, "EXPECT", stream, rows[-1][0], "INTACT", stream, token,
            "EVENT", stream, "Added", PAYLOAD]


def tell_check(microseconds: Rounds) -> None:
    checked, unchecked = map(statistics.median, microseconds)
    print(f"encoding an event, with its check and without: {checked:.1f} against {unchecked:.1f} µs")


def measure_check(bench: Thresholds) -> None:
    def timed(codec: Codec[Added]) -> Callable[[], float]:
        encode = rate(ENCODINGS, lambda: [codec.encode("a", Added("x" * 189)).options() for _ in range(ENCODINGS)])
        return lambda: 1e6 / encode()

    tell_check(bench.in_turns(timed(Codec(Added)), timed(Codec(Added, reads_back=False))))


def measure_asyncio(db: AsyncClient, plain: redis.asyncio.Redis, bench: Thresholds) -> None:
    async def cycle(stream: str) -> None:
        async def decide(view: AsyncView) -> NewEvent:
            return decided(stream, await view.read(stream))

        await db.decide(decide)

    async def plain_cycle(stream: str) -> None:
        try:
            await plain.execute_command(*plain_commit(stream, await plain.execute_command(*plain_load(stream))))
        except redis.ResponseError:  # a conflict
            await plain_cycle(stream)

    async def call_all(one: Callable[[str], Awaitable[None]], callers: int) -> None:
        async def call() -> None:
            for _ in turns:
                await one(any_stream())

        turns = iter(range(CYCLES))
        await asyncio.gather(*(call() for _ in range(callers)))

    with asyncio.Runner() as runner:
        for callers in CALLERS:
            ours, theirs = (rate(CYCLES, lambda one=one, count=callers: runner.run(call_all(one, count)))
                            for one in (cycle, plain_cycle))
            bench.tell_times(f"asyncio: load, decide, append by {callers}", "cycles/s", bench.in_turns(ours, theirs),
                             least=0.9)


def measure(db: Client, plain: redis.Redis, bench: Thresholds) -> None:
    """Both sides look at the type and the payload of each event."""
    def cycle(stream: str) -> None:
        def decide(view: View) -> NewEvent:
            return decided(stream, view.read(stream))

        db.decide(decide)

    def plain_cycle(stream: str) -> None:
        try:
            plain.execute_command(*plain_commit(stream, plain.execute_command(*plain_load(stream))))
        except redis.ResponseError:  # a conflict
            plain_cycle(stream)

    def call_all(one: Callable[[str], None], callers: int) -> None:
        turns = iter(range(CYCLES))
        list(threads.map(lambda _: [one(any_stream()) for _ in turns], range(callers)))

    def replay() -> None:
        assert sum(len(event.payload) for event in db.read("$all") if event.type == "Added")

    def plain_replay() -> None:
        has_more, start = 1, "-"
        while has_more:
            reply = plain.execute_command("ESCAN", "$all", start, "+", "COUNT", 1000, *ALL_FIELDS)
            _, has_more, _, start, _, rows = reply
            sum(len(row[3]) for row in rows if row[2].decode() == "Added")

    events = STREAMS * STREAM_EVENTS
    bench.tell_times("replay", "events/s", bench.in_turns(rate(events, replay), rate(events, plain_replay)), least=0.9)
    with ThreadPoolExecutor(max(CALLERS)) as threads:
        for callers in CALLERS:
            ours, theirs = (rate(CYCLES, partial(call_all, one, callers)) for one in (cycle, plain_cycle))
            bench.tell_times(f"load, decide, append by {callers}", "cycles/s", bench.in_turns(ours, theirs), least=0.9)


def measure_program(language: str, url: str, bench: Thresholds) -> None:
    """One process runs both sides. Both look at the type of each event, and parse its payload."""
    with subprocess.Popen([*PROGRAMS[language], url, str(STREAMS), str(PROGRAM_CYCLES)], text=True,
                          cwd=os.path.join(ROOT, "clients", language), stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as process:
        def ask(*words: object) -> float:
            print(*words, file=process.stdin, flush=True)
            return float(process.stdout.readline())

        def compare(what: str, unit: str, *words: object, other: str = "plain", least: float = 0.9) -> None:
            sides = (partial(ask, side, *words) for side in ("library", other))
            bench.tell_times(what, unit, bench.in_turns(*sides), least=least)

        compare("replay", "events/s", "replay", 1)
        tell_check(bench.in_turns(*(partial(ask, side, "encode", ENCODINGS) for side in ("library", "plain"))))
        for callers in CALLERS:
            is_shared = language == "typescript" and callers > 1
            compare(f"load, decide, append by {callers}", "cycles/s", "cycles", callers,
                    least=0.85 if is_shared else 0.9)
            if is_shared:
                compare("    beside a connection for each caller", "cycles/s", "cycles", callers, other="apart")
        events = STREAMS * STREAM_EVENTS + 6 * bench.rounds * PROGRAM_CYCLES
        early, late = ([ask("library", "memory", count) / 1000] for count in (events // 30, events - 1500))
        bench.tell_times(f"live memory late and early in a replay of {events:,}", "kB", (late, early), most=1.2)


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/bench/library", description=__doc__)
    parser.add_argument("language", nargs="?", choices=["python", *PROGRAMS], default="python")
    parser.add_argument("--rounds", type=int, default=11)
    parser.add_argument("--build", type=os.path.abspath, default=build_dir())
    parser.add_argument("--port", type=int, default=first_port(9180))
    options = parser.parse_args()
    bench = Thresholds(options.rounds)
    with tempfile.TemporaryDirectory(prefix="sierradb-library-") as base, \
            Node(os.path.join(base, "data"), options.port, build=options.build) as node, node.client() as client:
        for _ in range(STREAM_EVENTS):
            client.pipeline(("EAPPEND", f"order-{number}", "Added", "PAYLOAD", PAYLOAD) for number in range(STREAMS))
        url = f"redis://127.0.0.1:{node.port}"
        if options.language in PROGRAMS:
            measure_program(options.language, url, bench)
        else:
            measure(Client(url), redis.Redis(port=node.port, protocol=2), bench)
            measure_asyncio(AsyncClient(url), redis.asyncio.Redis(port=node.port, protocol=2), bench)
            measure_check(bench)
    sys.exit(not all(row["met"] for row in bench.rows))


if __name__ == "__main__":
    main()
