"""Tests conditional appends (docs/guides/tags.md) while processes fail or nodes join.

Deciders (deciders_load.py) compete for a few tags: each reads by a query, and appends unless a match has come since. In
the end, each decision must be stored once or refused for a real match, and the checker must notice when the history is
spoiled on purpose.

`shake` kills and pauses each kind of process, and makes clocks jump. RESTLESS lets a node restart them without giving
up. `blind_spots` names the spoiled histories that the checker accepts. `trial.finish` checks the history of the trial's
own clients, which run beside the deciders. A bucket is a Raft group, and a sealed segment a full file of its log.
`wait_placed` waits until all replicas are on the given nodes, and `cluster keep` undoes a removal."""

from pathlib import Path

from deciders_checker import Checker, History, blind_spots
from deciders_load import TAGS, DecidersLoad
from nodes import BUCKETS, ClusterNode, wait_for
from ordered_load import RESTLESS, shake
from scenario import scenario
from scenarios_grow import command, give_port, join, wait_placed
from scenarios_transactions import LIGHT
from support.ordered import position_of
from trial import Trial

DECIDERS = {"clocks": True, "config": RESTLESS | {"segment.size_bytes": 262144}, **LIGHT}


def run_deciders(trial: Trial) -> None:
    """Runs the deciders while processes are killed and paused, and judges them."""
    with DecidersLoad(trial.cluster.nodes, trial.seed) as load:
        trial.say(shake(trial.cluster, load, trial.rounds(6, 100), trial.seed))
        history = load.finish()
    trial.say(load.summary())
    judge(trial, history)


def judge(trial: Trial, history: History) -> None:
    """Ends the trial, and checks the history and the checker."""
    trial.healed()
    trial.finish()
    violations = list(Checker(history).violations())
    trial.expect(not violations, f"{len(violations)} violations: {violations[:5]}")
    missed = list(blind_spots(history))
    trial.expect(not missed, f"the checker doesn't find: {missed}")


@scenario(**DECIDERS)
def deciders_faults(trial: Trial) -> None:
    """Each decision is stored once or refused for a match, while each kind of process is killed or paused"""
    run_deciders(trial)


@scenario(nodes=1, **DECIDERS)
def deciders_single(trial: Trial) -> None:
    """The same deciders on a single node"""
    run_deciders(trial)


def has_tag_indexes(node: ClusterNode) -> bool:
    """Tells whether each bucket has a sealed segment with an index of tags."""
    return len({path.parents[2] for path in Path(node.dir).glob("buckets/*/segments/*/tag.tidx")}) == BUCKETS


def tagged(node: ClusterNode, tag: str) -> list[int]:
    """Returns the positions of the events with this tag, from the indexes of this node's replicas."""
    with node.client() as client:
        client.ok("ECONSISTENCY", "LINEARIZABLE")
        return [position_of(entry_id) for entry_id, _ in client.ok("XRANGE", f"$tag-{tag}", "-", "+")]


@scenario(nodes=1, prepare=lambda trial: give_port(trial.cluster), config={"segment.size_bytes": 131072}, **LIGHT)
def deciders_grow(trial: Trial) -> None:
    """The same deciders while one node becomes four and the first is removed; the new replicas find all tags"""
    cluster, first = trial.cluster, trial.cluster.nodes[0]
    with DecidersLoad(cluster.nodes, trial.seed) as load:
        wait_for("sealed segments with tags", lambda: has_tag_indexes(first), every=0.1)
        trial.expect(command(first, "add").returncode == 0, "cluster add")
        for index in 1, 2, 3:
            join(cluster, index)
        wait_placed(cluster, 0, 1, 2, 3)
        load.wait_progress("on four nodes")
        trial.expect(command(first, "remove", 0).returncode == 0, "cluster remove")
        wait_placed(cluster, 1, 2, 3)
        load.wait_progress("without the first node's replicas")
        history = load.finish()
    trial.say(load.summary())
    for node in cluster.nodes[1:]:
        wait_for(f"node {node.index} has indexed its tags", lambda it=node: has_tag_indexes(it), every=0.1)
        for tag in TAGS:
            stored = [event.position for event in history.events if tag in event.append.tags]
            trial.expect(tagged(node, tag) == stored, f"node {node.index} finds the {len(stored)} events of {tag}")
    trial.expect(command(first, "keep", 0).returncode == 0, "cluster keep")
    wait_placed(cluster, 0, 1, 2, 3)
    judge(trial, history)
