"""Tests that once no read finds a trimmed event, no copy of it stays behind, because nobody could erase it any more.

A trimmed event can still be found by its tag until compaction removes it from the log. It must then also leave the
sorted runs (copies of sealed segments, ordered by stream), and the archive with its bucket's next erasure. Each of 300
sessions has one event, with its number as a tag and as a "mark" in its payload, which `on_disk` finds in files. All
other events have the mark KEPT.

A bucket is one log, in segment files. RUNS_CONFIG gives one bucket with small segments, and compaction within a second.
The archive is the continuous backup, and `marks_in` finds its marks. `$tag-TAG` reads the events with a tag.
`wait_gone` waits until the node reports that all erased content has left every disk and the archive."""

from pathlib import Path

import pytest
from shared.data_files import RUNS_CONFIG, runs_folder, wait_merged
from support.archive import archiving, marks_in, wait_archived
from support.loopback import Ports, loopback_cluster
from support.marks import on_disk, send, wait_gone
from support.node import wait_for

pytestmark = pytest.mark.slow
KEPT = 10**6


def note(stream, mark):
    return "XADD", stream, "*", "event_name", "Noted", "payload", f"<mark {mark}>" + "." * 400, "tags", f"mark:{mark}"


def fill(client):
    """The sessions take only a tenth of the log, so that trimming them doesn't itself cause a new merge of the runs."""
    send(client, [note(f"session-{mark}", mark) for mark in range(300)])
    send(client, [note(f"order-{number}", KEPT) for number in range(3000)])


def trim(client):
    send(client, [("XTRIM", f"session-{mark}", "MAXLEN", 0) for mark in range(300)])


def found(client):
    return {mark for mark in range(300) if client.ok("XRANGE", f"$tag-mark:{mark}", "-", "+")}


def test_runs_have_only_what_a_tag_finds(start):
    node = start(RUNS_CONFIG)
    with node.client() as client:
        fill(client)
        wait_merged(node)
        assert 0 in on_disk(runs_folder(node))
        trim(client)
        wait_for("compaction", lambda: not client.ok("XRANGE", "$tag-mark:0", "-", "+"))
        assert 0 not in on_disk(node.dir)
        wait_for("the other segments", lambda: on_disk(node.dir) == found(client) | {KEPT}, every=0.2)
    # The runs were cleaned in place. That event would report one that is rebuilt instead.
    assert "run.outdated" not in node.log_text()


def test_the_archive_loses_it_with_the_next_erasure_of_its_bucket(start, tmp_path):
    node = start(archiving(tmp_path, undo_ms=0) | RUNS_CONFIG)
    with node.client() as client:
        fill(client)
        wait_archived(node)
        assert 0 in marks_in(tmp_path)
        trim(client)
        wait_for("compaction", lambda: not client.ok("XRANGE", "$tag-mark:0", "-", "+"))
        client.ok("XDEL", "order-2999", "0-1")
        wait_gone(node)
        assert marks_in(tmp_path) == found(client) | {KEPT}


def test_the_tag_on_every_node_finds_what_any_disk_has(tmp_path, next_port):
    with loopback_cluster(tmp_path, Ports.take(next_port), config=RUNS_CONFIG) as cluster:
        early, second, late = cluster.nodes
        late.config = late.config | {"deletion.within_ms": 3_600_000}
        cluster.start()
        with early.client() as client, late.client() as other:
            fill(client)
            trim(client)
            wait_for("compaction", lambda: 0 not in found(client), every=0.2)
            wait_for("the second node's compaction", lambda: 0 not in on_disk(second.dir), every=0.2)
            # A node that has just started sends these reads to the leader. It remembers a tag for which it has found
            # nothing, so each try takes another one.
            tags = (f"$tag-mark:{mark}" for mark in range(1, 300))
            wait_for("it reads its own replica", lambda: other.ok("XRANGE", next(tags), "-", "+"), every=0.5)
            assert 0 in on_disk(late.dir) and 0 in found(other)
            other.ok("XDEL", "session-0", "0-1")
        late.stop()
        late.config |= RUNS_CONFIG
        cluster.start()
        wait_gone(early)
        assert not any(0 in on_disk(node.dir) for node in cluster.nodes)


def test_a_repair_leaves_nothing_in_the_runs_that_the_others_have_compacted(tmp_path, next_port):
    """The node `late` doesn't compact by itself, but repairs its corrupt segment from replicas that have."""
    with loopback_cluster(tmp_path, Ports.take(next_port), config=RUNS_CONFIG) as cluster:
        *others, late = cluster.nodes
        late.config = late.config | {"deletion.within_ms": 3_600_000}
        cluster.start()
        with others[0].client() as client:
            fill(client)
            wait_for("its runs", lambda: 0 in on_disk(runs_folder(late)), every=0.1)
            trim(client)
        wait_for("compaction", lambda: not any(0 in on_disk(node.dir) for node in others), every=0.2)
        for node in cluster.nodes:  # the others still have the content in memory
            node.stop()
        segment = Path(late.dir) / "buckets/00000/segments/0000000000"
        data = segment / "data.evts"
        data.write_bytes(data.read_bytes().replace(b"<mark 0>", b"<lost 0>"))
        (segment / "index.eidx").unlink()
        cluster.start()
        wait_for("the repair", lambda: "segment.repaired" in late.log_text())
        wait_for("no file has it", lambda: 0 not in on_disk(late.dir), every=0.2)
