"""What the processes of a node may still do: each is started with acts.c in it, and tries everything when it is told
to."""

import os
import re
import signal
import subprocess
from pathlib import Path

from . import acts
from .node import Node, wait_for

PROGRAMS = ("sierradb-netd", "sierradb-bucketd", "sierradb-webd")
# What is left to each; of the buckets' processes it is bucket 0's that tries.
ALLOWED = {"sierradb-netd": {"tcp", "netlink"}, "sierradb-bucketd": {"bucket_0"}, "sierradb-webd": {"tcp"}}
# What only Landlock denies: the rest is for seccomp.
LANDLOCKS = {"settings", "password", "bucket_0", "bucket_1", "new_file", "elsewhere", "environment", "signal"}


def place_programs(folder: Path, data: str, real: dict[str, str], seen: str, also: str = "") -> None:
    """Scripts in place of the node's programs, which stand at `real`: the supervisor looks for them beside itself.
    seen: the folder as the node sees it. also: one more library to preload."""
    subprocess.run(["cc", "-std=gnu17", "-D_GNU_SOURCE", "-Wall", "-Werror", "-shared", "-fPIC", f'-DDATA_DIR="{data}"',
                    "-o", folder / "acts.so", Path(__file__).with_suffix(".c")], check=True)
    for program, path in real.items():
        script = folder / program
        script.write_text(f'#!/bin/sh\nexport ASAN_OPTIONS="$ASAN_OPTIONS:verify_asan_link_order=0"\n'
                          f'LD_PRELOAD={seen}/acts.so:{also} exec {path} "$@"\n')
        script.chmod(0o755)


def done(log: str) -> dict[str, set[str]]:
    """What worked, of each program that has tried."""
    return {program: set(re.findall(r"(\w+)=DONE", text))
            for program, text in re.findall(r"^acts (\S+): (.*)$", log, re.MULTILINE)}


def count(log: str) -> int:
    """How many acts each has tried."""
    return len(re.findall(r"=", re.search(r"^acts .*$", log, re.MULTILINE)[0]))


def try_all(node: Node) -> dict[str, set[str]]:
    """What worked, by program: of bucket 0, netd and webd."""
    for process in (0, "netd", "webd"):
        os.kill(node.child(process), signal.SIGUSR1)
    return wait_for("all have tried", lambda: len(found := acts.done(node.log_text())) == 3 and found)
