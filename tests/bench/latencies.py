"""Measures the latency of one client's appends while a benchmark does something else, such as a search."""

import contextlib
import ctypes
import multiprocessing
import os
import struct
import sys
import threading
import time
from collections.abc import Callable

from support import resp

RECONNECT_S = 0.01


def be_prompt() -> None:
    """Asks the scheduler for short time slices for this thread, as the server does (common/priority.c), so that the
    thread wakes quickly on a busy machine."""
    sched_setattr, slice_ns = {"x86_64": 314, "aarch64": 274}[os.uname().machine], 100000
    attributes = struct.pack("IIQiIQQQ", 48, 0, 0, 0, 0, slice_ns, 0, 0)
    if ctypes.CDLL(None).syscall(sched_setattr, 0, attributes, 0) != 0:
        print("The client competes with what happens meanwhile: this kernel refuses short slices.", file=sys.stderr)


def in_a_process(work: Callable[[], object]) -> None:
    """Runs the work in a child process, because Python's global lock would let it hold up the thread that measures."""
    process = multiprocessing.get_context("fork").Process(target=work)
    process.start()
    process.join()
    if process.exitcode != 0:
        raise RuntimeError(f"the work beside the appends ended with {process.exitcode}")


def latencies(port: int, work: Callable[[], object]) -> tuple[float, float, float]:
    """Returns the p50 and p99 of one connection's appends during the work, and the work's duration, all in seconds."""
    over, took = threading.Event(), []

    def append() -> None:
        be_prompt()
        begin = time.monotonic()
        while not over.is_set():
            # A split closes the connections at its switch. That wait counts as one append's latency.
            with contextlib.suppress(ConnectionError, resp.Closed), resp.Client(port) as connection:
                while not over.is_set():
                    connection.ok("EAPPEND", "measured", "E", "PAYLOAD", "x" * 200)
                    took.append(time.monotonic() - begin)
                    begin = time.monotonic()
            over.wait(RECONNECT_S)

    client = threading.Thread(target=append)
    client.start()
    begin = time.monotonic()
    work()
    seconds = time.monotonic() - begin
    over.set()
    client.join()
    took.sort()
    return took[len(took) // 2], took[len(took) * 99 // 100], seconds
