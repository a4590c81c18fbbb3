"""Backups: what is copied, what is refused, and damage that is found before anything rests on it."""

import json
import os
import random
import re
import shutil
import subprocess
import sys
import threading

import pytest
from shared.data_files import dump_file, flip
from support.node import ROOT, Node, wait_for

sys.path.append(os.path.join(ROOT, "tests", "cluster"))

from script import Script, problems, scan_all  # noqa: E402

CONFIG = {"segment.size_bytes": 131072, "bucket.count": 2, "partition.count": 2}
CLUSTER = {"node.count": 2, "node.index": 0, "cluster.secret": "0123456789abcdef",
           "network.peers": "127.0.0.1:1,127.0.0.1:2"}


@pytest.fixture(scope="module")
def stored(start):
    """A node with some sealed segments, and what was sent to it."""
    node = start(CONFIG)
    scripts = [Script(node, partition=partition, partitions=2) for partition in range(2)]
    append(node, scripts, 400)
    return node, scripts


def append(node, scripts, count):
    with node.client() as client:
        for script in scripts:
            script.run(client, count)


def backup(node, target, *args):
    """The new backup's path, and what was said."""
    done = node.cli("backup", str(target), "-d", node.dir, *args)
    return done.stdout.split(":")[0], done.stdout


def numbers(output):
    return [int(number) for number in re.search(r"copied (\d+) files .*, linked (\d+)", output).groups()]


@pytest.mark.slow
def test_the_second_backup_copies_what_is_new(stored, tmp_path):
    node, scripts = stored
    first, output = backup(node, tmp_path / "to")
    segments = sum(len(paths) for paths in node.segments().values())
    assert numbers(output) == [segments, 0]
    append(node, scripts[:1], 100)
    second, output = backup(node, tmp_path / "to")
    copied, linked = numbers(output)
    now = sum(len(paths) for paths in node.segments().values())
    # The newest one of the bucket that was appended to has grown or been sealed since.
    assert linked == segments - 1 and copied == now - linked
    assert sum(os.stat(os.path.join(folder, name)).st_nlink == 2
               for folder, _, names in os.walk(second) for name in names) == linked
    for path in first, second:
        assert subprocess.run(["sha256sum", "-c", "--quiet", "SHA256SUMS"], cwd=path, check=False).returncode == 0
        assert node.cli("verify", path).returncode == 0
    assert os.path.exists(os.path.join(node.dir, "last-backup"))


@pytest.mark.slow
def test_only_the_newest_are_kept(stored, tmp_path):
    node, _ = stored
    made = [os.path.basename(backup(node, tmp_path, "--keep", "2", "--rate", "0")[0]) for _ in range(4)]
    assert sorted(os.listdir(tmp_path)) == [".lock", *made[-2:]]
    assert node.cli("verify", str(tmp_path / made[-1])).returncode == 0


@pytest.mark.slow
def test_one_that_was_just_made_is_kept(stored, tmp_path):
    """Also where a clock was ahead: names from the future count as the oldest."""
    node, _ = stored
    for year in 2098, 2099:
        made = backup(node, tmp_path)[0]
        os.rename(made, tmp_path / f"{year}{os.path.basename(made)[4:]}")
    made = [os.path.basename(backup(node, tmp_path, "--keep", "2")[0]) for _ in range(3)]
    assert sorted(os.listdir(tmp_path)) == [".lock", *made[-2:]]


def test_those_of_another_node_are_kept(stored, tmp_path):
    """Whatever the configuration says: the data tells whose backup it is."""
    node, _ = stored
    to, secret = tmp_path / "to", tmp_path / "secret"
    other = to / "20260101-000000.000-node1"
    other.mkdir(parents=True)
    secret.write_text(CLUSTER["cluster.secret"])
    secret.chmod(0o600)
    backup(node, to)
    made, _ = backup(node, to, "--keep", "1", "--node-count", "2", "--node-index", "1",
                     "--peers", CLUSTER["network.peers"], "--cluster-secret-file", str(secret))
    assert sorted(os.listdir(to)) == [".lock", other.name, os.path.basename(made)]


@pytest.mark.skipif(os.getuid() != 0, reason="needs root")
def test_root_leaves_nothing_that_the_nodes_user_cant_write(stored, tmp_path):
    node, _ = stored
    os.chown(node.dir, 65534, 65534)
    backup(node, tmp_path)
    mark = os.stat(os.path.join(node.dir, "last-backup"))
    os.chown(node.dir, 0, 0)
    assert (mark.st_uid, mark.st_gid) == (65534, 65534)
    data = tmp_path / "data"
    data.mkdir()
    os.chown(data, 65534, 65534)
    node.cli("restore", next(str(path) for path in tmp_path.glob("2*")), "-d", str(data))
    assert {path.stat().st_uid for path in data.rglob("*")} == {65534}


@pytest.mark.slow
def test_a_backup_beside_what_it_copies_is_told(stored, tmp_path):
    node, _ = stored
    (tmp_path / "link").symlink_to(node.dir)
    for target in os.path.join(node.dir, "mine"), str(tmp_path / "link" / "mine" / "too"):
        done = node.cli("backup", target, "-d", node.dir)
        assert "lies within the data directory" in done.stderr, done
    shutil.rmtree(os.path.join(node.dir, "mine"))
    assert node.cli("backup", node.dir + "-copies", "-d", node.dir).stderr == ""


@pytest.mark.slow
def test_a_restored_node_has_it_all(stored, tmp_path, next_port):
    node, scripts = stored
    path, _ = backup(node, tmp_path)
    told = node.cli("restore", path, "-d", str(tmp_path / "data")).stdout
    with Node(tmp_path / "data", next_port(), CONFIG) as restored:
        final = scan_all(restored, range(2))
        assert problems(scripts, final) == []
        for partition, events in final.items():
            assert f" {partition}:{len(events) - 1}" in told
        later = Script(restored, partition=0, partitions=2, seed=1)
        later.versions = {stream: version for stream, version in scripts[0].versions.items()}
        later.counter = scripts[0].counter
        with restored.client() as client:
            later.run(client, 20)
        restored.stop()
        assert restored.verify()[0]


def test_of_several_backups_only_the_newest_is_read(stored, tmp_path):
    """As `sierradb restore backups/2*-node0` names them."""
    node, _ = stored
    older, newest = (backup(node, tmp_path / str(number))[0] for number in range(2))
    flip(os.path.join(older, "buckets", "00000", "segments", "0000000000", "data.evts"), 20000, 1)
    assert "restored" in node.cli("restore", older, newest, "-d", str(tmp_path / "data")).stdout
    done = node.cli("restore", older, "-d", str(tmp_path / "more"), check=False)
    assert done.returncode == 1 and "data.evts: corrupt" in done.stderr


@pytest.mark.slow
def test_a_flipped_bit_is_named_and_nothing_is_made(stored, tmp_path):
    node, _ = stored
    path, _ = backup(node, tmp_path)
    rng = random.Random(5)
    files = [os.path.join(folder, name) for folder, _, names in os.walk(path) for name in names]
    for name in sorted(files) + rng.choices(sorted(files), k=20):
        size = os.path.getsize(name)
        at, bit = rng.randrange(size), 1 << rng.randrange(8)
        flip(name, at, bit)
        done = node.cli("restore", path, "-d", str(tmp_path / "data"), check=False)
        assert done.returncode == 1 and not os.path.exists(tmp_path / "data"), (name, at, bit, done)
        # A bit in the list of sums changes what it says of another file.
        assert os.path.basename(name) in done.stderr or name.endswith("SHA256SUMS"), (name, at, done.stderr)
        assert node.cli("verify", path, check=False).returncode != 0, (name, at, bit)
        flip(name, at, bit)
    os.unlink(os.path.join(path, "SHA256SUMS"))
    assert node.cli("restore", path, "-d", str(tmp_path / "data"), check=False).returncode == 1


def test_nothing_restored_meets_a_cluster(stored, tmp_path, next_port):
    node, _ = stored
    path, _ = backup(node, tmp_path)
    member = Node(tmp_path / "data", next_port(), CONFIG | CLUSTER, wait=None)
    done = member.cli("restore", path, "-d", member.dir, check=False)
    assert done.returncode == 1 and "only a single node" in done.stderr and not os.path.exists(member.dir)
    node.cli("restore", path, "-d", member.dir)
    done = member.cli("-d", member.dir, check=False)
    assert done.returncode == 1 and "the configuration is for node 0 of a cluster" in done.stderr
    for config in CONFIG, CONFIG | CLUSTER:
        member.config = config | {"run_dir": "/tmp/sierradb-is-never-made"}
        done = member.cli("-d", path, check=False)
        assert done.returncode == 1 and "this is a backup" in done.stderr


def test_a_directory_in_use_is_left_alone(stored, tmp_path):
    node, _ = stored
    path, _ = backup(node, tmp_path / "to")
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "mine").touch()
    for directory in str(tmp_path / "data"), node.dir:
        before = sorted(os.listdir(directory))
        done = node.cli("restore", path, "-d", directory, check=False)
        assert done.returncode == 1 and "expected an empty directory" in done.stderr
        assert sorted(os.listdir(directory)) == before


@pytest.mark.slow
def test_damage_ends_a_backup_and_is_named(stored, tmp_path):
    """And `sierradb verify` finds it, wherever it is in a sealed segment."""
    node, _ = stored
    shutil.copytree(node.dir, tmp_path / "data", ignore=shutil.ignore_patterns("run"))
    copy = Node(tmp_path / "data", node.port, CONFIG, wait=None)
    rng = random.Random(7)
    sealed = [path for paths in copy.segments().values() for path in paths[:-1]]
    for _ in range(30):
        path = rng.choice(sealed)
        at, bit = rng.randrange(3 * 4096, os.path.getsize(path)), 1 << rng.randrange(8)
        flip(path, at, bit)
        clean, output = copy.verify()
        assert not clean and path in output, (path, at, bit, output)
        flip(path, at, bit)
    assert copy.verify()[0]


def test_a_running_node_is_verified_to_its_end(stored):
    node, scripts = stored
    sent = sum(len(events) for events in scan_all(node, range(2)).values())
    found = json.loads(node.cli("verify", "--json", node.dir).stdout)
    assert found["ok"] and found["running"] and sum(bucket["events"] for bucket in found["buckets"]) == sent
    sealed, newest = node.segments()[0][0], node.segments()[0][-1]

    def closing_batch():
        last = [line for line in dump_file(node, newest) if "commit_hint" in line and "entries" in line][-1]
        return last["entries"] == 0 and last

    # A node that falls idle writes one empty batch. That write renews its whole block, and so would undo a flip there.
    end = wait_for("the empty batch after the last append", closing_batch)["offset"]
    for path, at in (sealed, 20000), (newest, 3 * 4096 + 100), (newest, end - 1), (newest, end + 20):
        flip(path, at, 1)
        clean, output = node.verify()
        flip(path, at, 1)
        assert not clean and path in output, (path, at, output)
    assert node.verify()[0]


@pytest.mark.slow
def test_what_is_being_written_is_no_damage(stored):
    """Writers go on, and segments are sealed, while the files are checked."""
    node, scripts = stored
    done = threading.Event()

    def write():
        with node.client() as client:
            while not done.is_set():
                scripts[0].run(client, 20)

    before = len(node.segments()[0])
    writer = threading.Thread(target=write)
    writer.start()
    try:
        checks = 0
        while checks < 20 or len(node.segments()[0]) < before + 3:
            clean, output = node.verify()
            assert clean, output
            checks += 1
    finally:
        done.set()
        writer.join()


@pytest.mark.slow
def test_damage_is_found_in_the_background(stored, tmp_path, next_port):
    """On a node that is alone: the log and the status tell, and a backup of it is incomplete."""
    node, _ = stored
    path, _ = backup(node, tmp_path / "to")
    node.cli("restore", path, "-d", str(tmp_path / "data"))
    damaged = Node(tmp_path / "data", next_port(), CONFIG | {"segment.scrub_bytes_per_s": 64 << 20}, wait=None)
    segment = damaged.segments()[1][1]
    flip(segment, 20000, 4)
    shutil.rmtree(os.path.join(damaged.dir, "run"), ignore_errors=True)
    with damaged.start():
        wait_for("a problem in the status", lambda: damaged.status()["problems"], every=0.1)
        assert damaged.status()["problems"] == ["bucketd-1 has lost a part of its log: reads of it fail"]
        assert "scrub.damage segment=1 " in damaged.log_text()
        done = damaged.cli("backup", str(tmp_path / "more"), "-d", damaged.dir, check=False)
        assert done.returncode == 1 and f"{segment} is corrupt" in done.stderr, done
        assert [path.name.partition(".")[2][3:] for path in (tmp_path / "more").glob("2*")] == ["-incomplete-node0"]
        assert json.loads(damaged.cli("status", "--json", "-d", damaged.dir).stdout)["ready"]
