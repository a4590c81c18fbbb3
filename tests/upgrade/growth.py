"""Tests that a cluster made by 0.1.0 can grow. It must refuse changes of membership while one of its nodes is old. It
is upgraded under load, and then grows from three nodes to five without an error for clients. directories.py grows the
directories of single nodes.

`trial` runs the cluster under clients of its own. `healed` marks the end of the faults, and `finish` stops the nodes
and checks that no acknowledged event is lost, doubled or moved. During the upgrade, clients may see errors that allow a
retry (RETRIED). `command` runs `sierradb cluster WORDS`, `join` starts a new node, and `wait_placed` waits until each
bucket (a Raft group) has three voters, all on the given nodes."""

from history import now
from loaded import RETRIED, SMALL, trial_of
from nodes import wait_for
from released import FIRST
from scenarios_grow import command, join, wait_placed
from support.report import Result
from trial import Trial


def upgrade(trial: Trial, index: int, build: str) -> None:
    """Restarts one node with this build, which may also be an older one, and waits until the cluster has settled."""
    trial.fault(f"node {index} becomes today's version")
    node = trial.cluster.nodes[index]
    node.stop()
    node.build = build
    node.start()
    trial.cluster.wait_ready(index)
    trial.cluster.wait_settled()


def steps(trial: Trial, build: str) -> None:
    cluster, why = trial.cluster, "node 2 runs 0.1.0: upgrade it first"
    trial.begin()
    upgrade(trial, 0, build)
    upgrade(trial, 1, build)
    for words in ["add"], ["remove", 1], ["remove", 2]:
        done = command(cluster.nodes[0], *words)
        trial.expect(done.returncode == 1 and why in done.stderr, f"cluster {words}: {done.stdout}{done.stderr}")
    cluster.build = build
    fourth = join(cluster, 3)
    wait_for("the new node says what it waits for", lambda: why in fourth.log_text(), every=0.05)
    upgrade(trial, 2, build)
    begin = now()
    join(cluster, 4, by=1)
    trial.say(f"an upgraded cluster has grown from three nodes to five in {wait_placed(cluster, *range(5)):.1f} s")
    trial.wait_progress("on five nodes")
    trial.healed()
    trial.finish()
    trial.expect(set(trial.refusals()) <= RETRIED, f"clients were told {trial.refusals()}")
    trial.say(f"errors that clients saw while it grew: {trial.refusals(None, begin) or 'none'}")
    trial.expect(not trial.refusals(None, begin), "clients see no error while it grows")
    fourth.build = FIRST.build()
    done = fourth.cli("verify", fourth.dir, check=False)
    trial.expect(done.returncode != 0 and "format" in done.stderr, f"the old version refuses it: {done.stderr}")


def run(seed: int, build: str, port: int, result: Result) -> None:
    with trial_of(port, seed, result, config=SMALL, build=FIRST.build(), writers=8) as trial:
        steps(trial, build)
