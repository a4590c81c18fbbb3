"""Tests that a data directory which is rolled back without `restore`, as by a disk snapshot, refuses stale checkpoints.

A checkpoint, `POSITION@...`, is what a reader of the global order stores to resume with AFTER. If the store has lost
the events that it covers, the read must fail with RESTORED and the last position that is still valid. All other
checkpoints must be accepted, also after restarts. docs/reference/commits.md has the contract."""

import shutil

import pytest
from support.commits import commit, event, in_each_bucket
from support.loopback import Ports, loopback_cluster
from support.node import wait_for
from support.resp import Error


def read(node, after, *options, end="+"):
    with node.client() as client:
        return client.cmd("ESCAN", "$all", "-", end, "AFTER", after, *options)


def position(checkpoint):
    return int(checkpoint.split(b"@")[0])


def advance(node):
    """Appends to one bucket, so the others stay idle. Returns the checkpoint after that event."""
    with node.client() as client:
        commit(client, event(in_each_bucket(client, "s")[2]))
    return read(node, 0, "COUNT", 1000)["checkpoint"]


def verdict(node, checkpoint, *options):
    """Returns None if the checkpoint is accepted, and otherwise the position in the RESTORED error."""
    reply = read(node, checkpoint, *options)
    assert not isinstance(reply, Error) or reply.code == "RESTORED", reply
    return int(reply.split()[1]) if isinstance(reply, Error) else None


def take_snapshot(node):
    node.stop()
    shutil.copytree(node.dir, node.dir + ".snapshot", ignore=shutil.ignore_patterns("run"))


def roll_back(node):
    node.stop()
    shutil.rmtree(node.dir)
    shutil.copytree(node.dir + ".snapshot", node.dir)


def test_a_checkpoint_beyond_the_end_is_refused(node):
    checkpoint = advance(node)
    beyond = b"%d@%s" % (position(checkpoint) + 1, checkpoint.split(b"@")[1])
    assert verdict(node, checkpoint) is None
    assert verdict(node, beyond) == verdict(node, beyond, "BLOCK", 0) == position(checkpoint)


def test_a_bare_position_beyond_the_end_gives_a_checkpoint_that_is_accepted(node):
    later = position(advance(node)) + 1000
    checkpoint = read(node, later)["checkpoint"]
    assert position(checkpoint) == later and read(node, checkpoint)["checkpoint"] == checkpoint
    advance(node)
    page = read(node, checkpoint)
    assert len(page["events"]) == 1 and not page["checkpoint"].endswith(b"@0")


@pytest.mark.slow
@pytest.mark.parametrize("reads_first", [True, False], ids=["a reader is first", "a writer is first"])
def test_a_single_node_refuses_also_after_new_events(start, reads_first):
    node = start()
    kept = advance(node)
    take_snapshot(node)
    lost = advance(node.start())
    roll_back(node)
    node.start()
    if reads_first:
        assert verdict(node, lost) == position(kept)
    new = advance(node)
    assert [verdict(node, one) for one in (kept, lost, new)] == [None, position(kept), None]
    node.kill_child("netd")
    node.wait_ready()
    assert [verdict(node, one) for one in (kept, lost, new)] == [None, position(kept), None]


@pytest.mark.slow
def test_a_restart_keeps_every_checkpoint(start):
    node = start()
    before = advance(node)
    node.kill()
    assert verdict(node.start(), before) is None
    after = advance(node)
    # These ranges end in the time in which the node was down, and just below its next event.
    ends = [read(node, before, end=end)["checkpoint"] for end in (position(before) + 1, position(after) - 1)]
    for _ in range(2):
        assert [len(read(node, one)["events"]) for one in (before, *ends, after)] == [1, 1, 1, 0]
        node.kill()
        node.start()


@pytest.mark.slow
def test_a_cluster_refuses_only_if_it_has_lost_the_events(tmp_path, next_port):
    ports = Ports.take(next_port)
    with loopback_cluster(tmp_path, ports, config={"bucket.count": 4}) as cluster:
        cluster.start()
        first, _, lagging = cluster.nodes
        kept = advance(first)
        for node in cluster.nodes:
            take_snapshot(node)
        cluster.start()
        assert verdict(lagging, kept) is None
        with lagging.frozen():
            wait_for("the others go on", lambda: first.sees(2), every=0.1)
            lost = advance(first)
        assert verdict(lagging, lost) is None
        for node in cluster.nodes:
            node.stop()
        for node in cluster.nodes:
            roll_back(node)
        cluster.start()
        assert [verdict(node, one) for node in cluster.nodes for one in (kept, lost)] == [None, position(kept)] * 3
