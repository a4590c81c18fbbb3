"""Time in tests. A slow or busy machine must not fail a test, so there are only two uses of the clock:

* a deadline detects a hang, and is the same everywhere;
* a goal bounds how long something may take. It is always printed, and only tests/bench/goals enforces it."""

import os
import time
from collections.abc import Callable
from typing import NamedTuple

DEADLINE_S = 120.0  # for one thing to happen
RUN_DEADLINE_S = 10 * DEADLINE_S  # for a whole test, or a program that does many things


class Goal(NamedTuple):
    what: str
    seconds: float
    seconds_max: float

    @property
    def is_met(self) -> bool:
        return self.seconds <= self.seconds_max

    @property
    def fails(self) -> bool:
        return not self.is_met and goals_are_enforced()

    def __str__(self) -> str:
        verdict = "met" if self.is_met else "missed"
        return f"goal {verdict}: {self.what}: {self.seconds:.2f} s, at most {self.seconds_max:g} s"


def goals_are_enforced() -> bool:
    return os.environ.get("SIERRADB_TEST_GOALS") == "enforce"


def seconds_for(act: Callable[[], object]) -> float:
    begin = time.monotonic()
    act()
    return time.monotonic() - begin


def quickest(act: Callable[[], object], times: int = 3) -> float:
    """Seconds of the shortest run of several."""
    return min(seconds_for(act) for _ in range(times))


def now_ms() -> int:
    return time.time_ns() // 1_000_000


def wait_until_ms(unix_ms: int) -> int:
    """Returns when the clock is beyond this time."""
    while now_ms() <= unix_ms:
        time.sleep(max(unix_ms - now_ms(), 1) / 1000)
    return unix_ms
