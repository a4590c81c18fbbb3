"""Tests that backup, restore and verify show a progress line on a terminal, and print none into a pipe."""

import glob
import os
import pty
import re
import subprocess
from pathlib import Path

import pytest
from cluster import clock
from support.node import Node
from support.timing import DEADLINE_S

LINE = re.compile(r"(\w[\w ]*): (\d+) %, [\d.]+ of [\d.]+ \wB, [\d.]+ \wB/s")


@pytest.fixture(scope="module", name="stored")
def fixture_stored(start) -> Node:
    """A node with some megabytes that can't be compressed."""
    node = start({"segment.size_bytes": 1 << 20, "bucket.count": 2, "partition.count": 4})
    with node.client() as client:
        for number in range(30):
            client.ok("EAPPEND", f"s-{number}", "Stored", "PAYLOAD", os.urandom(100_000))
    return node


def on_terminal(node: Node, *args: str, speed: int = 0) -> str:
    """Returns what `sierradb ARGS` prints on a terminal. With `speed`, its clock runs that many times faster."""
    env = node.environment()
    if speed > 0:
        env |= {"LD_PRELOAD": glob.glob(clock.LIBRARY)[0], "FAKETIME": f"+0 x{speed}"}
    ours, theirs = pty.openpty()
    with subprocess.Popen([node.binary, *args], env=env, stdin=theirs, stdout=theirs, stderr=theirs) as process:
        os.close(theirs)
        printed = b""
        while True:
            try:
                printed += os.read(ours, 65536)
            except OSError:  # no process has the terminal open any more
                break
        assert process.wait(DEADLINE_S) == 0, printed
    os.close(ours)
    return printed.decode()


def shares(printed: str, work: str) -> list[int]:
    """Returns the percentages shown for this work. Asserts that they never fall, and that the line is erased at
    last."""
    shown = [int(share) for name, share in LINE.findall(printed) if name == work]
    assert shown == sorted(shown) and all(share <= 100 for share in shown), printed
    # That escape sequence moves up and erases a line.
    assert not shown or LINE.search(printed.rpartition("\x1b[A\r\x1b[K")[2]) is None, printed
    return shown


@pytest.mark.slow
def test_a_backup_shows_its_share(stored: Node, tmp_path: Path) -> None:
    printed = on_terminal(stored, "backup", "-d", stored.dir, str(tmp_path), "--rate", "1MiB")
    assert len(shares(printed, "backup")) > 3
    done = stored.cli("backup", "-d", stored.dir, str(tmp_path), "--rate", "1MiB")
    assert done.stderr == "" and done.stdout.count("\n") == 1


@pytest.mark.without_sanitizers
@pytest.mark.skipif(clock.why_not() != "", reason="needs libfaketime")
def test_restore_and_verify_show_theirs(stored: Node, tmp_path: Path) -> None:
    """Progress appears only after a second, so libfaketime speeds up the command's clock."""
    backup = stored.cli("backup", "-d", stored.dir, str(tmp_path), "--rate", "0").stdout.split(":")[0]
    printed = on_terminal(stored, "restore", backup, "-d", str(tmp_path / "data"), speed=2000)
    assert shares(printed, "check") and shares(printed, "restore")
    printed = on_terminal(stored, "restore", backup, "--buckets", "4", "-d", str(tmp_path / "four"), speed=2000)
    assert max(shares(printed, "restore")) > 0
    printed = on_terminal(stored, "verify", backup, speed=2000)
    assert shares(printed, "check of sums") and shares(printed, "verify")
    assert stored.cli("verify", backup).stderr == ""
