"""The rate of `sierradb append` from a file into an empty node, beside that of another build or release, in turn. Each
side runs its own command line against its own node. Fails if a kind of import falls below 0.8 of the other's rate.

It also prints what the rate rests on, which a busy machine doesn't change much: the commands that the node has got, and
the syncs of its logs. With --older-node, this build's command line also imports into the other build's node. That has
no threshold: a node that knows no chains takes one line for each partition at a time."""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT), str(ROOT / "tests")]

from support.node import Node, build_dir, first_port  # noqa: E402

from tests.bench.stores import other_build  # noqa: E402
from tests.bench.thresholds import Thresholds  # noqa: E402

RATE_TIMES_MIN = 0.8
PAYLOAD = {"item": "tea", "note": "x" * 200}
# Each shape maps a line's index to its stream and version.
SHAPES: dict[str, Callable[[int], tuple[int, int]]] = {
    "many short streams": lambda index: divmod(index, 5),
    "three long streams": lambda index: (index % 3, index // 3),
}
KEYS = {"no ids": (), "ids": ("id",), "ids and versions": ("id", "version")}


class Result(NamedTuple):
    rate: float
    commands: int
    syncs: int


def write_lines(path: Path, count: int, shape: str, keys: tuple[str, ...]) -> None:
    with path.open("w") as file:
        for index in range(count):
            stream, version = SHAPES[shape](index)
            optional = {"id": f"old-{index}", "version": version}
            line = {"stream": f"order-{stream}", "name": "Added", "payload": PAYLOAD}
            print(json.dumps(line | {key: optional[key] for key in keys}), file=file)


def run_import(path: Path, count: int, command_line: str, node_build: str) -> Result:
    with (tempfile.TemporaryDirectory(dir=path.parent) as folder, path.open() as lines,
          Node(Path(folder) / "data", first_port(7400), build=node_build) as node):
        began = time.monotonic()
        done = subprocess.run([f"{command_line}/supervisor/sierradb", "-d", node.dir, "append", "--json"], stdin=lines,
                              env=node.environment(), capture_output=True, text=True, check=True)
        took = time.monotonic() - began
        assert json.loads(done.stdout) == {"stored": count}
        return Result(count / took, node.total("commands_total"), node.total("fsync_seconds_count"))


def compare(thresholds: Thresholds, what: str, path: Path, options: argparse.Namespace) -> None:
    results: dict[str, Result] = {}

    def rate(side: str, command_line: str, node_build: str) -> float:
        results[side] = run_import(path, options.lines, command_line, node_build)
        return results[side].rate

    found = thresholds.in_turns(lambda: rate("now", build_dir(), build_dir()),
                                lambda: rate("before", options.before, options.before))
    thresholds.tell_times(what, "lines a second", found, least=RATE_TIMES_MIN)
    if options.older_node:
        rate("into the older node", build_dir(), options.before)
    for side, last in results.items():
        print(f"    {side}, last round: {last.rate:,.0f} a second, {last.commands:,} commands, {last.syncs:,} syncs")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--before", required=True, type=other_build, metavar="BUILD", help="a build, or a version")
    parser.add_argument("--lines", type=int, default=200_000)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--older-node", action="store_true")
    options = parser.parse_args()
    thresholds = Thresholds(options.rounds)
    with tempfile.TemporaryDirectory(dir=build_dir()) as folder:
        path = Path(folder) / "lines.ndjson"
        for shape in SHAPES:
            for name, keys in KEYS.items():
                write_lines(path, options.lines, shape, keys)
                compare(thresholds, f"{shape}, {name}", path, options)
    sys.exit(0 if all(row["met"] for row in thresholds.rows) else 1)


if __name__ == "__main__":
    main()
