"""Compares a library's replay of orders whose address is a personal field with one of the same orders in plain JSON.
Both decode each event by a codec. Each customer has a key, a stream and four orders. A reader fetches the keys of each
page anew, so its rate depends on how many customers a page has. Fails if it misses a threshold."""

import argparse
import itertools
import json
import os
import random
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from functools import partial

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
sys.path[:0] = [ROOT, os.path.join(ROOT, "tests")]

from support import boxes  # noqa: E402
from support.node import Node, build_dir, first_port  # noqa: E402
from support.resp import Error  # noqa: E402

from tests.bench.thresholds import Thresholds  # noqa: E402

SECRET, ORDERS_EACH, PIPELINE = bytes(range(32)), 4, 5000
# The orders of so many customers are mixed. With None, those of all are, and nearly each event needs a key of its own.
LAYOUTS = {"near": ("50 customers at a time", 50), "far": ("all customers at once", None)}
# The programs take the arguments and the input that personal_program.py describes.
PYTHON = [sys.executable, os.path.join(ROOT, "tests", "bench", "personal_program.py")]
PROGRAMS = {
    "python": {"blocking": [*PYTHON, "blocking"], "asyncio": [*PYTHON, "asyncio"]},
    "typescript": {"typescript": ["node", "dist/test/personal-bench.js"]},
    "java": {"java": ["java", "-cp", "target/classes:target/test-classes:target/dependency/*",
                      "io.sierradb.suite.PersonalBench"]},
}
Command = tuple[object, ...]


def address_of(customer: int) -> dict[str, str]:
    return {"name": f"Ann Customer {customer}", "street": f"{customer % 300} Quince Yard", "city": "8011 AB Zwolle"}


def compact(data: object) -> bytes:
    return json.dumps(data, separators=(",", ":")).encode()


def in_order(customers: int, at_a_time: int) -> Iterator[int]:
    """Yields the customer of each order."""
    chance = random.Random(1)
    for first in range(0, customers, at_a_time):
        mixed = list(range(first, min(first + at_a_time, customers))) * ORDERS_EACH
        chance.shuffle(mixed)
        yield from mixed


def appends(customers: int) -> Iterator[Command]:
    """Yields the commands that store the keys, and then each layout's orders in both forms. An order's number is its
    amount."""
    keys = {customer: os.urandom(64) for customer in range(customers)}
    for customer, key in keys.items():
        yield "EAPPEND", f"sealkey-c{customer}", "KeyMade", "PAYLOAD", boxes.wrap_key(SECRET, f"c{customer}", key)
    for (layout, (_, at_a_time)), type_ in itertools.product(LAYOUTS.items(), ("Plain", "Sealed")):
        for number, customer in enumerate(in_order(customers, at_a_time or customers)):
            subject, to, options = f"c{customer}", address_of(customer), ()
            if type_ == "Sealed":
                to = {"$sealed": f"{subject}:{boxes.seal(keys[customer], subject, b'%d' % number, 0, compact(to))}"}
                options = "METADATA", '{"sealed_version":1}'
            payload = compact({"cents": number, "to": to})
            yield "EAPPEND", f"{layout}_{type_.lower()}-{customer}", type_, "PAYLOAD", payload, *options


def fill(node: Node, customers: int) -> None:
    commands = appends(customers)
    with node.client() as client:
        while batch := list(itertools.islice(commands, PIPELINE)):
            assert not any(isinstance(reply, Error) for reply in client.pipeline(batch))


def replay_rate(process: subprocess.Popen[str], layout: str, type_: str, customers: int) -> float:
    print(type_, f"$ce-{layout}_{type_.lower()}", file=process.stdin, flush=True)
    (seconds, total), orders = process.stdout.readline().split(), customers * ORDERS_EACH
    wanted = sum(range(orders)) + ORDERS_EACH * sum(len(address_of(each)["street"]) for each in range(customers))
    assert int(total) == wanted, f"the replay of {type_} has the sum {total}, not {wanted}"
    return orders / float(seconds)


def measure(language: str, node: Node, bench: Thresholds, customers: int) -> None:
    folder = os.path.join(ROOT, "clients", language)
    for name, program in PROGRAMS[language].items():
        with subprocess.Popen([*program, f"redis://127.0.0.1:{node.port}", SECRET.hex()], cwd=folder, text=True,
                              env=os.environ | {"PYTHONPATH": folder}, stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE) as process:
            for layout, (description, _) in LAYOUTS.items():
                sides = [partial(replay_rate, process, layout, type_, customers) for type_ in ("Sealed", "Plain")]
                for warm_up in sides:
                    warm_up()
                bench.tell_times(f"{name}: replay, {description}", "events/s", bench.in_turns(*sides), least=0.35)


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/bench/personal", description=__doc__)
    parser.add_argument("language", nargs="?", choices=PROGRAMS, default="python")
    parser.add_argument("--customers", type=int, default=50_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--build", type=os.path.abspath, default=build_dir())
    parser.add_argument("--port", type=int, default=first_port(9180))
    options = parser.parse_args()
    bench = Thresholds(options.rounds)
    with tempfile.TemporaryDirectory(prefix="sierradb-personal-") as base, \
            Node(os.path.join(base, "data"), options.port, build=options.build) as node:
        fill(node, options.customers)
        measure(options.language, node, bench, options.customers)
    sys.exit(not all(row["met"] for row in bench.rows))


if __name__ == "__main__":
    main()
