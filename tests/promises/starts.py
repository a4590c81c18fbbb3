"""Steps of the product's model test in which nodes start without their data, as after the loss of a machine, or when a
volume isn't mounted.

Such a node finds one of DIRECTORIES: an empty one, that of the unused node which the package starts when it is
installed, or that of a foreign single node with an event. These have the store's numbers of buckets and partitions, but
"default" is an unused one with the default numbers. The node's peers are running members, or silent, or without data
too. `watch` then tries at each such node to append version 0 of a stream that has events. No node may acknowledge that,
or say that the stream is empty. None may exit either, unless the manual says so.

An empty node that reaches no member can't know that a store exists. That is the one open case, so each step *guards*
the store: by its archive if it has one, or else by `cluster.bootstrap: false`. `store.founders` are the nodes that the
store began with."""

import contextlib
import copy
import shutil
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from support.archive import wait_archived
from support.loopback import Member
from support.node import Node
from support.resp import Closed, Error

from . import members, writers
from .broken import Fault, expect
from .history import World
from .model import PARTITIONS, Stream
from .store import Store

DIRECTORIES = ("empty", "unused", "default", "foreign")
PEERS = ("members", "stopped", "frozen")
# A bucket that hears of no log begins one after a second.
WATCH_S = 1.5


def lose_machine(world: World, node: Node, directory: str, peers: str, forbids: bool, names_peer: bool) -> None:
    """Replaces a machine of a cluster. Its replacement first starts with the old settings, to which `names_peer` adds
    a member's address if they have none. A founder of a cluster is then rebuilt by itself. For any other node, the
    operator takes the manual's step."""
    store = world.store
    if len(store.nodes) < members.REPLICAS:  # Two nodes are not fault tolerant.
        return
    stream, others = prepare(world), [other for other in store.nodes if other is not node]
    store.may_cancel_splits = True
    store.stop([node], kills=True)
    shutil.rmtree(node.dir)
    is_single, is_original = [node] == store.founders, members.is_original(store, node)
    settings = guard(store, forbids)
    if is_single and names_peer:
        settings["network.peers"] = others[0].config["network.cluster_address"]
    may_exit = "network.peers" in settings and "cluster.bootstrap" not in settings
    # A single node serves whichever store it finds.
    directory = "unused" if is_single and directory == "foreign" else directory
    fill_directory(store, node, directory)
    with silent(store, others, peers):
        store.start_with(node, settings)
        watch(store, [node], stream, may_exit or directory == "foreign")
    store.site.happened[f"lost machines with {directory} directories"] += 1
    store.site.happened["lost first nodes of a grown store"] += is_single
    if directory == "foreign":
        check_foreign(store, node)
    if directory == "foreign" or not is_original:
        store.stop([node], kills=True)
        if node in store.leaving:  # A join would undo its removal.
            members.replace(world, node)
        else:
            members.rejoin(store, node)
    members.settle(store)


def unmount(world: World, only_founders: bool, directory: str, forbids: bool) -> None:
    """Starts all nodes without their volumes, or only the founders, and then mounts these again."""
    store, stream = world.store, prepare(world)
    nodes = [node for node in store.nodes if node in store.founders or not only_founders]
    store.stop(nodes, kills=True)
    for node in nodes:
        Path(node.dir).rename(f"{node.dir}.volume")
        fill_directory(store, node, directory)
    for node in nodes:
        store.start_with(node, guard(store, forbids))
    watch(store, nodes, stream)
    store.stop(nodes, kills=True)
    for node in nodes:
        shutil.rmtree(node.dir)
        Path(f"{node.dir}.volume").rename(node.dir)
    store.site.happened[f"starts without volumes, with {directory} directories"] += 1
    store.start()
    store.wait_whole()


def prepare(world: World) -> Stream:
    """Brings the store to rest. Returns a stream with an event that is in the archive, too."""
    store = world.store
    store.ambush = None
    stream = writers.mark(world, 0).stream
    members.settle(store)
    if store.archive:
        wait_archived(store.node)
    return stream


def guard(store: Store, forbids: bool) -> dict[str, object]:
    return {"cluster.bootstrap": False} if forbids or not store.archive else {}


def fill_directory(store: Store, node: Node, kind: str) -> None:
    """Leaves one of DIRECTORIES in the place of the stopped node's missing one."""
    store.note("the directory is", kind, node.listen)
    if kind == "empty":
        return
    with running_single(store, node, kind) as single, single.client() as client:
        if kind == "foreign":
            client.ok("XADD", "foreign", "*", "value", 1)


def check_foreign(store: Store, node: Node) -> None:
    """The node must exit, and leave the other store as it was."""
    store.eventually(Fault.SECOND_STORE, lambda: node.process.poll() != 1 and "it runs on a foreign directory")
    node.process = None
    with running_single(store, node, "foreign") as single, single.client() as client:
        expect(client.cmd("XLEN", "foreign") == 1, Fault.NOT_STORED, "the foreign store has lost its event")


@contextlib.contextmanager
def running_single(store: Store, node: Node, kind: str) -> Iterator[Node]:
    """Runs a single node on this node's machine, without any setting that points to the store."""
    single = copy.copy(node)
    single.args = []
    single.config = {key: store.config[key] for key in ("bucket.count", "partition.count") if kind != "default"}
    with single.start(wait=False):
        store.eventually(Fault.REFUSED, lambda: [
            reply for partition in range(PARTITIONS)
            if isinstance(reply := ask(single, "EPSEQ", partition), Exception | Error)])
        yield single
        single.stop()


@contextlib.contextmanager
def silent(store: Store, nodes: Sequence[Node], how: str) -> Iterator[None]:
    """Lets the nodes be one of PEERS. Stopped ones refuse connections, and frozen ones accept them and say nothing."""
    store.note("the peers are", how)
    with contextlib.ExitStack() as stack:
        if how == "stopped":
            store.stop(nodes, kills=True)
        for node in nodes if how == "frozen" else []:
            stack.enter_context(Member.frozen(node))
        yield
    for node in nodes if how == "stopped" else []:
        node.start(wait=False)


def watch(store: Store, nodes: Sequence[Node], stream: Stream, may_exit: bool = False) -> None:
    """Waits until the nodes answer `status`, and then tries for a while to get version 0 of the stream again. With
    `may_exit`, a node may refuse to start."""

    def runs(node: Node) -> bool:
        code = node.process.poll()
        expect(code is None or may_exit and code == 1, Fault.CRASHED, f"exit code {code}: {node.log_tail(3)}")
        return code is None

    store.eventually(Fault.REFUSED, lambda: [
        node.listen for node in nodes if runs(node) and not store.attempt("status", "--json", node=node).stdout])
    until_s, is_last = time.monotonic() + WATCH_S, False
    while not is_last and (running := list(filter(runs, nodes))):
        is_last = time.monotonic() >= until_s
        for node in running:
            append, length = ask(node, "XADD", stream.ref, "0-1", "value", "again"), ask(node, "XLEN", stream.ref)
            store.note("version 0 again", node.listen, append, length)
            expect(isinstance(append, Exception | Error), Fault.SECOND_STORE, f"{node.listen} acknowledges {append}")
            expect(length != 0, Fault.SECOND_STORE, f"{node.listen} says that {stream.ref} is empty")
        time.sleep(0.1)


def ask(node: Node, *command: object) -> object:
    """Returns the reply, or the exception if none comes soon. A request may wait long for a bucket without a quorum."""
    try:
        with node.client(timeout=0.5) as client:
            return client.cmd(*command)
    except (OSError, Closed) as error:
        return error
