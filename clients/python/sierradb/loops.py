"""Tracks a client's running workers, projections and subscriptions, so that closing the client stops them.

Each of these registers a `Loop`, polls its `goes_on`, and calls `end` when it is over. `close` only tells the loops to
stop. `shut_down` also gives them a cutoff, and waits for them until shortly after that. Loops that a forked process has
inherited are ignored, because their threads don't run in it.

A worker handles a consumer group's events by calling the application's handlers. To give an event back is to release it
for another worker. `shut_down` is a generator: its driver carries out each Wait, which ends when the future is done or
after the given seconds."""

import contextlib
import math
import os
import threading
import time
from concurrent import futures
from concurrent.futures import Future, InvalidStateError
from typing import Protocol

from .effects import Operation, Wait

# A shutdown waits this much longer than its timeout, while the events of unfinished handlers are given back.
GIVE_BACK_S = 2.0
# A thread that waits for a worker's end wakes this often, so that Python can run the handlers of signals.
SIGNAL_S = 0.2


class Stop(Protocol):
    """Ends one loop or wait, as a `threading.Event` or an `asyncio.Event` does."""

    def is_set(self) -> bool:
        """Returns whether the loop or wait must end."""


class Ending(Future[None]):
    """The end of a worker, for which a program's main thread may wait for months.

    The kernel may give a signal to any thread, but Python runs its handler only in the main one, and only when that
    wakes up. A plain future would sleep through the SIGTERM that is meant to stop the worker."""

    def result(self, timeout: float | None = None) -> None:
        """Waits for the end, and raises the worker's error."""
        self._await(timeout)
        super().result(0)

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """Waits for the end, and returns the worker's error."""
        self._await(timeout)
        return super().exception(0)

    def _await(self, timeout: float | None) -> None:
        until = math.inf if timeout is None else time.monotonic() + timeout
        while not self.done() and (left := until - time.monotonic()) > 0:
            futures.wait([self], min(left, SIGNAL_S))


class Loop:
    """One running worker, projection or subscription. Its owner must call `end`."""

    def __init__(self, running: set[Loop], stop: Stop | None) -> None:
        self._running, self._stop = running, stop
        self.is_stopped = False
        self.cutoff = math.inf  # when a shutdown stops waiting for its handlers
        self.threads: set[int] = set()  # the threads that the loop blocks
        self.pid = os.getpid()
        self.may_end: Future[None] = Future()  # is done at a shutdown, and when a worker's handlers have ended
        self.ended: Future[bool] = Future()  # False: a handler was cut off
        self.ended.set_running_or_notify_cancel()
        running.add(self)

    def goes_on(self) -> bool:
        """Returns False once the loop or its client has been told to stop."""
        return not (self.is_stopped or (self._stop and self._stop.is_set()))

    def wake(self) -> None:
        """Completes `may_end`, which wakes the loop's owner. Further calls do nothing."""
        with contextlib.suppress(InvalidStateError):
            self.may_end.set_result(None)

    def end(self, *, is_clean: bool = True) -> None:
        """Unregisters the loop, and reports its result to a waiting shutdown. Further calls do nothing."""
        try:
            self._running.remove(self)
        except KeyError:
            return
        self.ended.set_result(is_clean)


class Loops:
    """All loops of one client. It takes no lock, so a signal handler may use it."""

    def __init__(self) -> None:
        self._running: set[Loop] = set()
        self._is_closed = False
        self._cutoffs: list[float] = []

    def begin(self, stop: Stop | None, *, follows: bool) -> Loop:
        """Registers a new loop. One that waits for new events is refused after `close`, since nothing would end it."""
        loop = Loop(self._running, stop)
        if self._is_closed and follows:
            loop.end()
            raise ValueError("the client is closed: use a new one, or pass follow=False")
        return loop

    def close(self) -> list[Loop]:
        """Tells the running loops to stop, and returns them."""
        self._is_closed = True
        loops = [loop for loop in list(self._running) if loop.pid == os.getpid()]
        for loop in loops:
            loop.is_stopped = True
        return loops

    def cutoffs_passed(self) -> int:
        """Counts the shutdowns whose cutoff has passed. A request stops retrying when this count rises."""
        return sum(cutoff <= time.monotonic() for cutoff in self._cutoffs) if self._cutoffs else 0

    def shut_down(self, timeout_s: float) -> Operation[bool]:
        """Stops the loops and waits for them. Returns whether all have ended without a handler being cut off."""
        if not timeout_s >= 0:
            raise ValueError(f"the timeout must be a number of seconds, such as 10, not {timeout_s!r}")
        cutoff, loops = time.monotonic() + timeout_s, self.close()
        self._cutoffs.append(cutoff)
        for loop in loops:
            loop.cutoff = min(loop.cutoff, cutoff)
            loop.wake()
        for loop in loops:
            if threading.get_ident() not in loop.threads:  # a signal handler can't wait for the code that it interrupts
                yield Wait(loop.ended, min(max(cutoff + GIVE_BACK_S - time.monotonic(), 0), threading.TIMEOUT_MAX))
        return all(loop.ended.done() and loop.ended.result() for loop in loops)
