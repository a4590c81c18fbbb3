"""Judges each step of tests/run by its log and its exit code, and prints the table at the end. A step also fails for a
sanitizer's report, or if it should have tests and ran none.

A test is counted where a line names it: `PASSED name`, `FAILED name - why` and `SKIPPED name - why`, as pytest and
support/report.py print them, or `ok 1 - name`, as Check does."""

import os
import re

from .step import LOGS, Kind, Step, Test

OUTCOMES = {"PASSED": "passed", "FAILED": "failed", "ERROR": "failed", "SKIPPED": "skipped"}
NAMED = re.compile(rf"^({'|'.join(OUTCOMES)}) (.+?)(?: - (.*))?$")
TAP = re.compile(r"^(ok|not ok) \d+ - (?:\.\./)*(\S+): (.*)$")
SANITIZER_REPORT = re.compile(r"ERROR: (Address|Leak)Sanitizer|SUMMARY: \w+Sanitizer|: runtime error: ")
# The words of Python, Check, Meson, Tcl, client libraries, the tests' own deadlines, and a node whose request expires.
TIMED_OUT = re.compile(r"Timeout(Error|Expired)|Test timeout expired|\bTIMEOUT\b|Timeout waiting|[Tt]imed out"
                       r"|not (ended )?within \d|partition unavailable")
LAST_LINES = 5
# What the short run may take on a 2.0 GHz Xeon, with its installation.
SHORT_CPU_S_MAX = 900


def read(path: str) -> str:
    with open(path, encoding="utf-8", errors="replace") as file:
        return file.read()


def tests_in(log: str) -> list[Test]:
    tests = []
    for line in log.splitlines():
        if named := NAMED.match(line):
            tests.append(Test(OUTCOMES[named[1]], named[2], named[3] or ""))
        elif tap := TAP.match(line):
            tests.append(Test("passed", tap[2]) if tap[1] == "ok" else Test("failed", tap[2], tap[3]))
    return tests


def sanitizer_reports(step: Step) -> int:
    paths = [step.log, *(os.path.join(folder, name) for folder, _, names in os.walk(step.folder) for name in names)]
    return sum(bool(SANITIZER_REPORT.search(read(path))) for path in paths)


def judge(step: Step, code: int | None, under_ci: bool) -> None:
    """Fills in the step's tests and its problem. `code` is the command's exit code, or None if it was killed."""
    log = read(step.log)
    step.tests = [] if step.kind is Kind.CHECK else tests_in(log)
    if under_ci:
        step.tests = [Test("failed", test.name, f"under CI every test must run: {test.why}")
                      if test.outcome == "skipped" else test for test in step.tests]
    if reports := sanitizer_reports(step):
        step.problem = f"{reports} sanitizer reports"
    elif code is None:
        step.problem, step.is_late = "killed, as it didn't end in time", True
    elif code != 0 and not step.count("failed"):
        step.problem = f"exit code {code}"
        step.is_late = any(map(TIMED_OUT.search, log.splitlines()[-LAST_LINES:]))
    elif step.kind is not Kind.CHECK and not step.tests:
        step.problem = "ran no test"


def only_timed_out(step: Step) -> bool:
    """Tells whether the step, or some of its tests, met a deadline, and nothing else was wrong."""
    failed = [test for test in step.tests if test.outcome == "failed"]
    return bool(step.is_late if step.problem else failed) and all(TIMED_OUT.search(test.why) for test in failed)


def fail_reruns(step: Step) -> None:
    """Lets the first result of each rerun test count: a hang that doesn't repeat is still a hang."""
    names = {test.name for test in step.reruns}
    step.tests = [test for test in step.tests if test.name not in names] + step.reruns


def counts(step: Step) -> str:
    if step.kind is Kind.CHECK:
        return "failed" if step.failed else "passed"
    numbers = [f"{count} {outcome}" for outcome in ("failed", "skipped") if (count := step.count(outcome))]
    return ", ".join([f"{step.passed} {step.kind.value} passed", *numbers])


def summarise(steps: list[Step], seconds: float, is_short: bool, file_name: str) -> bool:
    """Prints the table, and writes the name of each test into a file. True: nothing has failed. Only the short run
    forgives a rerun."""
    if not is_short:
        for step in steps:
            fail_reruns(step)
    with open(os.path.join(LOGS, file_name), "w", encoding="utf-8") as file:
        file.writelines(f"{test.outcome}\t{step.name}\t{test.name}\n" for step in steps for test in step.tests)
    print(f"\n{'step':24} {'seconds':>7} {'CPU':>6}  result")
    for step in steps:
        print(f"{step.name:24} {step.seconds:7.0f} {step.cpu_s:6.0f}  {counts(step)}"
              + (f": {step.problem}" if step.problem else "") + (" (rerun after a timeout)" * bool(step.reruns)))
    cpu_s = sum(step.cpu_s for step in steps)
    print(f"{'all':24} {seconds:7.0f} {cpu_s:6.0f}\n")
    if is_short and cpu_s > SHORT_CPU_S_MAX:
        print(f"note: the short run should take at most {SHORT_CPU_S_MAX} s of CPU; see tests/README.md")
    for step in steps:
        for test in step.tests:
            if test.outcome != "passed":
                print(f"{test.outcome}: {step.name}: {test.name}: {test.why}")
        for test in step.reruns:
            print(f"rerun: {step.name}: {test.name}: {test.why}")
    kinds = [f"{sum(step.passed for step in steps if step.kind is kind)} {kind.value}"
             for kind in Kind if kind is not Kind.CHECK]
    print(f"{', '.join(kinds)} in {seconds / 60:.1f} minutes; names and logs are in {os.path.basename(LOGS)}")
    passed, failed = sum(step.passed for step in steps), sum(step.failed for step in steps)
    skipped = sum(step.count("skipped") for step in steps)
    closing = f"{passed} passed, {failed} failed" + (f", {skipped} skipped" if skipped else "")
    print(closing, flush=True)  # programs look for exactly this line
    if reruns := sum(len(step.reruns) for step in steps):
        print(f"{closing}, {reruns} rerun after a timeout", flush=True)
    return failed == 0
