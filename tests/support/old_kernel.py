"""Runs a program as on a kernel without Landlock, such as one before 5.13 or that of some containers. A command line
that begins with PREFIX runs so. With NO_MEMORY, the kernel has Landlock and seccomp, but no memory for their rules."""

import platform
import sys

# This program installs a seccomp filter, and executes its arguments. prctl 38 is NO_NEW_PRIVS, and 22 is SET_SECCOMP.
CODE = """
import ctypes, os, struct, sys
code = %r
lines = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *line) for line in code))
program = ctypes.create_string_buffer(struct.pack("HxxxxxxP", len(code), ctypes.addressof(lines)))
libc = ctypes.CDLL(None, use_errno=True)
assert libc.prctl(38, 1, 0, 0, 0) == 0 and libc.prctl(22, 2, program) == 0, ctypes.get_errno()
os.execvp(sys.argv[1], sys.argv[1:])
"""
LOAD, IF_EQUAL, IF_AT_LEAST, RETURN = 0x20, 0x15, 0x35, 0x06
ALLOW, ENOSYS, ENOMEM = ((RETURN, 0, 0, answer) for answer in (0x7fff0000, 0x50026, 0x5000c))
NUMBER, FIRST, SECOND, THIRD = ((LOAD, 0, 0, offset) for offset in (0, 16, 24, 32))
PRCTL = 157 if platform.machine() == "x86_64" else 167

# Landlock's calls are 444 to 446.
PREFIX = [sys.executable, "-c", CODE % [NUMBER, (IF_AT_LEAST, 0, 2, 444), (IF_AT_LEAST, 1, 0, 447), ENOSYS, ALLOW]]
# Only the probes pass: landlock_create_ruleset with the size 0, and SET_SECCOMP with the filter NULL.
NO_MEMORY = [sys.executable, "-c", CODE % [
    NUMBER, (IF_EQUAL, 0, 2, 444), SECOND, (IF_EQUAL, 6, 5, 0),
    (IF_EQUAL, 0, 5, PRCTL), FIRST, (IF_EQUAL, 0, 3, 22), THIRD, (IF_EQUAL, 1, 0, 0), ENOMEM, ALLOW]]
