"""Tests tags and append conditions in a cluster of two versions. An older leader would ignore both and store the event,
so they must be refused, and leave nothing behind, until the last node is upgraded. Their first use then raises the data
format, on which the old version doesn't start.

Tags are labels of an event, and the key `$tag-NAME` has the events with one. `EUNLESS {stream} QUERY` makes a
transaction fail if that stream's partition key has an event that matches, and EQUERY reads such events."""

import glob
import os
import tempfile
from typing import Any

from network import Loopback
from nodes import Cluster, ClusterNode, wait_for
from released import Release
from support.marks import on_disk
from support.report import Result
from support.resp import Error
from support.timing import DEADLINE_S

TAGS_FORMAT = 12
# `on_disk` searches a node's files for strings of this form.
TAG = "<mark 1>"
STREAMS = [f"course-{number}" for number in range(16)]
PLAIN = ("XADD", STREAMS[0], "*", "event_name", "Opened")
# Commands that are sent together. The last one's reply counts.
NEWER: list[list[tuple[object, ...]]] = [
    [(*PLAIN, "tags", TAG)],
    [("EAPPEND", STREAMS[1], "Joined", "TAGS", TAG)],
    [("MULTI",), PLAIN, (*PLAIN, "tags", TAG), ("EXEC",)],
    [("MULTI",), *(("EAPPEND", stream, "Joined", "TAGS", TAG) for stream in STREAMS), ("EXEC",)],
    [("MULTI",), ("EUNLESS", f"{{{STREAMS[0]}}}", "TAGS", "nobody"), PLAIN, ("EXEC",)],
    [("MULTI",), ("EUNLESS", f"{{{STREAMS[0]}}}", "EVENT", 1, "Closed"), PLAIN, ("EXEC",)],
    [("MULTI",), ("EUNLESS", "{another key}"), PLAIN, ("EXEC",)],
    [("XGROUP", "CREATE", f"$tag-{TAG}", "g", 0)],
    [("XINFO", "GROUPS", f"$tag-{TAG}")],
    [("EQUERY", f"{{{STREAMS[0]}}}", "TAGS", TAG)],
    [("EQUERY", f"{{{STREAMS[0]}}}")],
    [("EPSCAN", 0, "-", "+", "TAGS", TAG)],
    [("EFIND", 0, "TAGS", TAG)],
    [("XRANGE", f"$tag-{TAG}", "-", "+")],
    [("EPSUB", "*", "FROM", 0, "TAGS", TAG)],
    [("ESUB", f"$tag-{TAG}")],
]


def ask(node: ClusterNode, commands: list[tuple[object, ...]]) -> Any:
    """Sends the commands on a connection of their own, and returns the last reply."""
    with node.client() as client:
        return client.pipeline(commands)[-1]


def stored_tags(node: ClusterNode) -> list[list[bytes]]:
    """Returns the tags of each event of each stream."""
    with node.client() as client:
        pages = [client.ok("ESCAN", stream, "-", "+", "FIELDS", 1, "tags") for stream in STREAMS]
    return [[tags for (tags,) in page["events"]] for page in pages]


def ask_in_vain(cluster: Cluster, release: Release, old_format: int, result: Result) -> None:
    """Checks the refusals at each upgraded node. Events without tags must work meanwhile, whichever node leads."""
    old = [node.index for node in cluster.nodes if node.build == release.build()]
    wanted = {f"TRYAGAIN node {index} runs {release.version}: upgrade it first" for index in old}
    for node in (node for node in cluster.nodes if node.index not in old):
        before = stored_tags(node)
        for commands in NEWER:
            reply = ask(node, commands)
            result.expect(isinstance(reply, Error) and reply.text in wanted, f"{commands} at {node.index}: {reply!r}")
        for stream in STREAMS:
            reply = ask(node, [("EAPPEND", stream, "Opened", "TAGS", "")])
            result.expect(not isinstance(reply, Error), f"an empty text is no tag: {reply!r}")
        result.expect(stored_tags(node) == [[*tags, b""] for tags in before], "what is refused stores nothing")
        cluster.wait_settled(lag_max=0)
    for node in cluster.nodes:
        result.expect(node.data_format() == old_format, f"node {node.index} keeps its format")
        indexes = glob.glob(os.path.join(node.dir, "buckets/*/segments/*/tag.tidx"))
        result.expect(not on_disk(node.dir) and not indexes, f"no file of node {node.index} has a tag")


def run(release: Release, build: str, port: int, result: Result) -> None:
    """Three nodes of the release are upgraded one by one."""
    with (
        tempfile.TemporaryDirectory(prefix="sierradb-tags-") as base,
        Cluster(Loopback(3, port), base, build=release.build()) as cluster,
    ):
        cluster.start()
        nodes = cluster.nodes
        result.expect(ask(nodes[0], [PLAIN]) == b"0-1", f"{release.version} stores an event")
        old_format = nodes[0].data_format()
        for node in nodes:
            node.stop()
            node.build = build
            node.start()
            cluster.wait_settled(lag_max=0)
            if node is not nodes[-1]:
                ask_in_vain(cluster, release, old_format, result)
        result.expect({node.data_format() for node in nodes} == {old_format}, "the upgrade leaves the format as it was")
        for number, commands in enumerate(NEWER):
            reply = ask(nodes[number % len(nodes)], commands)
            result.expect(reply and not isinstance(reply, Error), f"{commands} after the upgrade: {reply!r}")
        wanted = stored_tags(nodes[0])
        wait_for("all nodes have all tags", lambda: all(stored_tags(node) == wanted for node in nodes))
        result.expect(all(TAG.encode() in tags for tags in wanted), f"each stream has the tag: {wanted}")
        result.expect({node.data_format() for node in nodes} == {TAGS_FORMAT}, "all nodes have the new format")
        nodes[0].stop()
        nodes[0].build = release.build()
        nodes[0].start()
        result.expect(nodes[0].process.wait(DEADLINE_S) == 1, f"{release.version} doesn't start on that data")
        nodes[0].process = None
        result.expect(f"format {TAGS_FORMAT}" in nodes[0].log_tail(3), "it names the format")
