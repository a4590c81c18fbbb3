"""Tests that an open prepare survives new segments, lost files, repairs and changes of leader, and that a settled one
leaves no erased content on disk.

In a transaction over two buckets, bucket HELD logs its events as a "prepare" and locks ("holds") their keys. Bucket
DECIDING stores the commit record, so the transaction stays open while that bucket's process is paused. A sealed
segment's file `holds` lists the open prepares, and can be rebuilt from the log. Payloads are "marks" such as `<mark
1>`, whose numbers `on_disk` finds in the files.

A segment is a file of the log, and is sealed once the next one begins. `wait_gone` waits until the node reports that
compaction has removed all erased content. An erasure also empties the settled prepares of its bucket, but not the open
ones. ETRANSACTIONS lists the holds, and the log event `holds.lost` reports a corrupt prepare."""

import itertools
import os
import re
import shutil
import signal
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from shared.data_files import flip
from support.marks import on_disk, send, wait_gone
from support.node import wait_for
from support.resp import Error, as_dict

CONFIG = {"segment.size_bytes": 131072, "segment.compression": False, "deletion.streams": "*",
          "deletion.within_ms": 1000, "network.request_timeout_ms": 600_000}
SETTINGS = ("segment: {size_bytes: 131072, compression: false}\ndeletion: {streams: '*', within_ms: 1000}\n"
            "replication: {election_timeout_ms: 500}\n")
HELD, DECIDING = 0, 3


def xadd(stream, mark):
    return "XADD", stream, "*", "event_name", "Moved", "payload", f"<mark {mark}>"


def transaction(*commands):
    return [("MULTI",), *commands, ("EXEC",)]


def streams_of(client, bucket, count):
    """Returns `count` new streams of the bucket. Each has one event, whose reply told its partition."""
    names = (f"stream-{bucket}-{number}" for number in itertools.count())
    found = (name for name in names if as_dict(client.ok("EAPPEND", name, "Begun"))["partition_id"] % 4 == bucket)
    return list(itertools.islice(found, count))


def marks(client, stream):
    return [int(mark) for mark in re.findall(r"<mark (\d+)>", str(client.ok("XRANGE", stream, "-", "+")))]


def holds(client):
    return [as_dict(hold)["transaction_id"] for hold in as_dict(client.ok("ETRANSACTIONS"))["transactions"]]


def roll(client, stream):
    """Appends 320 KB, so that the stream's bucket begins at least two new segments."""
    send(client, [("XADD", stream, "*", "event_name", "Filler", "payload", "." * 16_000)] * 20)


def segments(node):
    return Path(node.dir, "buckets", f"{HELD:05}", "segments")


def files_with(node, mark):
    return [path for path in segments(node).glob("*/data.evts") if f"<mark {mark}>".encode() in path.read_bytes()]


def damage(node, mark):
    (path,) = files_with(node, mark)
    flip(path, path.read_bytes().index(f"<mark {mark}>".encode()), 1)


def restart_bucket(node, meanwhile=lambda: None):
    pid = node.kill_child(HELD, signal.SIGSTOP)
    meanwhile()
    os.kill(pid, signal.SIGKILL)
    node.wait_child_replaced(HELD, pid)


def lose_files(node):
    for path in segments(node).glob("*/holds"):
        path.unlink()


def make_leader(cluster, wanted):
    """Pauses leaders of bucket HELD until node `wanted` leads it.

    Replicas stand for election in a fixed order, so the two others would take turns for ever. A leader that is paused
    until its successor has written has too short a log to win."""
    paused = {}

    def replace_paused():
        for pid in paused.values():
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        paused.clear()

    def leads():
        now = cluster.leaders(wanted)[HELD]
        if now not in (wanted, None, *paused):
            pid = cluster.nodes[now].kill_child(HELD, signal.SIGSTOP)
            replace_paused()
            paused[now] = pid
        return now == wanted

    wait_for("it leads", leads, every=0.5)
    replace_paused()


class Transfer:
    """A transaction that prepares mark 1 for the stream `first`, and commits with mark 2 on `second`.

    An earlier transaction has stored mark 0 in `second`, and in `other`, which is in the bucket of `first`."""

    def __init__(self, nodes):
        self.nodes, self.client = nodes, nodes[0].client()
        self.first, self.other = streams_of(self.client, HELD, 2)
        (self.second,) = streams_of(self.client, DECIDING, 1)
        assert isinstance(self.client.pipeline(transaction(xadd(self.other, 0), xadd(self.second, 0)))[-1], list)

    @contextmanager
    def open(self):
        """Keeps the transaction open during the block, with its prepare in a sealed segment."""
        stopped = [node.kill_child(DECIDING, signal.SIGSTOP) for node in self.nodes]
        try:
            with self.nodes[0].client() as writer:
                for command in transaction(xadd(self.first, 1), xadd(self.second, 2)):
                    writer.send(*command)
                wait_for("the prepare is stored", lambda: all(files_with(node, 1) for node in self.nodes))
                roll(self.client, self.other)
                for node in self.nodes:
                    wait_for("its hold is in files", lambda n=node: len(list(segments(n).glob("*/holds"))) > 1)
                yield
        finally:
            for pid in stopped:
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGCONT)

    def is_held(self):
        return len(wait_for("the hold is listed", lambda: holds(self.client))) == 1

    def end(self):
        """Waits for the outcome, asserts that it is atomic, and returns whether the transaction was stored."""
        wait_for("no hold is left", lambda: as_dict(self.client.ok("ETRANSACTIONS")) ==
                 {"total": 0, "unreachable": [], "transactions": []})
        found = marks(self.client, self.first), marks(self.client, self.second)
        assert found in (([1], [0, 2]), ([], [0]))
        return found[0] == [1]


def test_an_erasure_takes_the_content_of_stored_and_refused_transactions(start):
    node = start(CONFIG)
    transfer = Transfer([node])
    client, first, second = transfer.client, transfer.first, transfer.second
    assert isinstance(client.pipeline(transaction(xadd(first, 1), xadd(second, 2)))[-1], list)
    refused = client.pipeline(transaction(xadd(first, 3), ("EAPPEND", second, "Moved", "EXPECTED_VERSION", 99)))[-1]
    assert isinstance(refused, Error) and refused.code == "WRONGVER"
    # Mark 3 was never stored as an event, but is in the prepare of the refused transaction.
    assert on_disk(node.dir) == {0, 1, 2, 3}
    client.ok("DEL", first)
    wait_gone(node)
    assert on_disk(node.dir) == {0, 2}
    node.stop()
    assert node.verify()[0]
    with node.start().client() as again:
        assert (marks(again, transfer.other), marks(again, second)) == ([0], [0, 2])


@pytest.mark.slow
def test_a_hold_outlasts_rolls_and_the_loss_of_its_file(start):
    node = start(CONFIG)
    transfer = Transfer([node])
    with transfer.open():
        restart_bucket(node)
        assert transfer.is_held() and "holds.rebuild" not in node.log_text()
        restart_bucket(node, lambda: lose_files(node))
        assert transfer.is_held() and "holds.rebuild" in node.log_text()
        assert len(list(segments(node).glob("*/holds"))) == 1
    assert transfer.end()


@pytest.mark.slow
def test_an_erasure_spares_an_open_prepare_and_the_next_one_returns_to_it(start):
    node = start(CONFIG)
    transfer = Transfer([node])
    with transfer.open():
        transfer.client.ok("DEL", transfer.other)
        wait_for("the other stream's content is gone", lambda: 0 not in on_disk(str(segments(node))))
        restart_bucket(node)
        assert transfer.is_held()
    assert transfer.end()
    transfer.client.ok("DEL", transfer.first)
    wait_gone(node)
    assert on_disk(str(segments(node))) == set()


@pytest.mark.slow
def test_a_single_node_names_a_damaged_prepare_and_its_remedy(start):
    node = start(CONFIG)
    transfer = Transfer([node])
    client = transfer.client
    with transfer.open():
        restart_bucket(node, lambda: damage(node, 1))
        (held,) = wait_for("the hold is listed", lambda: holds(client))
        assert re.search(rf"holds\.lost segment=\d+ offset=\d+ transaction={held.decode()} .*settle ID abort",
                         node.log_text())
        assert isinstance(client.cmd(*xadd(transfer.first, 5)), Error)
    wait_for("the commit is stored", lambda: marks(client, transfer.second) == [0, 2])
    assert client.ok("ETRANSACTIONS", "SETTLE", held, "ABORT") == 1
    client.ok(*xadd(transfer.other, 6))


@pytest.mark.slow
@pytest.mark.parametrize(("harm", "after_leader"), [("damaged", 1), ("damaged without files", 2), ("new disk", 1)])
def test_a_replica_gets_a_hold_from_the_others_and_knows_it_as_leader(make_cluster, harm, after_leader):
    """The harmed replica is on the node whose index is `after_leader` above the leader's."""
    cluster = make_cluster(SETTINGS)
    cluster.start()
    transfer = Transfer(cluster.nodes)
    leader = cluster.leaders(0)[HELD]
    harmed = (leader + after_leader) % 3
    node = cluster.nodes[harmed]

    def do_harm():
        if harm == "new disk":
            shutil.rmtree(segments(node))
            return
        damage(node, 1)
        if harm == "damaged without files":
            lose_files(node)

    with transfer.open():
        restart_bucket(node, do_harm)
        wait_for("it has the prepare again", lambda: files_with(node, 1), every=0.1)
        assert ("holds.lost" in node.log_text()) == (harm != "new disk")
        if harm == "new disk":
            voter = f"proc=bucketd-{HELD} event=members.change node={harmed} voters=3"
            wait_for("it votes again", lambda: any(voter in each.log_text() for each in cluster.nodes))
        transfer.client.ok(*xadd(transfer.other, 0))
        make_leader(cluster, harmed)
        assert transfer.is_held()
    transfer.end()
    for stream in (transfer.first, transfer.other):
        transfer.client.ok("DEL", stream)
    for each in cluster.nodes:
        wait_for("no replica has the content", lambda n=each: not on_disk(str(segments(n))), every=0.1)
    cluster.close()
