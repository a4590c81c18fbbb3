"""Runs the steps of tests/run side by side, each in a session of its own, with its output in build-logs/STEP.log.

Each step declares its load in CPUs, and starts when the steps that it needs have passed and the sum of the loads leaves
room. Background steps run at a low priority on what is left. A step that has failed only by timeouts is run once more,
alone, after the others."""

import contextlib
import math
import os
import select
import shlex
import shutil
import signal
import subprocess
import threading
import time
from dataclasses import replace

from support import pidfd
from support.timing import GOAL_FACTOR

from . import processes, results
from .step import ASAN, ROOT, SANITIZERS, Load, Step, Test

BACKGROUND_NICE = 10  # against a busy CPU, such a step gets a tenth of it
# A background step may take so many times as long before it counts as hung.
BACKGROUND_PATIENCE = 5
# The long tests wait more than the quick ones, for disks, timeouts and restarts, so a CPU carries more of them.
FULL_LOAD_PER_CPU = 1.5
CLEANUP_S = 30  # for a step after Ctrl-C
TAIL_LINES = 40


class Lanes:
    """Starts each step, in their order, as soon as what it needs has passed and the CPUs can carry it."""

    def __init__(self, steps: list[Step], cpus: int, one_by_one: bool = False, is_full: bool = False) -> None:
        self.steps, self.cpus, self.one_by_one = steps, cpus, one_by_one
        self.capacity = (FULL_LOAD_PER_CPU if is_full else 1) * cpus + Load.WAITING.value
        self.changed = threading.Condition()
        self.sessions: set[int] = set()  # of the steps that run

    def run(self) -> None:
        try:
            retried: set[str] = set()
            self.run_waiting()
            while late := [step for step in self.steps if results.only_timed_out(step) and step.name not in retried]:
                for step in late:
                    retried.add(step.name)
                    self.retry(step)
                self.run_waiting()
            for step in self.steps:
                if step.state == "waiting":
                    step.state, step.problem = "failed", "not run: what it needs has failed"
        finally:
            self.stop()

    def stop(self) -> None:
        """Ends the running steps. They aren't in the terminal's session, so they haven't seen a Ctrl-C."""
        with self.changed:
            processes.end(self.sessions, signal.SIGINT, CLEANUP_S)

    def run_waiting(self) -> None:
        """Starts steps until none runs, and none can begin."""
        with self.changed:
            while True:
                passed = {step.name for step in self.steps if step.state == "passed"}
                for step in self.steps:
                    if step.state == "waiting" and passed.issuperset(step.needs) and self.has_room(step):
                        step.state = "running"
                        threading.Thread(target=self.work, args=[step], daemon=True).start()
                if not any(step.state == "running" for step in self.steps):
                    return
                self.changed.wait()

    def has_room(self, step: Step) -> bool:
        """Tells whether the step may start now. Background steps have no load of their own, and get one CPU each of
        those that are left, but at least one runs. A step with workers waits only for another large one, because small
        ones would take each bit of room until the end."""
        running = [each.load for each in self.steps if each.state == "running"]
        if self.one_by_one or Load.ALONE in [step.load, *running]:
            return not running
        busy = sum(min(load.value, self.cpus) for load in running)
        if step.load is Load.BACKGROUND:
            return running.count(Load.BACKGROUND) + 1 <= max(1.0, self.cpus - busy)
        if step.load is Load.WORKERS and {Load.WORKERS, Load.PARALLEL}.isdisjoint(running):
            return True
        return busy + min(step.load.value, self.cpus) <= self.capacity

    def work(self, step: Step) -> None:
        try:
            self.run_step(step)
        except Exception as error:  # a fault of the runner must be a failure, not a hang
            step.problem = repr(error)
        with self.changed:
            step.state = "failed" if step.failed else "passed"
            self.changed.notify_all()

    def retry(self, step: Step) -> None:
        """What only met a deadline runs once more, alone. If it passes then, it counts as a rerun."""
        late = {test.name: test for test in step.tests if test.outcome == "failed"}
        again = replace(step, name=step.name + "-again", tests=[], problem="", is_late=False)
        is_whole = bool(step.problem) or step.selection is None
        if not is_whole:
            again.command, again.selection = step.command.split(" --shard")[0], list(late)
        self.run_step(again)
        step.seconds, step.cpu_s = step.seconds + again.seconds, step.cpu_s + again.cpu_s
        if again.failed:
            return
        if is_whole:
            step.reruns = list(late.values()) or [Test("failed", step.name, step.problem)]
            step.tests, step.problem = again.tests, ""
        else:
            passed = {test.name: test for test in again.tests if test.outcome == "passed"}
            step.reruns = [test for test in late.values() if test.name in passed]
            step.tests = [passed.get(test.name, test) for test in step.tests]
        step.state = "failed" if step.failed else "passed"

    def run_step(self, step: Step) -> None:
        words = shlex.split(step.command.format(port=step.port)) + (step.selection or [])
        say(f"--- {step.name}: {shlex.join(words)}")
        shutil.rmtree(step.folder, ignore_errors=True)
        os.makedirs(step.folder)
        begin = time.monotonic()
        results.judge(step, self.execute(step, words), under_ci=bool(os.environ.get("CI")))
        step.seconds = time.monotonic() - begin
        tail = results.read(step.log).splitlines() if step.failed else []
        say(f"    {step.name}: {results.counts(step)} in {step.seconds:.0f} s {step.problem}".rstrip(),
            *["    | " + line for line in tail if not line.startswith(("PASSED ", "ok "))][-TAIL_LINES:])

    def execute(self, step: Step, words: list[str]) -> int | None:
        """Runs the step's command. Returns its exit code, or None if it took too long and was killed."""
        in_background = step.load is Load.BACKGROUND
        nice = ["nice", "-n", str(BACKGROUND_NICE)] if in_background else []
        with open(step.log, "wb") as log, self.changed:
            process = subprocess.Popen([*nice, *words], cwd=ROOT, env=environment(step, self.cpus),
                                       stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
            self.sessions.add(process.pid)
        if in_background:
            lower_session(process.pid)
        end = pidfd.of(process.pid)
        in_time = select.select([end], [], [], 60 * step.minutes * (BACKGROUND_PATIENCE if in_background else 1))[0]
        os.close(end)
        if not in_time:
            processes.end([process.pid], signal.SIGKILL)
        with self.changed:
            self.sessions.remove(process.pid)
        _, status, used = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        step.cpu_s = used.ru_utime + used.ru_stime
        return process.returncode if in_time else None


def say(*lines: str) -> None:
    print("".join(line + "\n" for line in lines), end="", flush=True)


def usable_cpus() -> int:
    """A container may see all CPUs of its host, and have a quota of a few."""
    count = len(os.sched_getaffinity(0))
    for paths in ["cpu.max"], ["cpu/cpu.cfs_quota_us", "cpu/cpu.cfs_period_us"]:
        with contextlib.suppress(OSError, ValueError):
            quota, period = map(int, " ".join(results.read("/sys/fs/cgroup/" + path) for path in paths).split())
            if quota > 0:
                count = min(count, math.ceil(quota / period))
    return count


def environment(step: Step, cpus: int) -> dict[str, str]:
    env = dict(os.environ)
    # Container images often set this variable. Each Python process would then compile all its imports again.
    env.pop("PYTHONDONTWRITEBYTECODE", None)
    env["JOBS"] = env["MESON_TESTTHREADS"] = str(cpus if step.load is Load.PARALLEL else 1)
    env["SIERRADB_TEST_LOGS"] = step.folder
    env["SIERRADB_TEST_PORT"] = str(step.port)
    env["COLUMNS"] = "240"  # pytest cuts the reason of a failure at the end of the line
    if step.goal_factor:
        env[GOAL_FACTOR] = str(step.goal_factor)
    if any(map(step.is_named, ("build", "lint", "model"))):
        env["GLIBC_TUNABLES"] = "glibc.malloc.hugetlb=1"  # huge pages: they take up to a tenth less
    if step.build:
        env["SIERRADB_BUILD"] = step.build
        env["CSIM"] = os.path.join(step.build, "tests", "sim", "csim")
    if step.build in (ASAN, SANITIZERS):
        report = os.path.join(step.folder, "sanitizer")
        env["ASAN_OPTIONS"] = f"log_path={report}:detect_leaks=1:abort_on_error=0"
        if step.build == ASAN:  # with the usual 256 MB, page faults take up to a third of a test's time
            env["ASAN_OPTIONS"] += ":quarantine_size_mb=16"
        env["UBSAN_OPTIONS"] = f"log_path={report}:print_stacktrace=1:halt_on_error=1"
    return env


def lower_session(pid: int) -> None:
    """Linux may share CPUs among sessions first (autogroup in sched(7)); `nice` then counts only within one."""
    with contextlib.suppress(OSError), open(f"/proc/{pid}/autogroup", "w", encoding="ascii") as file:
        file.write(str(BACKGROUND_NICE))
