"""Time in tests. A slow or busy machine must not fail a test, so there are only two uses of the clock:

* a deadline detects a hang, and is the same everywhere;
* a goal bounds how long something may take. It is always printed. tests/run --full takes five times as long for a
  hang, and tests/bench/goals enforces the goal itself. A count, as of errors or elections, is no goal: assert it."""

import math
import os
import time
from collections.abc import Callable
from typing import NamedTuple

DEADLINE_S = 120.0  # for one thing to happen
RUN_DEADLINE_S = 10 * DEADLINE_S  # for a whole test, or a program that does many things
GOAL_FACTOR = "SIERRADB_TEST_GOAL_FACTOR"


class Goal(NamedTuple):
    what: str
    seconds: float
    seconds_max: float

    @property
    def is_met(self) -> bool:
        return self.seconds <= self.seconds_max

    @property
    def fails(self) -> bool:
        """Tells whether the time is over the goal by more than the enforced factor. A time of nan, which means that
        nothing was measured, is so too."""
        return math.isfinite(factor := goal_factor()) and not self.seconds <= self.seconds_max * factor

    def __str__(self) -> str:
        verdict = "met" if self.is_met else "missed"
        return f"goal {verdict}: {self.what}: {self.seconds:.3f} s, at most {self.seconds_max:.3g} s"


def goal_factor() -> float:
    """A time of more than this many times its goal fails the test."""
    return float(os.environ.get(GOAL_FACTOR, math.inf))


def seconds_for(act: Callable[[], object]) -> float:
    begin = time.monotonic()
    act()
    return time.monotonic() - begin


def quickest(act: Callable[[], object], times: int = 3) -> float:
    """Returns the seconds of the shortest of several runs."""
    return min(seconds_for(act) for _ in range(times))


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def wait_until_ms(unix_ms: int) -> int:
    """Returns when the clock is beyond this time."""
    while now_ms() <= unix_ms:
        time.sleep(max(unix_ms - now_ms(), 1) / 1000)
    return unix_ms
