"""Lists the steps of the short run of tests/run and of its smaller modes. The others are in jobs.py.

A step is one command, and `on(BUILD, ...)` makes one that uses that build's programs. Steps start in the order of their
list. What others need comes first, then the longest, so that no CPU is idle at the end.

A step's kind says what its tests are counted as, where CHECK counts none. Its `load` is how many CPUs it keeps busy:
BACKGROUND gets what others leave, and WAITING half of one. `selection` names its tests, which a rerun or --changed may
replace. `{port}` is the first of its own ports."""

import os

from .step import ASAN, RELEASE, ROOT, SANITIZERS, Kind, Load, Step

CASES, SCENARIOS, SEEDS, CHECK = Kind.CASES, Kind.SCENARIOS, Kind.SEEDS, Kind.CHECK
WAITING, BACKGROUND, PARALLEL = Load.WAITING, Load.BACKGROUND, Load.PARALLEL

BUILDS = {ASAN: "asan", SANITIZERS: "sanitizers", RELEASE: "release"}
PYTEST = "--color=no -rpfEs --no-fold-skipped --durations=15"
WIRE_WORKERS = 3
LANGUAGES = "typescript", "java"


def short() -> list[Step]:
    """One build, with sanitizers; the quick tests; the same seeds each time. See SHORT_CPU_S_MAX in results.py."""
    return [
        *preparations(ASAN),
        wire("wire", ASAN, "-m 'not slow'"),
        unit("unit", ASAN, quick=True),
        on(ASAN, "cluster", SCENARIOS, "tests/cluster/run --quick --seed 1 --port {port}", selection=["node-killed"]),
        on(ASAN, "upgrade", SCENARIOS, "tests/upgrade/run --quick"),
        on(ASAN, "crash-kills", SCENARIOS, "tests/crash/run --cycles 10 --seed 1"),
        on(ASAN, "losses", SCENARIOS, "tests/losses/run --quick --seed 1 --port {port}"),
        adapter("adapter", ASAN, "-m 'not slow'"),
        on(ASAN, "redis-suite", CASES, "tests/redis/run", load=WAITING),
        on(ASAN, "clients", CASES, "tests/clients/run --quick", load=WAITING),
        on(ASAN, "crash-disk-full", SCENARIOS, "tests/crash/disk_full --fs tmpfs --rounds 2 --seed 1", load=WAITING),
        on(ASAN, "platforms-install", SCENARIOS, "tests/platforms/install", load=WAITING),
        *checks(ASAN, "tests/lint"),
        # Seed 9 takes longer than the other first 25 together, so only --full runs it.
        on(ASAN, "sim", SEEDS, "tests/sim/run --verbose --seed 10 --seeds 15", load=BACKGROUND),
        on(ASAN, "sim-nodes", SEEDS, "tests/sim/run --nodes --verbose --seed 2 --seeds 3", load=BACKGROUND),
        on(ASAN, "sim-nodes-determinism", SEEDS, "tests/sim/run --nodes --verbose --seeds 1 --check-determinism",
           load=BACKGROUND),
        on(ASAN, "sim-workers", SEEDS, "tests/sim/run --workers --verbose --seeds 4", load=BACKGROUND),
        on(ASAN, "sim-split", SEEDS, "tests/sim/run --nodes --verbose --with split --seed 2001 --seeds 1",
           load=BACKGROUND),
        on(ASAN, "sim-archive", SEEDS, "tests/sim/run --archive --verbose --seeds 8", load=BACKGROUND),
        on(ASAN, "sim-determinism", SEEDS, "tests/sim/run --verbose --seeds 7 --check-determinism",
           load=BACKGROUND),
        Step("model", CASES, "tests/model/run --only ACK_BEFORE_SYNC --only mapping", needs=("install",),
             load=BACKGROUND),
        Step("model-split", CASES, "tests/model/split.py --only disks --only erasure", load=BACKGROUND),
        fuzz_replay(ASAN),
    ]


def libraries() -> list[Step]:
    """The quick tests for TypeScript and Java: see tests/libraries/run."""
    return [
        *preparations(ASAN),
        library_tests(ASAN, "libraries-node", "conformance -m 'not slow'"),
        *library_builds(ASAN),
        library_tests(ASAN, "libraries-parsers", "tests/libraries/test_parsers.py -m 'not slow'"),
        web_lint(),
    ]


def goals() -> list[Step]:
    """The tests that have goals for times: see tests/bench/goals."""
    return [
        *preparations(RELEASE, sections="test test-full cluster"),
        wire("wire", RELEASE, "-m goals", workers=0),
        on(RELEASE, "crash-supervisor", SCENARIOS, "tests/crash/supervisor"),
        on(RELEASE, "crash-disk-full", SCENARIOS, "tests/crash/disk_full"),
        on(RELEASE, "upgrade", SCENARIOS, "tests/upgrade/run rolling"),
        on(RELEASE, "cluster", SCENARIOS, "tests/cluster/run --port {port}", selection=[]),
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


def adapter(name: str, build: str, options: str = "", **more) -> Step:
    return on(build, name, CASES, f"tests/adapter/run {PYTEST} {options}".rstrip(), selection=[], **more)


def library_builds(build: str) -> list[Step]:
    """Returns the steps that build the libraries, with their linters and their own tests."""
    return [step for name in LANGUAGES for step in (
        Step(f"build-{name}", CHECK, f"tests/libraries/build {name}", needs=("install-packages",)),
        Step(f"libraries-lint-{name}", CHECK, f"tests/libraries/build {name} --lint", needs=(f"build-{name}",)),
        on(build, f"libraries-{name}", CASES, f"tests/libraries/own {name}", needs=(f"build-{name}",)))]


def web_lint() -> Step:
    """The console's JavaScript, with the linter of the TypeScript library."""
    return Step("web-lint", CHECK, "tests/libraries/build web --lint", needs=("build-typescript",))


def library_tests(build: str, name: str, options: str, **more) -> Step:
    return on(build, name, CASES, f"tests/libraries/check {options} {PYTEST}",
              needs=tuple(f"build-{language}" for language in LANGUAGES), **more)


def unit(name: str, build: str, quick: bool = False) -> Step:
    """Check names each test case in its TAP output. quick: see test_stride in tests/unit/run.h."""
    variables = "CK_TAP_LOG_FILE_NAME=-" + (" SIERRADB_TEST_QUICK=1" if quick else "")
    command = f"env {variables} meson test -C {os.path.relpath(build, ROOT)} --no-rebuild --suite unit --verbose"
    return Step(name, CASES, command, build, (f"build-{BUILDS[build]}",), PARALLEL)


def fuzz_replay(build: str) -> Step:
    command = f"meson test -C {os.path.relpath(build, ROOT)} --no-rebuild --suite fuzz --verbose"
    return on(build, "fuzz-replay", CASES, command, load=BACKGROUND)


def checks(build: str, lint: str) -> list[Step]:
    return [
        Step("lint", CHECK, lint, needs=("install-packages",), load=BACKGROUND, selection=[]),
        Step("tidy", CHECK, "python3 tests/tidy.py", needs=("install-packages",), load=WAITING),
        Step("docs", CHECK, "python3 tests/doc_tables.py", load=WAITING),
        Step("collisions-uses", CHECK, "tests/collisions/check", load=WAITING),
        Step("sim-planted-edits", CHECK, "tests/sim/planted/run --check", load=WAITING),
        on(build, "symbols", CHECK, "tests/symbols", load=WAITING),
    ]
