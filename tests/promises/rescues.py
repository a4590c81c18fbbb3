"""A step of the product's model test in which a single node loses a part of its log, and is rescued as
docs/operate/backup.md says: by an offline backup, and a restore with --accept-loss.

That happens to a copy of the node's directory, so the example goes on with all its events. An event counts as lost if
its id occurs in the files that are taken away. Afterwards the other events must be found by their ids, appends must
work without reusing a surviving version, and `verify` must pass. If only a sealed segment's log is lost and its indexes
are intact, those reads and appends to new streams must work even before the rescue.

A bucket is a shard, whose log is a series of segments, and a full segment is sealed. `what` is the part that is lost: a
segment's file ("log"), its second "half", its directory ("segment"), a whole "bucket", or the node's meta.json
("meta"). An event is promised if it isn't trimmed or erased, and a copy is what a delayed event appends when it is due.
`expect(condition, fault, text)` fails the test unless the condition holds."""

import shutil
import uuid
from pathlib import Path

from support import ids
from support.node import Node
from support.resp import Client, Error

from . import losses, people
from .broken import Fault, expect
from .history import World, catch_up, judge_content, observe_all
from .model import PARTITIONS, Event

INDEXES = ("index.eidx", "stream.sidx", "partition.pidx", "name.nidx")


def rehearse(world: World, what: str, number: int) -> None:
    store, folder = world.store, world.store.folder / "rehearsal"
    store.finish_split()
    for partition in range(PARTITIONS):
        catch_up(world, partition)
    store.stop(store.nodes, kills=True)
    shutil.copytree(store.node.dir, folder / "damaged", ignore=shutil.ignore_patterns("run"))
    store.start()
    observe_all(world)
    log = losses.pick_log(folder / "damaged", number)
    is_sealed = any(other > log for other in log.parents[1].glob("0*/data.evts"))
    content = b"".join(path.read_bytes() for path in log.parents[1].glob("0*/data.evts")
                       if what == "bucket" or path == log and what != "meta")
    lost = {event for each in world.model.logs for event in each if uuid.UUID(event.id.decode()).bytes in content}
    original = Path(store.node.dir, log.parent.relative_to(folder / "damaged"))
    has_indexes = all((log.parent / name).exists() and original / name not in world.harmed for name in INDEXES)
    losses.lose(world, log, what)
    if what == "log" and is_sealed and has_indexes:
        check(world, folder / "damaged", lost, "without a rescue", appends=False)
    if any(folder.glob("damaged/buckets/*/segments/0*/data.evts")):  # or nothing is left to rescue
        rescue(world, folder, ["--accept-loss", int(log.parents[2].name)] * (what != "meta"), lost)
    shutil.rmtree(folder)


def rescue(world: World, folder: Path, options: list[object], lost: set[Event]) -> None:
    store, rescued = world.store, node_on(world, folder / "rescued")
    store.attempt("backup", folder / "backups", "--offline", "--rate", 0, node=node_on(world, folder / "damaged"))
    done = store.attempt("restore", *(folder / "backups").glob("2*"), *options, node=rescued)
    expect(done.returncode == 0, Fault.NOT_RESCUED, done.stdout + done.stderr)
    check(world, folder / "rescued", lost, "after the rescue", appends=True)
    done = store.attempt("verify", node=rescued)
    expect(done.returncode == 0, Fault.NOT_RESCUED, done.stdout + done.stderr)


def node_on(world: World, directory: Path) -> Node:
    config = {key: value for key, value in world.store.config.items() if key != "archive.url"}
    config["bucket.count"] = world.store.buckets
    return Node(directory, world.store.site.port + 3, config, world.store.node.build, wait=None,
                log_path=str(world.store.folder / f"{directory.name}.log"))


def check(world: World, directory: Path, lost: set[Event], when: str, appends: bool) -> None:
    """Starts a node on the directory, and checks that all intact events can be read, and that appends work."""
    with node_on(world, directory).start() as node, node.client() as client:
        for event in intact(world, lost):
            check_event(client, event, when)
        if appends:
            people.check_rescued(world, node, intact(world, lost), lost)
        for partition in range(PARTITIONS):
            stream = ids.stream_in_partition(f"new-{next(world.marks)}", partition, PARTITIONS)
            reply = client.cmd("XADD", stream, "IDMP", "app", stream, "*", "event_name", "Noted")
            expect(reply == b"0-1", Fault.NOT_RESCUED, f"{when}, a new stream gets {reply!r}")
        for stream in world.model.streams.values() if appends else []:
            reply = client.cmd("XADD", stream.ref, "IDMP", "app", next(world.marks), "*", "event_name", "Noted")
            kept = [event.version for event in stream.events if event not in lost and not event.is_copy]
            expect(not isinstance(reply, Error) and int(reply.partition(b"-")[0]) > max(kept, default=-1),
                   Fault.NOT_RESCUED, f"{when}, an append to {stream.ref} gets {reply!r}")


def intact(world: World, lost: set[Event]) -> list[Event]:
    """Returns the events that must be readable. If a deletion record is lost, an earlier retention may be in force
    again."""
    unsure = {event.stream.partition for event in lost if event.draft is None}
    return [event for event in world.model.events() if event.is_promised and event not in lost and not event.is_copy
            and not event.stream.retentions() and event.stream.partition not in unsure]


def check_event(client: Client, event: Event, when: str) -> None:
    """Checks that the event is found by its id, and so a repeat of its append stores nothing."""
    got = client.cmd("EGET", event.id)
    is_found = got is not None and not isinstance(got, Error)
    expect(is_found and (got["stream_version"], got["partition_sequence"]) == (event.version, event.sequence),
           Fault.NOT_RESCUED, f"{when}, EGET of {event} gives {got!r:.200}")
    judge_content(event, got["event_name"], got["payload"], f"EGET {when}")
    reply = client.cmd("EAPPEND", event.stream.name, "Other", "PARTITION_KEY", event.stream.key, "EVENT_ID", event.id)
    is_known = reply.code == "EXISTS" if isinstance(reply, Error) else reply["stream_version"] == event.version
    expect(is_known, Fault.NOT_RESCUED, f"{when}, an append with the id of {event} gets {reply!r:.200}")
