"""Tests sorted runs, which are merged copies of sealed segments, in a cluster of two versions.

An older program's compaction doesn't know runs, and would leave erased content in them. So they must hold only the
addresses of events for as long as such a program may come back. They get content, and the data format rises, only when
runs.content asks for it and all nodes are new. Each event has a mark, a string for which the files are searched.

A segment is one file of the log. An erasure removes an event's content, and `wait_gone` waits until the node reports
that compaction has done so on all disks. `marks.kept()` are the marks that the test hasn't erased."""

import glob
import os
import tempfile

from network import Loopback
from nodes import Cluster, ClusterNode, wait_for
from released import Release
from support.marks import Marks, on_disk, wait_gone
from support.report import Result
from support.timing import DEADLINE_S

RUNS_FORMAT = 13
CONFIG = {"bucket.count": 1, "segment.size_bytes": 128 << 10, "segment.compression": False, "deletion.streams": "*",
          "deletion.within_ms": 1000}


def copied(node: ClusterNode) -> set[int]:
    """Returns the marks in the node's runs."""
    return {mark for path in glob.glob(os.path.join(node.dir, "buckets/*/segments/runs")) for mark in on_disk(path)}


def switch(cluster: Cluster, node: ClusterNode, build: str, content: str | None = None) -> None:
    """Restarts the node with this build, and sets runs.content if given. Today's version must then finish its runs."""
    node.stop()
    node.build = build
    node.config |= {"runs.content": content} if content else {}
    node.start()
    cluster.wait_settled(lag_max=0)
    if build != cluster.build:
        wait_for("runs", lambda: node.total("runs") and not node.is_merging())


def erase_and_read(cluster: Cluster, marks: Marks, first: int, result: Result) -> None:
    with cluster.nodes[0].client() as client:
        marks.erase(client, range(first, marks.count, 11))
    wait_gone(cluster.nodes[0])
    for node in cluster.nodes:
        with node.client() as client:
            result.expect(marks.shown(client) == marks.kept(), f"node {node.index} shows what isn't erased")
        result.expect(on_disk(node.dir) == marks.kept(), f"node {node.index} has no erased content")


def run(release: Release, build: str, port: int, result: Result) -> None:
    old, marks = release.build(), Marks([f"person-{number}" for number in range(200)], 2400)
    with (
        tempfile.TemporaryDirectory(prefix="sierradb-runs-") as base,
        Cluster(Loopback(3, port), base, CONFIG, old) as cluster,
    ):
        cluster.start()
        first, second, last = nodes = cluster.nodes
        with first.client() as client:
            marks.store(client)
        old_format = first.data_format()

        def expect_addresses(when: str) -> None:
            result.expect({node.data_format() for node in nodes} == {old_format}, f"{when}: the format is as it was")
            result.expect(not any(map(copied, nodes)), f"{when}: runs hold no content")

        for node in nodes:
            switch(cluster, node, build)
        expect_addresses("after the upgrade")

        # The old version compacts the segments to which the addresses lead.
        last.stop()
        last.build = old
        result.expect(last.verify()[0], f"{release.version} verifies a directory with runs")
        switch(cluster, last, old)
        switch(cluster, first, build, "events")
        erase_and_read(cluster, marks, 0, result)
        expect_addresses("while a node is old")

        switch(cluster, last, build)
        wait_for("runs of events on all nodes", lambda: all(map(copied, nodes)))
        result.expect({node.data_format() for node in nodes} == {RUNS_FORMAT}, "the key has raised the format")
        erase_and_read(cluster, marks, 1, result)

        second.stop()
        second.build = old
        second.start()
        result.expect(second.process.wait(DEADLINE_S) == 1, f"{release.version} doesn't start on that data")
        second.process = None
        result.expect(f"format {RUNS_FORMAT}" in second.log_tail(3), "it names the format")
