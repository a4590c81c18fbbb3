"""Tests that subscribers on a node whose disk is full get their events from another replica."""

import os
import shutil
from pathlib import Path

import pytest
from support.cluster import small_disk, unstarted_cluster, waited
from support.node import wait_for
from support.ordered import append, pushed

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")]
CONFIG = {"segment.size_bytes": 128 << 10, "segment.compression": False, "deletion.streams": "*"}


def test_subscribers_go_on_and_see_erasures(start, next_port):
    """The full replica takes no entries. A netd that went on following it would miss the erasure, and show a new
    subscriber the event from its memory."""
    first, _, full = nodes = unstarted_cluster(start, next_port, 3, CONFIG)
    with small_disk(full, "64m"):
        for node in nodes:
            node.start(wait=False)
        waited(first.wait_ready())
        with first.client() as client, full.wait_ready().client() as early, full.client() as late:
            early.ok("ESUB", "$all", "FROM", 0)
            assert append(client, [("person-1", "Secret")]) == pushed(early, 1)
            Path(full.dir, "ballast").write_bytes(bytes(shutil.disk_usage(full.dir).free))
            stored = []

            def is_full():
                stored.extend(append(client, [("filler", "Noted")] * 10, "x" * 10000))
                return "disk is full" in first.cli("cluster", "status", "-d", first.dir, check=False).stdout

            wait_for("the disk is full", is_full)
            stored += append(client, [("filler", "Noted")] * 30, "x" * 10000)
            client.ok("XDEL", "person-1", "0-1")
            assert pushed(early, len(stored)) == stored and pushed(early, 1)[0][2] == "Erased"
            late.ok("ESUB", "$all", "FROM", 0)
            assert pushed(late, 1)[0][2] == "$erased"
