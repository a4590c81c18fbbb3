"""Tests that a start alone repairs derived files that are lost, corrupt, or from another version of their segments.

Such files occur in a directory that was assembled from two copies. Compaction rewrites a segment as a new "edition", so
an older index has wrong offsets, and an older sorted run or lookup table has erased content. DERIVED lists the kinds of
files. A "summary" tells which ids, streams and tags a range of segments has. "Terms" are hashes of tags.

Most tests put old files into `victim`, a copy of the node after an erasure. Each payload has a numbered "mark", which
`on_disk` finds in files, and `marks.kept()` has those that weren't erased.

A segment is one file of the log, data.evts, and its indexes lie beside it. `groups` is a snapshot of the consumer
groups, `erased` records how far compaction has come, and `newest` has the number of the newest segment. `wait_gone`
waits until the node reports all erasures as done on disk, and `wait_merged` until the sorted runs are complete.
`node.verify()` checks a stopped node's files, and returns (is clean, report)."""

import json
import re
import shutil
import tarfile
from pathlib import Path

import pytest
from shared.data_files import RUNS_CONFIG, wait_merged
from support.groups import Group
from support.marks import Marks, on_disk, wait_gone
from support.node import ROOT, process_peak, wait_for
from support.resp import Error

CONFIG = RUNS_CONFIG | {"segment.scrub_bytes_per_s": 0}
SEGMENTS = Path("buckets/00000/segments")
INDEXES = ["0*/index.eidx", "0*/stream.sidx", "0*/partition.pidx"]
DERIVED = [
    *INDEXES,
    "0*/tag.tidx",
    "0*/name.nidx",
    "0*/groups",
    "runs/*.run",
    "runs/*.table",
    "erased",
    "newest",
]


def tagged(client):
    return [
        event["stream_version"]
        for event in client.ok("EQUERY", "{tags}", "TAGS", "kept")["events"]
    ]


@pytest.fixture(scope="module")
def editions(start, tmp_path_factory):
    """Returns a stopped node after an erasure in all its segments, a copy of its files from before, and the marks."""
    node = start(CONFIG)
    marks = Marks([f"person-{number}" for number in range(100)], 3000)
    with node.client() as client:
        for tag in ("private", "kept"):
            client.ok("EAPPEND", "{tags}-1", "Tagged", "TAGS", tag)
        marks.store(client)
        group = Group(client, "person-1").create()
        assert len(group.ids("ann", "COUNT", 2)) == 2
    wait_merged(node)
    wait_for(
        "a table of terms",
        lambda: list((Path(node.dir, SEGMENTS)).glob("runs/terms-*.table")),
    )
    node.stop()
    before = tmp_path_factory.mktemp("before") / "segments"
    shutil.copytree(Path(node.dir, SEGMENTS), before)
    with node.start().client() as client:
        client.ok("XDEL", "{tags}-1", "0-1")
        marks.erase(client, range(0, marks.count, 7))
    wait_gone(node)
    wait_merged(node)
    node.stop()
    assert node.verify()[0]
    return node, before, marks


@pytest.fixture
def victim(editions, start):
    node = start(CONFIG, wait=None)
    shutil.copytree(editions[0].dir, node.dir, ignore=shutil.ignore_patterns("run"))
    return node


def put_back(before, node, pattern):
    paths = list(before.glob(pattern))
    assert paths
    for path in paths:
        shutil.copy(path, Path(node.dir, SEGMENTS) / path.relative_to(before))


def assert_intact(node, marks):
    """Starts the node, repeats every append with its idempotency key, and checks streams, tags and the group."""
    with node.start().client() as client:
        replies = client.pipeline(
            [marks.append_of(mark) for mark in range(marks.count)]
        )
        assert not [reply for reply in replies if isinstance(reply, Error)]
        assert marks.shown(client) == marks.kept()
        assert tagged(client) == [1] and len(Group(client, "person-1").pending()) == 2


def test_indexes_from_before_a_compaction_are_rebuilt(editions, victim):
    put_back(editions[1], victim, "0*/*idx")
    is_clean, report = victim.verify()
    assert not is_clean and "index files are of another data.evts" in report
    assert_intact(victim, editions[2])
    assert "event=index.foreign" in victim.log_text()
    victim.stop()
    assert victim.verify()[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    "pattern", [pattern for pattern in DERIVED if pattern != "erased"] + ["runs/*"]
)
def test_a_file_from_before_an_erasure_is_not_believed(editions, victim, pattern):
    if pattern == "runs/*":
        shutil.rmtree(Path(victim.dir, SEGMENTS) / "runs")
        (Path(victim.dir, SEGMENTS) / "runs").mkdir()
    put_back(editions[1], victim, pattern)
    assert_intact(victim, editions[2])
    wait_for(
        "no file has erased content",
        lambda: on_disk(victim.dir) == editions[2].kept(),
        every=0.1,
    )


@pytest.mark.parametrize(
    ("pattern", "kind"),
    [("runs/*.run", "sorted run"), ("runs/terms-*", "lookup table")],
)
def test_verify_names_a_file_from_before_an_erasure(editions, victim, pattern, kind):
    put_back(editions[1], victim, pattern)
    is_clean, report = victim.verify()
    assert not is_clean and any(
        kind in line and "has deleted content" in line for line in report.splitlines()
    )


@pytest.mark.slow
def test_a_run_is_erased_again_if_the_record_of_erasures_is_as_old(editions, victim):
    Path(victim.dir, SEGMENTS, "erased").unlink()
    put_back(editions[1], victim, "runs/*.run")
    assert_intact(victim, editions[2])
    wait_for("no file has erased content", lambda: on_disk(victim.dir) == editions[2].kept(), every=0.1)


@pytest.mark.slow
def test_an_erasure_takes_trimmed_events_from_a_run_that_is_older_than_their_compaction(start, tmp_path):
    node = start(CONFIG)
    marks = Marks([f"person-{number}" for number in range(10)], 6000)
    with node.client() as client:
        marks.store(client)
        for _ in range(2):
            client.ok("EAPPEND", "{tags}-1", "Tagged", "TAGS", "kept")
    wait_merged(node)
    node.stop()
    shutil.copytree(Path(node.dir, SEGMENTS), tmp_path / "segments")
    copied = on_disk(tmp_path / "segments" / "runs")  # A run has only the newest events of each stream.
    with node.start().client() as client:
        for stream in marks.streams:
            client.ok("XTRIM", stream, "MAXLEN", 0)
    wait_for("compaction has taken most of them", lambda: len(copied & on_disk(node.dir)) < len(copied) // 2, every=0.1)
    node.stop()
    lost = marks.kept() - on_disk(node.dir)
    put_back(tmp_path / "segments", node, "runs/*.run")
    assert on_disk(node.dir) & lost
    with node.start().client() as client:
        client.ok("XDEL", "{tags}-1", "0-1")
    wait_gone(node)
    node.stop()
    assert not on_disk(node.dir) & lost and node.verify()[0]


@pytest.mark.slow
def test_data_from_before_an_erasure_is_erased_again(editions, victim):
    put_back(editions[1], victim, "0000000001/data.evts")
    assert on_disk(victim.dir) > editions[2].kept()
    assert_intact(victim, editions[2])
    wait_for(
        "no file has erased content",
        lambda: on_disk(victim.dir) == editions[2].kept(),
        every=0.1,
    )


@pytest.mark.slow
@pytest.mark.parametrize("how", ["missing", "cut", "corrupt"])
@pytest.mark.parametrize("pattern", DERIVED)
def test_a_start_replaces_a_lost_derived_file(editions, victim, pattern, how):
    paths = list((Path(victim.dir, SEGMENTS)).glob(pattern))
    assert paths
    for path in paths:
        data = path.read_bytes()
        middle = len(data) // 2
        path.write_bytes(
            data[:middle]
            if how == "cut"
            else data[:middle] + bytes(byte ^ 1 for byte in data[middle:])
        )
        if how == "missing":
            path.unlink()
    assert_intact(victim, editions[2])


@pytest.mark.slow
def test_a_summary_of_a_copy_that_went_on_by_itself_is_not_believed(start):
    first = start(CONFIG)
    first.stop()
    second = start(CONFIG, wait=None)
    shutil.copytree(first.dir, second.dir, ignore=shutil.ignore_patterns("run"))
    for name, node in (("first", first), ("second", second)):
        with node.start().client() as client:
            for number in range(400):
                client.ok(
                    "EAPPEND", f"{name}-{number}", "Stored", "PAYLOAD", bytes(12000)
                )
        wait_for(
            "a summary",
            lambda node=node: list((Path(node.dir, SEGMENTS)).glob("summaries/*.sum")),
        )
        node.stop()
    put_back(Path(first.dir, SEGMENTS), second, "summaries/*.sum")
    shutil.rmtree(Path(second.dir, SEGMENTS) / "runs", ignore_errors=True)
    second.config["runs.content"] = "none"
    with second.start().client() as client:
        assert [client.ok("XLEN", f"second-{number}") for number in range(400)] == [
            1
        ] * 400


@pytest.mark.slow
def test_the_indexes_of_the_last_release_are_kept_until_their_segment_changes(
    start, tmp_path
):
    """Indexes of 0.5.0 lack the checksum of their segment, so the node compares them with its last event."""
    with tarfile.open(Path(ROOT) / "tests/upgrade/0.5.0/sealed.tar.xz") as archive:
        config = json.load(archive.extractfile("about.ndjson"))["config"]
        node = start(
            config | {"deletion.streams": "*", "deletion.within_ms": 200}, wait=None
        )
        archive.extractall(Path(node.dir).parent)
    Path(node.dir).with_name("n0").rename(node.dir)
    before = tmp_path / "segments"
    shutil.copytree(Path(node.dir, SEGMENTS), before)
    with node.start().client() as client:
        events = client.ok("EPSCAN", 0, "-", "+", "COUNT", 20)["events"]
        assert (
            "index.rebuild" not in node.log_text()
            and (before / "0000000000/index.eidx").exists()
        )
        client.ok(
            "XDEL",
            b"{%s}%s" % (events[0]["partition_key"], events[0]["stream_id"]),
            "0-1",
        )
    wait_gone(node)
    node.stop()
    put_back(before, node, "0000000000/*idx")
    with node.start().client() as client:
        assert [
            client.ok("EGET", event["event_id"])["payload"] for event in events[1:]
        ] == [event["payload"] for event in events[1:]]
    assert set(re.findall(r"event=index.rebuild segment=(\d+)", node.log_text())) == {
        "0"
    }


@pytest.mark.slow
def test_a_lookup_rebuilds_many_indexes_within_the_memory_of_a_few(
    start, memory_counts
):
    """A start checks only the newest segments and one old one. The lookup of an idempotency key meets all others."""
    config = {"bucket.count": 1, "runs.content": "none", "cache.capacity_bytes": "8MiB"}
    node = start(
        config | {"cache.index_capacity_bytes": "8MiB", "segment.compression": False}
    )
    with node.client() as client:
        for number in range(9000):
            tags = ",".join(f"{number * 1000 + tag:x}" for tag in range(1000))
            client.ok("XADD", f"o-{number}", "*", "event_name", "E", "tags", tags)
    node.stop()
    sealed = node.segments()[0][:-1]
    assert len(sealed) > 32
    for path in sealed[:25]:
        index = Path(path).with_name("stream.sidx")
        index.write_bytes(bytes(index.stat().st_size))
    for folder in ("summaries", "runs"):
        shutil.rmtree(Path(node.dir, SEGMENTS) / folder, ignore_errors=True)
    with node.start().client() as client:
        wait_for(
            "a new stream",
            lambda: (
                client.cmd("XADD", "fresh", "IDMP", "shop", 1, "*", "event_name", "E")
                == b"0-1"
            ),
        )
    assert node.log_text().count("event=index.rebuild") >= 25
    assert not memory_counts or process_peak(node.child(0)) <= 130 << 20
