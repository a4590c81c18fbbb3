"""Kernels before 5.13, and some containers, have no Landlock: a program may be made to believe that it runs on one."""

import sys

# Answers Landlock's three calls as such a kernel does, for itself and all that it starts.
CODE = """
import ctypes, os, struct, sys
code = [(0x20, 0, 0, 0), (0x35, 0, 2, 444), (0x35, 1, 0, 447), (0x06, 0, 0, 0x50026), (0x06, 0, 0, 0x7fff0000)]
lines = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *line) for line in code))
program = ctypes.create_string_buffer(struct.pack("HxxxxxxP", len(code), ctypes.addressof(lines)))
libc = ctypes.CDLL(None, use_errno=True)
assert libc.prctl(38, 1, 0, 0, 0) == 0 and libc.prctl(22, 2, program) == 0, ctypes.get_errno()
os.execvp(sys.argv[1], sys.argv[1:])
"""
# Stands before a command line.
PREFIX = [sys.executable, "-c", CODE]
