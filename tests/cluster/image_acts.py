"""Checks that the sandbox of each process holds in the Docker image, with Docker's own restrictions around it.

The node runs with the spies of support/acts.c in its programs. On SIGUSR1, a process tries a list of operations
("acts"), and logs which have worked. Only those in acts.ALLOWED may work, and those that only Landlock would deny if
the container lacks Landlock."""

import os
import tempfile
from pathlib import Path

from image_cluster import IMAGE, run
from support import acts
from support.node import wait_for
from support.report import Result

SEEN = "/spied"
# This script signals netd, webd and the process of bucket 0.
SIGNAL = """
for pid in /proc/[0-9]*; do
    case $(tr '\\0' ' ' <$pid/cmdline) in
        /usr/*-netd' '* | /usr/*-webd' '* | /usr/*-bucketd' '*--index=0*) kill -USR1 "${pid#/proc/}" ;;
    esac
done
"""


def check(result: Result, name: str) -> None:
    with tempfile.TemporaryDirectory(prefix="sierradb-image-") as folder:
        os.chmod(folder, 0o755)
        real = {program: f"/usr/libexec/sierradb/{program}" for program in acts.PROGRAMS}
        acts.place_programs(Path(folder), "/data", real, SEEN)
        try:
            run("docker", "create", "--name", name, IMAGE)
            run("docker", "cp", f"{name}:/usr/bin/sierradb", folder)
            run("docker", "rm", "-v", name)
            run("docker", "run", "-d", "--name", name, "--read-only", "--cap-drop", "ALL", "-v", f"{folder}:{SEEN}:ro",
                "-e", "SIERRADB_BUCKET_COUNT=2", "--entrypoint", f"{SEEN}/sierradb", IMAGE)
            wait_for("the node is ready", lambda: "event=node.ready" in logs(name), 60.0, 0.1)
            run("docker", "exec", name, "sh", "-c", SIGNAL)
            done = wait_for("all have tried", lambda: len(found := acts.done(logs(name))) == 3 and found)
            text = logs(name)
        finally:
            run("docker", "rm", "-f", "-v", name, check=False)
    partial = "event=sandbox.partial" in text  # this kernel, or this Docker, keeps Landlock from the container
    for program, worked in sorted(done.items()):
        allowed = acts.ALLOWED[program] | (acts.LANDLOCKS if partial else set())
        count = acts.count(text)
        print(f"in Docker, {program}: {count - len(worked)} of {count} acts are denied", flush=True)
        result.expect(worked <= allowed, f"{program} may do this in Docker: {sorted(worked - allowed)}")
    print(f"in Docker, Landlock {'is missing' if partial else 'holds'}", flush=True)


def logs(name: str) -> str:
    return run("docker", "logs", name)
