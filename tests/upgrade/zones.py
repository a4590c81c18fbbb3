"""Tests a rolling upgrade under load in which each node gets node.zone with the new version. Until the last one runs
it, the others must say what they wait for, no replica may move, and the data format must stay. Then each bucket must
get a replica in each zone.

A bucket is a Raft group, and node i is in zone i % 3. `holdings` returns the (bucket, node) pairs of all replicas, and
`wait_spread` checks that each bucket has exactly one in each zone. `trial` runs the cluster under clients of its own:
`finish` checks that no acknowledged event is lost, doubled or moved. They may have seen only errors that allow a retry
(RETRIED)."""

from growth import upgrade
from loaded import RETRIED, SMALL, trial_of
from nodes import wait_for
from released import Release
from scenarios_zones import holdings, report_of, wait_spread, zone_of
from support.report import Result
from trial import Trial

ZONES_FORMAT = 10
NODES = 4


def steps(trial: Trial, version: str, build: str) -> None:
    nodes = trial.cluster.nodes
    trial.begin()
    born, old_format = holdings(report_of(nodes[0])), nodes[0].data_format()
    for node in nodes:
        if node is nodes[-1]:
            note = f"node 0 can't announce its zone eu-1a yet: node {node.index} runs {version}: upgrade it first"
            wait_for(note, lambda note=note: note in report_of(nodes[0])["notes"], every=0.1)
            wait_for("the log says so", lambda: "event=cluster.zone_waits" in nodes[0].log_text(), every=0.1)
            text = nodes[0].cli("cluster", "status", "-d", nodes[0].dir).stdout
            trial.expect(f"note: {note}" in text, f"the status has the note: {text}")
        trial.expect(holdings(report_of(nodes[0])) == born, f"nothing moves before node {node.index} is upgraded")
        trial.expect({each.data_format() for each in nodes} == {old_format}, "the format stays")
        node.config["node.zone"] = zone_of(node.index)
        upgrade(trial, node.index, build)
        trial.wait_progress(f"after the upgrade of node {node.index}")
    wait_spread(trial)
    trial.expect({node.data_format() for node in nodes} == {ZONES_FORMAT}, "all nodes have the format of zones")
    trial.healed()
    trial.finish()
    trial.expect(set(trial.refusals()) <= RETRIED, f"clients were told {trial.refusals()}")


def run(release: Release, seed: int, build: str, port: int, result: Result) -> None:
    with trial_of(port, seed, result, NODES, config=SMALL, build=release.build(), writers=8) as trial:
        steps(trial, release.version, build)
