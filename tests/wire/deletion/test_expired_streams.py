"""Tests that a stream which MAXAGE has emptied keeps its retention setting, but needs neither a timer nor memory.

A bucket evicts such settings from memory, and must find them again when a stream is read or refilled. That must hold on
every replica, after restarts, and in a store of version 0.4.0, which kept a timer for each. All STREAMS get MAXAGE 1
and MAXLEN 2. Then REMOVED lose their setting, and CHANGED get only MAXLEN 1.

A bucket is one replicated log. The metric `timers` counts the settings that need one. XINFO STREAM fails for an empty
stream without a setting. `cluster.start()` starts the nodes that are stopped."""

from pathlib import Path

import pytest
from shared.leftovers import unpack
from support.loopback import Ports, loopback_cluster
from support.node import wait_for
from support.resp import as_dict

CONFIG = {"bucket.count": 1, "deletion.streams": "session-*", "segment.size_bytes": 1 << 20}
STREAMS = [f"session-{number}" for number in range(6000)]  # more than a bucket keeps in memory
SAMPLE = STREAMS[::40]
REMOVED, CHANGED = SAMPLE[::3], SAMPLE[1::3]


def expire_all(node):
    with node.client() as client:
        client.pipeline(words for stream in STREAMS for words in (
            ("XADD", stream, "*", "a", "b"), ("XCFGSET", stream, "MAXAGE", 1, "MAXLEN", 2)))
        wait_for("all are empty", lambda: not any(client.pipeline(("XLEN", stream) for stream in STREAMS)), every=0.5)


def change_some(node):
    with node.client() as client:
        client.pipeline(("DEL", stream) for stream in REMOVED)
        assert set(client.pipeline(("XCFGSET", stream, "MAXLEN", 1) for stream in CHANGED)) == {b"OK"}


def settings(node):
    with node.client() as client:
        replies = client.pipeline(("XINFO", "STREAM", stream) for stream in SAMPLE)
    return [None if hasattr(reply, "code") else as_dict(reply).get("max-len") for reply in replies]


def check_settings(node):
    wanted = [None if stream in REMOVED else 1 if stream in CHANGED else 2 for stream in SAMPLE]
    wait_for("the node has the settings", lambda: settings(node) == wanted, every=0.2)


def refill(node):
    """Appends three events to each sampled stream. Those that still have MAXAGE 1 become empty again."""
    with node.client() as client:
        client.pipeline(("XADD", stream, "*", "a", "b") for stream in SAMPLE * 3)
        wanted = [3 if stream in REMOVED else 1 if stream in CHANGED else 0 for stream in SAMPLE]
        wait_for("each stream is trimmed by its setting",
                 lambda: client.pipeline(("XLEN", stream) for stream in SAMPLE) == wanted, every=0.2)


@pytest.mark.slow
def test_every_replica_finds_the_settings_again(tmp_path, next_port):
    with loopback_cluster(tmp_path, Ports.take(next_port), config=CONFIG) as cluster:
        cluster.start()
        expire_all(cluster.nodes[0])
        change_some(cluster.nodes[0])
        for node in cluster.nodes:
            node.stop()
            cluster.start()
            check_settings(node)
            assert node.total("timers") == 0
        refill(cluster.nodes[0])
        for node in cluster.nodes:
            wait_for("only streams with events count", lambda node=node: node.total("timers") == len(CHANGED))
            check_settings(node)


@pytest.mark.slow
def test_an_upgrade_drops_dead_timers_and_keeps_their_settings(start):
    """The store is of 0.4.0, which has run `expire_all`."""
    with start(CONFIG, wait=None) as node:
        unpack("dead-timers", node)
        node.start()
        wait_for("the timers are gone", lambda: node.total("timers") == 0)
        with node.client() as client:
            while len(node.segments()[0]) < 10:
                client.pipeline(("XADD", "filler", "*", "a", number) for number in range(5000))
        # A sealed segment's file `groups` is a snapshot with the timers. Once the early ones are gone, no snapshot has
        # the dead timers, and a new process must still find their settings.
        snapshots = [Path(path).with_name("groups") for path in node.segments()[0]]
        wait_for("old snapshots are pruned", lambda: sum(map(Path.exists, snapshots)) <= 3)
        node.stop()
        node.start()
        change_some(node)
        check_settings(node)
        refill(node)
