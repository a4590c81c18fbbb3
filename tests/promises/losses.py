"""Steps of the product's model test that take files away from a node, which must then recover without an operator.

`harm_derived` removes, truncates or corrupts files that a bucket can rebuild from its log, or puts back an outdated
edition from the "attic", a folder in which `remember` keeps copies. `lose_replica` takes a part of the log itself,
which the other nodes must repair. The other steps' reads show whether anything was lost by that. `check_merged` checks
that the background merges of sealed segments into runs, which are files sorted by stream, still catch up.

A bucket is a Raft group. Its log is a series of segments, each a directory with the file data.evts and its indexes, and
a full one is sealed. meta.json is the node's identity. `members.settle` waits until each bucket is fully replicated,
and `store.eventually` fails the test unless its function returns something false in time."""

import contextlib
import filecmp
import json
import os
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path

from support.node import Node

from . import members
from .broken import Fault
from .history import World

# The files of a bucket that are derived from its log.
DERIVED = ("runs/*.run", "runs/*.table", "summaries/*", "newest", "erased", "0*/groups", "0*/holds", "0*/index.eidx",
           "0*/stream.sidx", "0*/partition.pidx", "0*/tag.tidx", "0*/name.nidx")
HARMS = ("stale", "removed", "cut short", "corrupt")
# What else a node can lose: a segment's data.evts, its second half or its directory, a bucket, or meta.json.
PARTS = ("log", "half", "segment", "bucket", "meta")
LOGS = "buckets/*/segments/0*/data.evts"
# A few sealed segments may stay outside the runs, since a merge waits until it has several.
UNCOVERED_SEGMENTS_MAX = 3
FOOTER_MAGIC = b"SRDBFOOT"  # of a sealed segment


def derived(top: Path, kinds: Sequence[str]) -> Iterator[Path]:
    """Yields the paths of the derived files of these kinds, relative to the data directory `top`."""
    paths = {path for kind in kinds for path in top.glob(f"buckets/*/segments/{kind}")}
    return (path.relative_to(top) for path in sorted(paths))


def attic_of(world: World, node: Node) -> Path:
    return world.store.folder / "attic" / Path(node.dir).name


def remember(world: World) -> None:
    """Keeps the first edition that it sees of each derived file, as a careless copy of the directory would."""
    for node in world.store.nodes:
        with contextlib.suppress(FileNotFoundError):  # the node is at work
            for name in derived(Path(node.dir), DERIVED):
                if not (kept := attic_of(world, node) / name).exists():
                    kept.parent.mkdir(parents=True, exist_ok=True)
                    shutil.copy(node.dir / name, kept)


def forget(world: World) -> None:
    world.harmed.clear()
    shutil.rmtree(world.store.folder / "attic", ignore_errors=True)


def is_between_segments(segments: Path) -> bool:
    """Tells whether a kill has come after the last segment was sealed, and before the next one began. Only `newest`
    then proves that none is lost (docs/reference/rescue.md), so that file isn't derived."""
    logs = sorted(segments.glob("0*/data.evts"))
    return bool(logs) and FOOTER_MAGIC in logs[-1].read_bytes()


def harm_derived(world: World, node: Node, kinds: Sequence[str], harm: str, every: int) -> None:
    """Kills the node, harms one in `every` of its derived files, and starts it again. The log stays intact."""
    store, attic = world.store, attic_of(world, node)
    if (harm == "stale" or world.harmed) and store.most_buckets != store.config["bucket.count"]:
        # After a split, a bucket can't tell its parent's `newest` from its own, and takes a higher number there for a
        # lost segment. Without `newest`, it does the same for its parent's index files.
        kinds = [kind for kind in kinds if kind != "newest"]
    store.stop([node], kills=True)
    for name in list(derived(attic if harm == "stale" else Path(node.dir), kinds))[::every]:
        path = node.dir / name
        if not path.parent.exists() or harm == "stale" and path.exists() and filecmp.cmp(attic / name, path, False):
            continue
        if path.name == "newest" and is_between_segments(path.parent):
            continue
        store.note(harm, str(path))
        store.site.happened[f"derived files that were {harm}"] += 1
        if harm == "stale":
            shutil.copy(attic / name, path)
        elif harm == "removed":
            path.unlink()
        elif content := bytearray(path.read_bytes()):
            content[len(content) // 2] ^= 1
            path.write_bytes(content[:len(content) // 2] if harm == "cut short" else content)
        if harm != "removed":
            world.harmed[path] = path.stat().st_ino
    node.start(wait=False)


def remove_unnoticed(world: World) -> None:
    """Removes the harmed files that the node hasn't replaced. A node finds a bad derived file only when it reads it,
    but `verify` rightly reports them all.

    Compaction changes a run in place, so the inode tells whether a file has been replaced. A stale run may keep trimmed
    events without tags, which have no deadline. Erased content has been sought before."""
    for path, inode in world.harmed.items():
        if path.exists() and path.stat().st_ino == inode:
            path.unlink()


def lose_replica(world: World, node: Node, what: str, number: int) -> None:
    """Takes one of PARTS from a node of a cluster, and waits until the other replicas have repaired it. The manual
    treats a node without its meta.json as lost."""
    store = world.store
    if len(store.nodes) < members.REPLICAS:  # Two nodes are not fault tolerant.
        return
    members.settle(store)
    store.stop([node], kills=True)
    if what == "meta":
        store.site.happened["lost disks"] += 1
        members.replace(world, node)
    else:
        if any(Path(node.dir).glob(LOGS)):
            lose(world, pick_log(Path(node.dir), number), what)
        node.start(wait=False)
    store.wait_whole()


def pick_log(top: Path, number: int) -> Path:
    logs = sorted(top.glob(LOGS))
    return logs[number % len(logs)]


def lose(world: World, log: Path, what: str) -> None:
    meta = log.parents[4] / "meta.json"
    path = {"log": log, "half": log, "segment": log.parent, "bucket": log.parents[2], "meta": meta}[what]
    world.store.note("lost", what, str(path))
    world.store.site.happened["lost logs"] += 1
    if what == "half":
        os.truncate(path, path.stat().st_size // 2)
    elif path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink()


def check_merged(world: World) -> None:
    """Checks that sorted runs come to cover the log, whatever has failed before."""
    store = world.store

    def lagging() -> object:
        for node in store.nodes:
            for process in json.loads(store.operate("status", "--json", node=node))["processes"]:
                if (count := process.get("stats", {}).get("uncovered_segments", 0)) > UNCOVERED_SEGMENTS_MAX:
                    store.let_pass(0.25)
                    return f"{count} segments of {process['name']} on {node.listen}"
        return None

    store.eventually(Fault.NEVER_MERGED, lagging)
