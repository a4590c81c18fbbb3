"""Builds and tests a copy of the project in build/mutations, for mutation testing.

All drawn mutations are compiled in, each behind a switch (switch.h), so one build serves them all. Each test runs in a
sandbox with its own file of switches. The build has no sanitizers: what only they would notice counts as survived."""

import glob
import json
import os
import re
import shlex
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

from runner import results, steps
from runner.step import ROOT, Kind
from support.source_copy import SourceCopy
from support.timing import RUN_DEADLINE_S

from .source import Mutation

COPY = SourceCopy("mutations", "tests/mutations/switch.h", optimization="g")
BUILD = COPY.build
# A mutation may loop or allocate without end. Unlike a deadline, these limits don't depend on the machine's load.
LIMITS = "ulimit -t 30 -c 0 -d 6000000"
UNIT_LIMITS = "ulimit -t 5"
# From this address, tests play a client on another machine.
NETWORK = "ip address add 192.0.2.1/32 dev lo; ip route add default dev lo src 192.0.2.1"
# A mutation may also hang a test, once for each step of the search for it.
SHORTER_DEADLINE = "DEADLINE_S = 120.0", "DEADLINE_S = 25.0"
# These steps download or build something, or replay inputs for the sanitizers.
LEFT_OUT = "platforms-install", "redis-suite", "clients", "collisions", "fuzz-replay"


class Test(NamedTuple):
    name: str
    command: str


class Result(NamedTuple):
    failure: str  # empty if it passed
    reached: set[Mutation]


class Tree:
    def __init__(self, mutations: list[Mutation]) -> None:
        self.mutations = mutations

    def copy(self) -> None:
        """Updates the copy. `switched` is C that behaves as the mutation if its switch is on."""
        timing = "tests/support/timing.py"
        texts = {path: Path(ROOT, path).read_text(encoding="utf-8")
                 for path in {timing, *(each.path for each in self.mutations)}}
        texts[timing] = texts[timing].replace(*SHORTER_DEADLINE)
        for start, number in sorted(((each.start, number) for number, each in enumerate(self.mutations)), reverse=True):
            each = self.mutations[number]
            text = texts[each.path]
            texts[each.path] = text[:start] + each.switched(number) + text[start + len(each.old):]
        COPY.update(texts)

    def run(self, test: Test, on: set[Mutation]) -> Result:
        """Runs a test up to its first failure. It has its own network, processes and /tmp, and can write nowhere
        else."""
        with tempfile.NamedTemporaryFile(buffering=0) as switches:
            switches.write(b"".join(bytes([each in on, False]) for each in self.mutations))
            env = os.environ | {"SIERRADB_BUILD": str(BUILD), "CSIM": str(BUILD / "tests/sim/csim"), "JOBS": "1",
                                "TMPDIR": "/tmp", "PYTHONUNBUFFERED": "1", "COLUMNS": "240"}
            env.pop("SIERRADB_TEST_LOGS", None)  # the runner's folder for the nodes' logs is read-only in there
            words = ["timeout", str(RUN_DEADLINE_S), "bwrap", "--ro-bind", "/", "/", "--dev", "/dev", "--proc", "/proc",
                     "--perms", "1777", "--tmpfs", "/tmp", "--tmpfs", "/run", "--ro-bind", ROOT, ROOT,
                     "--bind", switches.name, "/run/mutations", "--unshare-net", "--unshare-pid", "--die-with-parent",
                     "bash", "-c", f"{NETWORK}; {LIMITS}; {test.command}"]
            with subprocess.Popen(words, cwd=COPY.folder, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                                  stderr=subprocess.STDOUT, text=True, errors="replace") as process:
                failure = first_failure(process)
            reached = Path(switches.name).read_bytes()[1::2]
        return Result(failure, {each for each, is_reached in zip(self.mutations, reached) if is_reached})


def first_failure(process: subprocess.Popen) -> str:
    line = ""
    for line in process.stdout:
        for test in results.tests_in(line):
            if test.outcome != "passed":
                process.terminate()
                return f"{test.name}: {test.why}"
    return f"exit code {process.returncode}: {line.strip()}" if process.wait() != 0 else ""


def build(tests: list[Test]) -> None:
    """Builds only the programs that these tests need, because the build's check of the cores would refuse the
    switches."""
    targets = [f"tests/{test.name}" for test in tests if test.name.startswith("unit/")]
    if any(test.name.startswith("sim") for test in tests):
        targets += [f"tests/sim/{name}" for name in ("csim", "nodes-sim", "archive-sim")]
    if not all(test.name.startswith(("unit/", "sim")) for test in tests):
        targets += [os.path.relpath(path, BUILD) for path in introspect("installed") if path.startswith(f"{BUILD}/")]
        targets.append("tests/crash/fault.so")
    COPY.compile(*targets)


def introspect(what: str) -> list | dict:
    return json.loads((BUILD / f"meson-info/intro-{what}.json").read_text(encoding="utf-8"))


def quick_tests() -> list[Test]:
    """Returns the tests of the short run in small parts, with the parts first that fail soonest."""
    programs = [test["cmd"][0] for test in introspect("tests") if "sierradb:unit" in test["suite"]]
    variables = "SIERRADB_TEST_QUICK=1 CK_TAP_LOG_FILE_NAME=- CK_TIMEOUT_MULTIPLIER=30"
    tests = [Test(f"unit/{os.path.basename(program)}",
                  f"{UNIT_LIMITS}; {variables} {shlex.quote(program)}") for program in programs]
    for step in sorted(steps.short(), key=lambda step: not step.is_named("sim")):
        command = " ".join([step.command.format(port=18000), *(step.selection or [])])
        if step.name == "wire":
            files = sorted(glob.glob("tests/wire/**/test_*.py", root_dir=ROOT, recursive=True))
            command = re.sub(r"-n \d+", "-n 0 -x", command)
            # pytest's 5: the file has only slow tests
            tests += [Test(f"wire/{Path(file).stem}", f"{command} {file} || test $? = 5") for file in files]
        elif step.build and step.kind is not Kind.CHECK and not any(map(step.is_named, ("unit", *LEFT_OUT))):
            tests.append(Test(step.name, command + " -x" * (step.name == "adapter")))
    return tests
