"""Tests the archive while processes die and leaders change, and restores clusters from it.

Leaders continuously upload ("ship") their logs to the archive, here a shared directory. Its cut is the position, which
is also a time, up to which it has a consistent state of all buckets. A bank (bank_load.py) keeps transferring money.
Each restore must have exactly the bank's transactions up to the cut, and the cut may lag only by seconds.

A bucket is a Raft group, and `archived` the process that uploads. The archive's files are objects, which leaders merge
from time to time. A restore begins a new generation, a folder beside "initial". Holds are the locks of unfinished
transactions. `trial` runs further clients: `healed` marks the end of the faults, and `finish` stops the nodes and
checks those clients' history. `trial.goal` compares a time with its limit, and `trial.rounds(a, b)` is b only in a long
run."""

import json
import os
import random
import shutil
import tempfile
import time

import bank_load
from bank_checker import DEBITED, Checker, Event, History, Restored
from bank_load import GROUP, BankLoad, holds, scan
from nodes import BUCKETS, Cluster, ClusterNode, replicas_of, wait_for
from ordered_load import RESTLESS, kill
from scenario import busiest, led_by, scenario
from scenarios_grow import command, join, wait_placed
from support.archive import state_of, wait_archived
from support.groups import Group
from support.node import Node
from support.ordered import PER_MS, read_all
from support.timing import now_ms
from trial import Trial

LOSS_S_MAX, FAILOVER_LOSS_S_MAX = 10, 15
LIGHT = {"writers": 2, "readers": 1, "subscribers": 1, "probers": 0}
SMALL = RESTLESS | bank_load.CONFIG | {"segment.size_bytes": 262144}
# A cut takes an election timeout, and a hundred of them make a merge.
HASTY = SMALL | {"archive.interval_ms": 50, "replication.election_timeout_ms": 300}


def url_of(trial: Trial) -> str:
    """Returns the archive's directory, which all nodes share."""
    return os.path.join(trial.base, "archive")


def archiving(trial: Trial) -> None:
    """Turns the archive on, also for nodes that join later."""
    for config in trial.cluster.config, *(node.config for node in trial.cluster.nodes):
        config["archive.url"] = url_of(trial)


def wait_cut(node: ClusterNode, unix_ms: int) -> None:
    """Waits until the archive has all that was stored by this time."""
    wait_for("a new cut", lambda: int(state_of(node).get("position") or 0) // PER_MS >= unix_ms, every=0.2)


def expect_intact(trial: Trial, url: str) -> int:
    """Verifies the archive, and returns its cut."""
    done = trial.cluster.nodes[0].cli("verify", "--json", url, check=False)
    trial.expect(done.returncode == 0, f"verify: {done.stdout[-1500:]}{done.stderr}")
    return int(json.loads(done.stdout)["position"])


def lose_all_disks(trial: Trial, loss_s_max: int) -> tuple[str, int]:
    """Kills all nodes, and returns a copy of the archive at that moment, with its cut.

    The disks aren't really lost: the nodes start again, so that the test learns what they had."""
    for node in trial.cluster.alive():
        node.kill()
    lost_ms = now_ms()
    copy = shutil.copytree(url_of(trial), f"{url_of(trial)}-{lost_ms}")
    cut = expect_intact(trial, copy)
    loss_s = (lost_ms - cut // PER_MS) / 1000
    trial.goal("all disks lost: what the archive lacks", loss_s, loss_s_max)
    trial.cluster.start()
    return copy, cut


def restore_bank(trial: Trial, url: str, history: History) -> list[Event]:
    """Restores a node from the archive, and returns the bank's events.

    A debit must wait in the process manager's consumer group exactly if its reaction isn't restored."""
    folder = tempfile.mkdtemp(dir=trial.base)
    with Node(folder, trial.cluster.nodes[0].port, build=trial.cluster.build, wait=None) as node:
        node.cli("restore", url, "-d", node.dir)
        with node.start().client() as client:
            wait_for("the restored holds are settled", lambda: holds(client) == set(), every=0.1)
            events = list(scan(client, "$all"))
            group = Group(client, *GROUP)
            for held in group.pending():
                group.nack("SILENT", held.id)
            waiting = set()
            while entries := group.read("drain"):
                waiting |= {fields["payload"].split()[0].decode() for _, fields in entries}
                group.ack(*(entry for entry, _ in entries))
    names = {event.name for event in events}
    handled = {one.cause for one in history.operations if one.name in names}
    wanted = {event.name for event in events if event.kind == DEBITED} - handled
    trial.expect(waiting == wanted, f"the group's acknowledgements differ: {sorted(waiting ^ wanted)[:5]}")
    return events


def judge(trial: Trial, history: History, disasters: list[tuple[str, int]]) -> None:
    """Checks that each restore is a prefix of what the bank has seen, and that the last one has everything."""
    wait_cut(trial.cluster.alive()[0], now_ms())
    trial.healed()
    trial.finish(down=[node.index for node in trial.cluster.nodes if node.process is None])
    disasters.append((url_of(trial), expect_intact(trial, url_of(trial))))
    history.restored = [Restored(cut, restore_bank(trial, url, history)) for url, cut in disasters]
    violations = list(Checker(history).violations())
    trial.expect(not violations, f"{len(violations)} violations: {violations[:5]}")


def run_kills(trial: Trial) -> None:
    """Kills random processes, and takes a copy of the archive after each 20 kills."""
    chance, disasters = random.Random(trial.seed), []
    with BankLoad(trial.cluster.nodes, trial.seed) as bank:
        wait_cut(trial.cluster.nodes[0], now_ms())
        for number in range(1, trial.rounds(20, 200) + 1):
            which = chance.choice(["archived", "supervisor", chance.randrange(BUCKETS)])
            node = chance.choice(trial.cluster.nodes)
            trial.fault(f"{which} of node {node.index} killed")
            kill(node, which)
            bank.wait_progress(f"after kill {number}")
            if number % 20 == 0:
                disasters.append(lose_all_disks(trial, LOSS_S_MAX if trial.cluster.count == 1 else FAILOVER_LOSS_S_MAX))
        history = bank.finish()
    judge(trial, history, disasters)


@scenario(nodes=1, config=SMALL, prepare=archiving, **LIGHT)
def archive_kills(trial: Trial) -> None:
    """Processes of a bank's node are killed, and then its disk is lost: the restore is an exact prefix"""
    run_kills(trial)


@scenario(config=SMALL, prepare=archiving, **LIGHT)
def archive_cluster_kills(trial: Trial) -> None:
    """The same in a cluster"""
    run_kills(trial)


@scenario(config=SMALL, prepare=archiving, **LIGHT)
def archive_failovers(trial: Trial) -> None:
    """After each failover the next leader goes on without a gap, and soon"""
    cluster, lags_s = trial.cluster, []
    with BankLoad(cluster.nodes, trial.seed) as bank:
        wait_cut(cluster.nodes[0], now_ms())
        for _ in range(trial.rounds(3, 50)):
            node = cluster.nodes[busiest(cluster)]
            trial.fault(f"node {node.index} killed")
            node.kill()
            killed_ms, cut = now_ms(), expect_intact(trial, url_of(trial))
            wait_cut(cluster.alive()[0], killed_ms)
            lags_s.append((now_ms() - cut // PER_MS) / 1000)
            node.start()
            cluster.wait_settled()
        history = bank.finish()
    trial.goal(f"the age of the cut in {len(lags_s)} failovers", max(lags_s), FAILOVER_LOSS_S_MAX)
    judge(trial, history, [])


def stop_in_a_merge(trial: Trial, node: ClusterNode) -> bool:
    """Pauses a node when it has written a merged object, and lets it go on after others have taken the lead.

    Returns whether the pause came before the node had deleted the object's parts."""
    folder = os.path.join(url_of(trial), "initial", f"{led_by(trial.cluster, node.index)[0]:05}")
    known = set(os.listdir(folder))
    # The sixth field of an object's name counts its merges.
    wait_for("a merge", lambda: any(name.split("-")[5] != "0" for name in set(os.listdir(folder)) - known), every=0.002)
    trial.fault(f"node {node.index} stands still")
    go_on = node.pause()
    # A merge has about a hundred parts, so far fewer objects are left once those are deleted.
    is_in_merge = len(os.listdir(folder)) > 20
    wait_cut(next(other for other in trial.cluster.alive() if other is not node), now_ms() + 1000)
    go_on()
    trial.cluster.wait_settled()
    return is_in_merge


@scenario(config=HASTY, prepare=archiving, **LIGHT)
def archive_moves(trial: Trial) -> None:
    """Leaders that stood still in a merge go on with it, and the cluster grows to five nodes and shrinks again"""
    cluster = trial.cluster
    with BankLoad(cluster.nodes[:3], trial.seed) as bank:
        wait_cut(cluster.nodes[0], now_ms())
        in_merges = 0
        while in_merges < trial.rounds(1, 5):
            in_merges += stop_in_a_merge(trial, cluster.nodes[busiest(cluster)])
            expect_intact(trial, url_of(trial))
        for index in 3, 4:
            trial.fault(f"node {index} joins")
            join(cluster, index)
        wait_placed(cluster, *range(5))
        wait_for("a new node ships", lambda: any(node.total("archive_sent_bytes_total") for node in cluster.nodes[3:]),
                 every=0.5)
        for index in 4, 3:
            trial.fault(f"node {index} is removed")
            trial.expect(command(cluster.nodes[0], "remove", index).returncode == 0, f"node {index} isn't removed")
            cluster.nodes[index].stop()
            expect_intact(trial, url_of(trial))
        wait_placed(cluster, *range(3))
        history = bank.finish()
    judge(trial, history, [])


def is_well(cluster: Cluster) -> bool:
    """Tells whether each node's `cluster status` has the phrase that scripts look for."""
    asked = (node.cli("cluster", "status", "-d", node.dir, check=False) for node in cluster.nodes)
    return all("nothing is wrong" in done.stdout for done in asked)


def start_empty(nodes: list[ClusterNode]) -> None:
    """Restarts the nodes with empty disks and the settings that they had."""
    for node in nodes:
        node.kill()
        node.wipe()
    for node in nodes:
        node.start()
    for node in nodes:
        node.wait_answers()


def run_lost(trial: Trial) -> None:
    """Loses all disks and restores twice, so that the second restore is of a restored cluster's generation.

    Then one empty node must rejoin by itself, and a restore must be refused while one node has its data."""
    cluster, first = trial.cluster, trial.cluster.nodes[0]
    trial.healed()
    trial.finish()
    cluster.start()
    for node in cluster.nodes[0], cluster.nodes[-1]:
        with first.client() as client:
            client.ok("XADD", "last", "*", "event_name", f"Before{node.index}")
            stored = read_all(client)
        wait_archived(first)
        own = json.loads(first.cli("archive", "list", "--json", "-d", first.dir).stdout.splitlines()[-1])["generation"]
        start_empty(cluster.nodes)
        with first.client() as client:
            reply = client.cmd("EAPPEND", "last", "Refused")
            trial.expect(reply.code in ("CLUSTERDOWN", "READONLY"), f"an empty node answers {reply!r}")
        begun = time.monotonic()
        node.cli("archive", "restore", *([own] if own != "initial" else []), "-d", node.dir)
        wait_for("nothing is wrong", lambda: is_well(cluster), every=0.2)
        trial.say(f"restored on node {node.index}: nothing is wrong after {time.monotonic() - begun:.1f} s")
        for other in cluster.nodes:
            with other.client() as client:
                trial.expect(read_all(client) == stored, f"node {other.index} has other events")
    wait_archived(first)
    start_empty([cluster.nodes[1]])
    wait_for("a replaced node has joined", lambda: is_well(cluster), every=0.2)
    survivor = cluster.nodes[cluster.leader(0)]
    start_empty(others := [node for node in cluster.nodes if node is not survivor])
    # An empty node executes itself again when it hears of the survivor, and doesn't answer meanwhile.
    done = wait_for("an answer of the empty node", lambda: "no node runs" not in (
        tried := others[0].cli("archive", "restore", "-d", others[0].dir, check=False)).stderr and tried)
    trial.expect(done.returncode == 1 and "Nothing was restored" in done.stderr, f"with a survivor: {done}")
    trial.say(f"with a survivor: {done.stderr.splitlines()[-2]}")
    trial.expect(not (problems := cluster.stop()), f"the stop: {problems}")


@scenario(prepare=archiving, config={"archive.interval_ms": 200}, **LIGHT)
def archive_lost(trial: Trial) -> None:
    """Three nodes lose their disks: one command brings all back, and it is refused while one has data"""
    run_lost(trial)


@scenario(nodes=5, prepare=archiving, config={"archive.interval_ms": 200}, **LIGHT)
def archive_lost_five(trial: Trial) -> None:
    """The same with five nodes"""
    run_lost(trial)


@scenario(prepare=archiving, config={"archive.interval_ms": 200}, **LIGHT)
def archive_old_node(trial: Trial) -> None:
    """A node that had joined the lost cluster returns with its data: the restored one refuses it until it is empty"""
    cluster, first = trial.cluster, trial.cluster.nodes[0]
    trial.healed()
    trial.finish()
    old = join(cluster.start(), 3)
    wait_placed(cluster, *range(4))
    wait_archived(first)
    old.kill()
    start_empty(cluster.nodes[:3])
    said = first.cli("archive", "restore", "-d", first.dir, check=False).stderr
    trial.expect("add --lost 3." in said, f"the silent node isn't named: {said}")
    first.cli("archive", "restore", "--lost", "3", "-d", first.dir)
    wait_for("a restored node misses it", lambda: len((first.report() or {}).get("nodes", [])) == 4, every=0.1)
    old.start()
    wait_for("the refusal", lambda: "one of them was restored" in old.log_text(), every=0.1)
    awaited = [replica for replica in replicas_of(first.report()) if replica["node"] == old.index]
    trial.expect(not any(replica["alive"] for replica in awaited), f"its old replicas count: {awaited}")
    start_empty([old])
    wait_placed(cluster, *range(4))
    wait_archived(old)
    own = [json.loads(line)["own"] for line in old.cli("archive", "--json", "-d", old.dir).stdout.splitlines()]
    trial.expect(own == [False, True], f"it hasn't taken the restored generation: {own}")
