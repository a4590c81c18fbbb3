"""Descriptors of processes. Unlike a pid, a descriptor can't come to mean another process.

A Python built for older kernels, such as conda-forge's, has no `os.pidfd_open`, so these call the C library."""

import ctypes
import os

LIBC = ctypes.CDLL(None, use_errno=True)


def of(pid: int) -> int:
    """Returns a descriptor that becomes readable when the process has ended."""
    return checked(LIBC.pidfd_open(pid, 0))


def send_signal(descriptor: int, number: int) -> None:
    checked(LIBC.pidfd_send_signal(descriptor, number, None, 0))


def checked(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
