"""Tests `cluster rebalance` on five nodes of a version that placed replicas unevenly.

An upgrade alone must move no replica, even if nodes are replaced for it, and can be undone. The command is refused
until the last old node is gone. Then it must even out replicas and leaders under load, and raise the data format, which
the old version refuses.

`trial` runs the cluster under clients of its own. `healed` marks the end of the faults, and `finish` stops the nodes
and checks that no acknowledged event is lost, doubled or moved. Clients may have seen only errors that allow a retry
(RETRIED). `upgrade` restarts one node with the given build. `expect_even` waits for the moves, and checks that the
nodes' counts of replicas, and of leaders, differ by at most one."""

import shutil

from growth import upgrade
from loaded import RETRIED, SMALL, trial_of
from released import Release
from scenarios_even import LEADERS_S, expect_even, shares_of
from scenarios_grow import command
from scenarios_zones import count_moves, holdings, report_of
from support.report import Result
from trial import Trial

EVEN_FORMAT = 17
NODES = 5
PROBATION_S = 60.0  # how long a node that has restarted three times waits to lead


def steps(trial: Trial, release: Release, build: str) -> None:
    cluster, nodes = trial.cluster, trial.cluster.nodes
    trial.begin()
    born, old_format = holdings(report_of(nodes[0])), nodes[0].data_format()
    holds, _ = shares_of(report_of(nodes[0]))
    trial.expect(max(holds) - min(holds) > 1, f"the old version places unevenly: {holds}")
    for node in nodes:
        if node is nodes[-1]:
            done, why = command(nodes[0], "rebalance"), f"node {node.index} runs {release.version}: upgrade it first"
            trial.expect(done.returncode == 1 and why in done.stderr, f"it is refused: {done.stdout}{done.stderr}")
        trial.fault(f"node {node.index} is replaced by an empty one of today's version")
        node.stop()
        shutil.rmtree(node.dir)
        node.build = build
        node.start().cli("cluster", "status", "--wait", "-d", node.dir)
        cluster.wait_settled()
        trial.wait_progress(f"after the upgrade of node {node.index}")
    trial.expect(holdings(report_of(nodes[0])) == born and count_moves(cluster) == 0, "the upgrade moves nothing")
    trial.expect({node.data_format() for node in nodes} == {old_format}, "the upgrade leaves the format as it was")
    upgrade(trial, 1, release.build())
    upgrade(trial, 1, build)

    note = f"note: nodes hold between {min(holds)} and {max(holds)} replicas: `sierradb cluster rebalance`"
    text = nodes[0].cli("cluster", "status", "--wait", "-d", nodes[0].dir).stdout
    trial.expect(note in text and "nothing is wrong" in text, f"the status names the command: {text}")
    trial.fault("cluster rebalance")
    trial.expect(command(nodes[0], "rebalance").returncode == 0, "it is accepted")
    expect_even(trial, list(range(NODES)), "after cluster rebalance", PROBATION_S + LEADERS_S)
    trial.expect({node.data_format() for node in nodes} == {EVEN_FORMAT}, "all nodes have the new format")
    trial.healed()
    trial.finish()
    trial.expect(set(trial.refusals()) <= RETRIED, f"clients were told {trial.refusals()}")
    nodes[0].build = release.build()
    done = nodes[0].cli("verify", nodes[0].dir, check=False)
    trial.expect(f"format {EVEN_FORMAT}" in done.stderr, f"the old version refuses the data: {done.stderr}")


def run(release: Release, seed: int, build: str, port: int, result: Result) -> None:
    with trial_of(port, seed, result, NODES, config=SMALL, build=release.build(), writers=4) as trial:
        steps(trial, release, build)
