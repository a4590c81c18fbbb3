"""A store gets more buckets while clients use all its features (`sierradb cluster buckets`).

Each scenario runs real nodes, three with 4 buckets unless it says otherwise, under the trial's writers, readers and
subscribers. The nodes build the new buckets in DIR/next, switch to them together, and delete the old ones from
DIR/previous. At the end, the clients' history is compared with what the nodes hold, and clients may have met only
errors that a library retries. A split without faults may pause the appends for PAUSE_S_MAX."""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import bank_load
from bank_checker import Checker
from bank_load import BankLoad
from history import now
from nodes import BUCKETS, ClusterNode, wait_for
from ordered_load import OrderedLoad
from scenario import scenario
from scenarios_catchup import fill
from scenarios_deletion import CONFIG as DELETION
from scenarios_deletion import Erasing
from scenarios_even import expect_even
from scenarios_grow import RETRIED, command, killing, wait_placed
from scenarios_power import power_cut
from support.timing import DEADLINE_S
from trial import Trial

PAUSE_S_MAX = 5.0
LIGHT = {"writers": 4, "readers": 1, "subscribers": 2, "probers": BUCKETS}
SMALL_SEGMENTS = bank_load.CONFIG | {"segment.size_bytes": 1 << 20}
# At this rate, 16 MiB take long enough to be disturbed.
SLOW = {"cluster.copy_bytes_per_s": 1 << 20, "segment.size_bytes": 1 << 20}


def begin(node: ClusterNode, count: int) -> subprocess.Popen[str]:
    """Starts the command, and returns once the plan is committed."""
    words = [node.binary, "cluster", "buckets", str(count), "-d", node.dir]
    process = subprocess.Popen(
        words, env=node.environment(), text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    )
    wait_for("the plan", lambda: process.poll() is not None or phase_of(node) == "open", every=0.05)
    assert not process.poll(), f"the command has failed: {process.communicate()[0]}"
    return process


def phase_of(node: ClusterNode) -> str:
    return str(((node.report() or {}).get("split") or {}).get("phase"))


def leftovers(node: ClusterNode) -> list[str]:
    return [name for name in ("next", "previous") if os.path.exists(os.path.join(node.dir, name))]


def wait_switched(trial: Trial, count: int) -> None:
    """Waits until all running nodes serve the new buckets, and have removed the old ones."""
    cluster = trial.cluster
    for node in cluster.alive():
        wait_for(
            f"node {node.index} has switched",
            lambda it=node: len((it.report() or {}).get("buckets", ())) == count and not leftovers(it),
            every=0.2,
        )
    cluster.config["bucket.count"] = count  # for the comparison of the files; the nodes keep their old settings
    trial.wait_progress(f"with {count} buckets")


def split(trial: Trial, count: int) -> tuple[int, int]:
    """Splits the store, and returns the times at which that began and ended."""
    start = trial.fault(f"split into {count} buckets")
    done = command(trial.cluster.nodes[-1], "buckets", count)
    trial.expect(done.returncode == 0, f"the command succeeds: {done.stdout}{done.stderr}")
    wait_switched(trial, count)
    return start, now()


def finish(trial: Trial, spans: list[tuple[int, int]]) -> None:
    """Judges the trial, and the longest pause of appends within each of these spans of time."""
    trial.cluster.wait_settled()
    trial.healed()
    trial.finish()
    trial.expect(set(trial.refusals()) <= RETRIED, f"clients were told {trial.refusals()}")
    for start, end in spans:
        pause_s = max(trial.gap(bucket, start, end) for bucket in range(BUCKETS))
        trial.say(f"the longest pause of appends: {pause_s:.2f} s")
        trial.goal("the pause of a split", pause_s, PAUSE_S_MAX)


@contextlib.contextmanager
def bank_and_order(trial: Trial) -> Iterator[None]:
    """Runs bank transfers over several buckets and readers of the global order, and judges both at the end."""
    nodes = trial.cluster.nodes
    with BankLoad(nodes, trial.seed) as bank, OrderedLoad(nodes, trial.seed) as ordered:
        for load in bank, ordered:
            load.wait_progress("before the split")
        yield
        for load in bank, ordered:
            load.wait_progress("after the split")
        trial.say(ordered.finish(trial.result))
        history = bank.finish()
    trial.say(bank.summary())
    violations = list(Checker(history).violations())
    trial.expect(not violations, f"{len(violations)} violations: {violations[:5]}")


@scenario(nodes=1, config=SMALL_SEGMENTS | {"bucket.count": 1}, **LIGHT)
def split_single(trial: Trial) -> None:
    """One node goes from 1 to 4 and 16 buckets, under transfers and ordered readers"""
    fill(trial, 8 << 20)
    with bank_and_order(trial):
        spans = [split(trial, count) for count in (4, 16)]
    finish(trial, spans)


@scenario(quick=True, config=SMALL_SEGMENTS, **LIGHT)
def split_three(trial: Trial) -> None:
    """Three nodes go from 4 to 8 buckets, under transfers and ordered readers"""
    fill(trial, 8 << 20)
    with bank_and_order(trial):
        spans = [split(trial, 8)]
    finish(trial, spans)


@scenario(nodes=10, config=SMALL_SEGMENTS, **LIGHT)
def split_ten(trial: Trial) -> None:
    """Ten nodes go from 4 to 16 and 32 buckets, and the new buckets are even without a move"""
    spans = []
    with bank_and_order(trial):
        for count in 16, 32:
            spans.append(split(trial, count))
            moves = sum(node.log_text().count("event=members.change") for node in trial.cluster.nodes)
            expect_even(trial, list(range(10)), f"with {count} buckets")
            later = sum(node.log_text().count("event=members.change") for node in trial.cluster.nodes)
            trial.expect(later == moves, f"{later - moves} changes of voters followed the switch")
    finish(trial, spans)


@scenario(config=SMALL_SEGMENTS | SLOW, **LIGHT)
def split_kills(trial: Trial) -> None:
    """Two splits, while a random process is killed each second"""
    fill(trial, 16 << 20)
    with bank_and_order(trial):
        for count in 8, 16:
            trial.cluster.wait_settled()  # The command refuses while the last killed netd is unreachable.
            begin(trial.cluster.nodes[0], count).kill()
            with killing(trial):
                wait_switched(trial, count)
    finish(trial, [])


@scenario(config=SLOW, **LIGHT)
def split_cancelled(trial: Trial) -> None:
    """One plan is cancelled by the operator, and one because a divider's disk is lost; the third succeeds"""
    nodes = trial.cluster.nodes
    fill(trial, 32 << 20)
    watcher = begin(nodes[0], 16)
    trial.expect("under way" in command(nodes[1], "buckets", 8).stderr, "a second plan is refused")
    trial.expect(command(nodes[1], "buckets", "--cancel").returncode == 0, "it is cancelled")
    trial.expect("operator" in watcher.communicate(timeout=DEADLINE_S)[0], "the command says why it has failed")
    wait_for("the files are removed", lambda: not any(map(leftovers, nodes)), every=0.1)

    watcher = begin(nodes[0], 16)
    # Each of the 16 new buckets begins with one segment, so a further one shows that the copying is under way.
    wait_for("the others have entries", lambda: all(staged_segments(node) > 16 for node in nodes), every=0.1)
    trial.fault("node 2 loses its disk")
    nodes[2].kill()
    nodes[2].wipe()
    nodes[2].start()
    said = watcher.communicate(timeout=DEADLINE_S)[0]
    trial.expect(watcher.returncode == 1 and "node 2" in said and "lost" in said, f"the plan fails: {said}")
    trial.cluster.wait_settled()
    finish(trial, [split(trial, 8)])


def staged_segments(node: ClusterNode) -> int:
    return len(list(Path(node.dir).glob("next/buckets/*/segments/*/data.evts")))


@scenario(nodes=4, config=SMALL_SEGMENTS, **LIGHT)
def split_missed(trial: Trial) -> None:
    """A node's old disk and an empty node with the old settings both learn of the switch, and follow it"""
    cluster, late = trial.cluster, trial.cluster.nodes[3]
    spans = [split(trial, 8)]  # A disk from before the first split can't be told from another store's.
    trial.fault("node 3 is copied")
    late.stop()
    shutil.copytree(late.dir, late.dir + "-old", ignore=shutil.ignore_patterns("run"))
    late.start()
    cluster.wait_settled()
    spans.append(split(trial, 16))
    for disk in "its old disk", "an empty disk":
        trial.fault(f"node 3 returns with {disk}")
        late.kill()
        late.wipe()
        if disk == "its old disk":
            shutil.copytree(late.dir + "-old", late.dir, dirs_exist_ok=True)
        late.start()
        wait_switched(trial, 16)
        wait_placed(cluster, *range(4))
    finish(trial, spans)


@scenario(config=DELETION | SLOW, **LIGHT)
def split_erased(trial: Trial) -> None:
    """Erasures before and during a split are called gone only when no parent and no child has their content"""
    erasing = Erasing(trial)
    fill(trial, 16 << 20)
    erasing.erase()
    watcher = begin(trial.cluster.nodes[1], 8)
    erasing.erase()

    def has_ended() -> bool:
        erasing.is_gone()  # This searches all files for what is called gone.
        return watcher.poll() is not None

    wait_for("the command ends", has_ended, every=0.2)
    trial.expect(watcher.returncode == 0, f"the command succeeds: {watcher.communicate()[0]}")
    wait_switched(trial, 8)
    erasing.wait_gone("after the split")
    finish(trial, [])


@scenario(power=True, config=SMALL_SEGMENTS, **LIGHT)
def split_power(trial: Trial) -> None:
    """The power of all nodes fails while they copy, and again at the switch"""
    nodes = trial.cluster.nodes
    fill(trial, 16 << 20)
    begin(nodes[0], 8).kill()
    for moment in "split.copying", "split.switched":
        wait_for(moment, lambda it=moment: any(f"event={it}" in node.log_text() for node in nodes), every=0.005)
        trial.fault(f"power cut at {moment}")
        power_cut(trial, nodes, trial.seed)
    wait_switched(trial, 8)
    finish(trial, [])
