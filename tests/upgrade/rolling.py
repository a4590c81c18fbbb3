"""Tests a rolling upgrade under load. The nodes of the last release are replaced one by one by today's program. Nothing
may be lost, doubled or moved (tests/cluster/checker.py), and a retry must overcome each error that clients see. The
longest pause of their appends is compared with PAUSE_S_MAX.

The cluster is a new one, or runs on a recorded store of an earlier release, whose data format it hasn't raised.

`trial` runs three nodes under those clients. `healed` marks the end of the faults, `finish` runs the checker, and
`refusals` counts the clients' errors by their codes. A bucket is a Raft group."""

import os
import shutil

import released
from directories import FORMAT, Directory
from history import now
from loaded import RETRIED, SMALL, trial_of
from nodes import BUCKETS
from support.node import wait_for
from support.report import Result
from trial import Trial

PAUSE_S_MAX = 1.5  # on a machine that does nothing else


def from_new_store(seed: int, build: str, port: int, result: Result) -> None:
    with trial_of(port, seed, result, config=SMALL, build=released.build()) as trial:
        finish(trial, upgrade(trial.begin(), build))


def from_old_store(archive: str, seed: int, build: str, port: int, result: Result) -> None:
    with (
        Directory(archive, [build], port, result) as old,
        trial_of(port, seed, result, config=old.about["config"], build=released.build()) as trial,
    ):
        for node in trial.cluster.nodes:
            shutil.copytree(os.path.join(old.base, f"n{node.index}"), node.dir)
        by_id = [(words, reply) for words, reply in old.lines("answers") if words[0] == "EGET"]
        trial.has_earlier([words[1] for words, _ in by_id])
        trial.begin()
        formats = {node.data_format() for node in trial.cluster.nodes}
        result.expect(formats == {old.about["format"]}, f"{released.VERSION} has left the format as it was: {formats}")
        span = upgrade(trial, build)
        for node in trial.cluster.nodes:
            old.compare(node, by_id, "the version that wrote the store")
        finish(trial, span)


def upgrade(trial: Trial, build: str) -> tuple[int, int]:
    """Replaces each node in turn, as docs/operate/upgrading.md says. Node 1 loses its disk, and gets everything from
    nodes of both versions. Returns the times at which that began and ended."""
    begin, nodes = now(), trial.cluster.nodes
    for node in nodes:
        trial.fault(f"node {node.index} is upgraded")
        # After an installation it is the new version's command that stops the node.
        node.build = build
        node.cli("stop", "-d", node.dir)
        node.stop()
        if node.index == 1:
            node.wipe()
        node.start()
        trial.cluster.wait_ready(node.index)
        trial.cluster.wait_settled()
        trial.wait_progress(f"with node {node.index} upgraded")
    wait_for("all nodes have today's format", lambda: all(node.data_format() == FORMAT for node in nodes))
    return begin, now()


def finish(trial: Trial, span: tuple[int, int]) -> None:
    trial.healed()
    trial.finish()
    pause = max(trial.gap(bucket, *span) for bucket in range(BUCKETS))
    trial.goal("the longest pause that clients saw", pause, PAUSE_S_MAX)
    trial.expect(set(trial.refusals()) <= RETRIED, f"clients were told {trial.refusals()}")
