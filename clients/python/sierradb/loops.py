"""The life cycle of a client's workers, projections and subscriptions."""

import contextlib
import math
import os
import threading
import time
from concurrent.futures import Future, InvalidStateError
from typing import Protocol

from .effects import Operation, Wait

# A shutdown waits so much longer than its timeout, while the events of unfinished handlers are given back.
GIVE_BACK_S = 2.0


class Stop(Protocol):
    """Ends one loop or wait, as a `threading.Event` or an `asyncio.Event` does."""

    def is_set(self) -> bool:
        """True: it is to end."""


class Loop:
    """One running worker, projection or subscription. Its owner must call `end`."""

    def __init__(self, running: set["Loop"], stop: Stop | None) -> None:
        self._running, self._stop = running, stop
        self.is_stopped = False
        self.cutoff = math.inf  # when a shutdown stops waiting for its handlers
        self.threads: set[int] = set()  # the threads that it blocks
        self.pid = os.getpid()
        self.may_end: Future[None] = Future()  # is done at a shutdown, and when a worker's handlers have ended
        self.ended: Future[bool] = Future()  # False: a handler was cut off
        self.ended.set_running_or_notify_cancel()
        running.add(self)

    def goes_on(self) -> bool:
        """Is False once the loop or its client has been told to stop."""
        return not (self.is_stopped or (self._stop and self._stop.is_set()))

    def wake(self) -> None:
        """Only the first call counts."""
        with contextlib.suppress(InvalidStateError):
            self.may_end.set_result(None)

    def end(self, *, is_clean: bool = True) -> None:
        """Only the first call counts."""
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
        """After `close`, nothing would end a loop that follows."""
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
        """Counts the shutdowns whose time is over. Each ends the retries of the requests that began before."""
        return sum(cutoff <= time.monotonic() for cutoff in self._cutoffs) if self._cutoffs else 0

    def shut_down(self, timeout_s: float) -> Operation[bool]:
        """See Client.shutdown."""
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
