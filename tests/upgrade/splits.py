"""Upgrades a cluster with an archive from an old release, node by node under load, and then splits its buckets.

`cluster buckets` is refused while a node runs the old release. The upgrade alone keeps the data format, so a node can
still be downgraded. The split raises the format on all nodes, a restore from the archive has all events, and the old
release then refuses the data. A release that can split is instead upgraded in the middle of a split.

A Trial runs the cluster and its clients, and `expect` records a failure. `upgrade` restarts one node with a build, also
an older one. `split` waits until all nodes serve the new buckets (shards). `finish` ends the load, checks the clients'
history and the errors that they got, and measures the longest pause of appends against its goal."""

import os

from archiving import expect_restored
from growth import upgrade
from loaded import SMALL, trial_of
from released import Release
from scenarios_catchup import fill
from scenarios_deletion import CONFIG as DELETION
from scenarios_deletion import Erasing
from scenarios_grow import command
from scenarios_split import LIGHT, begin, finish, phase_of, split, wait_switched
from support.report import Result
from trial import Trial

SPLIT_FORMAT = 18  # the number of the data directory's format that came with splits
RATE = "cluster.copy_bytes_per_s"


def steps(trial: Trial, release: Release, build: str) -> None:
    nodes, url = trial.cluster.nodes, os.path.join(trial.base, "archive")
    for node in nodes:
        node.config |= {"archive.url": url, "archive.interval_ms": 200}
    trial.begin()
    old_format = nodes[0].data_format()
    for node in nodes:
        if node is nodes[-1]:
            done, why = command(nodes[0], "buckets", 8), f"node {node.index} runs {release.version}: upgrade it first"
            trial.expect(done.returncode == 1 and why in done.stderr, f"it is refused: {done.stdout}{done.stderr}")
        upgrade(trial, node.index, build)
    trial.expect({node.data_format() for node in nodes} == {old_format}, "the upgrade leaves the format as it was")
    upgrade(trial, 1, release.build())
    upgrade(trial, 1, build)

    finish(trial, [split(trial, 8)])
    trial.expect({node.data_format() for node in nodes} == {SPLIT_FORMAT}, "all nodes have the new format")
    expect_restored(trial, url, build)
    nodes[0].build = release.build()
    done = nodes[0].cli("verify", nodes[0].dir, check=False)
    trial.expect(f"format {SPLIT_FORMAT}" in done.stderr, f"the old version refuses the data: {done.stderr}")


def run(release: Release, seed: int, build: str, port: int, result: Result) -> None:
    with trial_of(port, seed, result, config=SMALL, build=release.build(), writers=4, probers=4) as trial:
        steps(trial, release, build)


def midway(count: int, release: Release, seed: int, build: str, port: int, result: Result) -> None:
    """The old release begins a split, and `count` nodes are upgraded while they copy. The others switch as they are.
    The copying is too slow to end until each node restarts with a higher rate. Erasures come before and in between."""
    config = DELETION | {"segment.size_bytes": 1 << 20}
    with trial_of(port, seed, result, config=config | {RATE: 64 << 10}, build=release.build(), **LIGHT) as trial:
        nodes, erasing = trial.begin().cluster.nodes, Erasing(trial)
        fill(trial, 32 << 20)
        erasing.erase()
        begin(nodes[0], 8).kill()
        for node in nodes[:count]:
            upgrade(trial, node.index, build)
            trial.expect(phase_of(node) == "open", f"the split goes on after node {node.index}: {phase_of(node)}")
            erasing.erase()
        for node in nodes:
            node.config |= {RATE: 64 << 20}
            upgrade(trial, node.index, node.build)
        wait_switched(trial, 8)
        erasing.wait_gone("after the split")
        for node in nodes[count:]:
            upgrade(trial, node.index, build)
        finish(trial, [])
