"""Tests that log entries which Raft has truncated stay dead in a single node that is restored from that replica.

A leader writes an event that never reaches its followers, and the next leader overrules it. The event's bytes remain in
the old leader's segment, and so in its backup. The restored node must neither show it nor count its version."""

from pathlib import Path

import pytest
from support.loopback import Ports, loopback_cluster
from support.node import freeze, wait_for
from support.resp import Error

CONFIG = {"bucket.count": 1, "segment.size_bytes": 128 << 10, "segment.compression": False}
OTHER = "order-18"  # in another partition


def logs(node):
    return b"".join(Path(path).read_bytes() for path in node.segments()[0])


def append(node, *words):
    with node.client() as client:
        wait_for("it is stored", lambda: not isinstance(client.cmd("EAPPEND", *words), Error), every=0.05)


@pytest.mark.slow
@pytest.mark.parametrize("goes_on", [True, False], ids=["the stream goes on", "it doesn't"])
def test_truncated_entries_stay_dead(start, next_port, tmp_path, goes_on):
    ports = Ports.take(next_port)
    with loopback_cluster(tmp_path, ports, 3, CONFIG | {"replication.election_timeout_ms": 3000}) as cluster:
        cluster.start()
        cluster.wait_for_leaders()
        append(cluster.nodes[0], "order-17", "Placed")
        leader = cluster.leader_of(0)
        first, second = (node for node in cluster.nodes if node is not leader)
        with leader.client() as client:
            for pid in (pid for node in (first, second) for pid in (node.pid, *node.children().values())):
                freeze(pid)
            client.send("EAPPEND", "order-17", "NeverAcknowledged")
            wait_for("the leader has written it", lambda: b"NeverAcknowledged" in logs(leader))
            for node in leader, first, second:
                node.kill()
        for node in first, second:
            node.start(wait=False)
        wait_for("the others go on", lambda: first.sees(2), every=0.1)
        append(first, "order-17" if goes_on else OTHER, "Paid")
        cluster.start()
        while len(leader.segments()[0]) < 2:
            append(leader, OTHER, "Filled", "PAYLOAD", "x" * 30_000)
        leader.cli("backup", str(tmp_path / "backups"), "-d", leader.dir)

    restored = start(CONFIG, wait=None)
    restored.cli("restore", str(next((tmp_path / "backups").glob("2*"))), "-d", restored.dir)
    assert b"NeverAcknowledged" in logs(restored)
    restored.start()
    with restored.client() as client:
        names = [event["event_name"] for event in client.ok("ESCAN", "order-17", "-", "+")["events"]]
        assert names == [b"Placed", b"Paid"][:1 + goes_on]
        client.ok("EAPPEND", "order-17", "Shipped", "EXPECTED_VERSION", int(goes_on))
    restored.stop()
    assert restored.verify()[0]
