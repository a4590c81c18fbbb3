"""Defines a step of tests/run: one command, what it needs, the load that it puts on the CPUs, and its result."""

import enum
import math
import os
from dataclasses import dataclass, field
from typing import NamedTuple

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
LOGS = os.path.join(ROOT, "build-logs")
RELEASE = os.path.join(ROOT, "build")
# Both builds have AddressSanitizer and UndefinedBehaviorSanitizer. The short run's lacks some checks: see tests/build.
ASAN = os.path.join(ROOT, "build", "asan")
SANITIZERS = os.path.join(ROOT, "build", "sanitizers")


class Kind(enum.Enum):
    """What a step's tests are counted as. A check, such as a build or a linter, can fail the run but isn't a test."""

    CASES = "test cases"
    SCENARIOS = "scenarios"
    SEEDS = "seeds"
    CHECK = "check"


class Load(enum.Enum):
    """How many CPUs a step keeps busy."""

    BACKGROUND = 0.0  # it only computes, with one job, and gets the CPU time that the others leave
    WAITING = 0.5
    PROCESSES = 1.0  # real processes wait about half of their time, but need a CPU at once when they want one
    WORKERS = 2.0  # several tests of real processes at a time
    PARALLEL = math.inf  # it has a job for each CPU
    ALONE = -1.0  # nothing starts beside it: apt may replace a header while a compiler reads it


class Test(NamedTuple):
    outcome: str  # passed, failed or skipped
    name: str
    why: str = ""


@dataclass
class Step:
    """A command, and its result.

    - command: `{port}` in it stands for the first of its ports.
    - selection: the arguments that name its tests, which a rerun or --changed may replace. None: it can't run a part.
    - needs: the steps that must have passed before.
    - minutes: the time after which it counts as hung.
    - goal_factor: by how much its tests may miss their time goals (support/timing.py). The run's mode sets the
      default."""

    name: str
    kind: Kind
    command: str
    build: str | None = None
    needs: tuple[str, ...] = ()
    load: Load = Load.PROCESSES
    selection: list[str] | None = None
    ports: int = 100
    minutes: float = 120
    goal_factor: int | None = None

    job: str = ""  # of --full or --soak
    port: int = 0
    state: str = "waiting"  # then running, and passed or failed
    tests: list[Test] = field(default_factory=list)
    problem: str = ""  # what went wrong beside its tests
    is_late: bool = False  # that problem is a deadline
    reruns: list[Test] = field(default_factory=list)  # failures by a deadline that a second run didn't repeat
    seconds: float = 0.0
    cpu_s: float = 0.0

    @property
    def log(self) -> str:
        return os.path.join(LOGS, self.name + ".log")

    @property
    def folder(self) -> str:
        """For the logs of its nodes, and the reports of sanitizers."""
        return os.path.join(LOGS, self.name)

    def is_named(self, name: str) -> bool:
        """`crash` names crash-kills and crash-backup."""
        return self.name == name or self.name.startswith(name + "-")

    def count(self, outcome: str) -> int:
        return sum(test.outcome == outcome for test in self.tests)

    @property
    def passed(self) -> int:
        return self.count("passed")

    @property
    def failed(self) -> int:
        return self.count("failed") + bool(self.problem)
