"""Tests upgrades from the released versions, and downgrades to them. Each part is a list of cases, which open recorded
data, or run nodes of an old version, built from the git history, beside today's. A case is skipped if the history lacks
its release. With --record, this records the data of a new release instead."""

import argparse
import functools
import os
import random
import subprocess
import sys
from collections.abc import Callable, Iterator

import access
import ages
import archiving
import commits
import compiled
import directories
import even
import formats
import growth
import interface
import judges
import leftovers
import library_versions
import make_directories
import misread
import mixed
import positions
import programs
import rolling
import runs
import splits
import tags
import transactions
import workers
import zones
from released import BY_VERSION, FIRST, NEWEST, RELEASES, UNRELEASED, Release
from support import guides
from support.node import build_dir, first_port
from support.report import Result
from support.shard import shard

HERE = os.path.dirname(os.path.abspath(__file__))
PARTS = ["interface", "directories", "programs", "access", "rolling", "formats", "positions", "growth", "zones",
         "transactions", "tags", "runs", "workers", "commits", "ages", "even", "splits", "archive", "misread", "mixed"]
QUICK_PARTS = PARTS[:3]
# The last parts need Node.js and Java, so they run only when they are named.
ALL_PARTS = [*PARTS, "libraries", "judges"]
# The quick run opens these, and one directory of each other format.
QUICK_DIRECTORIES = ["0.4.0/merged", "0.4.0/timed", "0.4.0/archive-plain", "0.4.0/archive-encrypted"]
BEFORE_ORDER = BEFORE_ZONES = BEFORE_TRANSACTIONS = BEFORE_TAGS = BY_VERSION["0.2.0"]
BEFORE_RUNS = BEFORE_WORKERS = BY_VERSION["0.3.0"]
BEFORE_COMMITS = BY_VERSION["0.4.0"]
BEFORE_EVEN = BEFORE_SPLITS = BY_VERSION["0.5.0"]
FIRST_JUDGE = BY_VERSION["0.5.0"]  # the first release with all three libraries
# A case is its name, the release that it must build, and the function that runs it.
Case = tuple[str, Release | None, Callable[[], None]]


def cases(part: str, options: argparse.Namespace, result: Result) -> Iterator[Case]:
    def case(name: str, release: Release | None, run: Callable[..., None], *first: object) -> Case:
        return name, release, functools.partial(run, *first, options.build, options.port, result)

    match part:
        case "interface":
            yield case(part, None, interface.check)
            yield "library-versions", None, functools.partial(library_versions.check, result)
        case "directories" if options.quick:
            # The last directory of each format counts, which is that of its first release, if one wrote it.
            writers = [*UNRELEASED, *reversed(RELEASES)]
            paths = dict(archive for writer in writers for archive in directories.archives(writer))
            by_format = {directories.about(paths[name])["format"]: name for name in [*paths, *QUICK_DIRECTORIES]}
            for name in sorted({*by_format.values(), *QUICK_DIRECTORIES}):
                yield case(name, None, directories.open_and_append, paths[name])
            yield case("0.4.0/leftovers", None, leftovers.upgrade)
        case "directories":
            for release in RELEASES:
                for name, path in directories.archives(release):
                    yield case(name, release, directories.live_on, path, release)
                    if directories.about(path)["nodes"] > 1:
                        yield case(name + "-mixed", release, directories.live_on_mixed, path, release)
                    if "archive" in directories.about(path):
                        yield case(name + "-shipping", None, directories.ship_on, path)
            for name, path in (archive for each in UNRELEASED for archive in directories.archives(each)):
                yield case(name, None, directories.open_and_append, path)
        case "programs":
            for release in filter(programs.has_program, RELEASES):
                yield case(f"{release.version}/program", None, programs.with_todays_client, release)
                yield case(f"{release.version}/client", None, programs.with_its_client, release)
                if not options.quick:
                    yield case(f"{release.version}/server", release, programs.with_its_server, release)
        case "libraries":
            for release, language in compiled.programs_of(RELEASES):
                name = f"{release.version}/{language}"
                yield case(f"{name}-program", None, compiled.with_todays_library, release, language)
                if not options.quick:
                    yield case(f"{name}-library", release, compiled.with_its_library, release, language)
                    yield case(f"{name}-server", release, compiled.with_its_server, release, language)
        case "judges":
            for release in RELEASES[RELEASES.index(FIRST_JUDGE):]:
                yield from (case(f"{release.version}/{name}", release, judges.run, release, name)
                            for name in judges.CASES)
        case "access":
            yield from (case(f"{each.version}/access", each, access.check, each) for each in RELEASES)
        case "rolling":
            yield from (case(f"{each.version}/rolling", each, rolling.run, each, options.seed) for each in RELEASES)
        case "formats":
            yield from (case(f"{FIRST.version}/{name}", FIRST, formats.run, name) for name in formats.STORIES)
        case "positions":
            for release in RELEASES:
                for name, path in directories.archives(release):
                    if directories.about(path)["format"] < positions.ORDER_FORMAT:
                        yield case(name + "-positions", None, positions.begin_in, path)
            yield case(f"{BEFORE_ORDER.version}/positions", BEFORE_ORDER, positions.begin_under_load, BEFORE_ORDER,
                       options.seed)
        case "growth":
            yield case(f"{FIRST.version}/growth", FIRST, growth.run, options.seed)
        case "zones":
            yield case(f"{BEFORE_ZONES.version}/zones", BEFORE_ZONES, zones.run, BEFORE_ZONES, options.seed)
        case "transactions":
            release = BEFORE_TRANSACTIONS
            yield case(f"{release.version}/transactions", release, transactions.run, release)
        case "tags":
            yield case(f"{BEFORE_TAGS.version}/tags", BEFORE_TAGS, tags.run, BEFORE_TAGS)
        case "runs":
            yield case(f"{BEFORE_RUNS.version}/runs", BEFORE_RUNS, runs.run, BEFORE_RUNS)
            yield case("0.4.0/leftovers-downgrade", BY_VERSION["0.4.0"], leftovers.downgrade, BY_VERSION["0.4.0"])
        case "workers":
            yield case(f"{BEFORE_WORKERS.version}/workers", BEFORE_WORKERS, workers.run, BEFORE_WORKERS)
        case "commits":
            yield case(f"{BEFORE_COMMITS.version}/commits", BEFORE_COMMITS, commits.run, BEFORE_COMMITS)
        case "ages":
            for release in BY_VERSION["0.2.0"], BY_VERSION["0.5.0"]:
                yield case(f"{release.version}/ages", release, ages.run, release)
        case "even":
            yield case(f"{BEFORE_EVEN.version}/even", BEFORE_EVEN, even.run, BEFORE_EVEN, options.seed)
        case "splits":
            yield case(f"{BEFORE_SPLITS.version}/splits", BEFORE_SPLITS, splits.run, BEFORE_SPLITS, options.seed)
            release = BY_VERSION["0.6.0"]
            for count in 1, 2, 3:
                yield case(f"0.6.0/splits-midway-{count}", release, splits.midway, count, release, options.seed)
        case "archive":
            yield from (case(f"{each.version}/archive", each, archiving.run, each, options.seed) for each in RELEASES)
        case "misread":
            release = BY_VERSION["0.6.0"]
            for form in misread.CLUSTER_FILES:
                yield case(f"0.6.0/misread-cluster-{form}", release, misread.cluster, form, release, options.seed)
            yield case("0.6.0/misread-shared-comment", release, misread.shared_comment, release, options.seed)
            yield case("0.6.0/misread-only-comment", release, misread.only_comment, release, options.seed)
            for form, files in misread.archive_cases().items():
                yield case(f"0.6.0/misread-key-{form}", release, misread.archive, *files, release)
            yield case("0.6.0/misread-generations", release, misread.generations, release)
            yield case("0.6.0/misread-password", release, misread.password, release)
        case "mixed":
            release = BY_VERSION[options.release]
            for name in options.mixed or mixed.USUAL:
                yield case(f"{release.version}/mixed-{name}", release, mixed.run, name, release, options.seed)


def record_application(source: str, build: str, folder: str) -> None:
    """The conformance suite has the application, and runs it on the Python library in `source`."""
    variables = {"PYTHONPATH": f"{source}/clients/python:{os.environ['PYTHONPATH']}", "SIERRADB_BUILD": build}
    program = os.path.join(HERE, "../libraries/conformance/recorded.py")
    subprocess.run([sys.executable, program, folder], env=os.environ | variables, check=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="tests/upgrade/run", description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"only these: {', '.join(ALL_PARTS)}")
    parser.add_argument("--quick", action="store_true", help="only what needs no build of a released version")
    parser.add_argument("--seed", type=int, default=random.SystemRandom().randrange(2**31))
    parser.add_argument("--build", default=build_dir())
    parser.add_argument("--port", type=int, default=first_port(22000))
    parser.add_argument("--record", metavar="VERSION", help="keep what this build offers and writes as that version's")
    parser.add_argument("--source", default=interface.ROOT, help="with --record: what was built")
    parser.add_argument("--only", default="", metavar="TEXT", help="only the cases whose names have this in them")
    parser.add_argument("--shard", type=shard, default=(1, 1), metavar="I/N", help="the I-th of N equal parts")
    parser.add_argument("--mixed", nargs="+", choices=mixed.NAMES, metavar="SCENARIO",
                        help="only these of tests/cluster, on nodes of two versions")
    parser.add_argument("--release", choices=BY_VERSION, default=NEWEST.version, help="with --mixed: the older one")
    options = parser.parse_args()
    if unknown := set(options.parts) - set(ALL_PARTS):
        parser.error(f"no part {' '.join(unknown)}; there are: {' '.join(ALL_PARTS)}")
    if options.record:
        folder = os.path.join(HERE, options.record)
        os.makedirs(folder, exist_ok=True)
        make_directories.make(options.build, options.port, folder)
        guides.record(options.source, folder)
        record_application(options.source, options.build, folder)
        library_versions.record(options.source, folder)
        return
    if not options.quick:
        print(f"seed {options.seed}", flush=True)
    result = Result()
    parts = ["mixed"] if options.mixed else options.parts or (QUICK_PARTS if options.quick else PARTS)
    chosen = [case for part in parts for case in cases(part, options, result) if options.only in case[0]]
    number, count = options.shard
    for name, release, run in chosen[number - 1::count]:
        if why := release and release.why_not():
            result.skip(name, why)
        else:
            result.case(name, run)
    result.finish()


if __name__ == "__main__":
    main()
