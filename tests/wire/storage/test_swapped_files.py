"""Tests a node whose files are moved, replaced, removed or cut while it runs."""

import os
import shutil
import signal
from pathlib import Path

import pytest
from shared.rescues import CONFIG, add, roll, stream
from support.cluster import three_nodes
from support.node import freeze, wait_for
from support.resp import Error

pytestmark = pytest.mark.slow
NOTES = stream("notes")
NOTICED = "bucket.files_replaced"
LOG = "buckets/00000/segments"


def swap(node, copy, name):
    """Puts the copy's file or directory in the place of the node's."""
    Path(node.dir, name).rename(copy / "old")
    (copy / name).rename(Path(node.dir, name))


def swap_and_remove(node, copy):
    swap(node, copy, "buckets")
    shutil.rmtree(copy / "old")


def sync_files(node, copy):
    for name in "newest", "0000000000/data.evts":
        (copy / LOG / name).rename(Path(node.dir, LOG, name))


MISHAPS = {
    "all buckets": swap_and_remove,
    "one bucket": lambda node, copy: swap(node, copy, "buckets/00000"),
    "segments": lambda node, copy: swap(node, copy, LOG),
    "synced": sync_files,
    "removed": lambda node, _: os.unlink(node.segments()[0][-1]),
    "cut": lambda node, _: os.truncate(node.segments()[0][-1], 5000),
}


def take_copy(node, folder):
    shutil.copytree(Path(node.dir, "buckets"), folder / "copy/buckets")
    return folder / "copy"


def add_notes(node, count):
    with node.client() as client:
        for _ in range(count):
            add(client, NOTES)


def settled(start):
    """Returns a node with five notes, whose files a copy finds at rest."""
    node = start(CONFIG)
    add_notes(node, 5)
    node.stop()
    return node.start()


def start_damaged(node):
    starts = node.log_text().count("event=node.ready")
    node.start(wait=False)
    wait_for("the start", lambda: node.log_text().count("event=node.ready") > starts)
    return node


def assert_loss_is_named(node):
    with node.client() as client:
        reply = client.cmd("XADD", NOTES, "*", "event_name", "Noted")
    assert isinstance(reply, Error) and b"corrupt" in reply, reply
    assert "nothing is wrong" not in node.cli("cluster", "status", "-d", node.dir, check=False).stdout
    assert not node.verify()[0]


def harm(node, mishap, copy):
    """Returns the process of bucket 0, which meets the mishap as one step."""
    pid = node.child(0)
    freeze(pid)
    mishap(node, copy)
    os.kill(pid, signal.SIGCONT)
    return pid


@pytest.mark.parametrize("mishap", MISHAPS)
def test_the_loss_is_named_and_outlasts_a_restart(start, tmp_path, mishap):
    node = settled(start)
    copy = take_copy(node, tmp_path)
    add_notes(node, 5)
    node.wait_child_replaced(0, harm(node, MISHAPS[mishap], copy))
    assert NOTICED in node.log_text()
    assert_loss_is_named(node)
    node.stop()
    assert_loss_is_named(start_damaged(node))


def test_a_copy_that_lacks_whole_segments_is_a_loss(start, tmp_path):
    node = settled(start)
    copy = take_copy(node, tmp_path)
    with node.client() as client:
        for _ in range(3):
            roll(node, client)
    node.wait_child_replaced(0, harm(node, swap_and_remove, copy))
    assert_loss_is_named(node)


def test_a_stop_notices_it_too(start, tmp_path):
    node = settled(start)
    copy = take_copy(node, tmp_path)
    add_notes(node, 5)
    swap_and_remove(node, copy)
    node.stop()
    assert not node.verify()[0]
    assert_loss_is_named(start_damaged(node))


def test_the_whole_directory_is_replaced(start, tmp_path):
    node = settled(start)
    shutil.copytree(node.dir, tmp_path / "copy", ignore=shutil.ignore_patterns("run"))
    add_notes(node, 5)
    Path(node.dir).rename(tmp_path / "old")
    (tmp_path / "copy").rename(node.dir)
    wait_for("the bucket to notice", lambda: NOTICED in node.log_text())
    node.stop()
    assert not node.verify()[0]
    assert_loss_is_named(start_damaged(node))


def test_a_complete_copy_is_taken_over(start, tmp_path):
    node = settled(start)
    pid = harm(node, lambda node, folder: swap_and_remove(node, take_copy(node, folder)), tmp_path)
    node.wait_child_replaced(0, pid)
    add_notes(node, 5)
    node.stop()
    assert node.verify()[0]
    with node.start().client() as client:
        assert client.ok("XLEN", NOTES) == 10


def test_the_old_files_undo_the_loss(start, tmp_path):
    node = settled(start)
    copy = take_copy(node, tmp_path)
    add_notes(node, 5)
    node.wait_child_replaced(0, harm(node, MISHAPS["one bucket"], copy))
    node.stop()
    shutil.rmtree(Path(node.dir, "buckets/00000"))
    (copy / "old").rename(Path(node.dir, "buckets/00000"))
    assert node.verify()[0]
    with node.start().client() as client:
        assert client.ok("XLEN", NOTES) == 10


def test_a_replica_is_repaired(tmp_path, next_port):
    with three_nodes(tmp_path, next_port, "bucket: {count: 1}\n") as cluster:
        cluster.start()
        node = cluster.nodes[0]
        add_notes(node, 5)
        copy = take_copy(node, tmp_path)
        with node.client() as client:
            add(client, NOTES, "after the copy")

        def has_it():
            return any(b"after the copy" in Path(path).read_bytes() for path in node.segments()[0])

        wait_for("the replica's write", has_it)
        node.wait_child_replaced(0, harm(node, swap_and_remove, copy))
        wait_for("the repair", has_it)
        cluster.wait_ok()
