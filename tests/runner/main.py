"""Installs what is missing, builds, and runs the tests. CONTRIBUTING.md says what to run when."""

import argparse
import os
import shlex
import signal
import sys
import time

import support  # noqa: F401 (it gives all steps a short TMPDIR)

from . import changes, jobs, results, steps
from .lanes import Lanes, usable_cpus
from .step import LOGS, Step

# Steps run side by side, each with ports of its own. Several runs on one machine need another first port each.
PORT_FIRST = int(os.environ.get("SIERRADB_TEST_PORT", "18000"))
# Beside other steps a test may miss a goal, but not by this factor.
HANG_FACTOR = 5
JOB_MINUTES_MAX = 45


def parser() -> argparse.ArgumentParser:
    made = argparse.ArgumentParser(prog="tests/run", description=__doc__)
    modes = made.add_mutually_exclusive_group()
    modes.add_argument("--full", action="store_true", help="the tests that decide a release, with fixed seeds")
    modes.add_argument("--soak", action="store_true", help="the nightly tests: new seeds, and all that --full omits")
    modes.add_argument("--goals", action="store_true", help=argparse.SUPPRESS)  # tests/bench/goals
    modes.add_argument("--libraries", action="store_true", help=argparse.SUPPRESS)  # tests/libraries/run
    made.add_argument("--job", action="append", choices=jobs.JOBS, metavar="JOB",
                      help=f"a part of --full or --soak; may be repeated: {', '.join(jobs.JOBS)}")
    made.add_argument("--changed", nargs="?", const="HEAD", metavar="REV",
                      help="only the steps that the changes since REV touch, committed or not (default: HEAD)")
    made.add_argument("--only", action="append", metavar="STEP",
                      help="this step, or all whose names begin with STEP-; may be repeated")
    made.add_argument("--list", action="store_true", help="show the steps instead of running them")
    made.add_argument("--lanes", type=int, default=0, metavar="N",
                      help="as many steps at a time as N CPUs can carry; 1: one step at a time (default: all CPUs)")
    return made


def choose(every: list[Step], options: argparse.Namespace) -> list[Step]:
    """Returns the steps that the options name, with those that they need."""
    wanted = [step for step in every if not step.is_named("install") and not step.is_named("build")]
    paths = changed_paths(options.changed) if options.changed else []
    if options.only:
        if unknown := [name for name in options.only if not any(step.is_named(name) for step in every)]:
            sys.exit(f"no step {unknown[0]}; there are: {' '.join(step.name for step in every)}"
                     + ("" if options.full else "\ntests/run --full --list and --soak --list show more"))
        wanted = [step for step in every if any(map(step.is_named, options.only))]
    if options.job:
        wanted = [step for step in wanted if step.job in options.job]
        if not wanted:
            sys.exit(f"the job {options.job[0]} has no step {options.only[0]}; add --list, and leave out --only")
    elif options.full:
        names = jobs.SOAK if options.soak else jobs.FULL
        if any(path.startswith("tests/model/") for path in paths):
            names = [*names, "protocols"]
        # A step that only the other mode has can still be run by its name.
        wanted = [step for step in wanted if step.job in ("", *names) or step.name in (options.only or ())] or wanted
    if paths:
        wanted = changes.narrow(wanted, paths)
    names = {step.name for step in wanted}
    while missing := {need for step in every if step.name in names for need in step.needs} - names:
        names |= missing
    return [step for step in every if step.name in names]


def changed_paths(revision: str) -> list[str]:
    try:
        paths = changes.changed_since(revision)
    except changes.NoRevision as error:
        sys.exit(f"--changed {revision}: {error}")
    if not paths:
        sys.exit(f"nothing has changed since {revision}: name an older revision, such as --changed HEAD~1")
    return paths


def main() -> int:
    options = parser().parse_args()
    options.soak |= bool(options.job) and not options.full and set(options.job).isdisjoint(jobs.FULL)
    options.full |= bool(options.job) or options.soak  # both modes judge their steps alike
    every = steps.goals() if options.goals else jobs.every(options.soak) if options.full else \
        steps.libraries() if options.libraries else steps.short()
    port = PORT_FIRST
    for step in every:
        step.port, port = port, port + step.ports
        step.goal_factor = step.goal_factor or (1 if options.goals else HANG_FACTOR if options.full else None)
    chosen = choose(every, options)
    if options.list:
        for step in chosen:
            job = f"{step.job:11} " if options.full else ""
            command = f"{step.command.format(port=step.port)} {shlex.join(step.selection or [])}"
            print(f"{step.name:24} {job}{command}".rstrip())
        return 0
    if options.goals:
        options.lanes = 1
    os.makedirs(LOGS, exist_ok=True)
    # A shell starts background commands with SIGINT ignored. The steps would inherit that, and outlive the run.
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, signal.default_int_handler)
    begin = time.monotonic()
    try:
        Lanes(chosen, options.lanes if options.lanes > 1 else usable_cpus(), options.lanes == 1, options.full).run()
    except KeyboardInterrupt:
        return 130
    if options.job and time.monotonic() - begin > 60 * JOB_MINUTES_MAX * len(options.job):
        print(f"note: a job should take at most {JOB_MINUTES_MAX} minutes; see tests/README.md")
    is_short, names = not (options.full or options.goals), "libraries.txt" if options.libraries else "tests.txt"
    return 0 if results.summarise(chosen, time.monotonic() - begin, is_short, names) else 1


if __name__ == "__main__":
    sys.exit(main())
