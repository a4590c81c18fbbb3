"""A cluster of a released version under load: its nodes are replaced one by one by today's program, and then by the
released one again. Nothing is lost, doubled or moved (tests/cluster/checker.py), and a retry mends each error that
clients see. Prints the longest pause of their appends."""

import random
import re
import shutil
import tempfile

import released
from formats import ask_in_vain
from history import now
from network import Loopback
from nodes import BUCKETS, ClusterNode
from support.report import Result
from trial import Trial

# What a client may be told, and then sends the same again.
RETRIED = {"TRYAGAIN", "CLUSTERDOWN", "READONLY", "LOADING", "TIMEOUT", "no answer"}
SMALL = {"segment.size_bytes": 256 << 10}
PAUSE_S_MAX = 1.5  # on a machine that does nothing else


def replace(trial: Trial, nodes: list[ClusterNode], build: str, name: str, old: str) -> tuple[int, int]:
    """Each node in turn, as docs/upgrading.md says. One has lost its disk, and gets everything from nodes of both
    versions. Returns when it began and ended."""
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
        if any(other.build == old for other in trial.cluster.nodes):
            ask_in_vain(trial.cluster.nodes, old, trial.result)
        trial.wait_progress(f"with node {node.index} of {name}")
    return begin, now()


def plain_links(trial: Trial) -> int:
    """How many nodes are reached without encryption, as the nodes of today's version say."""
    figures = [node.cli("metrics", "-d", node.dir).stdout for node in trial.cluster.nodes]
    return sum(len(re.findall(r"^sierradb_peer_plain\{.*\} 1$", text, re.MULTILINE)) for text in figures)


def tell_pause(trial: Trial, what: str, span: tuple[int, int]) -> None:
    pause = max(trial.gap(bucket, *span) for bucket in range(BUCKETS))
    trial.say(f"{what}: the longest pause that clients saw was {pause:.2f} s (at most {PAUSE_S_MAX})")
    trial.goal(pause <= PAUSE_S_MAX, f"{what}: no pause above {PAUSE_S_MAX} s")


def run(build: str, port: int, result: Result) -> None:
    if why := released.why_not():
        print(f"SKIPPED: rolling upgrades need the released version: {why}", flush=True)
        result.skipped += 1
        return
    old, base = released.build(), tempfile.mkdtemp(prefix="sierradb-rolling-")
    failed = result.failed
    with Trial(base, Loopback(3, port), random.SystemRandom().randrange(2**31), result, SMALL, build=old) as trial:

        def steps() -> None:
            trial.begin()
            nodes = trial.cluster.nodes
            there = replace(trial, nodes, build, "today's version", old)
            plain = plain_links(trial)
            trial.say(f"all nodes are new: {plain} connections between them aren't encrypted")
            result.expect(plain == 0, "all connections are encrypted")
            back = replace(trial, nodes[:1], old, "the released version", old)
            plain = plain_links(trial)
            trial.say(f"node 0 is an old one again: {plain} connections aren't encrypted")
            result.expect(plain == len(nodes) - 1, "only those to the old node aren't encrypted")
            replace(trial, nodes[1:], old, "the released version", old)
            trial.healed()
            trial.finish()
            tell_pause(trial, "three nodes upgraded", there)
            tell_pause(trial, "one node taken back", back)
            told = trial.refusals()
            result.expect(set(told) <= RETRIED, f"clients were told {told}")

        result.run(steps)
        if result.failed > failed:
            print(trial.cluster.logs_tail(), f"kept: {base}", sep="\n", flush=True)
    if result.failed == failed:
        shutil.rmtree(base)
