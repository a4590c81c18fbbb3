"""Ends steps of tests/run together with all processes that they have started.

Nodes have sessions of their own, so a signal to a step's process group misses them. All descendants are therefore
listed first, and killed once the step has had time to clean up."""

import contextlib
import os
import select
import signal
import time
from collections.abc import Collection

from support import pidfd
from support.node import process_children


def with_descendants(pids: Collection[int]) -> list[int]:
    return [each for pid in pids for each in (pid, *with_descendants(process_children(pid)))]


def end(leaders: Collection[int], number: signal.Signals, patience_s: float = 0) -> None:
    """Signals the groups of these children, lets them clean up, and kills what is left."""
    handles = {}
    for pid in with_descendants(leaders):
        with contextlib.suppress(ProcessLookupError):
            handles[pid] = pidfd.of(pid)
    deadline = time.monotonic() + patience_s
    try:
        for pid in leaders:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(pid, number)
        for pid in leaders:
            select.select([handles[pid]], [], [], max(0, deadline - time.monotonic()))
    finally:
        for handle in handles.values():
            with contextlib.suppress(ProcessLookupError, PermissionError):
                pidfd.send_signal(handle, signal.SIGKILL)
            os.close(handle)
