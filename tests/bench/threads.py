"""Stops single threads of a node by ptrace, so that a benchmark can measure it with and without their work in turn. The
threads are those by which buckets merge their files in the background, and are known by their policy SCHED_BATCH."""

import contextlib
import ctypes
import os
import platform
from collections.abc import Iterator

from tests.support.node import Node

PTRACE_DETACH, PTRACE_SYSCALL, PTRACE_SEIZE, PTRACE_INTERRUPT = 17, 24, 0x4206, 0x4207
SYS_FUTEX = 202 if platform.machine() == "x86_64" else 98
WAIT_FOR_THREADS = 0x40000000  # __WALL


def merge_threads(node: Node) -> list[int]:
    """Returns the ids of the buckets' merge threads, or none until each bucket has one."""
    buckets = [pid for name, pid in node.children().items() if str(name) not in ("netd", "webd")]
    threads = [int(tid) for pid in buckets for tid in os.listdir(f"/proc/{pid}/task")
               if os.sched_getscheduler(int(tid)) == os.SCHED_BATCH]
    return threads if len(threads) == len(buckets) else []


def ptrace(request: int, tid: int) -> None:
    if ctypes.CDLL(None, use_errno=True).ptrace(request, tid, None, None) != 0:
        raise OSError(ctypes.get_errno(), f"ptrace of thread {tid}: {os.strerror(ctypes.get_errno())}")


def is_between_jobs(tid: int) -> bool:
    with open(f"/proc/{tid}/syscall") as file:
        return file.read().split()[0] == str(SYS_FUTEX)


@contextlib.contextmanager
def standing_still(threads: list[int]) -> Iterator[None]:
    """Stops the threads during the block. Each first runs on until it waits for its next job, so it holds no lock."""
    with contextlib.ExitStack() as stack:
        for tid in threads:
            ptrace(PTRACE_SEIZE, tid)
            ptrace(PTRACE_INTERRUPT, tid)
            os.waitpid(tid, WAIT_FOR_THREADS)
            stack.callback(ptrace, PTRACE_DETACH, tid)
            while not is_between_jobs(tid):
                ptrace(PTRACE_SYSCALL, tid)
                os.waitpid(tid, WAIT_FOR_THREADS)
        yield
