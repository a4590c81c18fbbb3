"""Tests that erasures and trims reach the archive (the continuous backup), and aren't reported as done too early.

`sierradb deletions` shows an erasure as `waits` until its content has left the disks and the archive, and then as
`gone`. Each payload has a numbered "mark", which the tests search for in the node's files (`on_disk`) and in the
archive's objects (`marks_in`). `marks.kept()` has the numbers that weren't erased. The archive keeps erased content for
`archive.undo_ms`. A "generation" is one history in the archive; each restore begins a new one.

QUICK_ERASURE allows deletions, and has compaction follow within 200 ms. `wait_archived` waits until a restore would
have all that is stored now. `wait_erasure_blocked` waits until only the archive holds the erasures up, for the given
reason. `marks.shown` returns the marks that clients can read."""

import json
import os
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from shared.archive_erasure import PEOPLE, QUICK_ERASURE, wait_erasure_blocked
from shared.backups import restore
from support.archive import archiving, deletions, marks_in, objects, wait_archived
from support.cluster import three_nodes
from support.marks import Marks, on_disk
from support.node import Node, Start, wait_for
from support.ordered import order_events, read_all

pytestmark = pytest.mark.slow
HOUR_MS = 3600000


def wait_gone(node: Node, url: Path, erased: set[int]) -> None:
    """Waits until all erasures are reported as `gone`, and asserts that no object has an erased mark by then."""
    wait_for("gone", lambda: {row["on_disk"] for row in deletions(node)} == {"gone"}, every=0.05)
    assert not marks_in(url) & erased


def marked(start: Start, url: Path, **more: Any) -> tuple[Node, Marks]:
    """Starts a node with 2000 archived events. The event with mark N is in the stream PEOPLE[N % 8]."""
    node, marks = start(archiving(url, **more) | QUICK_ERASURE), Marks(PEOPLE, 2000)
    with node.client() as client:
        marks.store(client)
    wait_archived(node)
    assert marks_in(url) == marks.kept()
    return node, marks


def test_erased_payloads_tags_and_prepares_leave_the_archive(start: Start, tmp_path: Path) -> None:
    """A transaction over several partition keys logs most of its events twice: first in "prepares"."""
    node, marks = marked(start, tmp_path, undo_ms=0)
    with node.client() as client:
        client.ok("EAPPEND", "tagged", "E", "TAGS", "<mark 9000>")
        parts = [("XADD", f"part-{n}", "*", "event_name", "E", "payload", f"<mark {9001 + n}>") for n in range(8)]
        client.pipeline([("MULTI",), *parts, ("EXEC",)])
        wait_archived(node)
        others = set(range(9000, 9009))
        assert marks_in(tmp_path) > others
        marks.erase(client, range(0, 2000, 97))
        client.ok("XDEL", "tagged", "0-1")
        for number in range(8):
            client.ok("DEL", f"part-{number}")
        wait_gone(node, tmp_path, marks.erased | others)
        stored = read_all(client)
    assert marks_in(tmp_path) == marks.kept()
    wait_archived(node)
    assert node.cli("verify", str(tmp_path)).returncode == 0
    restored = restore(start, tmp_path)[0]
    assert on_disk(restored.dir) == marks.kept()
    with restored.start().client() as client:
        assert marks.shown(client) == marks.kept() and read_all(client) == stored


def test_a_new_netd_confirms_nothing_that_the_archive_has(start: Start, tmp_path: Path) -> None:
    """A new netd hears of the disks from the buckets, and only later of the archive from the supervisor."""
    node, _ = marked(start, tmp_path, undo_ms=HOUR_MS)
    with node.client() as client:
        receipt = int(client.ok("EERASE", PEOPLE[0], "VERSIONS", 0)["receipt"])
    wait_erasure_blocked(node, "archive.undo_ms")
    for _ in range(5):
        node.wait_child_replaced("netd", node.kill_child("netd"))
        with node.client() as client:
            assert max(client.ok("EERASED", PEOPLE[0])["entry"] for _ in range(500)) < receipt
    assert 0 in marks_in(tmp_path)


def test_a_corrupt_header_hides_no_compaction_of_the_segment_before(start: Start, tmp_path: Path) -> None:
    """A new archived learns where a segment ends from the front of the next one. The first erasure gives the marks an
    object that is known to equal the log, and the second must end that knowledge."""
    url, marks = tmp_path / "archive", Marks(PEOPLE, 100)
    node = start(archiving(url, undo_ms=0) | QUICK_ERASURE | {"bucket.count": 1, "segment.scrub_bytes_per_s": 0})
    with node.client() as client:
        marks.store(client)
        wait_archived(node)
        client.pipeline([("EAPPEND", "filler", "Noted", "PAYLOAD", os.urandom(9000))] * 40)
        wait_archived(node)
        with open(node.segments()[0][1], "r+b", buffering=0) as file:
            intact = os.pread(file.fileno(), 5, 0)
            os.pwrite(file.fileno(), b"wrong", 0)
            shutil.rmtree(Path(node.dir, "archive"))
            node.wait_child_replaced("archived", node.kill_child("archived"))
            for mark in 0, 1:
                marks.erase(client, [mark])
                wait_for(f"the archive has dropped mark {mark}", lambda: not marks_in(url) & marks.erased, every=0.1)
            os.pwrite(file.fileno(), intact, 0)
    wait_gone(node, url, marks.erased)


def test_until_undoes_a_mistaken_deletion(start: Start, tmp_path: Path) -> None:
    node, marks = marked(start, tmp_path, undo_ms=HOUR_MS)
    before = wait_archived(node)
    with node.client() as client:
        client.ok("DEL", PEOPLE[0])
    lost = set(range(0, 2000, len(PEOPLE)))
    wait_erasure_blocked(node, "archive.undo_ms")
    assert not on_disk(node.dir) & lost
    assert "waits: archive" in node.cli("deletions", "-d", node.dir).stdout
    wait_archived(node)
    with restore(start, tmp_path, "--until", before)[0].start() as undone, undone.client() as client:
        assert marks.shown(client) == marks.kept()
    with restore(start, tmp_path)[0].start() as latest, latest.client() as client:
        assert client.ok("XLEN", PEOPLE[0]) == 0
    node.stop()
    node.config["archive.undo_ms"] = 0
    wait_gone(node.start(), tmp_path, lost)


def test_the_storage_s_own_retention_counts(start: Start, tmp_path: Path) -> None:
    """`archive.storage_keeps_ms` says how long the storage keeps deleted objects. It counts from the time of a file in
    the archive, so `age` lets it pass."""
    node, marks = marked(start, tmp_path, undo_ms=0, storage_keeps_ms=HOUR_MS)
    with node.client() as client:
        marks.erase(client, [5])
    wait_erasure_blocked(node, "archive.storage_keeps_ms")
    assert marks_in(tmp_path) == marks.kept()
    node.stop()
    age(tmp_path)
    wait_gone(node.start(), tmp_path, marks.erased)


def age(folder: Path) -> None:
    then = time.time() - 2 * HOUR_MS / 1000
    for path in folder.rglob("*"):
        os.utime(path, (then, then))


def test_an_old_generation_keeps_an_erasure_open(start: Start, tmp_path: Path) -> None:
    """The node can't erase in an earlier generation. `archive remove` takes only one that has had no upload for an
    hour."""
    first, marks = marked(start, tmp_path, undo_ms=0)
    first.stop()
    node = restore(start, tmp_path, config=first.config)[0].start()
    wait_archived(node)
    with node.client() as client:
        marks.erase(client, [5])
    wait_erasure_blocked(node, "another generation")
    age(tmp_path / "initial")
    assert json.loads(node.cli("archive", "remove", "initial", "--json", "-d", node.dir).stdout)["objects"] > 0
    wait_gone(node, tmp_path, marks.erased)


def test_retention_shrinks_the_archive(start: Start, tmp_path: Path) -> None:
    """The trims keep 10 of each stream's 100 events. The result is compared with a fresh upload of the same store."""
    url, fresh = tmp_path / "archive", tmp_path / "fresh"
    node = start(archiving(url, undo_ms=0) | QUICK_ERASURE)
    with node.client() as client:
        for _ in range(100):
            client.pipeline(("EAPPEND", *event, "PAYLOAD", os.urandom(2000)) for event in order_events(50))
        wait_archived(node)
        full = size_of(url)
        for number in range(50):
            client.ok("XTRIM", f"order-{number}", "MAXLEN", 10)
        kept = client.ok("XRANGE", "order-7", "-", "+")
    wait_for("a smaller archive", lambda: size_of(url) < full / 6, every=0.1)
    wait_archived(node)
    node.stop()
    node.config["archive.url"] = fresh
    wait_archived(node.start())
    assert size_of(url) <= 1.5 * size_of(fresh)
    with restore(start, url)[0].start() as restored, restored.client() as client:
        assert client.ok("XRANGE", "order-7", "-", "+") == kept


def size_of(url: Path) -> int:
    """Returns the bytes of all objects. It starts over if the node deletes one meanwhile."""
    while True:
        try:
            return sum(path.stat().st_size for path in objects(url))
        except FileNotFoundError:
            continue


def test_an_erasure_outlasts_a_failover_and_waits_for_a_node(tmp_path: Path, next_port: Callable[[], int]) -> None:
    """The archive is cleaned only once all replicas have compacted: any of them may lead next, and upload what it
    has."""
    url, marks = tmp_path / "archive", Marks(PEOPLE, 2000)
    cluster = three_nodes(tmp_path, next_port)
    for node in cluster.nodes:
        node.config = archiving(url, undo_ms=0) | QUICK_ERASURE
    with cluster:
        cluster.start()
        away = cluster.nodes[cluster.leaders(0)[0]]
        here = next(node for node in cluster.nodes if node is not away)
        with here.client() as client:
            marks.store(client)
            wait_archived(here)
            away.kill()
            marks.erase(client, range(0, 2000, 97))
        wait_for("compaction", lambda: not on_disk(here.dir) & marks.erased, every=0.1)
        wait_archived(here)
        assert all(row["on_disk"] == "waits" and "archive" in row for row in deletions(here))
        away.start()
        wait_gone(here, url, marks.erased)
        assert marks_in(url) == marks.kept()
