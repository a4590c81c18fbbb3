"""Tests retention by age on a store whose release didn't measure ages, with a clock that the test advances.

Today's version starts more than 100 days after the events were stored, under a policy of 30 days. It must count their
age from that start, also across a restart. A trim may come late, but never early, so the test allows until day 38."""

import tarfile
import tempfile
from pathlib import Path

from directories import about
from support.clocks import Clocks
from support.node import Node, wait_for
from support.report import Result

DAY_S = 86400
STREAM = "order-17"


def length(node: Node) -> int:
    with node.client() as client:
        return int(client.ok("XLEN", STREAM))


def segments_of_stream(node: Node) -> int:
    with node.client() as client:
        partition = client.ok("ESCAN", STREAM, "-", "+", "COUNT", 1)["events"][0]["partition_id"]
    segments = node.segments()
    return len(segments[partition % len(segments)])


def run(archive: str, build: str, port: int, result: Result) -> None:
    with tempfile.TemporaryDirectory(prefix="sierradb-ages-") as base:
        with tarfile.open(archive) as file:
            file.extractall(base)
        clocks = Clocks(Path(base, "clocks"), build)
        clocks.advance(100 * DAY_S)
        config = about(archive)["config"] | {"deletion.rules": f"{STREAM}=30d"}
        with Node(Path(base, "n0"), port, config, build=clocks.build) as node:
            wait_for("status has a note", lambda: "days late" in node.cli("status", "-d", node.dir).stdout)
            stored = length(node)
            result.expect(stored > 0, "the events count their age from the upgrade")
            # A log without positions dates a segment by its end, so that must come when it would on a real clock.
            before = segments_of_stream(node)
            clocks.advance(6 * DAY_S)
            wait_for("a further segment", lambda: segments_of_stream(node) > before)
            clocks.advance(14 * DAY_S)
            result.expect(length(node) == stored, "they are 20 days old")
            node.stop()
            result.expect(*node.verify())
            node.start()
            result.expect(length(node) == stored, "they have ten days left")
            clocks.advance(18 * DAY_S)
            wait_for("they are trimmed by the age that they had before the restart", lambda: length(node) == 0)
