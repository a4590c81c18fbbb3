"""Finds out what the sandboxed processes of a node can still do.

Each process is started with the library acts.c preloaded. At SIGUSR1 that library tries a list of acts, such as opening
the password file or a TCP socket, and logs `act=DONE` or `act=denied` for each. Tests compare the acts that worked with
ALLOWED."""

import os
import re
import signal
from pathlib import Path

from . import acts
from .node import Node, wait_for
from .preload import build_preload

PROGRAMS = ("sierradb-netd", "sierradb-bucketd", "sierradb-webd")
# The acts that each program needs. netd is the network process, and webd serves the console. Each bucket (a shard) has
# its own bucketd, of which that of bucket 0 is asked: it may read its own log, but not bucket 1's.
ALLOWED = {"sierradb-netd": {"tcp", "netlink"}, "sierradb-bucketd": {"bucket_0"}, "sierradb-webd": {"tcp"}}
# Only Landlock denies these acts, and seccomp denies the others.
LANDLOCKS = {"settings", "password", "bucket_0", "bucket_1", "new_file", "elsewhere", "environment", "signal"}


def place_programs(folder: Path, data: str, real: dict[str, str], seen: str, also: str = "") -> None:
    """Puts scripts that preload acts.c into `folder`, where the supervisor will look for its programs.

    `real` has the path of each real program, `seen` is the folder's path as the node sees it, and `also` is one more
    library to preload."""
    build_preload(Path(__file__).with_suffix(".c"), folder / "acts.so", DATA_DIR=data)
    for program, path in real.items():
        script = folder / program
        script.write_text(f'#!/bin/sh\nexport ASAN_OPTIONS="$ASAN_OPTIONS:verify_asan_link_order=0"\n'
                          f'LD_PRELOAD={seen}/acts.so:{also} exec {path} "$@"\n')
        script.chmod(0o755)


def done(log: str) -> dict[str, set[str]]:
    """Returns the acts that have worked, for each program that has tried."""
    return {program: set(re.findall(r"(\w+)=DONE", text))
            for program, text in re.findall(r"^acts (\S+): (.*)$", log, re.MULTILINE)}


def count(log: str) -> int:
    """Returns how many acts a program tries, from the first such line in the log."""
    return len(re.findall(r"=", re.search(r"^acts .*$", log, re.MULTILINE)[0]))


def try_all(node: Node) -> dict[str, set[str]]:
    """Lets bucket 0, netd and webd try, and returns the acts that have worked for each program."""
    for process in (0, "netd", "webd"):
        os.kill(node.child(process), signal.SIGUSR1)
    return wait_for("all have tried", lambda: len(found := acts.done(node.log_text())) == 3 and found)
