"""Tests that no other directory stands in for an archive whose disk isn't mounted. A node would store events there that
the true archive lacks, and confirm erasures of content that it still has."""

import os
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from shared.archive_erasure import PEOPLE, QUICK_ERASURE, wait_erasure_blocked
from shared.backups import restored_events
from support.archive import archiving, deletions, fill_archive, marks_in, wait_archive_error, wait_archived
from support.cluster import three_nodes
from support.marks import Marks
from support.node import Node, Start, wait_for

pytestmark = pytest.mark.slow


class Share:
    """A file system that keeps its files at `home` while it isn't mounted at `point`."""

    def __init__(self, folder: Path) -> None:
        self.home, self.point = folder / "share", folder / "mount"
        self.home.mkdir()
        self.point.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "sierradb-test", self.home], check=True)

    def mount(self) -> None:
        subprocess.run(["mount", "--bind", self.home, self.point], check=True)

    def unmount(self) -> None:
        subprocess.run(["umount", "--lazy", self.point], check=True)


@pytest.fixture
def share(tmp_path: Path) -> Iterator[Share]:
    if os.geteuid() != 0:
        pytest.skip("mounting needs root")
    made = Share(tmp_path)
    made.mount()
    yield made
    for path in filter(os.path.ismount, (made.point, made.home)):
        subprocess.run(["umount", "--lazy", path], check=True)


def wait_gone(node: Node) -> None:
    wait_for("gone", lambda: {row["on_disk"] for row in deletions(node)} == {"gone"}, every=0.05)


@pytest.mark.parametrize("comes_back", [True, False])
def test_no_new_directory_stands_in_for_one_that_is_not_mounted(start: Start, tmp_path: Path, comes_back: bool) -> None:
    """The mount point stays, so the node could make the directory. It would then confirm what the true one lacks."""
    url, away = tmp_path / "mount/shop", tmp_path / "away"
    url.parent.mkdir()
    node = start(archiving(url))
    stored = fill_archive(node, 1, 10)
    node.stop()
    url.rename(away)
    for _ in range(2):
        node.start()
        wait_archive_error(node, "Mount its disk")
        node.kill()
        assert not url.exists()
    wait_archive_error(node.start(), "Mount its disk")
    if comes_back:
        away.rename(url)
    else:
        url.mkdir()
    stored += fill_archive(node, 1, 10)
    assert restored_events(start, url) == stored


@pytest.mark.parametrize("restarts", [True, False])
def test_erasures_wait_while_the_mount_point_is_empty(start: Start, share: Share, restarts: bool) -> None:
    node, marks = start(archiving(share.point, undo_ms=0) | QUICK_ERASURE), Marks(PEOPLE, 500)
    with node.client() as client:
        marks.store(client)
    wait_archived(node)
    if restarts:
        node.stop()
    share.unmount()
    if restarts:
        node.start()
    with node.client() as client:
        marks.erase(client, range(0, 500, 41))
    wait_archive_error(node, "on another file system")
    wait_erasure_blocked(node, "")
    assert not list(share.point.iterdir()) and marks.erased <= marks_in(share.home)
    share.mount()
    wait_gone(node)
    assert marks_in(share.home) == marks.kept()


@pytest.mark.parametrize("harm", [lambda note: note.touch(), Path.mkdir], ids=["empty", "unreadable"])
def test_a_note_that_cannot_be_read_is_not_a_first_start(
        start: Start, share: Share, harm: Callable[[Path], None]) -> None:
    node = start(archiving(share.point))
    stored = fill_archive(node, 1, 10)
    node.stop()
    note = Path(node.dir, "archive/url")
    note.unlink()
    harm(note)
    share.unmount()
    wait_archive_error(node.start(), "Mount its disk")
    assert not list(share.point.iterdir())
    node.stop()
    share.mount()
    stored += fill_archive(node.start(), 1, 10)
    assert restored_events(start, share.point) == stored


def test_a_folder_makes_an_empty_mount_point_the_archive(start: Start, share: Share) -> None:
    """The operator does as the error says. The node then expects the new file system, on which it refills an archive
    that was emptied."""
    node = start(archiving(share.point))
    stored = fill_archive(node, 1, 10)
    node.stop()
    share.unmount()
    wait_archive_error(node.start(), "make any folder in it")
    (share.point / "new").mkdir()
    stored += fill_archive(node, 1, 10)
    node.stop()
    node.start()
    stored += fill_archive(node, 1, 10)
    node.stop()
    share.point.rename(share.point.with_name("emptied"))
    share.point.mkdir()
    stored += fill_archive(node.start(), 1, 10)
    assert restored_events(start, share.point) == stored


def count_stuck(nodes: list[Node]) -> int:
    return sum(node.total("archive_erasures_stuck") for node in nodes)


def test_erasures_wait_while_a_new_node_lacks_the_mount(tmp_path: Path, next_port: Callable[[], int]) -> None:
    """That node has never seen the true directory, so only the nodes' comparison of their storages can tell."""
    url, marks = tmp_path / "archive", Marks(PEOPLE, 500)
    cluster = three_nodes(tmp_path, next_port)
    first, _, last = cluster.nodes
    for node in cluster.nodes:
        node.config = archiving(tmp_path / "own" if node is last else url, undo_ms=0) | QUICK_ERASURE
    with cluster:
        cluster.start()
        with first.client() as client:
            marks.store(client)
            wait_archive_error(first, "no restore gets all buckets")
            marks.erase(client, range(0, 500, 41))
            wait_erasure_blocked(first, "different storages")
            assert {client.ok("EERASED", person)["entry"] for person in PEOPLE} == {0}
            wait_for("the metric", lambda: count_stuck(cluster.nodes) > 0, every=0.1)
        last.stop()
        last.config = first.config
        last.start()
        wait_gone(first)
        wait_archived(first)
        wait_for("the metric's end", lambda: count_stuck(cluster.nodes) == 0, every=0.1)
        assert marks_in(url) == marks.kept()
