"""Tests upgrades. Each part is a list of cases, which open the recorded data of the releases, or run nodes of the last
release, built from the git history, beside today's. Those are skipped if the history lacks it. With --record, this
records the data of a new release instead."""

import argparse
import functools
import os
import random
import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import NamedTuple

import ages
import directories
import first_starts
import leftovers
import library_versions
import make_directories
import mixed
import released
import rolling
from support import guides
from support.node import build_dir, first_port
from support.report import Result
from support.shard import shard

HERE = os.path.dirname(os.path.abspath(__file__))
PARTS = ["versions", "directories", "first-starts", "lives", "rolling", "mixed"]
QUICK_PARTS = PARTS[:2]
# Beside the oldest store of each data format, these have files of their own kind.
SAMPLE = ["0.4.0/merged", "0.4.0/archive-plain", "0.4.0/archive-encrypted", "0.7.0/archive-encrypted"]
# A first start has the most to do on these: no snapshots of groups, groups, no membership list, and no runs of events.
KILLED = ["0.1.0/single", "0.2.0/groups", "0.2.0/cluster", "0.3.0/tagged"]
OLDEST_CLUSTER = "0.1.0/cluster"


class Case(NamedTuple):
    name: str
    run: Callable[[], None]
    needs_release: bool = False


def cases(part: str, options: argparse.Namespace, result: Result) -> Iterator[Case]:
    def case(name: str, run: Callable[..., None], *first: object, needs_release: bool = False) -> Case:
        return Case(name, functools.partial(run, *first, options.build, options.port, result), needs_release)

    paths = directories.archives()
    about = {name: directories.about(path) for name, path in paths.items()}
    oldest = {about[name]["format"]: name for name in reversed(paths) if not name.endswith("/backup")}
    sample = paths if options.thorough else sorted({*oldest.values(), *SAMPLE})
    match part:
        case "versions":
            yield Case("library-versions", functools.partial(library_versions.check, result))
        case "directories":
            for name in sample if options.quick else paths:
                yield case(name, directories.open_and_append, paths[name])
                if "archive" in about[name] and not options.quick:
                    yield case(f"{name}-shipping", directories.ship_on, paths[name])
            yield case("0.4.0/leftovers", leftovers.upgrade)
        case "first-starts":
            for name in paths if options.thorough else KILLED:
                yield case(f"{name}-killed", first_starts.sweep, paths[name])
        case "lives":
            yield from (case(f"{name}-life", directories.live_on, paths[name]) for name in sample)
            yield from (case(f"{name}-ages", ages.run, paths[name]) for name in ("0.2.0/single", "0.5.0/single"))
        case "rolling":
            yield case("rolling", rolling.from_new_store, options.seed, needs_release=True)
            yield case(f"{OLDEST_CLUSTER}-rolling", rolling.from_old_store, paths[OLDEST_CLUSTER], options.seed,
                       needs_release=True)
        case "mixed":
            for name in [] if options.mixed else [OLDEST_CLUSTER, "0.2.0/grown", f"{released.VERSION}/split"]:
                yield case(f"{name}-mixed", directories.open_mixed, paths[name], needs_release=True)
            for name in options.mixed or mixed.USUAL:
                yield case(f"mixed-{name}", mixed.run, name, options.seed, needs_release=True)


def record(version: str, source: str, build: str, port: int) -> None:
    folder = os.path.join(HERE, version)
    os.makedirs(folder, exist_ok=True)
    make_directories.make(build, port, folder)
    guides.record(source, folder)
    library_versions.record(source, folder)
    # The conformance suite has the application, and runs it on the Python library in `source`.
    variables = {"PYTHONPATH": f"{source}/clients/python:{os.environ['PYTHONPATH']}", "SIERRADB_BUILD": build}
    program = os.path.join(HERE, "../libraries/conformance/recorded.py")
    subprocess.run([sys.executable, program, folder], env=os.environ | variables, check=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/upgrade/run", description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"only these: {', '.join(PARTS)}")
    parser.add_argument("--quick", action="store_true", help="only open one store of each data format")
    parser.add_argument("--thorough", action="store_true", help="try every recorded store in each part")
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(2**31))
    parser.add_argument("--build", default=build_dir())
    parser.add_argument("--port", type=int, default=first_port(22000))
    parser.add_argument("--record", metavar="VERSION", help="keep what this build writes as that version's data")
    parser.add_argument("--source", default=str(released.ROOT), help="with --record: what was built")
    parser.add_argument("--only", default="", metavar="TEXT", help="only the cases whose names have this in them")
    parser.add_argument("--shard", type=shard, default=(1, 1), metavar="I/N", help="the I-th of N equal parts")
    parser.add_argument("--mixed", nargs="+", choices=mixed.NAMES, metavar="SCENARIO",
                        help="only these of tests/cluster, on nodes of two versions")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"no part {' '.join(unknown)}; there are: {' '.join(PARTS)}")
    if options.record:
        record(options.record, options.source, options.build, options.port)
        return
    if not options.quick:
        print(f"seed {options.seed}", flush=True)
    result = Result()
    parts = ["mixed"] if options.mixed else options.parts or (QUICK_PARTS if options.quick else PARTS)
    chosen = [case for part in parts for case in cases(part, options, result) if options.only in case.name]
    number, count = options.shard
    for case in chosen[number - 1::count]:
        if why := case.needs_release and released.why_not():
            result.skip(case.name, why)
        else:
            result.case(case.name, case.run)
    result.finish()


if __name__ == "__main__":
    main()
