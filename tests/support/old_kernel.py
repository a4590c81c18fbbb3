"""Runs a program as on a kernel without Landlock, such as one before 5.13 or that of some containers. A command line
that begins with PREFIX runs so."""

import sys

# This program installs a seccomp filter, and executes its arguments. The filter loads the system call's number, fails
# Landlock's calls (444 to 446) with ENOSYS, and allows all others. prctl 38 is NO_NEW_PRIVS, and 22 is SET_SECCOMP.
CODE = """
import ctypes, os, struct, sys
code = [(0x20, 0, 0, 0), (0x35, 0, 2, 444), (0x35, 1, 0, 447), (0x06, 0, 0, 0x50026), (0x06, 0, 0, 0x7fff0000)]
lines = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *line) for line in code))
program = ctypes.create_string_buffer(struct.pack("HxxxxxxP", len(code), ctypes.addressof(lines)))
libc = ctypes.CDLL(None, use_errno=True)
assert libc.prctl(38, 1, 0, 0, 0) == 0 and libc.prctl(22, 2, program) == 0, ctypes.get_errno()
os.execvp(sys.argv[1], sys.argv[1:])
"""
PREFIX = [sys.executable, "-c", CODE]
