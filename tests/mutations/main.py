"""Draws one-line mutations of the product's C code, and finds out which of them the quick tests catch. All are compiled
into one build, each behind a switch. The run fails if the tests catch under 90%, not counting the survivors that
equivalent.txt lists as harmless.

Each test runs with all mutations on that haven't been caught. If it fails, those that it has reached are tried in
halves. A mutation is caught only if a test fails with it alone, and passes without any."""

import argparse
import collections
import fnmatch
import glob
import itertools
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from runner.lanes import say, usable_cpus
from runner.step import ROOT

from . import tree
from .source import Mutation, digest, mutations_of, one_line

CAUGHT_SHARE_MIN = 0.9
# Each subject gets the same share of a draw.
SUBJECTS = {
    "durability": {"bucketd/core": "log/* raft/* events/commit", "bucketd": "flusher"},
    "deletion": {"bucketd/core": "deletion/* deleting write/deletes write/erase_ids write/expiry write/max_age"
                                 " write/retention events/trims events/ack_floor repair/reclaim*"
                                 " repair/segment_compaction repair/corrupt_compaction runs/erase"},
    "guards": {"bucketd/core": "write/checks write/conditions write/duplicates write/guards events/versions"
                               " transactions/* holds/holds", "netd/commands": "commit/* exec/*"},
    "permissions": {"netd": "users/* commands/rights commands/needs clients/login clients/accounts"},
    "archive": {"archived": "core/* object/*"},
}


def parser() -> argparse.ArgumentParser:
    made = argparse.ArgumentParser(prog="tests/mutations/run", description=__doc__)
    made.add_argument("--seed", type=int, default=1)
    made.add_argument("--count", type=int, default=100, metavar="N")
    made.add_argument("--files", nargs="+", metavar="FILE", help="draw from these C files, named from the root")
    made.add_argument("--id", nargs="+", default=[], help="these mutations instead of a draw")
    made.add_argument("--tests", nargs="+", default=["*"], metavar="PATTERN", help="such as 'unit/wal_*' 'sim*'")
    made.add_argument("--list", action="store_true", help="show the mutations instead of trying them")
    made.add_argument("--unreached", action="store_true", help="only show all statements that no test executes")
    made.add_argument("--lanes", type=int, default=2 * usable_cpus(), metavar="N", help="tests at a time")
    return made


def mutations_in(patterns: list[str]) -> list[Mutation]:
    found = []
    for pattern in patterns:
        for path in glob.glob(pattern, root_dir=ROOT) or sys.exit(f"no file matches {pattern}"):
            found += mutations_of(path, Path(ROOT, path).read_text(encoding="utf-8"))
    return found


def shuffled(mutations: list[Mutation], seed: int) -> list[Mutation]:
    """Returns one mutation of each statement, sorted by hashes, so a seed draws nearly the same after the code
    changes."""
    by_statement = {each.statement: each for each in sorted(mutations, key=lambda each: digest(seed, each.id))}
    return sorted(by_statement.values(), key=lambda each: digest(seed, each.statement))


def draw(options: argparse.Namespace) -> list[Mutation]:
    subjects = [mutations_in(options.files)] if options.files else [
        mutations_in([f"{folder}/{name}.c" for folder, names in subject.items() for name in names.split()])
        for subject in SUBJECTS.values()]
    if options.unreached:
        return shuffled(list(itertools.chain(*subjects)), options.seed)
    if not options.id:
        in_turn = itertools.chain(*zip(*(shuffled(subject, options.seed) for subject in subjects)))
        return list(in_turn)[:options.count]
    named = shuffled([each for subject in subjects for each in subject if each.id in options.id], options.seed)
    if missing := set(options.id) - {each.id for each in named}:
        sys.exit(f"no mutation {' '.join(sorted(missing))}: its statement has changed, or has another one in this run")
    return named


class Trial:
    def __init__(self, copy: tree.Tree) -> None:
        self.copy = copy
        self.alive = set(copy.mutations)
        self.reached_by: dict[Mutation, list[str]] = collections.defaultdict(list)
        self.broken: list[str] = []

    def run(self, test: tree.Test) -> None:
        result = self.copy.run(test, set(self.alive))
        if result.failure:
            result = self.copy.run(test, set())
            if result.failure:
                self.broken.append(test.name)
                say(f"{test.name} fails without a mutation: {result.failure}")
                return
            self.halve(test, sorted(result.reached & self.alive))
        for each in result.reached:
            self.reached_by[each].append(test.name)

    def halve(self, test: tree.Test, suspects: list[Mutation]) -> None:
        for half in suspects[:len(suspects) // 2], suspects[len(suspects) // 2:]:
            on = self.alive.intersection(half)
            while on and (result := self.copy.run(test, on)).failure:
                if len(on) == 1:
                    self.catch(on.pop(), test, result.failure)
                    break
                # Only what ran before the failure can have caused it.
                early = on & result.reached or on
                self.halve(test, sorted(early))
                on = (on - early) & self.alive

    def catch(self, mutation: Mutation, test: tree.Test, failure: str) -> None:
        if mutation in self.alive:
            self.alive.discard(mutation)
            say(f"caught {mutation.id} {mutation.path}:{mutation.line} by {test.name}: {failure}"[:240])


def report(trial: Trial) -> bool:
    lines = Path(__file__).with_name("equivalent.txt").read_text(encoding="utf-8").splitlines()
    equivalent = {line.split()[0] for line in lines if line.strip()}
    survivors = [each for each in trial.alive if each.id not in equivalent]
    for each in sorted(survivors, key=place):
        say(f"survived {each}", f"    reached by: {' '.join(trial.reached_by[each][:6]) or 'no test'}")
    caught = len(trial.copy.mutations) - len(trial.alive)
    share = caught / (caught + len(survivors)) if survivors else 1
    say(f"{caught} caught, {len(survivors)} survived, {len(trial.alive) - len(survivors)} change nothing: {share:.0%}")
    if trial.broken:
        say(f"without {' '.join(trial.broken)}, which fail by themselves")
    return share >= CAUGHT_SHARE_MIN and not trial.broken


def report_unreached(mutations: list[Mutation], results: dict[tree.Test, tree.Result]) -> bool:
    unreached = set(mutations).difference(*(result.reached for result in results.values()))
    say(*(f"{each.path}:{each.line}: {one_line(each.old)}"[:160] for each in sorted(unreached, key=place)))
    failures = [f"{test.name} fails: {result.failure}" for test, result in results.items() if result.failure]
    say(*failures, f"no test executes {len(unreached)} of {len(mutations)} statements")
    return not failures


def place(mutation: Mutation) -> tuple[str, int]:
    return mutation.path, mutation.line


def main() -> int:
    options = parser().parse_args()
    copy = tree.Tree(draw(options) or sys.exit("nothing to mutate"))
    if options.list:
        say(*map(str, copy.mutations))
        return 0
    copy.copy()
    every = tree.quick_tests()
    tests = [test for test in every if any(fnmatch.fnmatch(test.name, pattern) for pattern in options.tests)]
    tree.build(tests or sys.exit(f"no test matches; there are: {' '.join(test.name for test in every)}"))
    trial = Trial(copy)
    with ThreadPoolExecutor(options.lanes) as pool:
        if options.unreached:
            results = pool.map(lambda test: copy.run(test, set()), tests)
            return 0 if report_unreached(copy.mutations, dict(zip(tests, results))) else 1
        list(pool.map(lambda test: trial.alive and trial.run(test), tests))
    return 0 if report(trial) else 1


if __name__ == "__main__":
    sys.exit(main())
