"""One system call after the other fails with EIO. A command then reports an error or does all of its work: it never
takes a file that it can't read for one that isn't there."""

import json
import re
import shutil
import subprocess
from collections import Counter
from pathlib import Path

import pytest
from support import ids
from support.timing import DEADLINE_S

CONFIG = {"segment.size_bytes": 131072, "bucket.count": 2, "partition.count": 2, "segment.compression": False}
EVENTS = 32
LOOKUPS = "?access,faccessat"  # some architectures have only the second


@pytest.fixture(scope="module")
def node(start):
    """Stopped, with three segments in bucket 0 and one in bucket 1."""
    node = start(CONFIG)
    with node.client() as client:
        for number in range(EVENTS):
            bucket = int(number == 0)
            key, payload = str(ids.key_for_partition(bucket, 2)), f"<event {number}>".ljust(9000)
            client.ok("EAPPEND", f"stream-{bucket}", "Stored", "PARTITION_KEY", key, "PAYLOAD", payload)
    node.stop()
    assert len(node.segments()[0]) == 3
    return node


@pytest.fixture(scope="module")
def backup(node):
    return Path(node.cli("backup", node.dir + "-backups", "-d", node.dir, "--offline").stdout.split(":")[0])


def count_events(folder):
    return len({mark for path in folder.rglob("data.evts") for mark in re.findall(rb"<event \d+>", path.read_bytes())})


def failing_runs(node, calls, words, folder, prepare=Path.mkdir, status=0):
    """Runs the command once for each such call on the test's files, with a new `folder`. Yields (call, result).
    status: that of a run in which nothing fails."""
    trace = folder.with_name("trace")

    def run(*options):
        shutil.rmtree(folder, ignore_errors=True)
        prepare(folder)
        environment = node.environment() | {"ASAN_OPTIONS": "detect_leaks=0"}  # its search for leaks traces, too
        return subprocess.run(["strace", "-y", "-o", trace, "-e", f"trace={calls}", *options, node.binary, *words],
                              env=environment, capture_output=True, text=True, check=False, timeout=DEADLINE_S)

    done = run()
    assert done.returncode == status, done
    seen, failed = Counter(), 0
    for call in trace.read_text().splitlines():
        name = call.split("(")[0]
        seen[name] += 1
        if node.dir in call or str(folder) in call:
            done = run("-e", f"inject={name}:error=EIO:when={seen[name]}")
            assert done.returncode == 0 or (done.returncode == 1 and done.stderr), (call, done)
            failed += "INJECTED" in trace.read_text()
            yield call, done
    assert failed > 0


@pytest.mark.slow
def test_a_backup_fails_or_is_complete(node, tmp_path):
    folder = tmp_path / "backups"
    words = ["backup", folder, "-d", node.dir, "--offline", "--rate", "0"]
    for call, done in failing_runs(node, f"{LOOKUPS},getdents64", words, folder):
        assert done.returncode == 1 or count_events(folder) == EVENTS, call


@pytest.mark.parametrize("calls", [LOOKUPS, pytest.param("openat", marks=pytest.mark.slow)], ids=["lookups", "opens"])
def test_a_restore_fails_or_is_complete(node, backup, tmp_path, calls):
    folder = tmp_path / "data"
    for call, done in failing_runs(node, calls, ["restore", backup, "-d", folder], folder):
        assert done.returncode == 1 or count_events(folder) == EVENTS, call


@pytest.mark.slow
def test_a_restore_skips_no_log_that_it_cannot_read(node, backup, tmp_path):
    """It searches them for groups, open transactions and the highest position."""
    folder = tmp_path / "data"
    end = int(json.loads((backup / "backup.json").read_text())["position"])
    words = ["restore", backup, "-d", folder, "--until", str(end - 1)]
    for call, done in failing_runs(node, "pread64", words, folder):
        assert done.returncode == 1 or ("read at" not in done.stderr and count_events(folder) == EVENTS - 1), call


def test_a_restore_takes_no_unreadable_directory_for_empty(node, backup, tmp_path):
    def prepare(folder):
        (folder / "photos").mkdir(parents=True)

    folder = tmp_path / "data"
    for call, done in failing_runs(node, "getdents64", ["restore", backup, "-d", folder], folder, prepare, status=1):
        assert done.returncode == 1 and count_events(folder) == 0, call


def test_a_start_keeps_the_restored_data(start, node, backup, tmp_path):
    """The store has other numbers than the node, which ends each start after it has taken the data."""
    folder, restored = tmp_path / "data", tmp_path / "restored"
    node.cli("restore", str(backup), "-d", str(restored))

    def prepare(folder):
        shutil.copytree(restored, folder / ".restored")

    other = start(CONFIG | {"partition.count": 4}, wait=None)
    for call, _ in failing_runs(other, LOOKUPS, ["-d", folder], folder, prepare, status=1):
        assert count_events(folder) == EVENTS, call
