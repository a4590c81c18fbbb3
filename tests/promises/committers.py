"""Steps of the product's model test that send ECOMMIT, and judge each outcome against the model.

An ECOMMIT has a request id, events, and optionally the id of the application's command, guards that the streams are
still as they were read, and a ticket, which names one delivery of a consumer group to acknowledge.

A request that was stored before must be answered `committed` again, and another request for a known command `repeat`. A
new request must meet a conflict if the model knows that one of its reads is outdated. A ticket that was given back must
commit nothing. A conflict is never judged wrong for a new request.

`expect(condition, fault, text)` fails the test unless the condition holds. A draft is an event before it is stored, and
an event is promised if readers must still get it. `writers.stored` checks that the log has the drafts at the replied
versions, and that a repeat gets the first ones. `observe` and `catch_up` bring the model up to date with the store, and
fail on any event that nobody has acknowledged."""

from collections.abc import Sequence
from dataclasses import dataclass

from support.resp import Error

from . import workers, writers
from .broken import Fault, expect
from .history import World, catch_up, observe
from .model import Draft, Event, Stream


@dataclass(frozen=True)
class Read:
    """What a decision has seen of a stream. The guard EXPECT demands that `last` is still its last version, and INTACT
    that nothing was erased since the read that gave the `token`."""

    stream: Stream
    last: int | None
    token: bytes
    events: Sequence[Event]


@dataclass(frozen=True)
class Request:
    """One ECOMMIT. `command` is the scope and the id of its command, if it has one."""

    id: int
    drafts: Sequence[Draft]
    reads: Sequence[Read] = ()
    command: tuple[str, int] | None = None
    ack: Sequence[object] = ()

    def words(self) -> list[object]:
        words = ["ECOMMIT", "REQUEST", self.id, *(["COMMAND", *self.command] if self.command else []), *self.ack]
        for read in self.reads:
            words += ["EXPECT", read.stream.ref, "empty" if read.last is None else read.last,
                      "INTACT", read.stream.ref, read.token]
        for draft in self.drafts:
            words += ["EVENT", draft.stream, draft.type, draft.payload,
                      *writers.words_of({"TAGS": ",".join(draft.tags) or None, "DELAY": draft.delay_ms})]
        return words


def read(world: World, stream: Stream) -> Read:
    state = world.store.ask("ESCAN", stream.ref, "-", "+", "STATE", "COUNT", 0)
    known = list(stream.events)
    observe(world, stream)
    expect(state["first"] <= stream.first, Fault.NOT_READ, f"{stream.ref} has the state {state}")
    return Read(stream, state["last"], state["token"], [event for event in known if event.is_promised])


def commit(world: World, request: Request) -> bool:
    """Sends the request and judges the reply. Returns whether this copy is the first that has stored its events."""
    model, sent = world.model, world.store.moment()
    broken = [read.stream.ref for read in request.reads if is_outdated(world, read)]
    was_stored = request.id in model.requests
    if was_stored and model.requests[request.id] != request.drafts:
        repeat_reordered(world, request)
        return False
    reply = world.store.ask(*request.words(), is_write=True, may_fail=("WRONGVER", *["NOGROUP"] * bool(request.ack)))
    outcome = "conflict" if isinstance(reply, Error) else reply["outcome"].decode()
    if was_stored or request.command in model.commands:
        expect(outcome == ("committed" if was_stored else "repeat"), Fault.COMMAND_TWICE, f"{request.id}: {reply}")
    else:
        expect(outcome != "repeat", Fault.NOT_STORED, f"the command {request.command} is taken for a repeat")
        expect(outcome == "conflict" or not broken, Fault.GUARD_IGNORED, broken)
    world.store.site.happened[f"ECOMMIT: {outcome}"] += 1
    if outcome != "committed" or not request.drafts:
        return False
    appends = [writers.Append(draft, "ECOMMIT") for draft in request.drafts]
    writers.stored(world, appends, [{"stream_version": version} for version in reply["versions"]], sent)
    model.requests[request.id] = request.drafts
    model.commands.update(filter(None, [request.command]))
    return not was_stored


def repeat_reordered(world: World, request: Request) -> None:
    """The request's id has stored the same events in another order. Whatever the reply is, nothing more is stored."""
    world.store.ask(*request.words(), is_write=True, may_fail=("EXISTS", "WRONGVER"))
    world.store.site.happened["ECOMMIT: reordered"] += 1
    for partition in {world.model.stream(draft.stream).partition for draft in request.drafts}:
        catch_up(world, partition)


def is_outdated(world: World, read: Read) -> bool:
    """Tells whether the read is certainly outdated. After a restore, which replaces the streams, none is."""
    stream = world.model.stream(read.stream.ref)
    return stream is read.stream and read.last is not None and (
        len(stream.events) > read.last + 1 or any(event.is_erased for event in read.events))


def take_ticket(world: World, name: workers.Name, consumer: str) -> str | None:
    for ticket, _, (type, payload) in workers.read(world, name, "FIELDS", consumer, 1):
        id = ticket.decode().partition("@")[0]
        workers.delivered(world, world.model.groups[name], id, [b"event_name", type, b"payload", payload], "new")
        return ticket.decode()
    return None


def handle(world: World, name: workers.Name, ticket: str, draft: Draft, is_released: bool) -> None:
    id = ticket.partition("@")[0]
    if is_released:
        workers.release(world, name, [id], "SILENT")
    if commit(world, Request(draft.mark, [draft], ack=["ACK", *name, ticket])):
        expect(not is_released, Fault.GUARD_IGNORED, f"the ticket {ticket}, which was given back")
        for event in workers.events_of(world, name, [id]):
            world.model.groups[name].finished.add(event)
            world.model.groups[name].acked.add(event)
