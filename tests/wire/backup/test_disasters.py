"""Tests the recoveries in docs/operate/backup.md, "Disasters": whatever survives gets back into service, and the
commands say what may be missing.

The first half harms the files of a single node. The second half destroys nodes of a cluster. Most tests then back up
what is left, and restore it. A backup that may lack events exits with 1, and has "incomplete" in its name. `restore
--truncate N` cuts bucket N's log before its first loss. Every store has two buckets, and KEYS has a partition key for
each.

A bucket's log is a series of segment files, and meta.json has the store's settings. `sierradb verify` checks all of a
store's files. An event's version counts from 0 in its stream, so the version that a new append gets tells how many
events have survived."""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from support import ids
from support.cluster import unstarted_cluster
from support.node import wait_for
from support.resp import Error, Map

SINGLE = {"segment.size_bytes": 131072, "bucket.count": 2, "partition.count": 8, "segment.scrub_bytes_per_s": 0}
KEYS = [str(ids.key_for_partition(partition, 8)) for partition in range(2)]
EVENTS = 50


def run(node, *words):
    return subprocess.run(
        [node.binary, *map(str, words)], env=node.environment(), capture_output=True, text=True, check=False
    )


def backup(node, target, *more):
    done = run(node, "backup", target, "-d", node.dir, "--rate", 0, *more)
    assert done.stdout, done
    return Path(done.stdout.split(":")[0]), done


def restore(start, config, *words):
    """Returns the restored node, not started yet, and the finished command."""
    node = start(config, wait=None)
    return node, run(node, "restore", *words, "-d", node.dir)


def serve(node):
    """Starts the node and waits until it is ready. Unlike `start`, this works if a bucket answers no read."""
    node.start(wait=False)
    wait_for(
        "a ready node",
        lambda: '"ready":true' in run(node, "status", "--json", "-d", node.dir).stdout.replace(" ", ""),
        every=0.05,
    )
    return node


def append(client, stream, bucket, *more):
    return client.cmd("EAPPEND", stream, "Stored", "PARTITION_KEY", KEYS[bucket], *more)


def mark(version):
    return f"<event {version}>".encode()


def readable(node, event_ids):
    """Returns the indexes of the ids that EGET finds."""
    with node.client() as client:
        replies = [client.cmd("EGET", event_id) for event_id in event_ids]
    return [version for version, reply in enumerate(replies) if isinstance(reply, Map)]


def versions_in(path):
    return [int(version) for version in re.findall(rb"<event (\d+)>", Path(path).read_bytes())]


def flip(path, at):
    with open(path, "r+b") as file:
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ 1]))


def spoil_event(path):
    """Corrupts the segment's second event, and returns its version."""
    version = versions_in(path)[1]
    flip(path, Path(path).read_bytes().index(mark(version)))
    return version


# --- a single node ---


@pytest.fixture(scope="module")
def stored(start):
    """A stopped node, and the ids of the 50 events of its stream `s`, which fill at least 4 segments of bucket 0.

    Bucket 1 has one event, in the stream `other`. The consumer group `billing` reads `$all`."""
    node = start(SINGLE | {"segment.compression": False})
    with node.client() as client:
        append(client, "other", 1)
        client.ok("XGROUP", "CREATE", "$all", "billing", "0")
        replies = [append(client, "s", 0, "PAYLOAD", mark(version).ljust(9000)) for version in range(EVENTS)]
    node.stop()
    assert len(node.segments()[0]) >= 4 and len(versions_in(node.segments()[0][-1])) > 2
    return node, [reply["event_id"] for reply in replies]


@pytest.fixture
def single(stored, start):
    """A copy of the `stored` node, not started."""
    node = start(SINGLE, wait=None)
    shutil.copytree(stored[0].dir, node.dir, ignore=shutil.ignore_patterns("run"))
    return node


@pytest.mark.slow
def test_a_corrupt_segment_makes_an_incomplete_backup_that_removes_none(stored, single, start, tmp_path):
    older = tmp_path / "20200101-000000.000-node0"
    older.mkdir()
    lost = spoil_event(single.segments()[0][1])
    made, done = backup(single.start(), tmp_path, "--keep", 1)
    warning = "warning: bucket 0: segment 1 is corrupt or missing"
    assert done.returncode == 1 and warning in done.stderr and "incomplete" in done.stderr
    assert made.name.endswith("-incomplete-node0") and older.exists()
    assert json.loads((made / "backup.json").read_text())["incomplete"] is True
    assert not Path(single.dir, "last-backup").exists()

    restored, done = restore(start, SINGLE, made)
    assert done.returncode == 0 and warning in done.stderr
    assert readable(serve(restored), stored[1]) == [version for version in range(EVENTS) if version != lost]
    with restored.client() as client:
        assert append(client, "s", 0, "EXPECTED_VERSION", EVENTS - 1)["stream_version"] == EVENTS
        assert append(client, "new", 0, "EXPECTED_VERSION", "empty")["stream_version"] == 0
        assert "billing" in str(client.ok("XINFO", "GROUPS", "$all"))


@pytest.mark.slow
def test_incomplete_backups_are_neither_trusted_nor_counted(single, tmp_path):
    """`--keep 2` removes only the oldest complete backup. `linked_files` counts hard links into an earlier backup."""
    segment = single.segments()[0][1]
    intact = Path(segment).read_bytes()
    spoil_event(segment)
    single.start()
    incomplete = [backup(single, tmp_path)[0]]
    done = run(single, "backup", tmp_path, "-d", single.dir, "--json")
    told = json.loads(done.stdout)
    assert done.returncode == 1 and told["incomplete"] and told["linked_files"] > 0
    incomplete.append(Path(told["path"]))
    Path(segment).write_bytes(intact)
    complete = [backup(single, tmp_path, "--keep", 2)[0] for _ in range(3)]
    assert sorted(tmp_path.glob("2*")) == incomplete + complete[1:]
    assert run(single, "verify", complete[-1]).returncode == 0


@pytest.mark.slow
@pytest.mark.parametrize("when", ["while it runs", "before its start", "stopped"])
def test_a_corrupt_newest_segment_is_kept_until_the_operator_truncates_it(stored, single, start, tmp_path, when):
    if when == "while it runs":
        single.start()
    lost = spoil_event(single.segments()[0][-1])
    if when == "before its start":
        serve(single)
    made, done = backup(single, tmp_path, *["--offline"] * (when == "stopped"))
    assert done.returncode == 1 and "is corrupt" in done.stderr and "incomplete" in made.name

    kept, done = restore(start, SINGLE, made)
    assert done.returncode == 0 and "bucket 0 takes no appends" in done.stderr and "--truncate 0" in done.stderr
    assert readable(serve(kept), stored[1]) == [version for version in range(EVENTS) if version != lost]
    with kept.client() as client:
        assert isinstance(append(client, "s", 0), Error) and append(client, "other", 1)["stream_version"] == 1

    cut, done = restore(start, SINGLE, made, "--truncate", 0)
    assert f"it keeps its first {lost} events" in done.stderr
    assert readable(cut.start(), stored[1]) == list(range(lost))
    with cut.client() as client:
        assert append(client, "s", 0)["stream_version"] == lost
    assert cut.verify()[0]


def harm(node, how):
    """Harms a segment of bucket 0, and returns the versions that this destroys."""
    segments = node.segments()[0]
    path = segments[{"first missing": 0, "newest missing": -1, "last sealed": -2}.get(how, 1)]
    lost = versions_in(path) if "missing" in how else []
    if "missing" in how:
        shutil.rmtree(os.path.dirname(path))
    elif how == "last sealed":
        lost = [spoil_event(path)]
    else:
        # A segment begins with a header of 4 KiB and a checkpoint, and ends with a footer. None of them has events.
        flip(path, {"header": 20, "checkpoint": 4096 + 20, "footer": os.path.getsize(path) - 20}[how])
    return lost


@pytest.mark.slow
@pytest.mark.parametrize(
    "how", ["first missing", "middle missing", "newest missing", "last sealed", "header", "checkpoint", "footer"]
)
def test_all_that_is_intact_is_restored(stored, single, start, tmp_path, how):
    lost = harm(single, how)
    made, done = backup(serve(single), tmp_path)
    assert done.returncode == 1 and "warning: bucket 0: " in done.stderr, done
    kept, done = restore(start, SINGLE, made)
    assert done.returncode == 0 and "warning: bucket 0: " in done.stderr, done
    assert readable(serve(kept), stored[1]) == [version for version in range(EVENTS) if version not in lost]

    cut, done = restore(start, SINGLE, made, "--truncate", "0,1")
    assert done.returncode == 0, done
    left = min(lost, default=EVENTS)
    assert readable(cut.start(), stored[1]) == list(range(left))
    with cut.client() as client:
        assert append(client, "s", 0)["stream_version"] == left
        assert append(client, "other", 1)["stream_version"] == 1
    assert cut.verify()[0]


@pytest.mark.slow
def test_an_empty_newest_segment_behind_a_corrupt_one_takes_appends(single, start, tmp_path):
    first, _ = restore(start, SINGLE, backup(single, tmp_path / "first", "--offline")[0])
    spoil_event(first.segments()[0][-2])
    second, done = restore(start, SINGLE, backup(first, tmp_path / "second", "--offline")[0])
    assert "is corrupt" in done.stderr and "no appends" not in done.stderr
    with serve(second).client() as client:
        assert append(client, "other", 1)["stream_version"] == 1
        assert client.ok("EPSEQ", 0) == EVENTS - 1


@pytest.mark.skipif(shutil.which("strace") is None, reason="needs strace")
def test_a_block_that_the_disk_cannot_read_is_left_out(single, tmp_path):
    segment = single.segments()[0][1]
    environment = single.environment() | {"ASAN_OPTIONS": "detect_leaks=0"}  # the leak checker uses ptrace too

    def traced(target, *options):
        strace = ["strace", "-o", tmp_path / "trace", "-s", "0", "-P", segment, "-e", "trace=pread64", *options]
        words = [*strace, single.binary, "backup", tmp_path / target, "-d", single.dir, "--offline"]
        return subprocess.run(words, env=environment, capture_output=True, text=True, check=False)

    # Small reads of the header and the footer come before those of the copy.
    assert traced("intact").returncode == 0
    sizes = re.findall(r", (\d+), \d+\) += ", (tmp_path / "trace").read_text())
    first = next(number for number, size in enumerate(sizes, 1) if int(size) >= 65536)
    done = traced("failing", "-e", f"inject=pread64:error=EIO:when={first}..{first + 1}")
    assert done.returncode == 1 and "segment 1 is corrupt" in done.stderr, done
    data = Path(segment).read_bytes()
    copy = Path(done.stdout.split(":")[0], os.path.relpath(segment, single.dir))
    # The copy has zeros in place of the one block of 4 KiB whose read has failed twice.
    assert copy.read_bytes() in [data[:at] + bytes(4096) + data[at + 4096 :] for at in (0, 65536)]


def test_a_stopped_single_node_has_a_complete_backup(stored, single, start, tmp_path):
    made, done = backup(single, tmp_path, "--offline")
    assert (done.returncode, done.stderr) == (0, "") and "incomplete" not in made.name
    restored, done = restore(start, SINGLE, made)
    assert done.stderr == "" and len(readable(restored.start(), stored[1])) == EVENTS
    done = run(restored, "backup", tmp_path, "-d", restored.dir, "--offline")
    assert done.returncode == 1 and "stop it, or leave out --offline" in done.stderr


def test_a_lock_that_can_not_be_opened_does_not_prove_a_stop(single, tmp_path):
    lock = Path(single.dir, "lock")
    lock.unlink(missing_ok=True)
    lock.symlink_to("lock")
    done = run(single, "backup", tmp_path / "backups", "-d", single.dir, "--offline")
    assert done.returncode == 1 and f"{lock}: lock: " in done.stderr


@pytest.mark.parametrize("content", [None, "{"])
def test_a_lost_meta_json_is_made_from_the_logs(stored, single, start, tmp_path, content):
    meta = Path(single.dir, "meta.json")
    meta.unlink() if content is None else meta.write_text(content)
    if content is None:
        assert "sierradb backup --offline" in run(single, "-d", single.dir).stderr
    made, done = backup(single, tmp_path, "--offline")
    assert done.returncode == 1 and "its settings are taken from the logs" in done.stderr
    restored, done = restore(start, SINGLE, made)
    assert "bucket.count 2, partition.count 8" in done.stdout
    assert len(readable(restored.start(), stored[1])) == EVENTS


@pytest.mark.slow
def test_a_bucket_is_given_up_only_by_its_number(single, start, tmp_path):
    shutil.rmtree(Path(single.dir, "buckets", "00000"))
    made, done = backup(single, tmp_path, "--offline")
    assert done.returncode == 1 and "bucket 0: this node has no log of it" in done.stderr
    for more, status, said in (
        ((), 1, "--truncate 0 starts it empty"),
        (("--truncate", "1"), 1, "--truncate 0 starts it empty"),
        (("--truncate", "0,2"), 1, "there is no bucket 2"),
        (("--truncate", "0,"), 2, "expected buckets after --truncate"),
    ):
        refused, done = restore(start, SINGLE, made, *more)
        assert done.returncode == status and said in done.stderr and not os.path.exists(refused.dir)
    restored, done = restore(start, SINGLE, made, "--truncate", 0, "--json")
    assert json.loads(done.stdout)["incomplete"] and "starts empty" in done.stderr
    with restored.start().client() as client:
        assert [append(client, stream, bucket)["stream_version"] for bucket, stream in enumerate(["s", "other"])] == [
            0,
            1,
        ]


# --- clusters ---

COUNTS = {"bucket.count": 2, "partition.count": 8}


@pytest.fixture
def cluster(start, next_port):
    def make(count, factor):
        config = COUNTS | {"replication.factor": factor, "replication.stale_after_ms": 2000}
        nodes = [node.start(wait=False) for node in unstarted_cluster(start, next_port, count, config)]
        settle(nodes[0])
        return nodes

    return make


def settle(node):
    wait_for(
        "a sound cluster",
        lambda: "nothing is wrong" in run(node, "cluster", "status", "-d", node.dir).stdout,
        every=0.1,
    )


def store(node, version):
    """Appends this version to the stream `s` in both buckets. The expected version makes a retry harmless."""

    def is_stored(bucket):
        with node.client() as client:
            reply = append(client, "s", bucket, "EXPECTED_VERSION", version - 1 if version else "empty")
        return not isinstance(reply, Error) or reply.code == "WRONGVER"

    for bucket in range(2):
        wait_for("an append", lambda bucket=bucket: is_stored(bucket), every=0.1)


def next_versions(node):
    with node.start().client() as client:
        return [append(client, "s", bucket)["stream_version"] for bucket in range(2)]


def lose(*nodes):
    for node in nodes:
        node.kill()
    for node in nodes:
        shutil.rmtree(node.dir)


def holders(nodes, bucket):
    return [node for node in nodes if Path(node.dir, "buckets", f"{bucket:05}").exists()]


@pytest.mark.slow
def test_the_only_replica_answers_clients_of_other_nodes(cluster):
    nodes = cluster(3, 1)
    assert len(holders(nodes, 0)) == 1
    for version, node in enumerate(nodes):
        with node.client() as client:
            reply = append(client, "s", 0)
        assert reply["stream_version"] == version
        assert [readable(other, [reply["event_id"]]) for other in nodes] == [[0]] * 3


@pytest.mark.slow
@pytest.mark.parametrize("count", [2, 3])
def test_each_of_two_replicas_may_lose_its_disk(cluster, count):
    """The emptied replica leaves the voters and returns, which logs two changes for each bucket that the two nodes
    share."""
    nodes = cluster(count, 2)
    store(nodes[0], 0)
    pair = holders(nodes, 0)
    for version, (lost, survivor) in enumerate([pair, pair[::-1]], start=1):
        lose(lost)
        wait_for(
            "it steps down",
            lambda node=survivor: "takes no appends" in run(node, "cluster", "status", "-d", node.dir).stdout,
            every=0.1,
        )
        before = survivor.log_text().count("members.change")
        lost.start(wait=False)
        store(survivor, version)
        changes = 2 * sum(lost in holders(nodes, bucket) and survivor in holders(nodes, bucket) for bucket in range(2))
        wait_for(
            "it votes again", lambda node=survivor, n=before + changes: node.log_text().count("members.change") >= n
        )
        settle(survivor)
    with nodes[0].client() as client:
        assert [client.ok("EPSEQ", bucket) for bucket in range(2)] == [2, 2]


@pytest.mark.slow
@pytest.mark.parametrize(("count", "factor", "left"), [(2, 2, 1), (3, 3, 1), (4, 4, 2), (5, 5, 2)])
def test_the_survivors_of_a_lost_quorum_have_every_acknowledged_event(cluster, start, tmp_path, count, factor, left):
    """Of two survivors, one lags. A follower may not know yet that the last event was acknowledged."""
    nodes = cluster(count, factor)
    store(nodes[0], 0)
    survivor, *others = nodes
    # Only a bare quorum keeps running, so the survivor must store the next event.
    stopped = others[: count - (count // 2 + 1)]
    for node in stopped:
        node.stop()
    store(survivor, 1)
    lagging = stopped[: left - 1]
    lose(*(node for node in others if node not in lagging))
    made = [backup(survivor, tmp_path), *(backup(node, tmp_path, "--offline") for node in lagging)]
    for path, done in made:
        assert done.returncode == 1 and "may lack its last events" in done.stderr and "incomplete" in path.name
    restored, done = restore(start, COUNTS, *(path for path, _ in made))
    # There is one warning for each bucket.
    assert done.returncode == 0 and done.stderr.count("may lack its last events") == 2
    assert next_versions(restored) == [2, 2]


@pytest.mark.slow
@pytest.mark.parametrize(("count", "factor"), [(4, 1), (4, 3)])  # with these, the two buckets differ in a node
def test_buckets_without_a_survivor_do_not_hold_up_the_others(cluster, start, tmp_path, count, factor):
    nodes = cluster(count, factor)
    store(nodes[0], 0)
    gone = holders(nodes, 0)
    survivors = [node for node in holders(nodes, 1) if node not in gone]
    assert survivors
    wait_for("the survivor has it", lambda: b"Stored" in Path(survivors[0].segments()[1][-1]).read_bytes())
    lose(*gone)
    made = [backup(node, tmp_path)[0] for node in survivors]
    assert "bucket 0 is in none of these backups" in restore(start, COUNTS, *made)[1].stderr
    assert next_versions(restore(start, COUNTS, *made, "--truncate", 0)[0]) == [0, 1]


@pytest.mark.slow
def test_an_emptied_node_has_nothing_to_back_up_but_its_quarantined_logs(cluster, start, tmp_path):
    """A replica moves a log that it can't repair to `damaged-1`, and begins an empty one."""
    nodes = cluster(3, 3)
    nodes[2].stop()
    store(nodes[0], 0)
    node = nodes[0]
    lose(*nodes[1:])
    node.kill()
    buckets = list(Path(node.dir, "buckets").iterdir())
    for bucket in buckets:  # as a quarantine does it
        (bucket / "segments").rename(bucket / "damaged-1")
    node.start(wait=False)
    wait_for("it has begun anew", lambda: all((bucket / "segments" / "newest").exists() for bucket in buckets))
    done = run(node, "backup", tmp_path, "-d", node.dir)
    assert done.returncode == 1 and "holds no bucket's log" in done.stderr and not list(tmp_path.glob("2*"))
    node.stop()
    for bucket in buckets:
        (bucket / "segments").rename(bucket / "new")
        (bucket / "damaged-1").rename(bucket / "segments")
    assert next_versions(restore(start, COUNTS, backup(node, tmp_path, "--offline")[0])[0]) == [1, 1]
