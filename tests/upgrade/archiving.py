"""Tests turning the archive on during a rolling upgrade, under load.

Each node gets today's version and archive.url in one restart. Only leaders upload ("ship") to the archive, so meanwhile
the status must name the buckets that a node without it leads. In the end a restore must have what the cluster has.

A bucket is a Raft group. `trial` runs three nodes under clients of its own, which write to the first ACTIVE partitions.
`healed` marks the end of the faults, and `finish` stops the nodes and checks that no acknowledged event is lost,
doubled or moved. Clients may have seen only errors that allow a retry (RETRIED)."""

import os
from typing import Any

from loaded import RETRIED, SMALL, trial_of
from nodes import BUCKETS, ClusterNode, leaders_of, wait_for
from released import Release
from support.archive import wait_archived
from support.node import Node
from support.report import Result
from trial import Trial, scan
from workload import ACTIVE


def names_the_unshipped(node: ClusterNode, upgraded: int) -> bool:
    """Tells whether the status names exactly the buckets whose leader isn't among the nodes up to `upgraded`."""
    report = node.report() or {}
    if "archive" not in report or len(leaders := leaders_of(report)) < BUCKETS:
        return False
    wanted = [bucket for bucket, leader in leaders.items() if leader > upgraded]
    said = node.cli("cluster", "status", "-d", node.dir, check=False).stdout
    return report["archive"]["unshipped"] == wanted and ("no node ships bucket" in said) == bool(wanted)


def expect_restored(trial: Trial, url: str, build: str, config: dict[str, Any] | None = None) -> None:
    """Checks that a restore has the cluster's events. The trial has finished, so its nodes are started again."""
    first = trial.cluster.start().nodes[0]
    wait_archived(first)
    stored = scan(first, range(ACTIVE))
    trial.cluster.stop()
    with Node(os.path.join(trial.base, "restored"), first.port, config, build=build, wait=None) as restored:
        restored.host = "127.0.0.1"  # type: ignore[attr-defined]
        restored.cli("restore", url, "-d", restored.dir)
        trial.expect(scan(restored.start(), range(ACTIVE)) == stored, "the restore has the cluster's events")


def run(release: Release, seed: int, build: str, port: int, result: Result) -> None:
    """Runs the upgrade. The archive needs positions, the numbers that order all events, which the oldest release's
    store lacks until a client asks for one."""
    with trial_of(port, seed, result, config=SMALL, build=release.build()) as trial:
        nodes, url = trial.begin().cluster.nodes, os.path.join(trial.base, "archive")
        for node in nodes:
            trial.fault(f"node {node.index} is upgraded")
            node.stop()
            node.build = build
            node.config |= {"archive.url": url, "archive.interval_ms": 200}
            node.start()
            trial.cluster.wait_settled()
            wait_for("the status names them", lambda last=node.index: names_the_unshipped(nodes[0], last), every=0.1)
            trial.wait_progress(f"after node {node.index}")
        trial.healed()
        trial.finish()
        result.expect(set(trial.refusals()) <= RETRIED, f"clients were told {trial.refusals()}")
        expect_restored(trial, url, build)
