"""Steps of the product's model test that copy the store into a second one, whose numbers of partitions and buckets may
differ, by piping `sierradb tail` into `sierradb append` (docs/reference/command-line.md).

After each run, the copy must have each of the source's events with the same id, version and content, no stream may be
longer than the source's, and each command must count as a repeat. Erasures that are repeated in the copy must take the
same events there. Personal values must read as in the source, once their keys' erasures are repeated.

A command is an application's id in an ECOMMIT, which the store recognises when it comes again. An erased event has the
type `$erased`, and an event is promised if readers must still get its content. A position is an event's number in the
order of all events. `expect(condition, fault, text)` fails the test unless the condition holds."""

import shutil
import subprocess
from dataclasses import dataclass, field

from support.node import Node
from support.resp import Client, Error
from support.timing import DEADLINE_S

from . import disasters, people
from .broken import Fault, expect
from .history import World, observe_all
from .model import Event
from .store import Command

RUNS = ("from start", "after the last")
ERASURES = ("none", "listed", "own")


@dataclass
class Copy:
    """The second store, and what is expected of it.

    `position` is the source's position before the last run. `erased` are the events that the copy's own erasures must
    have taken."""

    node: Node
    position: int = 0
    erased: set[Event] = field(default_factory=set)

    def remove(self) -> None:
        self.node.kill()
        shutil.rmtree(self.node.dir)


def begin(world: World, partitions: int, buckets: int) -> Copy:
    config = {"partition.count": partitions, "bucket.count": buckets, "segment.size_bytes": "4MiB",
              "deletion.streams": "*"}
    return Copy(Node(world.store.folder / "copy", world.store.site.port + 4, config))


def update(world: World, copy: Copy, run: str, erasures: str) -> None:
    store = world.store
    store.wait_whole()
    wanted, position = list(world.model.events()), int(store.ask("EPOSITION"))
    start = ["--from", "start"] if run == "from start" else ["--after", copy.position]
    lines = store.operate("tail", "--all", *start, "--no-follow", "--json")
    done = subprocess.run([copy.node.binary, "-d", copy.node.dir, "append"], input=lines, capture_output=True,
                          text=True, env=copy.node.environment(), timeout=DEADLINE_S, check=False)
    store.note("append in the copy", copy.node.config, done.returncode, done.stdout, done.stderr)
    expect(done.returncode == 0, Fault.NOT_COPIED, done.stdout + done.stderr)
    store.site.happened["later runs of a copy" if copy.position else "copies"] += 1
    copy.position = position
    observe_all(world)
    with copy.node.client() as client:
        if erasures != "none":
            (repeat_listed if erasures == "listed" else repeat_own)(world, copy, client)
        check_events(world, copy, client, wanted)
        check_commands(world, client)
    people.check_copy(world, copy.node, copy.erased)


def erase(world: World, client: Client, command: Command) -> None:
    reply = client.cmd(*command)
    world.store.note("in the copy", *command, "->", reply)
    world.store.site.happened["erasures in a copy"] += 1
    expect(not isinstance(reply, Error), Fault.ERASURE_NOT_REPEATED, f"in a copy, {command} gets {reply!r}")


def repeat_listed(world: World, copy: Copy, client: Client) -> None:
    """The operator repeats what `sierradb deletions` prints."""
    for _, line in disasters.listed_erasures(world):
        for command in disasters.commands_of(line):
            erase(world, client, command)
    copy.erased.update(event for event in world.model.events() if event.is_erased)


def repeat_own(world: World, copy: Copy, client: Client) -> None:
    """The application sends each of its EERASE again."""
    for command, events in world.model.bounded_erasures:
        erase(world, client, command)
        copy.erased.update(events)


def check_events(world: World, copy: Copy, client: Client, wanted: list[Event]) -> None:
    for event in wanted:
        got = client.ok("EGET", event.id)
        expect(got is not None and got["stream_version"] == event.version, Fault.NOT_COPIED, event)
        type, content = got["event_name"], got["payload"]
        if type == b"$erased":
            expect(not event.is_promised, Fault.NOT_COPIED, f"the content of {event}")
        else:
            expect((type.decode(), event.draft.payload in content) == (event.type, True), Fault.CHANGED,
                   f"{event}, in a copy")
            expect(event not in copy.erased, Fault.ERASURE_NOT_REPEATED, f"{event}, in a copy")
    for stream in world.model.streams.values():
        last = client.ok("ESVER", stream.ref)
        expect(last is None or last < len(stream.events), Fault.STORED_TWICE, f"{stream.ref} {last}-1, in a copy")


def check_commands(world: World, client: Client) -> None:
    for command in world.model.commands:
        reply = client.ok("ECOMMIT", "REQUEST", next(world.marks), "COMMAND", *command)
        expect(reply["outcome"] == b"repeat", Fault.COMMAND_TWICE, f"{command}, in a copy: {reply}")
