"""Lists the steps of `tests/run --full` and `--soak`, grouped into jobs that can pass and be repeated by themselves.

FULL decides a release, so its seeds are fixed, and it should end within 90 minutes. SOAK explores: it runs nightly with
new seeds, and has all that is too slow for FULL. A job is a function in JOBS. One that runs in both modes is told
which, and does more in SOAK. A job should take at most JOB_MINUTES_MAX (main.py) on 2 CPUs, with its builds. The
workflows in .github list the jobs, too.

A step is one command, and `on(BUILD, ...)` makes one that uses that build's programs. Its kind says what its tests are
counted as, where CHECK counts none. Its `load` is how many CPUs it keeps busy: BACKGROUND gets what others leave, and
WAITING half of one. `selection` names its tests, which a rerun may replace. With `goal_factor=1`, a test fails if it
misses a time goal. Plants are deliberate bugs, which the tests must find."""

import random

from . import steps
from .step import RELEASE, SANITIZERS, Load, Step
from .steps import BACKGROUND, CASES, CHECK, LANGUAGES, PYTEST, SCENARIOS, SEEDS, WAITING, on

FIXED_SEED = 1
# In a command, `{seed}` stands for the run's seed. The steps' logs name it.
SEED = "--seed {seed}"
SEED_AND_PORT = SEED + " --port {port}"
# These steps start before the others, in this order. They or those that need them would otherwise end the run alone.
FIRST = ["install", "build", "libraries-node", "adapter-node", "wire", "libraries-cluster", "adapter-cluster",
         "cluster-1", "cluster-2", "upgrade", "libraries-together"]
# FULL runs one scenario of each kind of fault and each feature, and SOAK all.
SCENARIOS_OF_FULL = """
    mixture-a mdns answers bucketd-killed netd-killed node-killed all-killed node-paused acked-then-killed power
    power-lie rolling-restart no-quorum isolated cut-link hung-disk disk-full wiped two-wiped old-copy flipped-byte
    first-segment-lost scrubbed clock-jumps backups archive-cluster-kills archive-lost bank-faults deciders-faults
    order-faults fresh-reads groups-killed erased grow-kills grow-replaced even-growth zones-rolling split-three
    split-kills""".split()
# On three nodes, FULL runs only the libraries' tests that depend on which node gets a request. Tests of faults start
# clusters of their own, so the steps for one node have them.
ROUTING = "test_library.py or connections or doubts or neighbours or repeats or test_recorders"
# FULL runs the libraries' tests that kill again and again on three nodes, and SOAK on one node too.
KILLS_ON_ONE_NODE = "(again_and_again or through_kills) and (-1] or -node)"
TSAN_PROGRAMS = ["link", "shelf", "senders", "threads_test"]


def every(is_soak: bool = False) -> list[Step]:
    """Returns the steps of all jobs. A job also runs the steps that its own need."""
    seed = random.SystemRandom().randrange(1, 2**30) if is_soak else FIXED_SEED
    found = [
        *steps.preparations(SANITIZERS, RELEASE, sections="test test-full cluster clients"),
        Step("install-web", CHECK, "tests/web/run --install", needs=("install",), load=WAITING),
        Step("install-s3", CHECK, "tests/install --s3", load=WAITING),
    ]
    for name, job in JOBS.items():
        for step in job(is_soak) if name in BOTH else job():
            step.job, step.command = name, step.command.replace("{seed}", str(seed))
            found.append(step)
    return sorted(found, key=lambda step: [*map(step.is_named, FIRST), True].index(True))


def cluster(is_soak: bool) -> list[Step]:
    run = f"tests/cluster/run {SEED_AND_PORT}"
    # The goals of these scenarios are a throughput, or compare the latency of two periods. Other steps would blur both.
    alone = ["catch-up", "grow", "subscribers"]
    # These count elections and copies while large events fill the links. Waiting for a CPU can cause both.
    alone += ["large-transaction", *(["large-event", "large-transaction-once"] if is_soak else [])]
    others = " ".join(f"--without {name}" for name in alone)
    return [
        *(on(RELEASE, f"cluster-{part}", SCENARIOS, f"{run} {others} --shard {part}/2",
             selection=[] if is_soak else SCENARIOS_OF_FULL) for part in (1, 2)),
        on(RELEASE, "cluster-alone", SCENARIOS, run, selection=alone, load=Load.ALONE),
    ]


def endurance() -> list[Step]:
    long = f"tests/cluster/run --long {SEED_AND_PORT}"
    return [
        on(RELEASE, "promises-cluster", SEEDS, f"tests/promises/run {SEED_AND_PORT} --seconds 1800 --nodes 3",
           load=WAITING),
        on(RELEASE, "promises-node", SEEDS,
           f"tests/promises/run {SEED_AND_PORT} --seconds 900 --without change_members"),
        on(RELEASE, "promises-growing", SEEDS, f"tests/promises/run {SEED_AND_PORT} --seconds 600", load=WAITING),
        on(RELEASE, "cluster-order", SCENARIOS, f"{long} order-faults", goal_factor=1),
        on(RELEASE, "cluster-bank", SCENARIOS, f"{long} bank-faults", goal_factor=1),
        on(RELEASE, "crash-bank", SCENARIOS, f"{long} bank-single", goal_factor=1),
        steps.large_clusters(SEED_AND_PORT),
    ]


def crash(is_soak: bool) -> list[Step]:
    faults = 200 if is_soak else 100
    return [
        # In a fresh clone, these steps first build the last release.
        *(on(RELEASE, name, SCENARIOS, f"tests/upgrade/run {SEED} --shard {part}/2")
          for part, name in enumerate(("upgrade", "upgrade-2"), 1)),
        on(RELEASE, "crash-kills", SCENARIOS, f"tests/crash/run --cycles {faults} {SEED}"),
        on(RELEASE, "crash-restart", SCENARIOS, "tests/crash/restart"),
        on(RELEASE, "crash-netds", SCENARIOS, "tests/crash/netds restart"),
        on(RELEASE, "crash-erasing", SCENARIOS, f"tests/crash/erasing --kills {faults} {SEED}", load=WAITING),
        on(RELEASE, "crash-order", SCENARIOS, f"tests/crash/order --faults {faults} {SEED_AND_PORT}", load=WAITING),
        on(RELEASE, "crash-syscalls", SCENARIOS, "tests/crash/syscalls", load=WAITING),
        on(RELEASE, "crash-supervisor", SCENARIOS, f"tests/crash/supervisor {SEED}", load=WAITING),
        on(RELEASE, "crash-disk-full", SCENARIOS, f"tests/crash/disk_full {SEED}", load=WAITING),
        on(RELEASE, "crash-breakages", SCENARIOS, f"tests/crash/breakages {SEED_AND_PORT}", load=WAITING),
        on(RELEASE, "crash-backup", SCENARIOS, "tests/crash/backup --points 20", load=WAITING),
        on(RELEASE, "losses-sample", SCENARIOS, f"tests/losses/run --sample 100 {SEED_AND_PORT}"),
    ]


def upgrades() -> list[Step]:
    return [on(RELEASE, f"upgrades-{part}", SCENARIOS,
               f"tests/upgrade/run --thorough first-starts lives {SEED} --shard {part}/4", load=WAITING)
            for part in (1, 2, 3, 4)]


def losses() -> list[Step]:
    return [on(RELEASE, "losses", SCENARIOS, f"tests/losses/run {SEED_AND_PORT}", load=Load.WORKERS)]


def collisions(is_soak: bool) -> list[Step]:
    """The suites run on programs whose hashes of names have two bits, or none."""
    run, options = "tests/collisions/run", f"--verbose {SEED} --seeds {50 if is_soak else 10}"
    return [
        on(RELEASE, "collisions-promises", SEEDS,
           f"{run} promises {SEED_AND_PORT} --seconds {300 if is_soak else 30} --nodes 3", load=WAITING),
        on(RELEASE, "collisions-sim", SEEDS, f"{run} sim {options}", load=BACKGROUND),
        on(RELEASE, "collisions-nodes", SEEDS, f"{run} sim --nodes {options}", load=BACKGROUND),
        on(RELEASE, "collisions-workers", SEEDS, f"{run} sim --workers {options}", load=BACKGROUND),
        on(RELEASE, "collisions-all", SEEDS, f"{run} --bits 0 sim {options}", load=BACKGROUND),
    ]


def wire() -> list[Step]:
    return [
        steps.wire("wire-release", RELEASE, needs=("install-s3",)),
        on(RELEASE, "promises", SEEDS, f"tests/promises/run {SEED_AND_PORT} --seconds 180", load=WAITING),
    ]


def clients() -> list[Step]:
    return [
        on(RELEASE, "web", CASES, f"tests/web/run {PYTEST}", load=WAITING, needs=("install-web",), selection=[]),
        on(RELEASE, "clients", CASES, "tests/clients/run", load=WAITING),
        on(RELEASE, "example-release", CASES, "tests/example --kill --full"),
        on(RELEASE, "redis-suite", CASES, "tests/redis/run", load=WAITING),
        on(RELEASE, "platforms-install", SCENARIOS, "tests/platforms/install", load=WAITING),
    ]


def threads() -> list[Step]:
    """With more than 2 CPUs, netd has threads that send."""
    return [
        steps.wire("wire-senders", RELEASE, prefix="python3 -m tests.support.processors 4 ", needs=("install-s3",)),
        *tsan(TSAN_PROGRAMS),
    ]


def sanitizers() -> list[Step]:
    return [
        steps.wire("wire-asan-1", SANITIZERS, "--ignore-glob '*/test_[m-z]*.py'", needs=("install-s3",)),
        on(SANITIZERS, "cluster-asan", SCENARIOS, f"tests/cluster/run --quick {SEED_AND_PORT}",
           selection=["node-killed", "grow", "erased"]),
        on(SANITIZERS, "upgrade-asan", SCENARIOS, "tests/upgrade/run --quick"),
        on(SANITIZERS, "losses-asan", SCENARIOS, f"tests/losses/run --sample 40 {SEED_AND_PORT}"),
        on(SANITIZERS, "example-asan", CASES, "tests/example --fraction 0.02"),
    ]


def sanitizers2() -> list[Step]:
    """One of these tests starts deploy/run, which uses the release build."""
    return [steps.wire("wire-asan-2", SANITIZERS, "--ignore-glob '*/test_[!m-z]*.py'",
                       needs=("build-release", "install-s3"))]


def on_one_node(is_soak: bool) -> str:
    return "-m 'not alone' -n 2 --dist loadfile" + ("" if is_soak else f" -k 'not ({KILLS_ON_ONE_NODE})'")


def on_three_nodes(is_soak: bool) -> str:
    chosen = "not _faults and not test_install" + ("" if is_soak else f" and ({ROUTING})")
    return f"--nodes 3 -k '{chosen}'"


def libraries(is_soak: bool) -> list[Step]:
    return [
        *steps.library_builds(RELEASE),
        steps.library_tests(RELEASE, "libraries-node", f"conformance {on_one_node(is_soak)}", ports=200,
                            load=Load.WORKERS),
        steps.library_tests(RELEASE, "libraries-alone", "conformance -m alone", load=Load.ALONE),
        steps.library_tests(RELEASE, "libraries-cluster", f"conformance {on_three_nodes(is_soak)}", load=WAITING),
        steps.library_tests(RELEASE, "libraries-together", "tests/libraries --ignore tests/libraries/conformance"),
        steps.web_lint(),
    ]


def adapter(is_soak: bool) -> list[Step]:
    return [
        steps.adapter("adapter-node", RELEASE, f"tests/libraries/conformance {on_one_node(is_soak)}", ports=200,
                      load=Load.WORKERS),
        # The framework's tests need empty partitions, so they can't follow those in a worker's store.
        steps.adapter("adapter-framework", RELEASE, "tests/adapter -m 'not alone'", load=WAITING),
        steps.adapter("adapter-alone", RELEASE, "-m alone", load=Load.ALONE),
        steps.adapter("adapter-cluster", RELEASE, on_three_nodes(is_soak), load=WAITING),
        on(RELEASE, "adapter-newest", CASES, f"tests/adapter/newest {PYTEST}", load=WAITING),
        Step("adapter-types", CHECK, "tests/adapter/types", needs=("install",), load=BACKGROUND),
    ]


def plants() -> list[Step]:
    return [
        *(on(RELEASE, f"libraries-plants-{language}", SCENARIOS, f"tests/libraries/conformance/plants {language}",
             needs=(f"build-{language}",), load=WAITING) for language in LANGUAGES),
        on(RELEASE, "adapter-plants", SCENARIOS, "tests/libraries/conformance/plants", load=WAITING),
    ]


def simulation(is_soak: bool) -> list[Step]:
    run, seeds = f"tests/sim/run --verbose {SEED}", 500 if is_soak else 120
    return [
        on(RELEASE, "sim", SEEDS, f"{run} --seeds {seeds} --corpus", load=BACKGROUND),
        on(RELEASE, "sim-nodes", SEEDS, f"{run} --nodes --seeds {seeds}", load=BACKGROUND),
        on(RELEASE, "sim-workers", SEEDS, f"{run} --workers --seeds {seeds}", load=BACKGROUND),
        on(RELEASE, "sim-split", SEEDS, f"{run} --nodes --with split --seeds {seeds // 3}", load=BACKGROUND),
        on(RELEASE, "sim-starts", SEEDS, f"{run} --nodes --with empty-start --seeds {seeds // 5}", load=BACKGROUND),
        # A replica without a quorum serves a stream with a hash tag.
        on(RELEASE, "sim-stale", SEEDS, "tests/sim/run --verbose --nodes --with empty-start --seed 253292090 --seeds 1",
           load=BACKGROUND),
        on(RELEASE, "sim-archive", SEEDS, f"{run} --archive --seeds {2 * seeds}", load=BACKGROUND),
        on(RELEASE, "sim-determinism", SEEDS, f"{run} --seeds {seeds // 10} --check-determinism", load=BACKGROUND),
        on(RELEASE, "sim-nodes-determinism", SEEDS, f"{run} --nodes --seeds 10 --check-determinism", load=BACKGROUND),
        on(RELEASE, "sim-scale", CHECK, "tests/sim/scale --nodes 10 --seconds 5 --rate 500 --kills 5 --power-cuts 2",
           load=BACKGROUND),
        # Segments fill up all the time, and ticks are so rare that an append which waits for one is too slow.
        on(RELEASE, "sim-full-segments", CHECK, "tests/sim/scale --nodes 3 --buckets 4 --seconds 5 --rate 5000"
           " --payload 1024 --kills 0 --tick-ms 300 --election-ms 3000", load=BACKGROUND),
    ]


def models() -> list[Step]:
    return [
        on(RELEASE, "sim-plants", CASES, "tests/sim/run --verbose --self-test", load=BACKGROUND),
        on(RELEASE, "sim-archive-plants", CASES, "tests/sim/run --archive --verbose --self-test", load=BACKGROUND),
        on(RELEASE, "sim-nodes-plants", CASES, "tests/sim/run --nodes --verbose --self-test", load=BACKGROUND),
    ]


def protocols() -> list[Step]:
    """Model checking reads no product code, so it runs when tests/model changes."""
    return [
        Step("model", CASES, "tests/model/run", needs=("install",), load=BACKGROUND),
        Step("model-positions", CASES, "tests/model/positions.py", load=BACKGROUND),
        Step("model-transactions", CASES, "tests/model/transactions.py", load=BACKGROUND),
        Step("model-split", CASES, "tests/model/split.py", load=BACKGROUND),
        Step("model-large", CASES, "tests/model/run --only all-crash", needs=("install",), load=BACKGROUND),
    ]


def mutations() -> list[Step]:
    """A small draw's share varies by chance, so the seed is fixed: the job notices tests that get weaker."""
    return [Step("mutations", CHECK, "tests/mutations/run --seed 26531 --count 50", needs=("install",),
                 load=Load.ALONE)]


def units() -> list[Step]:
    return [
        steps.unit("unit-release", RELEASE),
        *steps.checks(RELEASE, "tests/lint"),
        on(RELEASE, "instructions", CHECK, "tests/bench/instructions", load=WAITING),
        on(RELEASE, "instructions-measuring", CHECK, "tests/bench/measuring", load=WAITING),
        Step("manual", CHECK, "tests/manual/run", needs=("install",), load=BACKGROUND),
    ]


def fuzzers() -> list[Step]:
    return [
        steps.unit("unit-asan", SANITIZERS),
        Step("build-fuzz", CHECK, "tests/fuzz/run --build-only", needs=("install",)),
        Step("fuzz", CASES, "tests/fuzz/run --seconds 30", needs=("build-fuzz",)),
        on(SANITIZERS, "sim-asan", SEEDS, "tests/sim/run --verbose --seeds 30", load=BACKGROUND),
        steps.fuzz_replay(SANITIZERS),
    ]


def analysis() -> list[Step]:
    """The analyser takes all CPUs."""
    return [Step("lint-analyser", CHECK, "env -u JOBS tests/lint --full", needs=("install-packages",), load=BACKGROUND)]


def platforms() -> list[Step]:
    return [
        Step("platforms", SCENARIOS, "tests/platforms/run clang debian13", needs=("install",), load=BACKGROUND),
        Step("platforms-tarball", SCENARIOS, "tests/platforms/run tarball", needs=("install", "install-s3"),
             load=BACKGROUND),
    ]


def containers() -> list[Step]:
    return [
        Step("image", SCENARIOS, f"tests/cluster/image {SEED_AND_PORT}", needs=("install",)),
        Step("libraries-containers", CASES, f"tests/libraries/containers {PYTEST}", needs=("install",)),
        # The short run, which takes all CPUs and has its own deadlines.
        Step("platforms-ci", SCENARIOS, "tests/platforms/run ci13", needs=("install",), load=Load.ALONE,
             ports=sum(step.ports for step in steps.short())),
    ]


def tsan(programs: list[str]) -> list[Step]:
    build = Step("build-tsan", CHECK, "tests/build tsan " + " ".join(programs), load=BACKGROUND)
    return [build, *(Step(f"tsan-{program.removesuffix('_test')}", CASES,
                          f"env CK_TAP_LOG_FILE_NAME=- CK_TIMEOUT_MULTIPLIER=30 build/tsan/tests/unit/{program}",
                          needs=(build.name,)) for program in programs)]


JOBS = {job.__name__: job for job in (cluster, endurance, crash, upgrades, losses, collisions, wire, clients, threads,
                                      sanitizers, sanitizers2, libraries, adapter, plants, simulation, models,
                                      protocols, mutations, units, fuzzers, analysis, platforms, containers)}
BOTH = ["cluster", "crash", "libraries", "adapter", "simulation", "collisions"]
FULL = [*BOTH, "wire", "clients", "units"]
SOAK = [*BOTH, *(name for name in JOBS if name not in (*FULL, "protocols"))]
