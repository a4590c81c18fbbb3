"""Tests that `backup` and `restore` never mistake a file that they can't read for one that isn't there.

strace first lists a command's system calls of some kinds. The command then runs once for each of those calls, with that
call failing with EIO. Every run must either report an error and exit with 1, or do all of its work.

A store has a log for each bucket, in segment files named data.evts. `count_events` counts the numbered payloads in
those files, of which the store has EVENTS. A backup lists its files in SHA256SUMS, and describes itself in backup.json.
A restore works in DIR/restoring."""

import json
import re
import shutil
import subprocess
from collections import Counter
from pathlib import Path

import pytest
from shared.data_files import flip
from support import ids
from support.archive import QUICK, wait_archived
from support.node import wait_for
from support.timing import DEADLINE_S

CONFIG = {"segment.size_bytes": 131072, "bucket.count": 2, "partition.count": 2, "segment.compression": False,
          "deletion.streams": "*"}
EVENTS = 32
LOOKUPS = "?access,faccessat"  # some architectures have only the second


@pytest.fixture(scope="module")
def node(start):
    """A stopped node with three segments in bucket 0 and one in bucket 1.

    Its logs have all that a restore searches for: a consumer group, a transaction and a stream with MAXAGE."""
    node = start(CONFIG)
    with node.client() as client:
        client.ok("XGROUP", "CREATE", "$all", "workers", 0)
        client.ok("MULTI")
        for bucket in range(2):
            client.ok("EAPPEND", ids.stream_in_partition("aging", bucket, 2), "Stored")
        client.ok("EXEC")
        client.ok("XCFGSET", ids.stream_in_partition("aging", 0, 2), "MAXAGE", 86400)
        for number in range(EVENTS):
            bucket = int(number == 0)
            key, payload = str(ids.key_for_partition(bucket, 2)), f"<event {number}>".ljust(9000)
            client.ok("EAPPEND", f"stream-{bucket}", "Stored", "PARTITION_KEY", key, "PAYLOAD", payload)
    node.stop()
    assert len(node.segments()[0]) == 3
    return node


@pytest.fixture(scope="module")
def backup(node):
    return back_up(node, node.dir, node.dir + "-backups")


def back_up(node, source, target, status=0):
    done = node.cli("backup", str(target), "-d", str(source), "--offline", "--rate", "0", check=False)
    assert done.returncode == status, done
    return Path(done.stdout.split(":")[0])


def log_of(folder, segment):
    return folder / f"buckets/00000/segments/{segment:010}/data.evts"


def write_sums(folder):
    names = [path.relative_to(folder) for path in folder.rglob("*") if path.is_file() and path.name != "SHA256SUMS"]
    (folder / "SHA256SUMS").write_bytes(subprocess.check_output(["sha256sum", *names], cwd=folder))


def count_events(folder):
    return len({mark for path in folder.rglob("data.evts") for mark in re.findall(rb"<event \d+>", path.read_bytes())})


def traced(node, words, trace, *options):
    environment = node.environment() | {"ASAN_OPTIONS": "detect_leaks=0"}  # the leak checker uses ptrace too
    program = ["setpriv", "--pdeathsig", "KILL", node.binary]  # a timeout kills only strace
    return subprocess.run(["strace", "-y", "-o", trace, *options, *program, *words], env=environment,
                          capture_output=True, text=True, check=False, timeout=DEADLINE_S)


def failing_runs(node, calls, words, folder, prepare=Path.mkdir, status=0, only=""):
    """Runs the command once for each of its `calls` on the test's files, failing that call. Yields (call, result).

    `prepare` makes `folder` anew for each run. `status` is the exit status of a run in which nothing fails. Only calls
    whose line in the trace contains `only` are made to fail."""
    trace = folder.with_name("trace")

    def run(*options):
        shutil.rmtree(folder, ignore_errors=True)
        prepare(folder)
        return traced(node, words, trace, "-e", f"trace={calls}", *options)

    done = run()
    assert done.returncode == status, done
    seen, failed = Counter(), 0
    for call in trace.read_text().splitlines():
        name = call.split("(")[0]
        seen[name] += 1
        if (node.dir in call or str(folder.parent) in call) and only in call:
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


@pytest.mark.parametrize("name", ["0000000002/data.evts", "0000000002", "newest"])
def test_a_file_that_no_call_can_reach_makes_no_complete_backup(node, tmp_path, name):
    """As with a bad inode, opening the file fails, and so does asking whether it exists."""
    source = shutil.copytree(node.dir, tmp_path / "data", ignore=shutil.ignore_patterns("run"))
    path = source / "buckets/00000/segments" / name
    path.rename(tmp_path / "away")
    path.symlink_to(path.name)
    assert "incomplete" in back_up(node, source, tmp_path / "backups", status=1).name


@pytest.mark.slow
def test_a_backup_has_the_buckets_that_a_node_does_not_run(start, node, tmp_path):
    partial = start(CONFIG | {"bucket.ids": "0"}, wait=None)
    shutil.copytree(node.dir, partial.dir, ignore=shutil.ignore_patterns("run"))
    partial.start(wait=False)
    wait_for("a backup", lambda: partial.cli("backup", str(tmp_path), "-d", partial.dir, check=False).returncode == 0)
    restored = start(CONFIG, wait=None)
    restored.cli("restore", str(max(tmp_path.glob("2*-node0"))), "-d", restored.dir)
    assert count_events(Path(restored.dir)) == EVENTS


@pytest.mark.parametrize("is_cut", [True, False])
def test_a_rescued_backup_is_a_cut_only_if_it_was_one(node, backup, tmp_path, is_cut):
    source = shutil.copytree(backup, tmp_path / backup.name)
    facts = json.loads((source / "backup.json").read_text())
    if not is_cut:
        del facts["position"]
        (source / "backup.json").write_text(json.dumps(facts))
        write_sums(source)
    rescued = back_up(node, source, tmp_path / "rescued")
    assert json.loads((rescued / "backup.json").read_text()).get("position") == facts.get("position")


@pytest.mark.slow
def test_an_online_backup_fails_or_is_complete(start, node, backup, tmp_path):
    folder, running = tmp_path / "backups", start(CONFIG, wait=None)
    node.cli("restore", str(backup), "-d", running.dir)
    with running.start().client() as client:
        client.ok("XADD", "later", "*", "mark", f"<event {EVENTS}>")
    words = ["backup", folder, "-d", running.dir, "--rate", "0"]
    for call, done in failing_runs(running, f"{LOOKUPS},getdents64,openat,pread64", words, folder, only=running.dir):
        assert done.returncode == 1 or count_events(folder) == EVENTS + 1, call


def test_a_backup_fails_or_removes_the_older_ones(node, backup, tmp_path):
    def prepare(folder):
        shutil.copytree(backup, folder / "20000101-000000.000-node0")

    folder = tmp_path / "backups"
    words = ["backup", folder, "-d", node.dir, "--offline", "--rate", "0", "--keep", "1"]
    for call, done in failing_runs(node, "getdents64", words, folder, prepare, only=f"{folder}>"):
        assert done.returncode == 1 or len(list(folder.glob("2*"))) == 1, call


@pytest.mark.parametrize("calls", [LOOKUPS, pytest.param("openat", marks=pytest.mark.slow)], ids=["lookups", "opens"])
def test_a_restore_fails_or_is_complete(node, backup, tmp_path, calls):
    folder = tmp_path / "data"
    for call, done in failing_runs(node, calls, ["restore", backup, "-d", folder], folder):
        assert done.returncode == 1 or count_events(folder) == EVENTS, call


@pytest.mark.slow
def test_a_restore_skips_no_log_that_it_cannot_read(node, backup, tmp_path):
    """A restore searches the logs for groups, transactions, timers and the highest position. `--until` is just below
    the last event's position, so that event is left out."""
    folder = tmp_path / "data"
    end = int(json.loads((backup / "backup.json").read_text())["position"])
    words = ["restore", backup, "-d", folder, "--until", str(end - 1)]
    for call, done in failing_runs(node, "pread64", words, folder):
        assert done.returncode == 1 or ("read at" not in done.stderr and count_events(folder) == EVENTS - 1), call


def test_a_restore_fails_or_names_the_streams_that_will_be_trimmed(node, backup, tmp_path):
    folder = tmp_path / "data"
    words, log = ["restore", backup, "-d", folder], log_of(folder / "restoring", 2)
    for call, done in failing_runs(node, "openat", words, folder, only=str(log)):
        assert done.returncode == 1 or "Streams with MAXAGE: 1." in done.stdout, call


@pytest.mark.slow
def test_a_restore_truncates_no_log_that_it_cannot_read(node, backup, tmp_path):
    """Only a header is corrupt, so no event needs to be lost."""
    folder, damaged = tmp_path / "data", tmp_path / "damaged"
    shutil.copytree(backup, damaged)
    flip(log_of(damaged, 0), 100, 1)
    words = ["restore", back_up(node, damaged, tmp_path / "rescue", status=1), "-d", folder, "--truncate", "0"]
    for call, done in failing_runs(node, "pread64", words, folder, only="restoring/buckets/00000"):
        assert done.returncode == 1 or count_events(folder) == EVENTS, call


@pytest.mark.slow
def test_a_restore_mixes_no_histories_that_it_cannot_compare(start, node, backup, tmp_path):
    """Two restored copies each get another event, so their backups must be refused together."""
    folder, backups = tmp_path / "data", []
    for _ in range(2):
        copy = start(CONFIG, wait=None)
        node.cli("restore", str(backup), "-d", copy.dir)
        with copy.start().client() as client:
            client.ok("EAPPEND", ids.stream_in_partition("later", 0, 2), "Stored")
        copy.stop()
        backups.append(back_up(node, copy.dir, tmp_path / "backups"))
    # The second backup is reduced to bucket 0. Otherwise bucket 1's comparison would make up for a failed one.
    facts = json.loads((backups[1] / "backup.json").read_text())
    (backups[1] / "backup.json").write_text(json.dumps(facts | {"buckets": facts["buckets"][:1]}))
    write_sums(backups[1])
    words = ["restore", *backups, "-d", folder]
    for call, done in failing_runs(node, f"{LOOKUPS},pread64", words, folder, status=1, only="buckets/00000"):
        assert done.returncode == 1, call


@pytest.mark.slow
def test_a_restore_from_an_archive_fails_or_is_complete(start, node, backup, tmp_path):
    """Another process downloads, with several threads. So the failing calls are chosen by their file, not by number."""
    folder, archive, trace = tmp_path / "data", tmp_path / "archive", tmp_path / "trace"
    archiving = start(CONFIG | QUICK | {"archive.url": archive}, wait=None)
    node.cli("restore", str(backup), "-d", archiving.dir)
    wait_archived(archiving.start())
    archiving.stop()
    failed = Counter()
    for path in archive, *archive.rglob("*"):
        for calls in "openat", "%%stat", "read,pread64,getdents64":
            shutil.rmtree(folder, ignore_errors=True)
            done = traced(node, ["restore", archive, "-d", folder], trace, "-f", "-P", path,
                          "-e", f"inject={calls}:error=EIO:when=1")
            assert done.returncode == 1 or count_events(folder) == EVENTS, (path, calls, done)
            failed[calls] += "INJECTED" in trace.read_text()
    assert all(failed.values()), failed


def test_a_log_with_fewer_events_than_its_backup_names_is_refused(node, backup, tmp_path):
    folder, short = tmp_path / "data", tmp_path / "short"
    shutil.copytree(backup, short)
    shutil.rmtree(log_of(short, 2).parent)
    write_sums(short)
    done = node.cli("restore", str(short), "-d", str(folder), check=False)
    assert done.returncode == 1 and "bucket 0 ends after" in done.stderr and count_events(folder) == 0, done
    done = node.cli("restore", str(back_up(node, short, tmp_path / "rescue", status=1)), "-d", str(folder))
    assert "the end of its log is lost" in done.stderr
    assert 0 < count_events(folder) == count_events(short) < EVENTS


def test_a_restore_takes_no_unreadable_directory_for_empty(node, backup, tmp_path):
    def prepare(folder):
        (folder / "photos").mkdir(parents=True)

    folder = tmp_path / "data"
    for call, done in failing_runs(node, "getdents64", ["restore", backup, "-d", folder], folder, prepare, status=1):
        assert done.returncode == 1 and count_events(folder) == 0, call


def test_a_start_keeps_the_restored_data(start, node, backup, tmp_path):
    """The node's partition count differs from the store's, so each start exits after it has moved the data in.
    `.restored` is where `archive restore` leaves its result for the node."""
    folder, restored = tmp_path / "data", tmp_path / "restored"
    node.cli("restore", str(backup), "-d", str(restored))

    def prepare(folder):
        shutil.copytree(restored, folder / ".restored")

    other = start(CONFIG | {"partition.count": 4}, wait=None)
    for call, _ in failing_runs(other, LOOKUPS, ["-d", folder], folder, prepare, status=1):
        assert count_events(folder) == EVENTS, call
