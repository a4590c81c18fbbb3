"""Tests retention by age across an upgrade and a downgrade, with a clock that the test advances.

A released version stores one event under a policy of 30 days. Today's version, started 100 days later, must count the
event's age from the upgrade. It writes records of ages into the log, which need no newer data format: the release must
still read the log on day 20, and after the second upgrade the event must be trimmed by day 38.

Days count from the first upgrade. A segment is one file of the log. A trim may come late, but never early, so the test
allows some days beyond day 30."""

import tempfile
from pathlib import Path

from released import Release
from support.clocks import Clocks
from support.node import Node, wait_for
from support.report import Result

DAY_S = 86400
DELETION_FORMAT = 8
CONFIG = {"bucket.count": 1, "deletion.rules": "ruled-*=30d"}


def length(node: Node) -> int:
    with node.client() as client:
        return int(client.ok("XLEN", "ruled-1"))


def run(release: Release, build: str, port: int, result: Result) -> None:
    with tempfile.TemporaryDirectory(prefix="sierradb-ages-") as base:
        clocks = Clocks(Path(base, "clocks"), build)
        with Node(Path(base, "data"), port, CONFIG, build=release.build()) as node:
            with node.client() as client:
                client.ok("XADD", "ruled-1", "*", "event_name", "Measured")
            # A release that was born with an older format raises it for the rules, shortly after it is ready.
            wait_for("the format of deletions", lambda: node.data_format() >= DELETION_FORMAT)
            old_format = node.data_format()
            node.stop()

            clocks.advance(100 * DAY_S)
            node.build = clocks.build
            node.start()
            wait_for("status has a note", lambda: "100 days late" in node.cli("status", "-d", node.dir).stdout)
            result.expect(length(node) == 1, "an event of the older version counts its age from the upgrade")
            # A log without positions dates a segment by its end, so that must come when it would on a real clock.
            clocks.advance(6 * DAY_S)
            wait_for("a second segment", lambda: length(node) == 1 and len(node.segments()[0]) == 2)
            clocks.advance(14 * DAY_S)
            node.stop()
            result.expect(node.data_format() == old_format, "the records of ages leave the format as it is")

            node.build = release.build()
            node.start()
            result.expect(length(node) == 1, f"{release.version} reads a log that has records of ages")
            node.stop()
            result.expect(*node.verify())

            node.build = clocks.build
            node.start()
            result.expect(length(node) == 1, "the event has ten days left")
            clocks.advance(18 * DAY_S)
            wait_for("the event is trimmed by the age that it had before the downgrade", lambda: length(node) == 0)
