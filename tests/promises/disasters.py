"""Steps of the product's model test that save the store, lose all disks, and restore it, as docs/operate says.

`save` notes a moment to go back to: a deep copy of the model, together with backups, a copy of the archive, or just a
position in the global order. `restore` brings the store back to that moment, and makes the saved model the current one,
so the later steps check that exactly its events are there. A restore also brings back content that was erased after
that moment. The operator therefore repeats the erasures that `sierradb deletions` listed before the disaster, and
`repeat` checks that this erases all of it again.

A bucket is a shard with its own log. The archive is the continuous backup, in which each restore begins a new
generation. An event is promised if readers must still get it. `observe_all` brings the model up to date with the store,
and `expect(condition, fault, text)` fails the test unless the condition holds."""

import contextlib
import copy
import itertools
import json
import os
import shlex
import shutil
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from support.archive import wait_archived

from . import deleters, members, starts, writers
from .broken import Fault, expect
from .history import World, observe_all
from .model import PARTITIONS, Model, Trim

KINDS = ("backup", "archive", "position")
# A restore takes time. Positions can be up to a second ahead of the clock.
DISASTER_S = 2


@dataclass
class Saved:
    """A moment to go back to. `sources` are backups or a copy of the archive. If there are none, the restore takes a
    later backup with `--until` the position."""

    model: Model
    position: int
    sources: list[Path]
    generation: str | None = None  # in the archive
    buckets: int = 0  # of the sources


def save(world: World, kind: str) -> Saved:
    """Saves the store in one of the KINDS. What groups do has no position, so marker events in each bucket say what is
    before the moment, and what is after."""
    store = world.store
    store.wait_whole()
    mark_buckets(world)
    note_placeholders(world)
    observe_all(world)
    model, position = copy.deepcopy(world.model), int(store.ask("EPOSITION"))
    if kind == "position":
        mark_buckets(world)
        return Saved(model, position, [])
    if kind == "backup" or store.archive is None:
        saved = Saved(model, position, back_up(world))
    else:
        wait_archived(store.node)
        generation, = (each["generation"] for each in store.lines("archive", "list") if each["own"])
        saved = Saved(model, position, [copy_archive(store.archive, store.folder / "saved")], generation)
    saved.buckets = store.buckets
    observe_all(world)
    allow_compaction(model, world.model)
    return saved


def note_placeholders(world: World) -> None:
    """Notes the events that already read as `$erased`. Erasing those again leaves no record to repeat, and needs
    none."""
    for event in world.model.events():
        if event.may_be_erased and event.is_there:
            page = world.store.ask("ESCAN", event.stream.ref, event.version, event.version, "FIELDS", 1, "event_name")
            event.is_placeholder |= page["events"] == [[b"$erased"]]


def allow_compaction(cut: Model, copied: Model) -> None:
    """Events that were removed between a cut and the copying of its files may have lost their content."""
    later = {event.position: event for event in copied.events()}
    for event in cut.events():
        event.may_be_erased |= not later[event.position].is_promised


def mark_buckets(world: World) -> None:
    for bucket in range(world.store.most_buckets):
        writers.mark(world, bucket)


def back_up(world: World) -> list[Path]:
    """Backs up every bucket. One node is enough if it holds them all."""
    store, folder = world.store, world.store.folder / "saved"
    shutil.rmtree(folder, ignore_errors=True)
    members.settle(store)
    nodes = store.nodes if len(store.nodes) > members.REPLICAS else [store.node]
    return [Path(json.loads(store.operate("backup", folder, "--rate", 0, "--json", node=node))["path"])
            for node in nodes]


def copy_archive(archive: Path, to: Path) -> Path:
    """Copies the archive as it is at one moment. Objects never change, but they come and go."""

    def names(folder: Path) -> list[Path]:
        return sorted(Path(at, name).relative_to(folder) for at, _, files in os.walk(folder) for name in files)

    while True:
        shutil.rmtree(to, ignore_errors=True)
        before = names(archive)
        with contextlib.suppress(OSError):
            shutil.copytree(archive, to)
            if before == names(to) == names(archive):
                return to


def restore(world: World, saved: Saved, more_buckets: bool, while_running: bool, kills: Sequence[int],
            is_unused: bool, omits_count: bool) -> None:
    """Loses all disks, and restores. With `while_running`, or in a cluster, `archive restore` does that on running,
    empty nodes. Each of `kills` is a start that is killed after so many changes to a disk. With `is_unused`, the
    package has started a node on each new machine, if the old settings let that one be cleared. With `omits_count`,
    the nodes have no bucket.count from now on."""
    store, lost = world.store, world.model
    store.ambush = None
    store.finish_split()
    store.wait_whole()
    sources, options = saved.sources or back_up(world), ["--until", saved.position] * (not saved.sources)
    observe_all(world)
    erasures = listed_erasures(world)
    store.stop(store.nodes, kills=True)
    store.let_pass(DISASTER_S)
    store.drop_all()
    if store.archive:
        shutil.rmtree(store.archive, ignore_errors=True)
    store.buckets = saved.buckets or store.buckets
    if more_buckets and store.buckets < PARTITIONS // 2:
        store.buckets *= 2
        options += ["--buckets", store.buckets]
    for config in store.config, *(node.config for node in store.nodes):
        config["bucket.count"] = store.buckets
    for node in store.nodes if omits_count else []:
        del node.config["bucket.count"]
    if saved.generation:
        sources = [sources[0].rename(store.archive) / saved.generation]
    if while_running or store.is_cluster:
        for node in store.nodes if is_unused and (store.archive or store.is_cluster) else []:
            starts.fill_directory(store, node, "unused")
            store.site.happened["unused nodes before a restore"] += 1
        store.start(kills)
        if saved.generation:
            starts.watch(store, store.nodes, saved.model.stream(writers.marker_of(0)))
        members.restore_without_joiners(store, *([saved.generation] if saved.generation else sources), *options)
        if not saved.generation:
            store.wait_whole()  # until then, the other nodes serve an empty store
    else:
        store.operate("restore", *sources, *options)
        store.start(kills)
    store.site.happened["restores"] += 1
    world.model = saved.model
    go_back(world, lost, to_position=not saved.sources)
    repeat(world, erasures, lost)


def go_back(world: World, lost: Model, to_position: bool) -> None:
    """Does what the manual tells applications after a restore. A reader that has got lost events starts over, unless
    its checkpoint is a position and the clocks were always right."""
    if to_position:
        allow_compaction(world.model, lost)
    kept = {event.position for log in world.model.logs for event in log}
    for name, reader in list(world.readers.items()):
        reader.unsubscribe()
        if reader.positions - kept and (world.store.clock_was_wrong or not reader.of.is_ordered):
            del world.readers[name]


def listed_erasures(world: World) -> list[tuple[str, str]]:
    """Returns the time and the command of each erasure that `sierradb deletions` lists."""
    header, *rows = world.store.operate("deletions").splitlines() or [""]
    if "COMMAND" not in header:
        return []
    on_disk, command = header.index("ON DISK"), header.index("COMMAND")
    return [(row[:header.index("USER")], row[command:]) for row in rows if row[on_disk] != "-"]


def commands_of(line: str) -> list[list[str]]:
    lexer = shlex.shlex(line, posix=True, punctuation_chars=";")
    lexer.whitespace_split, lexer.commenters = True, ""
    return [list(words) for is_end, words in itertools.groupby(lexer, lambda word: word == ";") if not is_end]


def repeat(world: World, erasures: list[tuple[str, str]], lost: Model) -> None:
    """Repeats the erasures that the restore has lost, and checks that all that was erased in the `lost` model is
    gone."""
    missing = Counter(erasures) - Counter(listed_erasures(world))
    for _, line in missing:
        for words in commands_of(line):
            perform(world, *words)
    erased = {event.position for event in lost.events() if event.is_erased}
    left = [event for event in world.model.events()
            if event.position in erased and not event.is_erased and not event.is_placeholder]
    expect(not left, Fault.ERASURE_NOT_REPEATED, f"{left[:3]}, after {[line[:80] for _, line in missing]}")


def perform(world: World, command: str, ref: str, *words: str) -> None:
    """Sends a command that `sierradb deletions` has listed, through the step that also updates the model."""
    versions = [int(word.removesuffix("-1")) for word in words if word.endswith("-1")]
    if command == "XTRIM":
        deleters.trim(world, ref, Trim(min_id=int(words[1])))
    elif (command, *words) == ("XCFGSET", "PERSIST"):
        deleters.retain(world, ref, None)
    elif command == "XDEL":
        deleters.erase(world, ref, versions)
    elif command == "XDELEX":
        deleters.erase_below(world, ref, int(words[2]))
    else:
        expect(command == "DEL", Fault.ERASURE_NOT_REPEATED, f"the manual doesn't explain {command}")
        deleters.delete(world, command, [ref])
