"""The steps of each mode of tests/run. What others need comes first, then the longest, so that no CPU is idle at the
end."""

import os
import random

from .step import ASAN, RELEASE, ROOT, Kind, Load, Step

CASES, SCENARIOS, SEEDS, CHECK = Kind.CASES, Kind.SCENARIOS, Kind.SEEDS, Kind.CHECK
WAITING, BACKGROUND, PARALLEL = Load.WAITING, Load.BACKGROUND, Load.PARALLEL

BUILDS = {ASAN: "asan", RELEASE: "release"}
PYTEST = "--color=no -rpfEs --no-fold-skipped --durations=15"
WIRE_WORKERS = 3
LANGUAGES = "typescript", "java"
TSAN_PROGRAMS = ["link", "shelf", "senders", "threads_test"]


def short() -> list[Step]:
    """One build, with sanitizers; the quick tests; the same seeds each time. See SHORT_CPU_S_MAX in results.py."""
    return [
        *preparations(ASAN),
        wire("wire", ASAN, "-m 'not slow'"),
        unit("unit", ASAN, quick=True),
        on(ASAN, "cluster", SCENARIOS, "tests/cluster/run --quick --seed 1 --port {port}", selection=["node-killed"]),
        on(ASAN, "upgrade", SCENARIOS, "tests/upgrade/run --quick"),
        on(ASAN, "promises", SEEDS, "tests/promises/run --seed 1 --seconds 30 --port {port}"),
        on(ASAN, "crash-kills", SCENARIOS, "tests/crash/run --cycles 10 --seed 1"),
        on(ASAN, "example", CASES, "tests/example --fraction 0.005"),
        adapter("adapter", ASAN, "-m 'not slow'"),
        on(ASAN, "redis-suite", CASES, "tests/redis/run", load=WAITING),
        on(ASAN, "clients", CASES, "tests/clients/run --quick", load=WAITING),
        on(ASAN, "crash-disk-full", SCENARIOS, "tests/crash/disk_full --fs tmpfs --rounds 2 --seed 1", load=WAITING),
        on(ASAN, "platforms-install", SCENARIOS, "tests/platforms/install", load=WAITING),
        *checks(ASAN, "tests/lint"),
        on(ASAN, "sim", SEEDS, "tests/sim/run --verbose --seeds 15", load=BACKGROUND),
        on(ASAN, "sim-nodes", SEEDS, "tests/sim/run --nodes --verbose --seeds 4 --check-determinism", load=BACKGROUND),
        on(ASAN, "sim-workers", SEEDS, "tests/sim/run --workers --verbose --seeds 4", load=BACKGROUND),
        on(ASAN, "sim-archive", SEEDS, "tests/sim/run --archive --verbose --seeds 8", load=BACKGROUND),
        on(ASAN, "sim-determinism", SEEDS, "tests/sim/run --verbose --seed 16 --seeds 5 --check-determinism",
           load=BACKGROUND),
        Step("model", CASES, "tests/model/run --only hints --only ACK_BEFORE_SYNC --only mapping", needs=("install",),
             load=BACKGROUND),
        fuzz_replay(),
    ]


def libraries() -> list[Step]:
    """The quick tests for TypeScript and Java: see tests/libraries/run."""
    return [
        *preparations(ASAN),
        library_tests(ASAN, "libraries-node", "conformance -m 'not slow'"),
        *library_builds(ASAN),
    ]


def full() -> list[Step]:
    """All tests. Real processes and fuzzers get a new seed each time, which their logs name."""
    seed = f"--seed {random.SystemRandom().randrange(1, 2**31)}"
    cluster = f"tests/cluster/run {seed} --port {{port}} --shard"
    return [
        *preparations(ASAN, RELEASE, sections="test test-full cluster clients"),
        Step("install-web", CHECK, "tests/web/run --install", needs=("install",), load=WAITING),
        Step("install-s3", CHECK, "tests/install --s3", load=WAITING),
        on(RELEASE, "cluster-1", SCENARIOS, f"{cluster} 1/2", selection=[], minutes=120),
        wire("wire-asan", ASAN, needs=("build-release", "install-s3")),  # a test starts deploy/run
        wire("wire-release", RELEASE, needs=("install-s3",)),
        wire("wire-senders", RELEASE, prefix="python3 -m tests.support.processors 4 "),
        on(RELEASE, "upgrade", SCENARIOS, f"tests/upgrade/run {seed}"),
        Step("image", SCENARIOS, f"tests/cluster/image {seed} --port {{port}}", needs=("install",)),
        unit("unit-asan", ASAN),
        unit("unit-release", RELEASE),
        Step("fuzz", CASES, "tests/fuzz/run --seconds 30", needs=("build-fuzz",)),
        on(RELEASE, "crash-kills", SCENARIOS, f"tests/crash/run --cycles 200 {seed}"),
        on(ASAN, "cluster-asan", SCENARIOS, f"tests/cluster/run --quick {seed} --port {{port}}",
           selection=["node-killed", "grow", "erased"]),
        on(RELEASE, "example-release", CASES, "tests/example --kill --full"),
        on(RELEASE, "promises-node", SEEDS, f"tests/promises/run {seed} --seconds 900 --port {{port}}"),
        on(RELEASE, "crash-restart", SCENARIOS, "tests/crash/restart"),
        on(ASAN, "upgrade-asan", SCENARIOS, "tests/upgrade/run --quick"),
        on(ASAN, "example-asan", CASES, "tests/example --fraction 0.02"),
        adapter("adapter-node", RELEASE),
        on(RELEASE, "adapter-plants", SCENARIOS, "tests/adapter/plants", load=WAITING),
        adapter("adapter-cluster", RELEASE, "--nodes 3 -k 'not _faults and not test_install'"),
        *library_builds(RELEASE),
        library_tests(RELEASE, "libraries-node", "conformance"),
        library_tests(RELEASE, "libraries-cluster", "conformance --nodes 3 -k 'not _faults'"),
        library_tests(RELEASE, "libraries-together", "tests/libraries"),
        *(on(RELEASE, f"libraries-plants-{language}", SCENARIOS, f"tests/adapter/plants {language}",
             needs=(f"build-{language}",), load=WAITING) for language in LANGUAGES),
        large_clusters(f"{seed} --port {{port}}"),
        on(RELEASE, "crash-netds", SCENARIOS, "tests/crash/netds restart"),
        on(RELEASE, "cluster-2", SCENARIOS, f"{cluster} 2/2", selection=[], load=WAITING, minutes=120),
        on(RELEASE, "promises-cluster", SEEDS, f"tests/promises/run {seed} --seconds 1800 --nodes 3 --port {{port}}",
           load=WAITING),
        on(RELEASE, "web", CASES, f"tests/web/run {PYTEST}", load=WAITING, needs=("install-web",), selection=[]),
        on(RELEASE, "clients", CASES, "tests/clients/run", load=WAITING),
        on(RELEASE, "crash-erasing", SCENARIOS, f"tests/crash/erasing --kills 200 {seed}", load=WAITING),
        on(RELEASE, "crash-order", SCENARIOS, f"tests/crash/order --faults 200 {seed} --port {{port}}", load=WAITING),
        on(RELEASE, "cluster-order", SCENARIOS, f"tests/cluster/run --long {seed} --port {{port}} order-faults",
           load=WAITING, goal_factor=1),
        on(RELEASE, "cluster-bank", SCENARIOS, f"tests/cluster/run --long {seed} --port {{port}} bank-faults",
           load=WAITING, goal_factor=1),
        on(RELEASE, "crash-bank", SCENARIOS, f"tests/cluster/run --long {seed} --port {{port}} bank-single",
           load=WAITING, goal_factor=1),
        on(RELEASE, "crash-syscalls", SCENARIOS, "tests/crash/syscalls", load=WAITING),
        on(RELEASE, "crash-supervisor", SCENARIOS, f"tests/crash/supervisor {seed}", load=WAITING),
        on(RELEASE, "crash-disk-full", SCENARIOS, f"tests/crash/disk_full {seed}", load=WAITING),
        on(RELEASE, "crash-breakages", SCENARIOS, f"tests/crash/breakages {seed} --port {{port}}", load=WAITING),
        on(RELEASE, "crash-backup", SCENARIOS, "tests/crash/backup --points 20", load=WAITING),
        on(RELEASE, "redis-suite", CASES, "tests/redis/run", load=WAITING),
        on(RELEASE, "platforms-install", SCENARIOS, "tests/platforms/install", load=WAITING),
        on(RELEASE, "instructions", CHECK, "tests/bench/instructions", load=WAITING),
        on(RELEASE, "instructions-measuring", CHECK, "tests/bench/measuring", load=WAITING),
        Step("build-fuzz", CHECK, "tests/fuzz/run --build-only", needs=("install",), load=BACKGROUND),
        Step("platforms", SCENARIOS, "tests/platforms/run clang debian13", needs=("install",), load=BACKGROUND),
        Step("platforms-tarball", SCENARIOS, "tests/platforms/run tarball", needs=("install",), load=BACKGROUND),
        *checks(RELEASE, "tests/lint --full"),
        Step("adapter-types", CHECK, "tests/adapter/types", needs=("install",), load=BACKGROUND),
        Step("manual", CHECK, "tests/manual/run", needs=("install",), load=BACKGROUND),
        *tsan(TSAN_PROGRAMS),
        on(RELEASE, "sim", SEEDS, "tests/sim/run --verbose --seeds 500 --corpus", load=BACKGROUND),
        on(RELEASE, "sim-plants", CASES, "tests/sim/run --verbose --self-test", load=BACKGROUND),
        on(RELEASE, "sim-nodes", SEEDS, "tests/sim/run --nodes --verbose --seeds 500", load=BACKGROUND),
        on(RELEASE, "sim-workers", SEEDS, "tests/sim/run --workers --verbose --seeds 500", load=BACKGROUND),
        on(RELEASE, "sim-archive", SEEDS, "tests/sim/run --archive --verbose --seeds 1000", load=BACKGROUND),
        on(RELEASE, "sim-archive-plants", CASES, "tests/sim/run --archive --verbose --self-test", load=BACKGROUND),
        on(RELEASE, "sim-nodes-plants", CASES, "tests/sim/run --nodes --verbose --self-test", load=BACKGROUND),
        Step("model", CASES, "tests/model/run", needs=("install",), load=BACKGROUND),
        Step("model-positions", CASES, "tests/model/positions.py", load=BACKGROUND),
        Step("model-transactions", CASES, "tests/model/transactions.py", load=BACKGROUND),
        Step("model-large", CASES, "tests/model/run --only all-crash", needs=("install",), load=BACKGROUND),
        on(ASAN, "sim-asan", SEEDS, "tests/sim/run --verbose --seeds 30", load=BACKGROUND),
        on(RELEASE, "sim-determinism", SEEDS, "tests/sim/run --verbose --seeds 50 --check-determinism",
           load=BACKGROUND),
        on(RELEASE, "sim-scale", CHECK, "tests/sim/scale --nodes 10 --seconds 5 --rate 500 --kills 5", load=BACKGROUND),
        # Segments fill up all the time, and ticks are so rare that an append which waits for one is too slow.
        on(RELEASE, "sim-full-segments", CHECK, "tests/sim/scale --nodes 3 --buckets 4 --seconds 5 --rate 5000"
           " --payload 1024 --kills 0 --tick-ms 300 --election-ms 3000", load=BACKGROUND),
        fuzz_replay(),
        # The short run, which takes all CPUs and has its own deadlines.
        Step("platforms-ci", SCENARIOS, "tests/platforms/run ci12", needs=("install",), load=Load.ALONE,
             ports=sum(step.ports for step in short()), minutes=120),
    ]


def goals() -> list[Step]:
    """The tests that have goals for times: see tests/bench/goals."""
    return [
        *preparations(RELEASE, sections="test test-full cluster"),
        wire("wire", RELEASE, "-m goals", workers=0),
        on(RELEASE, "crash-supervisor", SCENARIOS, "tests/crash/supervisor"),
        on(RELEASE, "crash-disk-full", SCENARIOS, "tests/crash/disk_full"),
        on(RELEASE, "upgrade", SCENARIOS, "tests/upgrade/run rolling growth"),
        on(RELEASE, "cluster", SCENARIOS, "tests/cluster/run --port {port}", selection=[], minutes=120),
        large_clusters("--port {port}"),
        on(RELEASE, "clients", CASES, "tests/clients/run --failover"),
        on(RELEASE, "unit-zones", CASES, "env CK_TAP_LOG_FILE_NAME=- build/tests/unit/zones"),
        Step("image", SCENARIOS, "tests/cluster/image --port {port}"),
    ]


def preparations(*builds: str, sections: str = "test") -> list[Step]:
    return [
        Step("install-packages", CHECK, f"tests/install --no-venv {sections}", load=Load.ALONE),
        *(Step(f"build-{BUILDS[build]}", CHECK, f"tests/build {BUILDS[build]}", load=PARALLEL) for build in builds),
        Step("install", CHECK, "tests/install", needs=("install-packages",), load=WAITING),
    ]


def on(build: str, name: str, kind: Kind, command: str, needs: tuple[str, ...] = (), **more) -> Step:
    """A step that uses the programs of this build."""
    return Step(name, kind, command, build, ("install", f"build-{BUILDS[build]}", *needs), **more)


def wire(name: str, build: str, options: str = "", prefix: str = "", workers: int = WIRE_WORKERS,
         **more) -> Step:
    """Each worker has ports of its own (first_port in support/node.py)."""
    command = f"{prefix}tests/wire/run {PYTEST} -n {workers} --dist loadfile {options}".rstrip()
    return on(build, name, CASES, command, selection=[], ports=100 * max(workers, 1), load=Load.WORKERS, **more)


def large_clusters(options: str) -> Step:
    """The scenarios whose goals are for 1 GiB of events, which they store only with --long."""
    return on(RELEASE, "cluster-large", SCENARIOS, f"tests/cluster/run --long {options}",
              selection=["catch-up", "grow"])


def adapter(name: str, build: str, options: str = "") -> Step:
    return on(build, name, CASES, f"tests/adapter/run {PYTEST} {options}".rstrip(), selection=[])


def library_builds(build: str) -> list[Step]:
    """With their linters and their own tests."""
    return [step for name in LANGUAGES for step in (
        Step(f"build-{name}", CHECK, f"tests/libraries/build {name}", needs=("install-packages",)),
        Step(f"libraries-lint-{name}", CHECK, f"tests/libraries/build {name} --lint", needs=(f"build-{name}",)),
        on(build, f"libraries-{name}", CASES, f"tests/libraries/own {name}", needs=(f"build-{name}",)))]


def library_tests(build: str, name: str, options: str) -> Step:
    return on(build, name, CASES, f"tests/libraries/check {options} {PYTEST}",
              needs=tuple(f"build-{language}" for language in LANGUAGES))


def unit(name: str, build: str, quick: bool = False) -> Step:
    """Check names each test case in its TAP output. quick: see test_stride in tests/unit/run.h."""
    variables = "CK_TAP_LOG_FILE_NAME=-" + (" SIERRADB_TEST_QUICK=1" if quick else "")
    command = f"env {variables} meson test -C {os.path.relpath(build, ROOT)} --no-rebuild --suite unit --verbose"
    return Step(name, CASES, command, build, (f"build-{BUILDS[build]}",), PARALLEL)


def fuzz_replay() -> Step:
    return on(ASAN, "fuzz-replay", CASES, "meson test -C build/asan --no-rebuild --suite fuzz --verbose",
              load=BACKGROUND)


def tsan(programs: list[str]) -> list[Step]:
    build = Step("build-tsan", CHECK, "tests/build tsan " + " ".join(programs), load=BACKGROUND)
    return [build, *(Step(f"tsan-{program.removesuffix('_test')}", CASES,
                          f"env CK_TAP_LOG_FILE_NAME=- CK_TIMEOUT_MULTIPLIER=30 build/tsan/tests/unit/{program}",
                          needs=(build.name,)) for program in programs)]


def checks(build: str, lint: str) -> list[Step]:
    return [
        Step("lint", CHECK, lint, needs=("install-packages",), load=BACKGROUND, selection=[]),
        Step("tidy", CHECK, "python3 tests/tidy.py", needs=("install-packages",), load=WAITING),
        Step("docs", CHECK, "python3 tests/doc_tables.py", load=WAITING),
        on(build, "symbols", CHECK, "tests/symbols", load=WAITING),
    ]
