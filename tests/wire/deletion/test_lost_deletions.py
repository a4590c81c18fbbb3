"""Tests a single node that has lost the record of an erasure, or has files from another copy of its directory.

In the store, the event with SECRET is erased, but compaction hasn't come yet. The record of that erasure, an event of
`$deletions`, lies in a later segment. `segments/erased` is the file in which a node notes how far compaction has come.
`on_disk` finds the number of SECRET in a directory's files, and `marks_in` in an archive's objects."""

import os
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from shared.data_files import RUNS_CONFIG, flip
from support.archive import archiving, marks_in, wait_archived
from support.clocks import Clocks
from support.cluster import Cluster, unstarted_cluster
from support.marks import on_disk, wait_gone
from support.node import Node, Start, wait_for
from support.resp import Client, Closed, Error

CONFIG = RUNS_CONFIG | {"partition.count": 1, "deletion.within_ms": 86400000, "runs.content": "addresses"}
QUICK = {"deletion.within_ms": 200}
SEGMENTS = Path("buckets/00000/segments")
SECRET = "<mark 7>"
STREAM = "person-{7}"
READS = [
    "XRANGE S - +",
    "XREVRANGE S + -",
    "XREAD STREAMS S 0",
    "XINFO STREAM S",
    "XINFO STREAM S FULL",
    "ESCAN S - +",
    "EGET ID",
    "EPSCAN 0 - + COUNT 1",
    "EQUERY {7}",
    "EQUERY {7} TAGS private",
    "XRANGE $all - + COUNT 1",
    "XRANGE $partition-0 - + COUNT 1",
    "XRANGE $ce-person - +",
    "XRANGE $et-Registered - +",
    "XRANGE $tag-private - +",
    "EFIND 0 TEXT mark",
    "XREADGROUP GROUP new ann STREAMS S >",
    "XREADGROUP GROUP new ann COUNT 1 STREAMS $all >",
]


class Store(NamedTuple):
    node: Node
    event_id: str
    receipt: int


def fill(client: Client, name: str) -> None:
    """Appends more than a segment takes."""
    for number in range(40):
        client.ok("EAPPEND", f"{name}-{number}", "Noted", "PAYLOAD", "." * 4000)


@pytest.fixture(scope="module")
def store(start: Start) -> Store:
    node = start(CONFIG)
    with node.client() as client:
        stored = client.ok("EAPPEND", STREAM, "Registered", "PAYLOAD", SECRET, "TAGS", "private")
        for key, group in (STREAM, "new"), ("$all", "new"):
            client.ok("XGROUP", "CREATE", key, group, 0)
        fill(client, "first")
        receipt = client.ok("EERASE", STREAM, "VERSIONS", 0)["receipt"]
        fill(client, "second")
        fill(client, "third")
    node.stop()
    return Store(node, stored["event_id"].decode(), int(receipt))


def copy_of(node: Node, start: Start, more: dict[str, Any]) -> Node:
    copy = start(CONFIG | more, wait=None)
    shutil.copytree(node.dir, copy.dir, ignore=shutil.ignore_patterns("run"))
    return copy


def segment_with(node: Node, text: bytes) -> Path:
    (path,) = [path for path in map(Path, node.segments()[0]) if text in path.read_bytes()]
    return path


def corrupt(path: Path) -> None:
    flip(path, path.read_bytes().index(b'"erased":[0]'), 1)


def remove_directory(path: Path) -> None:
    shutil.rmtree(path.parent)


def is_refused(client: Client, read: str, event_id: str) -> bool:
    """Sends a read of READS, and asserts that its reply doesn't have the secret."""
    reply = client.cmd(*({"S": STREAM, "ID": event_id}.get(word, word) for word in read.split()))
    assert SECRET not in repr(reply), read
    assert not isinstance(reply, Error) or reply.code == "READERR", read
    return isinstance(reply, Error)


@pytest.mark.parametrize(
    "harm", [Path.unlink, *(pytest.param(harm, marks=pytest.mark.slow) for harm in (corrupt, remove_directory))]
)
def test_no_read_shows_what_a_lost_record_may_erase(store: Store, start: Start, harm: Callable[[Path], None]) -> None:
    """The settings no longer allow deletions, so only the files tell that there has been one."""
    node = copy_of(store.node, start, {"deletion.streams": ""})
    path = segment_with(node, b'"erased":[0]')
    intact = path.read_bytes()
    harm(path)
    with node.start().client() as client:
        assert not [read for read in READS if not is_refused(client, read, store.event_id)]
        assert client.ok("XRANGE", "third-39", "-", "+")
        assert int(client.ok("EERASED", STREAM)["entry"]) < store.receipt
        # A subscription waits at an event that can't be read, and the log names that event.
        for *subscribe, unit in ("ESUB", STREAM, "version"), ("EPSUB", 0, "sequence"):
            client.ok(*subscribe, "FROM", 0)
            wait_for("it has tried", lambda unit=unit: f"{unit} 0 is in, or may be erased by" in node.log_text())
        client.ok("PING")
        assert SECRET not in repr(client.pushes)
    node.stop()
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(intact)
    with node.start().client() as client:
        assert not [read for read in READS if is_refused(client, read, store.event_id)]


def refuses_all(node: Node, event_id: bytes) -> bool:
    try:
        with node.client() as client:
            replies = client.pipeline([["XRANGE", STREAM, "-", "+"], ["EGET", event_id], ["EQUERY", "{7}"]])
    except (ConnectionError, Closed):
        return False
    assert SECRET not in repr(replies)
    return all(isinstance(reply, Error) and reply.code == "READERR" for reply in replies)


def cut_short(path: Path) -> None:
    os.truncate(path, path.read_bytes().index(b'"erased":[0]'))


@pytest.mark.slow
@pytest.mark.parametrize("is_sealed", [False, True], ids=["active", "sealed"])
@pytest.mark.parametrize("harm", [corrupt, cut_short, Path.unlink, remove_directory])
def test_a_replica_without_a_quorum_shows_nothing_that_its_lost_record_may_erase(
        start: Start, next_port: Callable[[], int], harm: Callable[[Path], None], is_sealed: bool) -> None:
    """Such a replica serves stale reads, and no other one can repair it."""
    config = CONFIG | {"partition.count": 4, "replication.stale_after_ms": 1000}
    with Cluster(unstarted_cluster(start, next_port, 3, config)) as cluster:
        cluster.start()
        node = cluster.nodes[0]
        with node.client() as client:
            event_id = client.ok("EAPPEND", STREAM, "Registered", "PAYLOAD", SECRET, "TAGS", "private")["event_id"]
            fill(client, "first")
            client.ok("EERASE", STREAM, "VERSIONS", 0)
            client.ok("EAPPEND", "later", "Noted")
            if is_sealed:
                fill(client, "second")
            assert client.ok("XLEN", "later") == 1
        for each in cluster.nodes:
            each.stop()
        harm(segment_with(node, b'"erased":[0]'))
        node.start(wait=False)
        wait_for("it has stopped waiting for a quorum", lambda: refuses_all(node, event_id), every=0.1)


@pytest.mark.slow
def test_a_schedule_that_may_be_erased_does_not_fire(start: Start, tmp_path: Path) -> None:
    clocks = Clocks(tmp_path / "clocks")
    node = start(CONFIG, build=clocks.build)
    with node.client() as client:
        client.ok("ECOMMIT", "REQUEST", "r", "EVENT", "job-1", "Due", SECRET, "DELAY", 3600000)
        fill(client, "first")
        client.ok("EERASE", "first-0", "VERSIONS", 0)
        fill(client, "second")
    node.stop()
    corrupt(segment_with(node, b'"erased":[0]'))
    clocks.advance(7200)
    with node.start().client() as client:
        wait_for("the schedule is put off", lambda: "event=timers.unreadable" in node.log_text())
        assert client.ok("XLEN", "job-1") == 1


@pytest.fixture(scope="module")
def compacted(store: Store, start: Start) -> Node:
    node = copy_of(store.node, start, QUICK).start()
    wait_gone(node)
    node.stop()
    assert not on_disk(node.dir) and node.verify()[0]
    return node


def assert_erased_again(node: Node) -> None:
    is_clean, report = node.verify()
    assert not is_clean and "segments/erased is of another data.evts" in report
    with node.start().client() as client:
        assert b"$erased" in client.ok("XRANGE", STREAM, "-", "+")[0][1]
    wait_gone(node)
    assert not on_disk(node.dir) and "event=deletion.rechecked" in node.log_text()
    node.stop()
    assert node.verify()[0]


def test_the_record_of_a_later_compaction_is_not_believed(store: Store, compacted: Node, start: Start) -> None:
    node = copy_of(store.node, start, {})
    shutil.copy(compacted.dir / SEGMENTS / "erased", node.dir / SEGMENTS)
    assert_erased_again(node)


@pytest.mark.slow
def test_a_whole_segment_from_before_a_compaction_is_erased_again(store: Store, compacted: Node, start: Start) -> None:
    node = copy_of(compacted, start, {})
    shutil.copytree(store.node.dir / SEGMENTS / "0000000000", node.dir / SEGMENTS / "0000000000", dirs_exist_ok=True)
    assert_erased_again(node)


@pytest.mark.slow
def test_the_archive_of_such_a_mixed_directory_loses_the_content_too(
    store: Store, compacted: Node, start: Start, tmp_path: Path
) -> None:
    """At first compaction is too slow to end, so the archive gets the content."""
    node = copy_of(store.node, start, archiving(tmp_path, undo_ms=0) | {"deletion.bytes_per_s": 1024})
    shutil.copy(compacted.dir / SEGMENTS / "erased", node.dir / SEGMENTS)
    wait_archived(node.start())
    node.stop()
    assert marks_in(tmp_path) == {7}
    node.config |= QUICK | {"deletion.bytes_per_s": "32MiB"}
    wait_gone(node.start())
    assert not marks_in(tmp_path)


@pytest.mark.slow
def test_a_backup_of_such_a_mixed_directory_is_erased_again(
    store: Store, compacted: Node, start: Start, tmp_path: Path
) -> None:
    node, restored = copy_of(store.node, start, {}), start(CONFIG | QUICK, wait=None)
    shutil.copy(compacted.dir / SEGMENTS / "erased", node.dir / SEGMENTS)
    node.cli("backup", str(tmp_path), "-d", node.dir, "--offline")
    node.cli("restore", str(next(tmp_path.glob("2*"))), "-d", restored.dir)
    with restored.start().client() as client:
        assert b"$erased" in client.ok("XRANGE", STREAM, "-", "+")[0][1]
    wait_gone(restored)
    assert not on_disk(restored.dir)
