"""Tests transactions over several partition keys in a cluster of two versions. They must be refused, and leave nothing
behind, until the last node is upgraded. Their first use then raises the data format, on which the old version doesn't
start.

Each stream here has its own partition key, so an EXEC that writes or watches several is a two-phase commit."""

import glob
import json
import os
import tempfile
from typing import Any

from network import Loopback
from nodes import Cluster, ClusterNode, wait_for
from released import Release
from support.report import Result
from support.resp import Error
from support.timing import DEADLINE_S

TRANSACTIONS_FORMAT = 11
STREAMS = [f"account-{number}" for number in range(16)]


def execute(node: ClusterNode, streams: list[str], watched: tuple[str, ...] = ()) -> Any:
    """The reply of an EXEC that appends to each of the streams."""
    appends = [("XADD", stream, "*", "event_name", "Moved") for stream in streams]
    with node.client() as client:
        return client.pipeline([*(("WATCH", stream) for stream in watched), ("MULTI",), *appends, ("EXEC",)])[-1]


def lengths(node: ClusterNode) -> list[int]:
    """Returns the length of each stream."""
    with node.client() as client:
        return [client.ok("XLEN", stream) for stream in STREAMS]


def entry_kinds(node: ClusterNode) -> set[str]:
    """Returns the kinds of entries in the logs of a node that runs today's version."""
    paths = glob.glob(os.path.join(node.dir, "buckets/*/segments/*/data.evts"))
    lines = (line for path in paths for line in node.cli("dump", "--json", path, check=False).stdout.splitlines())
    return {line["kind"] for line in map(json.loads, lines) if line["type"] == "entry"}


def ask_in_vain(cluster: Cluster, release: Release, old_format: int, result: Result) -> None:
    """Checks the refusals at each upgraded node. Transactions of one key must go on, so no key is left locked."""
    old = [node.index for node in cluster.nodes if node.build == release.build()]
    wanted = {f"TRYAGAIN node {index} runs {release.version}: upgrade it first" for index in old}
    for node in (node for node in cluster.nodes if node.index not in old):
        before = lengths(node)
        for reply in execute(node, STREAMS), execute(node, STREAMS[:1], tuple(STREAMS[1:])):
            result.expect(isinstance(reply, Error) and reply.text in wanted, f"EXEC at node {node.index}: {reply!r}")
        result.expect(lengths(node) == before, "a refused transaction stores nothing")
        replies = [execute(node, [stream, stream]) for stream in STREAMS]
        result.expect(all(isinstance(reply, list) for reply in replies), f"transactions of one key: {replies}")
        cluster.wait_settled(lag_max=0)
        # "transaction" is an ordinary append. A two-phase commit would have logged entries of the other kinds.
        kinds = entry_kinds(node)
        result.expect("transaction" in kinds and not kinds & {"prepare", "settled", "bound"}, f"its logs have {kinds}")
    result.expect({node.data_format() for node in cluster.nodes} == {old_format}, "the format stays")


def run(release: Release, build: str, port: int, result: Result) -> None:
    """Three nodes of the release are upgraded one by one."""
    with (
        tempfile.TemporaryDirectory(prefix="sierradb-transactions-") as base,
        Cluster(Loopback(3, port), base, build=release.build()) as cluster,
    ):
        cluster.start()
        nodes = cluster.nodes
        result.expect(isinstance(execute(nodes[0], STREAMS[:1]), list), f"{release.version} stores an event")
        old_format = nodes[0].data_format()
        for node in nodes:
            node.stop()
            node.build = build
            node.start()
            cluster.wait_settled(lag_max=0)
            if node is not nodes[-1]:
                ask_in_vain(cluster, release, old_format, result)
        result.expect({node.data_format() for node in nodes} == {old_format}, "the upgrade leaves the format as it was")
        wanted = [length + len(nodes) for length in lengths(nodes[0])]
        for node in nodes:
            reply = execute(node, STREAMS)
            result.expect(isinstance(reply, list), f"EXEC at node {node.index} after the upgrade: {reply!r}")
        wait_for("all nodes have all parts", lambda: all(lengths(node) == wanted for node in nodes))
        result.expect({node.data_format() for node in nodes} == {TRANSACTIONS_FORMAT}, "all nodes have the new format")
        nodes[0].stop()
        nodes[0].build = release.build()
        nodes[0].start()
        result.expect(nodes[0].process.wait(DEADLINE_S) == 1, f"{release.version} doesn't start on that data")
        nodes[0].process = None
        result.expect(f"format {TRANSACTIONS_FORMAT}" in nodes[0].log_tail(3), "it names the format")
