"""Steps of the random test of the manual's promises (machine.py) that split the store's buckets while it runs.

A step only begins the split, and records it in `store.split`, so the following steps go on beside the copy and the
switch. Store.finish_split waits for its end and judges it. A *sequel* is what happens right after the start.

The judgement is that all nodes have the new count of buckets (shards) and have deleted the old ones. A plan may end as
cancelled only if `may_cancel_splits` is set, by a cancel or a lost disk, and must do so after a successful cancel."""

import json
import subprocess

from support.node import Node

from . import members
from .broken import Fault
from .history import World
from .model import PARTITIONS
from .store import Split, Store

SEQUELS = ("nothing", "nothing", "nothing", "cancel", "lost disk", "wait")


def split(world: World, factor: int, sequel: str, node: Node) -> None:
    """Multiplies the buckets by `factor`, if the store allows that. `node` loses its disk in the sequel "lost disk".

    The step first waits until the status shows no problem, and before a lost disk also until each replica is in its
    place. A refused command is repeated, and fails the test if that lasts too long."""
    store = world.store
    store.finish_split()
    if (count := next_count(store, factor)) is None:
        return
    loses_disk = sequel == "lost disk" and store.is_cluster
    if loses_disk:
        members.settle(store)
    else:
        store.wait_whole()
    store.eventually(Fault.REFUSED, lambda: begin(world, count))
    if sequel == "cancel":
        cancel(world)
    elif sequel == "wait":
        store.finish_split()
    elif loses_disk:
        store.stop([node], kills=True)
        store.site.happened["lost disks beside a split"] += 1
        members.replace(world, node)
        members.settle(store)


def next_count(store: Store, factor: int) -> int | None:
    """Returns None if no split is possible: a bucket needs a partition, and a cluster of two nodes refuses one."""
    count = min(store.buckets * factor, PARTITIONS)
    return None if count == store.buckets or len(store.nodes) == 2 else count


def begin(world: World, count: int) -> str | None:
    """Runs the command, and ends it as soon as it shows the plan. Returns its refusal, or None.

    The split goes on without the command."""
    store = world.store
    words = [store.node.binary, "-d", store.node.dir, "cluster", "buckets", str(count), "--json"]
    with subprocess.Popen(words, env=store.node.environment(), stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                          text=True) as command:
        line = command.stdout.readline()
        command.terminate()
        refusal = command.stderr.read()
    store.note("sierradb", *words[3:], line, refusal)
    if not line:
        return refusal or "no output"
    store.split = Split(json.loads(line).get("number", 0), count)
    return None


def cancel(world: World) -> None:
    """The command may come too late, and then the switch happens."""
    store = world.store
    if store.split is not None:
        store.may_cancel_splits = True
        store.split.is_cancelled |= store.attempt("cluster", "buckets", "--cancel").returncode == 0
