"""Tests a backup that copies the active segment while the bucket seals it, which makes the file shorter.

A bucket's log is a series of preallocated segment files, and sealing cuts off the unused end. strace stops the backup
at its stat calls, and `looks` selects the call. Meanwhile the test appends until the segment is sealed, and then
resumes the backup. The backup must succeed, and restore the event from before. The "point" is the place in the log at
which the backup has decided to end."""

import os
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from support.node import Node, process_children, wait_for
from support.timing import DEADLINE_S

CONFIG = {"segment.size_bytes": 131072, "bucket.count": 1, "partition.count": 1, "segment.compression": False}


@pytest.mark.parametrize("looks", range(1, 6))
@pytest.mark.slow
def test_sealed_after_so_many_looks_at_its_size(start: Callable[..., Node], tmp_path: Path, looks: int) -> None:
    with start(CONFIG) as node, node.client() as client:
        client.ok("EAPPEND", "before", "Stored", "PAYLOAD", "x" * 1000)
        [[segment]] = node.segments().values()
        log = tmp_path / "calls"
        stop = ["strace", "-o", log, "-P", segment, "-e", f"inject=%%stat:signal=STOP:when={looks}"]
        words = [*stop, node.binary, "backup", tmp_path / "to", "-d", node.dir]
        environment = node.environment() | {"ASAN_OPTIONS": "detect_leaks=0"}  # the leak checker uses ptrace too
        with subprocess.Popen(words, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as backup:
            wait_for("it stands", lambda: backup.poll() is not None or (log.exists() and "stopped" in log.read_text()))
            while len(node.segments()[0]) == 1:
                client.ok("EAPPEND", "meanwhile", "Stored", "PAYLOAD", "x" * 30000)
            for pid in process_children(backup.pid) if backup.poll() is None else ():
                os.kill(pid, signal.SIGCONT)
            said = backup.communicate(timeout=DEADLINE_S)[0].decode()
        assert backup.returncode == 0, said
    with start(CONFIG, wait=None) as restored:
        restored.cli("restore", said.split(":")[0], "-d", restored.dir)
        with restored.start().client() as client:
            assert client.ok("XLEN", "before") == 1


@pytest.mark.slow
@pytest.mark.parametrize("looks", range(1, 6))
def test_nothing_behind_the_point_is_copied_if_a_later_segment_is_sealed(
    start: Callable[..., Node], tmp_path: Path, looks: int
) -> None:
    """The backup stops at each stat: first of the folder, once it has chosen its point, and then of the next segment.
    The test seals segment 0 at the first stop, and segment 1 after `looks` stops."""
    with start(CONFIG) as node, node.client() as client:
        client.ok("EAPPEND", "before", "Stored", "PAYLOAD", "x" * 1000)
        [[first]] = node.segments().values()
        folder, log = Path(first).parents[1], tmp_path / "calls"
        stop = ["strace", "-o", log, "-P", folder, "-P", folder / "0000000001" / "data.evts",
                "-e", "inject=fstat,newfstatat:signal=STOP"]
        words = [*stop, node.binary, "backup", tmp_path / "to", "-d", node.dir]
        environment = node.environment() | {"ASAN_OPTIONS": "detect_leaks=0"}
        with subprocess.Popen(words, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as backup:
            stops = 0

            def stands() -> bool:
                return log.exists() and log.read_text().count("stopped by") > stops

            while wait_for("it stands", lambda: backup.poll() is not None or stands()) and stands():
                while len(node.segments()[0]) < (2 if stops < looks else 3):
                    client.ok("EAPPEND", "meanwhile", "Stored", "PAYLOAD", "x" * 30000)
                stops += 1
                for pid in process_children(backup.pid):
                    os.kill(pid, signal.SIGCONT)
            said = backup.communicate(timeout=DEADLINE_S)[0].decode()
        assert backup.returncode == 0 and stops > 1, said
    with start(CONFIG, wait=None) as restored:
        restored.cli("restore", said.split(":")[0], "-d", restored.dir)
        with restored.start().client() as client:
            assert (client.ok("XLEN", "before"), client.ok("XLEN", "meanwhile")) == (1, 0)
