"""Tests schedules, delays, group settings and retention in a cluster of two versions.

An older leader would ignore them, so they must be refused until the last node is upgraded. Then they must hold while
each node is restarted, as in the next upgrade. The store begins with two jobs, both pending for the consumer ann.

A schedule is an event with `delay` or `due`, which the server appends to its stream again when it is due. An entry's id
is VERSION-1. `ask` sends commands on a new connection, and returns the last reply."""

import tempfile

from network import Loopback
from nodes import Cluster, ClusterNode, wait_for
from released import Release
from support.groups import Group, entries
from support.report import Result
from support.resp import Error
from support.timing import DEADLINE_S, now_ms
from tags import ask

WORKERS_FORMAT = 14
HOUR_MS = 3_600_000
CONFIG = {"deletion.streams": "*", "groups.lease_ms": HOUR_MS}
SCHEDULE = ("XADD", "deadline", "*", "event_name", "Due", "delay", HOUR_MS)
# Commands that are sent together. The last one's reply counts.
NEWER: list[list[tuple[object, ...]]] = [
    [SCHEDULE],
    [("MULTI",), SCHEDULE, ("XADD", "order", "*", "event_name", "Placed"), ("EXEC",)],
    [("XGROUP", "CREATE", "jobs", "leased", 0, "LEASE", 1000)],
    [("XGROUP", "CREATE", "$all", "filtered", 0, "EVENT", 1, "Job")],
    [("XGROUP", "CREATE", "$all", "by-stream", 0, "ORDER", "STREAM")],
    [("XGROUP", "CREATE", "$all", "recent", 1_700_000_000_000)],
    [("XGROUP", "CONFIG", "jobs", "g", "BACKOFF", 100, 1000)],
    [("XNACK", "jobs", "g", "FAIL", "IDS", 1, "0-1", "DELAY", HOUR_MS)],
    [("XREADGROUP", "GROUP", "g", "ann", "CLAIM", HOUR_MS, "STREAMS", "jobs", ">")],
    [("XTRIM", "jobs", "MAXLEN", 0, "ACKED")],
    [("XADD", "jobs", "MAXLEN", 0, "ACKED", "*", "event_name", "Job")],
    [("XCFGSET", "jobs", "MAXLEN", 1, "ACKED")],
    [("XDELEX", "jobs", "ACKED", "IDS", 1, "0-1")],
    [("XACKDEL", "jobs", "g", "ACKED", "IDS", 1, "1-1")],
]


def switch(cluster: Cluster, node: ClusterNode, build: str) -> None:
    node.stop()
    node.build = build
    node.start()
    cluster.wait_settled(lag_max=0)


def ask_in_vain(cluster: Cluster, release: Release, old_format: int, result: Result) -> None:
    old = [node.index for node in cluster.nodes if node.build == release.build()]
    wanted = {f"TRYAGAIN node {index} runs {release.version}: upgrade it first" for index in old}
    for node in (node for node in cluster.nodes if node.index not in old):
        for commands in NEWER:
            reply = ask(node, commands)
            result.expect(isinstance(reply, Error) and reply.text in wanted, f"{commands} at {node.index}: {reply!r}")
        with node.client() as client:
            lengths = [client.ok("XLEN", stream) for stream in ("jobs", "deadline", "order")]
            result.expect(lengths == [2, 0, 0], f"what is refused changes nothing: {lengths}")
            result.expect(len(Group(client, "jobs").pending("ann")) == 2, "the old group holds its events")
    result.expect({node.data_format() for node in cluster.nodes} == {old_format}, "all nodes keep their format")


def restart_while_schedules_fall_due(cluster: Cluster, build: str, result: Result) -> None:
    """Checks that each schedule fires once and not early, as version 1 of its stream. The backoff and the delayed job
    that NEWER has set must survive."""
    due: dict[str, int] = {}
    for node in cluster.nodes:
        more = {f"deadline-{node.index}-{n}": now_ms() + 20 * n for n in range(100)}
        ask(node, [("XADD", stream, "*", "event_name", "Due", "due", ms) for stream, ms in more.items()])
        due |= more
        switch(cluster, node, build)
    with cluster.nodes[0].client() as client:
        wait_for("all have come", lambda: all(client.ok("XLEN", stream) > 1 for stream in due))
        for stream, ms in due.items():
            times = [int(event["timestamp"]) for _, event in entries(client.ok("XRANGE", stream, "1", "+"))]
            result.expect(len(times) == 1 and times[0] >= ms, f"{stream} was due at {ms}, and came at {times}")
        group = Group(client, "jobs")
        result.expect(group.config()["backoff-max"] == 1000 and group.figures()["delayed"] == 1, "the delay holds")


def run(release: Release, build: str, port: int, result: Result) -> None:
    with (
        tempfile.TemporaryDirectory(prefix="sierradb-workers-") as base,
        Cluster(Loopback(3, port), base, CONFIG, release.build()) as cluster,
    ):
        cluster.start()
        nodes = cluster.nodes
        with nodes[0].client() as client:
            client.pipeline([("XADD", "jobs", "*", "event_name", "Job")] * 2)
            Group(client, "jobs").create().read("ann")
        old_format = nodes[0].data_format()
        for node in nodes:
            switch(cluster, node, build)
            if node is not nodes[-1]:
                ask_in_vain(cluster, release, old_format, result)
        result.expect({node.data_format() for node in nodes} == {old_format}, "the upgrade leaves the format as it was")
        for number, commands in enumerate(NEWER):
            reply = ask(nodes[number % len(nodes)], commands)
            result.expect(not isinstance(reply, Error), f"{commands} after the upgrade: {reply!r}")
        restart_while_schedules_fall_due(cluster, build, result)
        result.expect({node.data_format() for node in nodes} == {WORKERS_FORMAT}, "all nodes have the new format")
        nodes[0].stop()
        nodes[0].build = release.build()
        nodes[0].start()
        result.expect(nodes[0].process.wait(DEADLINE_S) == 1, f"{release.version} doesn't start on that data")
        nodes[0].process = None
        result.expect(f"format {WORKERS_FORMAT}" in nodes[0].log_tail(3), "it names the format")
