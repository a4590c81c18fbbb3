"""The steps of tests/run: what each runs, in which lane, and how its own closing line is counted.

Every step's output goes to build-logs/STEP.log. A step's counts come from the last line of its own that
has them; a step that ends badly without saying how many failed counts as one failure more, and so does
one that ends well without having counted anything.

Tests of real processes wait about half of their time, but need a processor at once when they want one. So
only two of them run at a time, and a third if it mostly waits. Steps that only compute run in lanes of their
own, in the background: they get what the others leave.
"""

import argparse
import contextlib
import glob
import os
import re
import select
import shlex
import shutil
import subprocess
import sys
import threading
import time

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
LOGS = os.path.join(ROOT, "build-logs")
RELEASE = os.path.join(ROOT, "build")
ASAN = os.path.join(ROOT, "build", "asan")
PYTHON = sys.executable

# Steps run beside each other: each has ports of its own. Several runs on one machine need another first port each.
PORT_FIRST = int(os.environ.get("SIERRADB_TEST_PORT", "18000"))
PORTS_PER_STEP = 100

SANITIZER_REPORT = re.compile(
    rb"ERROR: (Address|Leak)Sanitizer|SUMMARY: \w+Sanitizer|: runtime error: ")


# Against a busy processor, a step in the background gets a tenth of it.
BACKGROUND_NICE = 10


class Step:
    """needs: steps that must have passed. background: it passes however slowly it runs.
    light: it waits most of its time.
    minutes: then it counts as hung; several times what a slow machine needs."""

    def __init__(self, name, command, build=None, needs=(), background=False, light=False, minutes=20):
        self.name, self.command, self.build = name, command, build
        self.needs, self.background, self.light = needs, background, light
        self.minutes = 3 * minutes if background else minutes
        self.port = 0
        self.state = "waiting"
        self.passed = self.failed = self.skipped = 0
        self.seconds = self.processor_s = 0.0
        self.note = ""

    @property
    def log(self):
        return os.path.join(LOGS, self.name + ".log")

    @property
    def folder(self):
        return os.path.join(LOGS, self.name)


def steps(full):
    """In each kind of lane: first what others need, then the longest, so that the lanes end together."""
    asan, release, tsan = ["build-asan"], ["build-release"], ["build-tsan"]
    pytest = f"{PYTHON} -m pytest -q --color=no -p no:cacheprovider --tb=short --durations=15"
    units = "--no-rebuild --suite unit --print-errorlogs --timeout-multiplier 4"

    def either(usual, longer):
        return longer if full else usual

    # Unit and wire tests run with sanitizers. Only those that ask more of the release build run with it, too.
    wire_asan = either("-m 'not optimised_is_enough'", "")
    wire_again = either("-m builds_differ", "")
    units_again = either(" ".join(units_whose_builds_differ()), "")
    fuzz = "tests/fuzz/run " + either("--unoptimised --seconds 10 --seed 1", "--seconds 30")
    return [
        Step("build-asan", "tests/build asan"),
        Step("build-release", f"tests/build release {units_again or '--all'}"),
        Step("wire-asan", f"{pytest} {wire_asan} tests/wire", ASAN, asan, minutes=60),
        Step("cluster", "tests/cluster/run --quick --port {port}", RELEASE, release, minutes=30),
        Step("wire-release", f"{pytest} {wire_again} tests/wire", RELEASE, release, minutes=45),
        Step("unit-asan", f"meson test -C build/asan {units}", ASAN, asan, minutes=30),
        Step("upgrade", "tests/upgrade/run", RELEASE, release),
        Step("fuzz", fuzz, None, ["build-fuzz"]),
        Step("crash", f"tests/crash/run --cycles {either(100, 200)} --port {{port}}", RELEASE, release),
        Step("cluster-backup", "tests/cluster/run --quick scrubbed backups --port {port}", RELEASE, release),
        Step("example-release", "tests/example --kill " + either("--fraction 0.05", "--full"), RELEASE, release),
        Step("crash-restart", "tests/crash/restart --port {port}", RELEASE, release),
        Step("unit-release", f"meson test -C build {units} {units_again}", RELEASE, release),
        Step("example-asan", "tests/example --fraction 0.02", ASAN, asan),
        Step("link-tsan", "build/tsan/tests/unit/link", None, tsan),
        Step("shelf-tsan", "build/tsan/tests/unit/shelf", None, tsan),
        Step("senders-tsan", "build/tsan/tests/unit/senders", None, tsan),
        Step("crash-netds", "tests/crash/netds restart --port {port}", RELEASE, release),
        Step("threads-tsan", "build/tsan/tests/unit/threads_test", None, tsan),
        Step("instructions", "tests/bench/instructions", RELEASE, release),
        Step("symbols", "tests/symbols", RELEASE, release),
    ] + either([], [
        Step("wire-senders", f"{PYTHON} -m tests.support.processors 4 {pytest} tests/wire", RELEASE, release,
             minutes=45),
    ]) + [
        Step("tidy", f"{PYTHON} tests/tidy.py", light=True),
        Step("docs", f"{PYTHON} tests/doc_tables.py", light=True),
        Step("web", "tests/web/run", RELEASE, release, light=True),
        Step("clients", "tests/clients/run", RELEASE, release, light=True),
        Step("crash-syscalls", "tests/crash/syscalls --port {port}", RELEASE, release, light=True),
        Step("crash-supervisor", "tests/crash/supervisor --port {port}", RELEASE, release, light=True),
        Step("redis-suite", "tests/redis/run", RELEASE, release, light=True),
        Step("crash-disk-full", "tests/crash/disk_full --port {port}", RELEASE, release, light=True),
        Step("crash-backup", "tests/crash/backup --points 20 --port {port}", RELEASE, release, light=True),
        Step("crash-erasing", f"tests/crash/erasing --kills {either(15, 200)} --port {{port}}", RELEASE, release,
             light=True),
        Step("measuring", "tests/bench/measuring", RELEASE, release, light=True),
    ] + [
        Step("platforms", "tests/platforms/run " + either("debian13", "clang debian13"), background=True),
        Step("build-tsan", "tests/build tsan", background=True),
        Step("build-fuzz", f"{fuzz} --build-only", background=True),
        Step("sim-plants", "tests/sim/run --self-test", RELEASE, release, background=True),
        Step("model", "tests/model/run", background=True),
        Step("lint", "tests/lint " + either("", "--full"), background=True),
        Step("sim", f"tests/sim/run --seeds {either(250, 500)} --corpus", RELEASE, release, background=True),
        Step("sim-asan", f"tests/sim/run --seeds {either(20, 30)}", ASAN, asan, background=True),
        Step("sim-determinism", "tests/sim/run --seeds 50 --check-determinism", RELEASE, release, background=True),
        Step("sim-scale", "tests/sim/scale --nodes 10 --seconds 5 --rate 500 --kills 5", RELEASE, release,
             background=True),
    ] + either([], [
        Step("model-large", "tests/model/run --only all-crash", background=True),
    ])


def units_whose_builds_differ():
    """The unit tests that count memory, or that ask whether they have a sanitizer."""
    sources = glob.glob(os.path.join(ROOT, "tests", "unit", "*", "*_test.c"))
    return sorted(os.path.basename(path).removesuffix("_test.c") for path in sources
                  if re.search(rb"mallinfo2|test_memory_bytes|__SANITIZE_ADDRESS__", read(path)))


def read(path):
    try:
        with open(path, "rb") as file:
            return file.read()
    except FileNotFoundError:
        return b""


def count(text):
    """(passed, failed, skipped) from a closing line, the last that is one; None where there is none."""
    found = None
    for line in text.decode("utf-8", "replace").splitlines():
        plain = re.match(r"^(?:\w+: )?(\d+) passed, (\d+) failed(?:, (\d+) skipped)?\.?$", line.strip())
        if plain:
            found = (int(plain[1]), int(plain[2]), int(plain[3] or 0))
        elif check := re.match(r"^\d+%: Checks: (\d+), Failures: (\d+), Errors: (\d+)$", line):
            bad = int(check[2]) + int(check[3])
            found = (int(check[1]) - bad, bad, 0)
        elif re.search(r"\b\d+ (passed|failed|errors?|skipped)\b.* in [\d.]+s", line):
            numbers = dict((word.rstrip("s") if word.startswith("error") else word, int(number))
                           for number, word in re.findall(r"(\d+) (passed|failed|errors?|skipped)", line))
            found = (numbers.get("passed", 0), numbers.get("failed", 0) + numbers.get("error", 0),
                     numbers.get("skipped", 0))
    return count_meson(text) or found


def count_meson(text):
    words = dict((name.decode(), int(number)) for name, number in re.findall(
        rb"(?m)^(Ok|Expected Fail|Fail|Unexpected Pass|Skipped|Timeout):\s+(\d+)\s*$", text))
    if not words:
        return None
    return (words.get("Ok", 0) + words.get("Expected Fail", 0),
            words.get("Fail", 0) + words.get("Unexpected Pass", 0) + words.get("Timeout", 0),
            words.get("Skipped", 0))


def environment(step):
    env = dict(os.environ)
    env["SIERRADB_TEST_LOGS"] = step.folder
    env["SIERRADB_TEST_PORT"] = str(step.port)
    env["CK_TIMEOUT_MULTIPLIER"] = "10"  # Check ends a unit test after 4 s, which a busy machine may need
    if step.name in ("lint", "model"):
        env["GLIBC_TUNABLES"] = "glibc.malloc.hugetlb=1"  # huge pages: they take a tenth less
    if step.build:
        env["SIERRADB_BUILD"] = step.build
        env["CSIM"] = os.path.join(step.build, "tests", "sim", "csim")
    if step.build == ASAN:
        report = os.path.join(step.folder, "sanitizer")
        env["ASAN_OPTIONS"] = f"log_path={report}:detect_leaks=1:abort_on_error=0"
        env["UBSAN_OPTIONS"] = f"log_path={report}:print_stacktrace=1:halt_on_error=1"
    return env


def execute(step):
    """Runs the step's command; returns its exit code, or None where it took too long."""
    words = shlex.split(step.command.format(port=step.port))
    if step.background:
        words = ["nice", "-n", str(BACKGROUND_NICE), *words]
    with open(step.log, "wb") as log:
        try:
            process = subprocess.Popen(words, cwd=ROOT, env=environment(step), stdin=subprocess.DEVNULL,
                                       stdout=log, stderr=log, start_new_session=True)
        except OSError as error:
            log.write(f"cannot run {step.command}: {error.strerror}\n".encode())
            return 127
        if step.background:
            lower_session(process.pid)
        end = os.pidfd_open(process.pid)
        in_time = select.select([end], [], [], step.minutes * 60)[0]
        os.close(end)
        if not in_time:
            os.killpg(process.pid, 9)
            log.write(b"\nkilled: took too long\n")
        _, status, used = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        step.processor_s = used.ru_utime + used.ru_stime
        return process.returncode if in_time else None


def lower_session(pid):
    """Linux may share processors among sessions first (autogroup in sched(7)); `nice` then counts only within one."""
    with contextlib.suppress(OSError), open(f"/proc/{pid}/autogroup", "w", encoding="ascii") as file:
        file.write(str(BACKGROUND_NICE))


def sanitizer_reports(step):
    texts = [read(step.log)]
    for folder, _, names in os.walk(step.folder):
        texts += [read(os.path.join(folder, name)) for name in names]
    return sum(1 for text in texts if SANITIZER_REPORT.search(text))


def judge(step, code):
    counted = count(read(step.log))
    if step.name.startswith("build-") and counted is None:
        counted = (1, 0, 0) if code == 0 else (0, 1, 0)
    if counted:
        step.passed, step.failed, step.skipped = counted
    if code is None:
        step.note, step.failed = f"killed after {step.minutes} min", step.failed + 1
    elif code != 0 and step.failed == 0:
        step.note, step.failed = f"exit code {code}", 1
    elif code == 0 and step.passed + step.failed + step.skipped == 0:
        step.note, step.failed = "ran no test", 1
    reports = sanitizer_reports(step) if step.build == ASAN or step.name == "fuzz" else 0
    if reports:
        step.note, step.failed = f"{reports} sanitizer reports", step.failed + reports


def run_step(step, say):
    say(f"--- {step.name}: {step.command}")
    shutil.rmtree(step.folder, ignore_errors=True)
    os.makedirs(step.folder)
    start = time.monotonic()
    judge(step, execute(step))
    step.seconds = time.monotonic() - start
    step.state = "failed" if step.failed else "passed"
    say(f"    {step.name}: {step.passed} passed, {step.failed} failed, {step.skipped} skipped"
        f" in {step.seconds:.0f} s {step.note}".rstrip())
    if step.failed:
        tail = read(step.log).decode("utf-8", "replace").splitlines()[-40:]
        say("\n".join("    | " + line for line in tail))


class Lanes:
    """So many workers of each kind take the first step of their kind that may run now."""

    def __init__(self, chosen, lanes):
        self.steps, self.lanes = chosen, lanes
        self.changed = threading.Condition()
        self.print_lock = threading.Lock()

    def say(self, text):
        with self.print_lock:
            print(text, flush=True)

    def waiting(self, takes):
        return [step for step in self.steps if step.state == "waiting" and takes(step)]

    def pick(self, takes):
        """A step, or None where none may run now; a step whose needs failed is settled here."""
        by_name = {step.name: step for step in self.steps}
        for step in self.waiting(takes):
            needs = [by_name[name] for name in step.needs if name in by_name]
            if any(need.state == "failed" for need in needs):
                step.state, step.failed, step.note = "failed", 1, "not run: what it needs failed"
            elif all(need.state == "passed" for need in needs):
                return step
        return None

    def work(self, takes):
        while True:
            with self.changed:
                while (step := self.pick(takes)) is None and self.waiting(takes):
                    self.changed.wait()
                if step is None:
                    self.changed.notify_all()
                    return
                step.state = "running"
            try:
                run_step(step, self.say)
            except Exception as error:  # a fault of this file must be a failure, not a hang
                step.state, step.failed, step.note = "failed", step.failed + 1, repr(error)
            with self.changed:
                self.changed.notify_all()

    def run(self):
        kinds = [lambda step: not step.background, lambda step: step.background] * self.lanes
        if self.lanes > 1:
            kinds.append(lambda step: step.light)
        workers = [threading.Thread(target=self.work, args=[takes]) for takes in kinds]
        for worker in workers:
            worker.start()
        for worker in workers:
            worker.join()


def choose(every, only):
    if not only:
        return every
    names = {step.name for step in every}
    for name in only:
        if not any(step == name or step.startswith(name + "-") for step in names):
            sys.exit(f"no step {name}; there are: {' '.join(step.name for step in every)}")
    chosen = {step.name for step in every
              if any(step.name == name or step.name.startswith(name + "-") for name in only)}
    for step in every:
        if step.name in chosen:
            chosen.update(step.needs)
    return [step for step in every if step.name in chosen]


def summary(chosen, seconds):
    print(f"\n{'step':24} {'passed':>7} {'failed':>7} {'skipped':>8} {'seconds':>8} {'processor':>10}")
    for step in chosen:
        print(f"{step.name:24} {step.passed:7} {step.failed:7} {step.skipped:8} {step.seconds:8.0f}"
              f" {step.processor_s:10.0f}  {step.note}".rstrip())
    print(f"\nlogs in {LOGS}; {seconds / 60:.1f} minutes")
    passed, failed = sum(s.passed for s in chosen), sum(s.failed for s in chosen)
    print(f"{passed} passed, {failed} failed", flush=True)
    return 1 if failed else 0


def main():
    parser = argparse.ArgumentParser(prog="tests/run", description=__doc__.splitlines()[0])
    parser.add_argument("--only", action="append", metavar="STEP",
                        help="this step, or all whose names begin so; with what they need; may be repeated")
    parser.add_argument("--full", action="store_true",
                        help="also what takes long: CONTRIBUTING.md has the list")
    parser.add_argument("--list", action="store_true", help="show the steps and leave")
    parser.add_argument("--lanes", type=int, default=2,
                        help="steps at the same time, and as many in the background; from 2 on, one more that "
                             "mostly waits (default 2)")
    options = parser.parse_args()
    every = steps(options.full)
    for number, step in enumerate(every):
        step.port = PORT_FIRST + PORTS_PER_STEP * number
    if options.list:
        for step in every:
            print(f"{step.name:24} {step.command}")
        return 0
    chosen = choose(every, options.only)
    os.makedirs(LOGS, exist_ok=True)
    start = time.monotonic()
    Lanes(chosen, options.lanes).run()
    return summary(chosen, time.monotonic() - start)


if __name__ == "__main__":
    sys.exit(main())
