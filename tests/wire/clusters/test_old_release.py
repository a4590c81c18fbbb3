"""Tests what the operator sees when a peer runs a release that is too old for a rolling upgrade.

A mock stands for a node of 0.1.0, whose hello needs no TLS. tests/unit/netd/peers_stranger_test.c has the later
releases."""

import socket
import struct
import uuid
from collections.abc import Callable

from support.cluster import unstarted_cluster, waited
from support.command_line import sierradb
from support.node import Node, Start, wait_for
from support.splits import meta_of
from support.timing import DEADLINE_S

WHY = "this node refuses node 2, which runs 0.1.0: from a release before 0.7.0, upgrade all nodes at once"


def say_hello(node: Node) -> None:
    """Sends what node 2 would: a length, a frame's head (netd/peers/frame.h), a peer_hello, and a MAC."""
    body = b"\x9b\x50" + (b"\xc4\x10" + bytes(16)) * 2 + b"\xc3\x01\xa50.1.0\x03\x01\x20\x03\xc3"
    cluster_id = uuid.UUID(meta_of(node)["cluster_id"]).bytes
    head = struct.pack("<4sHH16sIIQQQQII", b"SDBP", 1, 1, cluster_id, 2, 0, 1, 0, 0, 1, len(body), 0)
    frame = head + body + bytes(32)
    host, port = node.config["network.cluster_address"].split(":")
    with socket.create_connection((host, int(port)), DEADLINE_S) as connection:
        connection.sendall(struct.pack("<I", len(frame)) + frame)


def test_the_status_says_to_upgrade_all_nodes_at_once(start: Start, next_port: Callable[[], int]) -> None:
    first, second, third = nodes = unstarted_cluster(start, next_port, 3, {"bucket.count": 1})

    def says_why(*command: str) -> bool:
        say_hello(first)
        return WHY in sierradb(first, *command).stdout

    for node in nodes:
        node.start(wait=False)
    waited(first)
    third.stop()
    wait_for(
        "the cluster's status says why",
        lambda: says_why("cluster", "status"),
        every=0.1,
    )
    assert "event=peer.too_old node=2" in first.log_text()
    # The two nodes are a quorum, so the old one keeps neither from serving.
    assert not says_why("status")
    with first.client() as client:
        client.ok("EAPPEND", "order-1", "Placed")

    second.stop()
    wait_for("the lone node's status says why", lambda: says_why("status"), every=0.1)
