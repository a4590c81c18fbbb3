"""Tests a rolling upgrade and downgrade under load. The nodes of a released version are replaced one by one by today's
program, and then by the released one again. Nothing may be lost, doubled or moved (tests/cluster/checker.py), and a
retry must overcome each error that clients see. The longest pause of their appends is compared with PAUSE_S_MAX.

`trial` runs three nodes under those clients. `healed` marks the end of the faults, `finish` runs the checker, and
`refusals` counts the clients' errors by their codes. A bucket is a Raft group. FIRST is 0.1.0, which has no TLS between
nodes. While it runs, `ask_in_vain` checks that all nodes refuse newer commands."""

import re

from formats import ask_in_vain
from history import now
from loaded import RETRIED, SMALL, trial_of
from nodes import BUCKETS, ClusterNode
from released import FIRST, Release
from support.report import Result
from trial import Trial

PAUSE_S_MAX = 1.5  # on a machine that does nothing else


def replace(trial: Trial, nodes: list[ClusterNode], build: str, name: str, release: Release) -> tuple[int, int]:
    """Replaces each node in turn, as docs/operate/upgrading.md says. Node 1 loses its disk, and gets everything from
    nodes of both versions. Returns the times at which that began and ended."""
    begin = now()
    for node in nodes:
        trial.fault(f"node {node.index} becomes {name}")
        # After an installation it is the other version's command that stops the node.
        node.build = build
        node.cli("stop", "-d", node.dir)
        node.stop()
        if node.index == 1:
            node.wipe()
        node.start()
        trial.cluster.wait_ready(node.index)
        trial.cluster.wait_settled()
        if release == FIRST and any(other.build == FIRST.build() for other in trial.cluster.nodes):
            ask_in_vain(trial.cluster.nodes, FIRST.build(), trial.result)
        trial.wait_progress(f"with node {node.index} of {name}")
    return begin, now()


def plain_links(trial: Trial) -> int:
    """How many nodes are reached without encryption, as the nodes of today's version say."""
    figures = [node.cli("metrics", "-d", node.dir).stdout for node in trial.cluster.nodes]
    return sum(len(re.findall(r"^sierradb_peer_plain\{.*\} 1$", text, re.MULTILINE)) for text in figures)


def tell_pause(trial: Trial, what: str, span: tuple[int, int]) -> None:
    pause = max(trial.gap(bucket, *span) for bucket in range(BUCKETS))
    trial.say(f"{what}: the longest pause that clients saw was {pause:.2f} s (at most {PAUSE_S_MAX})")
    trial.result.goal(f"{what}: the longest pause", pause, PAUSE_S_MAX)


def run(release: Release, seed: int, build: str, port: int, result: Result) -> None:
    old = release.build()
    with trial_of(port, seed, result, config=SMALL, build=old) as trial:
        trial.begin()
        nodes = trial.cluster.nodes
        there = replace(trial, nodes, build, "today's version", release)
        result.expect(plain_links(trial) == 0, "all nodes are new, and all their connections are encrypted")
        back = replace(trial, nodes[:1], old, release.version, release)
        plain = len(nodes) - 1 if release == FIRST else 0
        result.expect(plain_links(trial) == plain, f"node 0 is an old one again: {plain} connections aren't encrypted")
        replace(trial, nodes[1:], old, release.version, release)
        trial.healed()
        trial.finish()
        tell_pause(trial, "three nodes upgraded", there)
        tell_pause(trial, "one node taken back", back)
        told = trial.refusals()
        result.expect(set(told) <= RETRIED, f"clients were told {told}")
