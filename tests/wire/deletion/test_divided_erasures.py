"""Tests that an erasure keeps its promise for its whole bucket when that bucket is divided before the compaction.

An erasure also removes two kinds of hidden copies from its bucket: trimmed events with tags, and the events of refused
transactions. A split or `restore --buckets` gives the erasure's record to one child, and here the hidden copies lie in
another. A PATIENT node doesn't compact during a test. An EAGER one begins at once, but slowly, so that the child with
the copies, which also has the ballast, ends seconds after the other."""

from pathlib import Path

import pytest
from shared.backups import backup, restore
from shared.leftovers import unpack
from support.archive import archiving, marks_in, wait_archived
from support.cluster import Cluster, unstarted_cluster
from support.marks import on_disk, wait_gone
from support.node import wait_for
from support.resp import Error

pytestmark = pytest.mark.slow
PATIENT = {"bucket.count": 2, "deletion.streams": "*", "segment.compression": False}
EAGER = {"deletion.within_ms": 400, "deletion.bytes_per_s": "2MiB"}
TRIMMED, REFUSED, KEPT = 1, 2, 3


def stream_in(client, category, child):
    """Returns a stream that lies in this one of eight buckets."""
    names = (f"{category}-{number}" for number in range(1000))
    return next(name for name in names if client.ok("EERASED", name)["partition"] % 8 == child)


def hide_and_erase(node):
    """Leaves hidden copies in the partitions of child 6, and erases in those of child 0. Both are in bucket 0 of two.
    Returns the erased stream and the receipt."""
    with node.client() as client:
        visits, orders, other = (stream_in(client, *each) for each in (("visits", 6), ("orders", 6), ("other", 0)))
        client.ok("XADD", visits, "*", "event_name", "Visited", "payload", f"<mark {TRIMMED}>", "tags", "customer:42")
        client.ok("XADD", visits, "*", "event_name", "Visited", "payload", f"<mark {KEPT}>")
        client.ok("XTRIM", visits, "MAXLEN", 1)
        commands = [("EAPPEND", orders, "Placed", "PAYLOAD", f"<mark {REFUSED}>"),
                    ("EAPPEND", stream_in(client, "stock", 1), "Taken", "EXPECTED_VERSION", 99)]
        assert isinstance(client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1], Error)
        for _ in range(30):
            client.ok("EAPPEND", orders, "Ballast", "PAYLOAD", "x" * 10_000)
        client.ok("EAPPEND", other, "Filler")
        receipt = client.ok("EERASE", other, "VERSIONS", 0)["receipt"]
    wait_for("the copies are stored", lambda: on_disk(node.dir) == {TRIMMED, REFUSED, KEPT})
    return other, receipt


def split(node, *counts):
    for count in counts:
        node.cli("cluster", "buckets", str(count), "-d", node.dir)


def hurry(node):
    """Starts the node again, EAGER."""
    if node.process is not None:
        node.stop()
    node.config |= EAGER
    return node.start()


def wait_confirmed(node, stream, receipt):
    with node.client() as client:
        wait_for("the receipt is confirmed", lambda: client.ok("EERASED", stream)["entry"] >= receipt)


@pytest.mark.parametrize("counts", [(8,), (4, 8)])
@pytest.mark.parametrize("asks", ["EERASED", "deletions"])
def test_splits_keep_the_promise(start, counts, asks):
    node = start(PATIENT)
    stream, receipt = hide_and_erase(node)
    split(node, *counts)
    hurry(node)
    if asks == "EERASED":
        wait_confirmed(node, stream, receipt)
    else:
        wait_gone(node)
    assert on_disk(node.dir) == {KEPT}


@pytest.mark.parametrize("first", ["nothing", "split", "restore"])
def test_a_restore_into_more_buckets_keeps_the_promise(start, tmp_path, first):
    node = start(PATIENT)
    stream, receipt = hide_and_erase(node)
    if first == "split":
        split(node, 4)
    for count in (4, 8) if first == "restore" else (8,):
        path = backup(node, tmp_path / f"for-{count}")["path"]
        node.stop()
        node = restore(start, path, "--buckets", count, config=PATIENT | {"bucket.count": count})[0].start()
    wait_confirmed(hurry(node), stream, receipt)
    assert on_disk(node.dir) == {KEPT}


def test_the_archive_of_a_sibling_counts(start, tmp_path):
    url = tmp_path / "archive"
    node = start(PATIENT | archiving(url, undo_ms=1000))
    stream, receipt = hide_and_erase(node)
    wait_archived(node)
    split(node, 8)
    wait_archived(node)
    node.cli("archive", "remove", "initial", "-d", node.dir)
    assert marks_in(url) == {TRIMMED, REFUSED, KEPT}
    wait_confirmed(hurry(node), stream, receipt)
    assert marks_in(url) == on_disk(node.dir) == {KEPT}


def test_the_nodes_of_a_cluster_tell_each_other(start, next_port, tmp_path):
    url = tmp_path / "archive"
    nodes = unstarted_cluster(start, next_port, 3, PATIENT | archiving(url, undo_ms=1000))
    cluster = Cluster(nodes)
    cluster.start()
    stream, receipt = hide_and_erase(nodes[0])
    wait_archived(nodes[0])
    split(nodes[0], 8)
    wait_archived(nodes[0])
    nodes[0].cli("archive", "remove", "initial", "-d", nodes[0].dir)
    for node in nodes:
        node.stop()
        node.config |= EAGER
    cluster.start()
    wait_confirmed(nodes[1], stream, receipt)
    assert [marks_in(url), *(on_disk(node.dir) for node in nodes)] == [{KEPT}] * 4


def test_an_upgrade_removes_what_a_split_of_the_old_version_has_left(start):
    """The store is of 0.6.0, which has run `hide_and_erase`, split into 8 buckets, and then called the erasure gone."""
    node = start(PATIENT, wait=None)
    facts, url = unpack("split-with-copies", node), Path(node.dir).with_name("archive")
    stream, receipt = facts["stream"], facts["receipt"]
    node.config |= archiving(url, undo_ms=0)
    assert marks_in(url) == on_disk(node.dir) == {TRIMMED, REFUSED, KEPT}
    wait_confirmed(hurry(node), stream, receipt)
    assert marks_in(url) == on_disk(node.dir) == {KEPT}
