"""Builds and tests a copy of the project in build/mutations, for mutation testing.

All drawn mutations are compiled in, each behind a switch (switch.h), so one build serves them all. Each test runs in a
sandbox with its own file of switches. The build has no sanitizers: what only they would notice counts as survived."""

import glob
import json
import os
import re
import shlex
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

from runner import results, steps
from runner.step import ROOT, Kind
from support.timing import RUN_DEADLINE_S

from .source import Mutation

COPY = Path(ROOT, "build", "mutations")
BUILD = COPY / "build"
# A mutation may loop or allocate without end. Unlike a deadline, these limits don't depend on the machine's load.
LIMITS = "ulimit -t 30 -c 0 -d 6000000"
UNIT_LIMITS = "ulimit -t 5"
# From this address, tests play a client on another machine.
NETWORK = "ip address add 192.0.2.1/32 dev lo; ip route add default dev lo src 192.0.2.1"
# A mutation may also hang a test, once for each step of the search for it.
SHORTER_DEADLINE = b"DEADLINE_S = 120.0", b"DEADLINE_S = 25.0"
# These steps download or build something, or replay inputs for the sanitizers.
LEFT_OUT = "platforms-install", "redis-suite", "clients", "fuzz-replay"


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
        """Updates the copy. Files that are the same keep their time, so that little is compiled again."""
        listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard"]
        for name in {*subprocess.check_output(listing, cwd=ROOT, text=True).splitlines(), ".venv", ".git"}:
            source, target = Path(ROOT, name), COPY / name
            target.parent.mkdir(parents=True, exist_ok=True)
            if source.is_dir() and not target.exists():
                target.symlink_to(source)
            elif source.is_file():
                content = self.mutated(name, source.read_bytes())
                if not target.exists() or target.read_bytes() != content:
                    target.write_bytes(content)
                shutil.copymode(source, target)
        if not (BUILD / "build.ninja").exists():
            subprocess.run(["meson", "setup", BUILD, COPY, "-Doptimization=g", "-Ddebug=false", "-Dtests=enabled",
                            "-Dc_args=-w -pipe"], stdout=subprocess.DEVNULL, check=True)
        ninja("build.ninja")

    def mutated(self, name: str, content: bytes) -> bytes:
        """Returns the file's content for the copy. `switched` is C that behaves as the mutation if its switch is on."""
        if name == "tests/support/timing.py":
            return content.replace(*SHORTER_DEADLINE)
        if not name.endswith(".c"):
            return content
        here = [(each.start, number, each) for number, each in enumerate(self.mutations) if each.path == name]
        if not here:
            return content
        text = content.decode()
        for start, number, each in sorted(here, reverse=True):
            text = text[:start] + each.switched(number) + text[start + len(each.old):]
        return f'#include "tests/mutations/switch.h"\n#line 1\n{text}'.encode()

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
            with subprocess.Popen(words, cwd=COPY, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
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


def ninja(*targets: str) -> None:
    done = subprocess.run(["ninja", "--quiet", "-k0", *targets], cwd=BUILD, stdout=subprocess.PIPE, text=True,
                          check=False)
    if done.returncode != 0:
        raise SystemExit(done.stdout)


def build(tests: list[Test]) -> None:
    """Builds only the programs that these tests need, because the build's check of the cores would refuse the
    switches."""
    targets = [f"tests/{test.name}" for test in tests if test.name.startswith("unit/")]
    if any(test.name.startswith("sim") for test in tests):
        targets += [f"tests/sim/{name}" for name in ("csim", "nodes-sim", "archive-sim")]
    if not all(test.name.startswith(("unit/", "sim")) for test in tests):
        targets += [os.path.relpath(path, BUILD) for path in introspect("installed") if path.startswith(f"{BUILD}/")]
        targets.append("tests/crash/fault.so")
    ninja(*targets)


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
        elif step.build and step.kind is not Kind.CHECK and step.name not in ("unit", *LEFT_OUT):
            tests.append(Test(step.name, command + " -x" * (step.name == "adapter")))
    return tests
