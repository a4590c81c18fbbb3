"""Steps of the product's model test in which nodes join and leave, as docs/operate/cluster.md says.

Each step runs the operator's commands, which must succeed. The next steps go on while the replicas move, and their
checks show whether an event was lost. `settle` checks that the moves end, with each bucket fully replicated and no
replica on a removed node. `store.founders` are the nodes that the store began with, and `store.leaving` those that are
removed but still run. A seed is the address through which a node joins.

A bucket is a Raft group. `store.operate` repeats a command until it succeeds, and `store.eventually` fails the test
unless its function returns something false in time. `store.wait_whole` waits until no node reports a problem. `cluster
add` tells the next node's index and seed, and `cluster keep` undoes a removal."""

import contextlib
import json
import re
import shutil
import subprocess
from pathlib import Path
from typing import Any

from support.node import Node

from .broken import Fault
from .history import World
from .store import MACHINES, Store

# A cluster never scales in below so many nodes, and each bucket then has so many replicas.
REPLICAS = 3


def join(world: World) -> None:
    store = world.store
    if len(store.nodes) == MACHINES:
        return
    advice, = store.lines("cluster", "add")
    store.site.happened["joins" if store.is_cluster else "single nodes that became a cluster"] += 1
    # A node that is still joining has taken an index of which the cluster may not know yet.
    index = max(advice["index"], *(index_of(node) + 1 for node in store.nodes))
    store.add_node(index, advice["peers"]).start(wait=False)


def remove(world: World, node: Node) -> None:
    """Begins to remove a node. The operator interrupts the command, the move continues, and the node still serves
    clients."""
    store = world.store
    if node in store.leaving or not can_spare(world, node):
        return
    store.wait_whole()
    begin_removal(store, index_of(node))
    store.leaving.append(node)
    store.site.happened["removals"] += 1


def begin_removal(store: Store, index: int) -> None:
    words = [store.node.binary, "-d", store.node.dir, "cluster", "remove", str(index)]
    store.note(*words[3:])
    with subprocess.Popen(words, env=store.node.environment(), stdout=store.journal, stderr=store.journal) as command:
        try:
            store.eventually(Fault.REFUSED, lambda: not is_removed(store.node, index) and words)
        finally:
            command.terminate()


def keep(world: World) -> None:
    store = world.store
    if store.leaving:
        store.wait_whole()
        index = index_of(store.leaving.pop())
        store.eventually(Fault.NEVER_MOVED, lambda: not is_removed(store.node, index) and "the removal is unknown")
        store.operate("cluster", "keep", index)
        store.site.happened["undone removals"] += 1


def retire(world: World) -> None:
    """Switches off the machine of a removed node, once `cluster remove` has returned."""
    store = world.store
    if store.leaving:
        store.wait_whole()
        store.operate("cluster", "remove", index_of(store.leaving[0]))
        store.stop(store.leaving[:1], kills=False)
        store.drop_node(store.leaving[0])
        store.site.happened["retired nodes"] += 1


def abandon(world: World, node: Node) -> None:
    """Loses a machine for good, and removes its node without a replacement."""
    store = world.store
    if not can_spare(world, node):
        return
    settle(store)
    store.stop([node], kills=True)
    store.drop_node(node)
    store.operate("cluster", "remove", index_of(node))
    store.site.happened["abandoned nodes"] += 1


def rebalance(world: World) -> None:
    """Runs `cluster rebalance`, which moves replicas only in a store without an even membership list."""
    world.store.operate("cluster", "rebalance")
    world.store.site.happened["rebalances"] += 1


def replace(world: World, node: Node) -> None:
    """Replaces a stopped node whose disk is lost."""
    store = world.store
    store.may_cancel_splits = True
    if node in store.leaving:
        store.drop_node(node)
        join(world)
        store.operate("cluster", "remove", index_of(node))
    elif is_original(store, node):
        shutil.rmtree(node.dir)
        node.start(wait=False)
    else:
        rejoin(store, node)


def is_original(store: Store, node: Node) -> bool:
    """Tells whether the node was bootstrapped with others and has never joined, so that its old settings suffice."""
    entries = (entry for other in store.nodes if other is not node for entry in entries_of(other))
    return (node in store.founders and len(store.founders) > 1
            and not any(entry["index"] == index_of(node) and entry["directory"] for entry in entries))


def rejoin(store: Store, node: Node) -> None:
    """Takes the manual's step for any lost machine: it starts empty, with its old index and a running node as its only
    peer, and may not bootstrap. A founder gets its old settings back afterwards, because a restore needs them."""
    shutil.rmtree(node.dir, ignore_errors=True)
    other = next(other for other in store.nodes if other is not node)
    store.eventually(Fault.REFUSED, lambda: not is_missed(store, other, index_of(node)) and "it still counts as alive")
    seed = {"network.peers": other.config["network.cluster_address"]}
    if node not in store.founders:  # Its seed may have been retired.
        node.config |= seed
    store.start_with(node, seed | {"cluster.bootstrap": False})
    store.eventually(Fault.REFUSED, lambda: not entries_of(node) and node.log_tail(3))


def restore_without_joiners(store: Store, *words: object) -> None:
    """Runs `archive restore` although the nodes that had joined the lost store are gone. The operator says so if the
    command asks, and then replaces or removes them."""
    lost: list[str] = []

    def refusal() -> str | None:
        done = store.attempt("archive", "restore", *words, *lost)
        if advice := re.search(r"add (--lost) ([\d,]+)", done.stderr):
            lost[:] = advice.groups()
        return done.stderr or "no output" if done.returncode != 0 else None

    store.eventually(Fault.REFUSED, refusal)
    store.site.happened["restores with lost members"] += bool(lost)
    gone = [entry["index"] for entry in entries_of(store.node) if entry["index"] >= len(store.founders)]
    while gone and len(store.nodes) < REPLICAS:  # A removal would wait for a node that can take the replicas.
        store.add_node(gone.pop(0), store.founders[0].config["network.cluster_address"]).start(wait=False)
    for index in gone[1:]:  # A removal waits while another member that should hold replicas is unreachable.
        store.operate("cluster", "status", "--json")
        begin_removal(store, index)
    for index in gone:
        store.operate("cluster", "remove", index)


def can_spare(world: World, node: Node) -> bool:
    """Lets nodes join until enough would stay without this one. Returns False if the machines don't suffice for
    that."""
    store = world.store
    while len({*store.nodes} - {*store.leaving, node}) < REPLICAS:
        if len(store.nodes) == MACHINES:
            return False
        join(world)
    return True


def settle(store: Store) -> None:
    """Waits until all nodes know each other, and each replica is where it belongs."""
    store.finish_split()
    store.wait_whole()
    leaving = set(map(index_of, store.leaving))

    def lacking() -> object:
        for node in store.nodes:
            done = store.attempt("cluster", "status", "--wait", "--timeout", 0, "--json", node=node)
            if done.returncode != 0:
                return done.stdout + done.stderr
            for bucket in json.loads(done.stdout)["buckets"]:
                holders = {replica["node"] for replica in bucket["replicas"]}
                if len(holders) != min(len(store.nodes), REPLICAS) or holders & leaving:
                    return f"on {node.listen}: {bucket}"
        return None

    store.eventually(Fault.NEVER_MOVED, lacking)


def index_of(node: Node) -> int:
    return int(node.config.get("node.index", 0))


def entries_of(node: Node) -> list[dict[str, Any]]:
    """Returns the node's membership list, which is empty if it has none yet."""
    with contextlib.suppress(FileNotFoundError):
        return json.loads(Path(node.dir, "meta.json").read_text(encoding="utf-8")).get("nodes", [])
    return []


def is_missed(store: Store, witness: Node, index: int) -> bool:
    report = json.loads(store.attempt("cluster", "status", "--json", node=witness).stdout or "{}")
    return "nodes" in report and not any(each["node"] == index and each["alive"] for each in report["nodes"])


def is_removed(witness: Node, index: int) -> bool:
    return any(entry["index"] == index and entry["removed"] for entry in entries_of(witness))
