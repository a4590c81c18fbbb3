"""Tests that a store without zones is balanced, whether it began with ten nodes or has grown to them.

"Even" means that the nodes' counts of replicas differ by at most one, and so do their counts of leaders. Clients work
throughout, and may see only errors that allow a retry.

A bucket is a Raft group. `command` runs `sierradb cluster WORDS`, and `wait_placed` waits until each bucket has three
voters on the given nodes, whose directories agree. `trial.finish` checks that no acknowledged event is lost, doubled or
moved, and `trial.goal` compares a time with its limit."""

import time
from collections import Counter

from nodes import replicas_of
from scenario import scenario
from scenarios_grow import RETRIED, Report, command, give_port, join, wait_placed
from support.cluster import waited
from trial import Trial

LOAD = {"writers": 4, "readers": 1, "subscribers": 1}
LEADERS_S = 5.0


def shares_of(report: Report) -> tuple[list[int], list[int]]:
    """The replicas and the leaders of each node that isn't removed."""
    holds = Counter(replica["node"] for replica in replicas_of(report))
    leads = Counter(bucket["leader"] for bucket in report["buckets"])
    members = [node["node"] for node in report["nodes"] if not node.get("removed")]
    return [holds[node] for node in members], [leads[node] for node in members]


def expect_even(trial: Trial, members: list[int], when: str, seconds_max: float = LEADERS_S) -> None:
    """Judges the nodes' own directories and the leaders in office, not the target placement."""
    cluster = trial.cluster
    wait_placed(cluster, *members)
    begin = time.monotonic()
    report = cluster.wait_leaders_settled(members[0])
    trial.goal(f"{when}: the leaders have settled", time.monotonic() - begin, seconds_max)
    holds, leads = shares_of(report)
    trial.say(f"{when}: replicas {holds}, leaders {leads}")
    trial.expect(len(holds) == len(members), f"{when}: all nodes are members")
    trial.expect(max(holds) - min(holds) <= 1 and max(leads) - min(leads) <= 1, f"{when}: the shares are even")
    trial.expect(not any("rebalance" in note for note in report["notes"]), f"{when}: notes {report['notes']}")


def finish(trial: Trial) -> None:
    trial.wait_progress("in the end")
    trial.healed()
    trial.finish()
    trial.expect(set(trial.refusals()) <= RETRIED, f"clients were told {trial.refusals()}")


@scenario(nodes=10, **LOAD)
def even_bootstrap(trial: Trial) -> None:
    """Ten nodes are even from their bootstrap on, also after one has restarted and another was removed"""
    nodes = trial.cluster.nodes
    expect_even(trial, list(range(10)), "bootstrapped with 10 nodes")
    leader = nodes[trial.cluster.leader(0)]
    trial.fault(f"node {leader.index} restarted")
    leader.stop()
    leader.start()
    waited(leader)
    expect_even(trial, list(range(10)), "after a restart")
    gone = trial.cluster.leader(1)
    trial.fault(f"node {gone} removed")
    trial.expect(command(leader, "remove", gone).returncode == 0, "the node is removed")
    expect_even(trial, [index for index in range(10) if index != gone], "after a removal")
    finish(trial)


@scenario(nodes=1, prepare=lambda trial: give_port(trial.cluster), **LOAD)
def even_growth(trial: Trial) -> None:
    """One node grows to 3, 5 and 10 under load, and is even at each size"""
    cluster = trial.cluster
    trial.expect(command(cluster.nodes[0], "add").returncode == 0, "the node opens")
    for count in 3, 5, 10:
        trial.fault(f"grows to {count} nodes")
        for index in range(len(cluster.nodes), count):
            join(cluster, index)
        expect_even(trial, list(range(count)), f"grown to {count} nodes")
    finish(trial)
