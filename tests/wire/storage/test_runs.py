"""Tests sorted runs on a real node: what they hold, what operators see of them, and that nothing depends on them.

A run is a derived copy of sealed segments in which each stream's events lie together, as a "bundle". Background merges
combine runs as in an LSM tree. `runs.content` selects whether they hold the events, only their addresses, or
nothing. Segments that no run has yet are "uncovered".

RUNS_CONFIG gives one bucket with small segments. Each payload has a numbered "mark": `on_disk` finds those in files,
`shown` in replies, and `marks.kept()` has the ones that weren't erased.

A bucket is one log of the store, and a segment one file of it. An erasure removes an event's content, and compaction
then rewrites the files that had it. `wait_gone` waits until the node reports that as done, and `wait_merged` until it
has runs and no merge is left. `node.total` sums a metric."""

import json
import os
import re
import shutil
import subprocess
import time
from pathlib import Path

import pytest
from shared.data_files import RUNS_CONFIG, run_files, runs_folder, wait_merged
from support.loopback import Ports, loopback_cluster
from support.marks import Marks, on_disk, wait_gone
from support.node import StartError, wait_for
from support.resp import Error
from support.timing import DEADLINE_S

MIB = 1 << 20
KEY = "0198a0c0-0000-7000-8000-000000000001"


def filled(node, count=2400):
    """Stores `count` marked events, twelve to a stream, and waits for the merges. The first 600 are then in runs."""
    marks = Marks([f"person-{number}" for number in range(count // 12)], count)
    with node.client() as client:
        marks.store(client)
    wait_merged(node)
    return marks


def restart(node, **config):
    node.stop()
    node.config |= {key.replace("__", "."): value for key, value in config.items()}
    node.start()


def shown(node, marks):
    with node.client() as client:
        return marks.shown(client)


def words_of(node, *command):
    return " ".join(node.cli(*command, "-d", node.dir, check=False).stdout.split())


def dumped(node, path):
    return [json.loads(line) for line in node.cli("dump", "--json", path).stdout.splitlines()]


def test_a_new_store_copies_its_events_and_erases_them_there_too(start):
    node = start(RUNS_CONFIG)
    marks = filled(node)
    assert node.total("run_bytes") == sum(path.stat().st_size for path in run_files(node))
    assert node.total("merges_total") > 0 and node.total("uncovered_segments") < 2
    assert set(range(600)) <= on_disk(runs_folder(node))
    with node.client() as client:
        marks.erase(client, range(0, marks.count, 7))
    wait_gone(node)
    assert on_disk(node.dir) == marks.kept()
    assert set(range(600)) - marks.erased <= on_disk(runs_folder(node))
    restart(node)
    assert shown(node, marks) == marks.kept()
    assert node.total("runs_damaged_total") == 0


@pytest.mark.slow
def test_the_key_chooses_what_runs_hold(start):
    """`auto` is another word for `events`."""
    # The first compaction after a start seals a segment, and so causes a merge.
    node = start(RUNS_CONFIG | {"runs.content": "addresses", "deletion.within_ms": 86_400_000})
    marks = filled(node)
    assert not on_disk(runs_folder(node))
    address_bytes = node.total("run_bytes")

    restart(node, runs__content="auto")
    wait_for("runs of events", lambda: on_disk(runs_folder(node)))
    wait_merged(node)
    assert node.total("run_bytes") > 4 * address_bytes
    assert shown(node, marks) == marks.kept()

    restart(node, runs__content="none")
    wait_for("no runs", lambda: not run_files(node))
    assert shown(node, marks) == marks.kept()
    assert "note:" not in node.cli("status", "-d", node.dir).stdout


def test_a_wrong_word_names_the_right_ones(start):
    with pytest.raises(StartError, match="SIERRADB_RUNS_CONTENT.*auto, events, addresses or none"):
        start({"runs.content": "adresses"})


@pytest.mark.slow
def test_status_shows_a_merge(start):
    node = start(RUNS_CONFIG | {"runs.bytes_per_s": "64KiB"})
    with node.client() as client:
        Marks([f"person-{number}" for number in range(500)], 10_000).store(client)
    line = r"bucketd-0: merging a sorted run of \d+ segments, \d+ % done; \d+ not yet in a run"
    wait_for("a merge", lambda: re.search(line, node.cli("status", "-d", node.dir).stdout))
    assert node.total("merging_segments") >= 2


@pytest.mark.slow
def test_merges_that_are_behind_are_noted_on_every_node(tmp_path, next_port):
    config = RUNS_CONFIG | {"runs.bytes_per_s": "64KiB"}
    with loopback_cluster(tmp_path, Ports.take(next_port), config=config) as cluster:
        cluster.start()
        first = cluster.nodes[0]
        with first.client() as client:
            Marks([f"person-{number}" for number in range(5000)], 60_000).store(client)
        note = r"note: node 2, in 1 of its 1 buckets: .* slower, because merges .* runs\.bytes_per_s"
        wait_for("a note on another node", lambda: re.search(note, words_of(first, "cluster", "status")))
        assert "nothing is wrong" in words_of(first, "cluster", "status")
        wait_for("its own note", lambda: re.search(r"note: bucketd-0: .* behind", words_of(first, "status")))
        assert first.total("merges_behind") == 1

        first.stop()
        first.config |= {"runs.bytes_per_s": "1GiB"}
        cluster.start()
        wait_merged(first)
        assert "note: node 0," not in words_of(first, "cluster", "status") and not first.total("merges_behind")


@pytest.mark.slow
def test_one_bucket_gets_the_whole_limit_and_no_more(start):
    """The limit is the node's. If each of 16 buckets got a fixed share, the wait would time out."""
    limit = 512 << 10
    node = start(RUNS_CONFIG | {"bucket.count": 16, "runs.content": "none", "runs.bytes_per_s": limit})
    with node.client() as client:
        for number in range(3000):
            client.ok("EAPPEND", f"s-{number}", "E", "PARTITION_KEY", KEY, "PAYLOAD", "x" * 3000)
    restart(node, runs__content="events")
    began = time.monotonic()
    wait_for("merges of 5 MiB", lambda: node.total("merged_bytes_total") >= 5 * MIB)
    merged, seconds = node.total("merged_bytes_total"), time.monotonic() - began
    assert merged <= limit * seconds + MIB


@pytest.mark.slow
def test_dump_lists_the_streams_of_a_run(start):
    node = start(RUNS_CONFIG)
    marks = filled(node)
    header, *bundles = dumped(node, run_files(node)[0])
    assert (header["type"], header["content"], header["first_segment"]) == ("run", "events", 0)
    assert sorted(bundle["stream"] for bundle in bundles) == sorted(marks.streams)
    assert sum(bundle["events"] for bundle in bundles) == header["items"]
    assert node.cli("dump", run_files(node)[0]).stdout.startswith("sorted run of events: bucket 0, segments 0..")


@pytest.mark.slow
@pytest.mark.parametrize("damage", ["header", "bundle", "directory", "end", "removed"])
def test_a_damaged_run_is_rebuilt_and_no_reader_notices(start, damage):
    node = start(RUNS_CONFIG)
    marks = filled(node)
    node.stop()
    assert node.verify()[0]
    path = run_files(node)[0]
    data = bytearray(path.read_bytes())
    if damage == "removed":
        path.unlink()
    else:
        if damage == "end":
            del data[len(data) // 2:]
        else:
            data[{"header": 40, "bundle": len(data) // 2, "directory": -4000}[damage]] ^= 1
        path.write_bytes(data)
        assert f"the sorted run {path.name} is corrupt" in node.verify()[1]
        assert node.cli("dump", path, check=False).returncode == 1
    node.start()
    assert shown(node, marks) == marks.kept()
    wait_for("a new run", lambda: node.total("merges_total"))
    wait_merged(node)
    assert node.total("runs_damaged_total") == ("event=run.damaged" in node.log_text()) == (damage != "removed")
    node.stop()
    assert "corrupt" not in node.verify()[1]


@pytest.mark.slow
def test_a_backup_has_no_runs_and_a_restored_node_builds_its_own(start, tmp_path):
    node = start(RUNS_CONFIG)
    marks = filled(node)
    node.cli("backup", "-d", node.dir, tmp_path / "backups")
    assert not list(tmp_path.rglob("*.run"))
    restored = start(RUNS_CONFIG, wait=None)
    node.cli("restore", "-d", restored.dir, next(tmp_path.glob("backups/2*")))
    wait_merged(restored.start())
    assert on_disk(runs_folder(restored)) and shown(restored, marks) == marks.kept()


@pytest.mark.slow
def test_each_replica_of_a_new_cluster_has_runs_and_erases_from_them(tmp_path, next_port):
    with loopback_cluster(tmp_path, Ports.take(next_port), config=RUNS_CONFIG) as cluster:
        cluster.start()
        marks = filled(cluster.nodes[0])
        for node in cluster.nodes:
            wait_for("runs of events", lambda node=node: set(range(600)) <= on_disk(runs_folder(node)))
        with cluster.nodes[1].client() as client:
            marks.erase(client, range(0, marks.count, 7))
        wait_gone(cluster.nodes[1])
        assert [on_disk(node.dir) for node in cluster.nodes] == [marks.kept()] * 3


@pytest.mark.slow
@pytest.mark.skipif(os.getuid() != 0, reason="needs root, to mount a small disk")
@pytest.mark.parametrize("buckets", [1, 4])
def test_runs_never_cost_an_append_its_disk_space(start, buckets, goal):
    """When the disk fills up, the runs are removed, so as many events fit as without runs.

    Other buckets check the disk only once a second. A reserve covers that time, but not one as small as here.
    runs_fault_test.c asserts that second in virtual time."""

    def fill_disk(content):
        """Returns how many events fit, and the size of the runs after the first 20,000."""
        node = start({"bucket.count": buckets, "segment.size_bytes": MIB, "runs.content": content}, wait=None)
        os.mkdir(node.dir)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=160m", "sierradb-test", node.dir], check=True)
        try:
            count = run_bytes = 0
            may_wait, refused_s = buckets > 1 and content != "none", 0.0
            with node.start().client() as client:
                while True:
                    began = time.monotonic()
                    replies = client.pipeline([("XADD", f"s-{n}", "*", "p", os.urandom(2000)) for n in range(1000)])
                    count += sum(not isinstance(reply, Error) for reply in replies)
                    if any(isinstance(reply, Error) for reply in replies):
                        is_full = not list(Path(node.dir).rglob("*.run")) and shutil.disk_usage(node.dir).free < MIB
                        if not may_wait or is_full:
                            break
                        refused_s += time.monotonic() - began
                        assert refused_s < DEADLINE_S, "appends fail although the disk has space, or runs"
                    if content != "none" and count <= 20_000:
                        wait_for("the merges have ended", lambda: not node.is_merging())
                        run_bytes = node.total("run_bytes")
            assert not list(Path(node.dir).rglob("*.run"))
            if may_wait:
                goal("appends are refused until the other buckets have removed their runs", refused_s, 1.1)
            assert content == "none" or "no room for sorted runs" in node.cli("status", "-d", node.dir).stdout
            return count, run_bytes
        finally:
            node.kill()
            subprocess.run(["umount", "-l", node.dir], check=True)

    (alone, _), (beside_runs, run_bytes) = fill_disk("none"), fill_disk("auto")
    assert run_bytes > 20 * MIB and beside_runs >= alone - 1000  # the last pipeline reaches the buckets in any order
