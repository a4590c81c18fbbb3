"""Tests changes of membership: nodes join, leave and are replaced while clients write.

After each change, every bucket must have three voting replicas ("copies") on the expected nodes, and no node may keep
the directory of another one (`wait_placed`). Clients may see only errors that allow a retry, and `trial.finish` checks
that no event is lost or doubled. Other scenarios and the upgrade tests use this file's helpers.

A bucket is a Raft group, and netd is a node's network process. `cluster add` opens a single node for others, which
restarts its buckets, and prints the command line for the next node. `cluster remove` drains a node, and `cluster keep`
undoes that. `trial.healed` marks the end of the faults, `trial.refusals` counts the clients' errors by code, and
`trial.goal` compares a time with its limit. `elections` counts those that no leader has asked for."""

import contextlib
import json
import os
import random
import re
import signal
import subprocess
import threading
import time
from collections.abc import Iterator
from typing import Any

from history import load, now
from nodes import BUCKETS, Cluster, ClusterNode, replicas_of, unsettled, wait_for
from scenario import elections, scenario
from scenarios_catchup import fill
from support.node import process_children
from support.timing import DEADLINE_S
from trial import Clients, Direct, Trial, percentile, scan
from workload import ACTIVE

COPIES = 3
# How long a move of replicas may take.
GOAL_S = 60.0
PAUSE_S_MAX = 0.5
P99_FLOOR_S = 0.02
RETURN_S = 10.0
# By the run's length: how long a node may be silent before others take its replicas, and the data that is stored first.
SILENT_MS = {"quick": 4000, "normal": 10000, "long": 10000}
FILL_MIB = {"quick": 8, "normal": 64, "long": 1024}
LOAD = {"nodes": 1, "writers": 8, "readers": 2, "subscribers": 4}
RETRIED = {"TRYAGAIN", "CLUSTERDOWN", "READONLY", "LOADING", "TIMEOUT", "no answer"}

Report = dict[str, Any]


class Joiner(ClusterNode):
    """A node that knows one other node and the secret, as `sierradb cluster add` prints it."""

    def __init__(self, cluster: Cluster, index: int, by: int = 0) -> None:
        self.by = by
        super().__init__(cluster, index)
        for fixed in "bucket.count", "partition.count":
            self.config.pop(fixed, None)

    def addresses(self) -> dict[str, Any]:
        network, first = self.cluster.network, self.cluster.nodes[0]
        secret = first.config.get("cluster.secret")
        return {
            "node.index": self.index,
            "network.peers": f"{network.host(self.by)}:{network.cluster_port(self.by)}",
            "network.cluster_address": f"{self.host}:{network.cluster_port(self.index)}",
        } | ({"cluster.secret": secret} if secret else {"cluster.secret_file": os.path.join(first.dir, "secret")})


def give_port(cluster: Cluster) -> None:
    """Gives a single node a cluster port of this run. Call this before the node starts."""
    cluster.nodes[0].config["network.cluster_address"] = f"127.0.0.1:{cluster.network.cluster_port(0)}"


def join(cluster: Cluster, index: int, by: int = 0) -> Joiner:
    """Starts a new node that joins through node `by`. It takes the place of any that had this index."""
    node = Joiner(cluster, index, by)
    cluster.nodes[index : index + 1] = [node]
    return node.start()


def command(node: ClusterNode, *words: object) -> subprocess.CompletedProcess[str]:
    """Runs `sierradb cluster WORDS`, and repeats it while netd is starting or the cluster has no leader yet."""

    def once() -> subprocess.CompletedProcess[str] | None:
        done = node.cli("cluster", *map(str, words), "-d", node.dir, check=False)
        return None if re.search("isn't up|doesn't answer|its first leader yet", done.stderr) else done

    return wait_for(f"cluster {words}", once, every=0.1)


def unplaced(report: Report | None, holders: set[int]) -> str:
    """Returns why the replicas aren't all on these nodes and all voting, or "" if they are."""
    if why := unsettled(report, holders):
        return why
    assert report is not None
    if missing := holders - {node["node"] for node in report["nodes"]}:
        return f"nodes {missing} aren't known"
    for replica in replicas_of(report):
        if "change" in replica or replica["node"] not in holders:
            return f"bucket {replica['bucket']} on node {replica['node']}: {replica.get('change', 'stays')}"
    counts = {len(bucket["replicas"]) for bucket in report["buckets"]}
    return "" if counts == {COPIES} else f"buckets have {counts} copies"


def on_disk(node: ClusterNode) -> set[int]:
    folder = os.path.join(node.dir, "buckets")
    return {int(name) for name in os.listdir(folder)} if os.path.isdir(folder) else set()


def wait_placed(cluster: Cluster, *holders: int) -> float:
    """Waits until these nodes report that they have all replicas, and their directories agree. Returns the seconds."""
    begin, why = time.monotonic(), [""]

    def placed() -> bool:
        for node in (cluster.nodes[index] for index in holders):
            node.check_runs()
            report = node.report()
            why[0] = unplaced(report, set(holders))
            if not why[0] and on_disk(node) != {r["bucket"] for r in replicas_of(report) if r["node"] == node.index}:
                why[0] = f"its directory has {on_disk(node)}"
            if why[0]:
                why[0] = f"node {node.index}: {why[0]}"
                return False
        return True

    try:
        wait_for(f"the copies are on nodes {holders}", placed, every=0.1)
    except TimeoutError as error:
        raise TimeoutError(f"{error}: {why[0]}") from None
    return time.monotonic() - begin


@contextlib.contextmanager
def killing(trial: Trial) -> Iterator[None]:
    """Sends SIGKILL to a random process of a random node, each second."""
    stop, rng, kills = threading.Event(), random.Random(trial.seed), []

    def run() -> None:
        while not stop.wait(1.0):
            processes = [node.process for node in trial.cluster.nodes]
            if pids := [pid for process in processes if process for pid in process_children(process.pid)]:
                kills.append(rng.choice(pids))
                with contextlib.suppress(ProcessLookupError):
                    os.kill(kills[-1], signal.SIGKILL)

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        trial.say(f"{len(kills)} processes were killed")


class Life:
    """Takes a cluster through 1, 3, 5 and 4 nodes. If `calm`, nothing else is killed, so clients must see no error
    while the first nodes join."""

    def __init__(self, trial: Trial, calm: bool) -> None:
        self.trial, self.cluster, self.calm = trial, trial.cluster, calm
        self.first = self.cluster.nodes[0]
        self.spans: dict[str, tuple[int, int]] = {}

    def run(self) -> None:
        trial = self.trial
        least = trial.rounds(100, 500, quick=30)
        trial.wait_progress("after the filling", least)  # its indexes are still written, and appends are slower
        with self.span("before"):
            trial.wait_progress("on one node", least)
        self.open()
        self.become_three()
        self.become_five()
        everywhere = Clients(trial, "w-all", writers=5, readers=5, probers=0, **trial.common)
        try:
            self.shrink()
            self.replace()
            everywhere.ask("stop")
            everywhere.ask("finish")
            everywhere.process.wait(DEADLINE_S)
        finally:
            everywhere.kill()
        trial.lines += load(everywhere.path)

    @contextlib.contextmanager
    def span(self, name: str) -> Iterator[None]:
        begin = self.trial.fault(name)
        yield
        self.spans[name] = begin, now()

    def says(self, done: subprocess.CompletedProcess[str], pattern: str) -> None:
        text = done.stdout + done.stderr
        self.trial.expect(done.returncode == 0 and bool(re.search(pattern, text)), f"{pattern}: {text}")

    def open(self) -> None:
        trial, buckets = self.trial, self.first.children()
        with self.span("add"), Direct(self.first) if self.calm else contextlib.nullcontext() as direct:
            line = f"sierradb --peers {self.first.config['network.cluster_address']} --cluster-secret-file secret -i 1"
            self.says(command(self.first, "add"), re.escape(line))
            for bucket in range(BUCKETS):
                self.first.wait_child_replaced(bucket, buckets.get(bucket))
            trial.wait_progress("after cluster add")
            if direct:
                trial.expect(direct.cmd("ECLUSTER")[b"mode"] == b"cluster", "a connection outlives it")

    def become_three(self) -> None:
        trial, before = self.trial, elections(self.cluster)
        with self.span("copy"):
            join(self.cluster, 1)
            join(self.cluster, 2)
            took = wait_placed(self.cluster, 0, 1, 2)
        trial.goal(f"two nodes joined one with {FILL_MIB[trial.level]} MiB: three voters everywhere", took, GOAL_S)
        if self.calm:
            trial.expect(elections(self.cluster) == before, "no election but hand-overs")

    def become_five(self) -> None:
        words = [self.first.binary, "cluster", "remove", "2", "-d", self.first.dir]
        wait_for("cluster remove 2", lambda: self.remove_without_room(words))
        wait_placed(self.cluster, 0, 1, 3)
        self.says(command(self.cluster.nodes[3], "keep", 2), "node 2 stays")
        self.says(command(self.cluster.nodes[1], "add"), "-i 4\n")
        join(self.cluster, 4, by=3)
        self.trial.say(f"five nodes after {wait_placed(self.cluster, 0, 1, 2, 3, 4):.1f} s")

    def remove_without_room(self, words: list[str]) -> bool:
        """Removes node 2 of three, which must wait until a fourth joins. Returns False if netd was just starting."""
        with subprocess.Popen(words, env=self.first.environment(), stdout=subprocess.PIPE, text=True) as remove:
            assert remove.stdout is not None
            try:
                if not (told := remove.stdout.readline()):
                    return False
                self.trial.expect("no other node can take its 4 replicas" in told, f"it says why nothing moves: {told}")
                self.trial.wait_progress("with a node that can't go")
                self.trial.expect(len(on_disk(self.cluster.nodes[2])) == BUCKETS, "nothing has moved")
                join(self.cluster, 3, by=1)
                told = remove.communicate(timeout=DEADLINE_S)[0]
            finally:
                remove.kill()
        self.trial.expect("it may be stopped" in told and remove.returncode == 0, f"it goes on by itself: {told}")
        self.trial.expect(not on_disk(self.cluster.nodes[2]), "the removed node has no bucket's directory")
        return True

    def shrink(self) -> None:
        """A node is removed while it is away, and comes back."""
        trial, gone = self.trial, self.cluster.nodes[1]
        trial.fault("node 1 killed and removed")
        gone.kill()
        self.says(command(self.first, "remove", 1), "node 1 isn't needed any more")
        wait_placed(self.cluster, 0, 2, 3, 4)
        trial.expect(bool(on_disk(gone)), "its directory still has copies")
        before, begin = elections(self.cluster), time.monotonic()
        gone.start()
        wait_for("the removed node's copies are gone", lambda: not on_disk(gone), every=0.05)
        took = time.monotonic() - begin
        trial.goal("a removed node came back, and holds nothing", took, RETURN_S)
        if self.calm:
            trial.expect(elections(self.cluster) == before, "it causes no election")
            trial.expect(all(scan(gone, range(ACTIVE)).values()), "it passes commands on")
        self.says(command(gone, "keep", 1), "node 1 stays")
        wait_placed(self.cluster, 0, 1, 2, 3, 4)

    def replace(self) -> None:
        """One machine is replaced by a new one, and one by nobody."""
        trial, nodes = self.trial, self.cluster.nodes
        trial.fault("node 2 lost for good; a new machine gets its index")
        nodes[2].kill()
        nodes[2].wipe()
        wait_for("node 2 is missed", lambda: self.is_away(2), every=0.05)
        join(self.cluster, 2)
        wait_placed(self.cluster, 0, 1, 2, 3, 4)
        trial.fault("node 3 lost for good")
        nodes[3].kill()
        took = wait_placed(self.cluster, 0, 1, 2, 4)
        trial.goal(f"a node of five is silent ({SILENT_MS[trial.level]} ms): three living copies", took, GOAL_S)
        trial.wait_progress("on four nodes")

    def is_away(self, index: int) -> bool:
        report = self.first.report()
        return report is not None and not report["nodes"][index]["alive"]

    def finish(self) -> None:
        trial = self.trial
        trial.healed()
        wait_placed(self.cluster, 0, 1, 2, 4)
        trial.finish(down=(3,))
        trial.expect(set(trial.refusals()) <= RETRIED, f"clients were told {trial.refusals()}")
        if not self.calm:
            return
        quiet = trial.refusals(None, self.spans["add"][0], self.spans["add"][1])
        trial.expect(not quiet, f"no client saw an error during cluster add: {quiet}")
        grown = trial.refusals(None, self.spans["copy"][0], self.spans["copy"][1])
        trial.expect(not grown, f"no client saw an error while two nodes joined: {grown}")
        pause = max(trial.latencies(range(BUCKETS), *self.spans["add"]))
        trial.goal("cluster add: the longest append", pause, PAUSE_S_MAX)
        before, during = (percentile(trial.latencies(range(BUCKETS), *self.spans[n]), 0.99) for n in ("before", "copy"))
        trial.say(f"p99 of appends: {before * 1000:.1f} ms before, {during * 1000:.1f} ms while copies were made")
        trial.goal("p99 is at most twice what it was, or 20 ms", during, max(2 * before, P99_FLOOR_S))


def prepare(trial: Trial) -> None:
    trial.cluster.config["cluster.replace_after_ms"] = SILENT_MS[trial.level]
    trial.cluster.nodes[0].config["cluster.replace_after_ms"] = SILENT_MS[trial.level]
    give_port(trial.cluster)


@scenario(quick=True, prepare=prepare, **LOAD)
def grow(trial: Trial) -> None:
    """One node becomes three and five; one is removed, one replaced, one lost: 64 MiB, with --long 1 GiB"""
    fill(trial, FILL_MIB[trial.level] << 20)
    life = Life(trial, calm=True)
    life.run()
    life.finish()


@scenario(quick=True, prepare=prepare, **LOAD)
def grow_kills(trial: Trial) -> None:
    """The same with SIGKILL to a random process each second"""
    fill(trial, FILL_MIB[trial.level] << 20)
    life = Life(trial, calm=False)
    with killing(trial):
        life.run()
    life.finish()


def add_fourth(trial: Trial) -> None:
    cluster, first = trial.cluster, trial.cluster.nodes[0]

    def members() -> object:
        with open(os.path.join(first.dir, "meta.json"), encoding="utf-8") as file:
            return json.load(file).get("nodes")

    before = members()
    trial.expect("-i 3\n" in command(first, "add").stdout, "cluster add names the next index")
    trial.expect(members() == before, "cluster add alone changes no cluster")
    join(cluster, 3, by=2)
    wait_placed(cluster, 0, 1, 2, 3)


def is_told(node: ClusterNode, text: str) -> bool:
    report = node.report()
    return report is not None and any(text in problem for problem in report["problems"])


@scenario(config={"replication.factor": 1}, writers=8)
def grow_one_copy(trial: Trial) -> None:
    """Three nodes with one copy of each bucket get a fourth, and three copies; a disk is lost, an address changes"""
    cluster, first = trial.cluster, trial.cluster.nodes[0]
    add_fourth(trial)
    trial.fault("node 1 starts with its old settings and an empty directory: it begins its buckets anew")
    old = cluster.nodes[1]
    old.kill()
    old.wipe()
    old.port = cluster.network.client_port(7)  # clients don't find it
    with old.start():
        wait_for("it is refused", lambda: is_told(first, "says that it is node 1"), every=0.05)
        trial.wait_progress("beside a node with other logs")
    old.wipe()
    join(cluster, 1)
    wait_placed(cluster, 0, 1, 2, 3)
    trial.fault("node 3 comes back at another port")
    cluster.nodes[3].stop()
    moved = f"127.0.0.1:{cluster.network.cluster_port(4)}"
    cluster.nodes[3].config["network.cluster_address"] = moved
    cluster.nodes[3].start()
    wait_placed(cluster, 0, 1, 2, 3)
    wait_for("the list has its new address", lambda: first.report()["nodes"][3]["name"] == moved, every=0.1)
    trial.healed()
    trial.finish()


@scenario(writers=8)
def grow_replaced(trial: Trial) -> None:
    """After growth: a first node loses its disk; one misses a join; one is replaced, and its old machine comes back"""
    cluster, nodes = trial.cluster, trial.cluster.nodes
    add_fourth(trial)
    trial.fault("node 1 starts with its old settings and an empty directory")
    nodes[1].kill()
    nodes[1].wipe()
    nodes[1].start()
    wait_placed(cluster, 0, 1, 2, 3)

    trial.fault("node 2 is replaced by a machine at another address")
    old = nodes[2]
    old.kill()
    wait_for("node 2 is missed", lambda: is_told(nodes[0], "node 2 "), every=0.05)
    nodes[2] = new = Joiner(cluster, 2)
    new.dir, new.port = new.dir + "-new", cluster.network.client_port(6)
    new.config["network.cluster_address"] = f"127.0.0.1:{cluster.network.cluster_port(6)}"
    new.start()
    wait_placed(cluster, 0, 1, 2, 3)
    old.port = cluster.network.client_port(7)  # clients don't find it
    with old.start():
        wait_for("the old machine is refused", lambda: is_told(nodes[0], "says that it is node 2"), every=0.05)
        trial.wait_progress("beside a machine that has lost its index")

    trial.fault("node 0 is away while node 4 joins, and then hears only that one")
    nodes[0].stop()
    join(cluster, 4, by=3)
    wait_for("node 4 has joined", lambda: is_told(nodes[4], "node 0 "), every=0.05)
    for node in nodes[1:4]:
        node.stop()
    nodes[0].start()
    wait_for("node 0 has the list", lambda: (nodes[0].report() or {}).get("node_count") == len(nodes), every=0.05)
    for node in nodes[1:4]:
        node.start()
    wait_placed(cluster, 0, 1, 2, 3, 4)
    trial.healed()
    trial.finish()


def first_full_report(node: ClusterNode, others: set[int]) -> Report:
    """Returns the node's first status report since its netd has heard what the other nodes hold."""

    def full() -> Report | None:
        report = node.report()
        heard = {r["node"] for r in replicas_of(report) if r["state"] != "unknown"} if report else set()
        return report if others <= heard else None

    return wait_for(f"node {node.index} hears nodes {others}", full)


@scenario(quick=True, config={"cluster.replace_after_ms": SILENT_MS["quick"]}, writers=4)
def grow_silent(trial: Trial) -> None:
    """Others have taken the copies of a silent node; a new netd, a restarted node and a new one know that at once"""
    cluster, nodes = trial.cluster, trial.cluster.nodes
    add_fourth(trial)
    trial.fault("node 3 lost for good")
    nodes[3].kill()
    wait_placed(cluster, 0, 1, 2)

    def agrees(node: ClusterNode) -> None:
        report = first_full_report(node, {0, 1, 2} - {node.index})
        wanted = [replica["bucket"] for replica in replicas_of(report) if replica["node"] == nodes[3].index]
        trial.expect(not wanted, f"node {node.index} wants no copy on the silent node: {wanted}")

    nodes[0].wait_child_replaced("netd", nodes[0].kill_child("netd"))
    agrees(nodes[0])
    nodes[1].stop()
    agrees(nodes[1].start())
    agrees(join(cluster, 4))
    wait_placed(cluster, 0, 1, 2, 4)
    trial.healed()
    trial.finish(down=(3,))
