"""The steps of the product's model test that act as consumers and operators of consumer groups.

Each function sends real commands to the store (`world.store`), updates the expected state (`world.model`), and compares
the two. `expect(condition, fault, text)` fails the test with that fault unless the condition holds. The promises are:

1. A group delivers only stored events that its key and filter cover, with their true content, and never a schedule
   that hasn't fired (`delivered`).
2. An acknowledged event is never delivered again, unless the group was rewound (`delivered`).
3. No event is delivered more often than the group's limit allows (`delivered`).
4. A read is refused as "full" only if the group may have groups.max_pending unfinished events (`read`).
5. A group that was created isn't lost (`create`), and in the end delivers every event that it needs (`drain`).

Replies can be lost and requests repeated, so the model keeps bounds for each group rather than its exact state:

* `finished` has the events that the group *may* be done with. Promise 5 doesn't demand them, and a trim may take them.
* `acked` has the events that it is *certainly* done with. Promise 2 forbids them.
* `deliveries` counts the deliveries that the test has seen, which is a lower bound.
* `rewound` has the events that may be pending from before an XGROUP SETID, and so come a second time.

`observe` and `observe_all` (history.py) read the streams, and check each trim that has happened against the model. A
step that makes a group need more events calls them first, so that earlier trims are judged by the earlier needs."""

from collections.abc import Sequence
from typing import Any

from support.resp import Error

from . import writers
from .broken import Fault, expect
from .history import World, catch_up, content_of, judge_content, observe, observe_all
from .model import PARTITIONS, Event, Group, Selection

# The ways to get events: XREADGROUP with ">", with CLAIM, with "0" (the consumer's own pending events) or with NOACK;
# XAUTOCLAIM; and XCLAIM, with or without JUSTID.
WAYS = ("new", "CLAIM", "XAUTOCLAIM", "XCLAIM", "JUSTID", "history", "NOACK")
Name = tuple[str, str]  # the key, and the group's name


def ask(world: World, name: Name, *command: object, may_fail: tuple[str, ...] = (), **options: bool) -> Any:
    """Sends a command about a group, and returns its reply. `may_fail` has the error codes that the caller expects.

    The test delays some requests, so the group may have been destroyed meanwhile. The result is then None."""
    is_missing = name not in world.model.groups
    reply = world.store.ask(*command, may_fail=may_fail + ("NOGROUP", "ERR") * is_missing,
                            **{"is_write": True, **options})
    return None if is_missing else reply


def create(world: World, of: Selection, name: str, start: Event | str, settings: dict[str, Sequence[object]]) -> None:
    """Creates a group on the key and filter `of`. The store must say BUSYGROUP exactly if the model has the group."""
    exists = (of.key, name) in world.model.groups
    reply = world.store.ask("XGROUP", "CREATE", of.key, name, start_of(of, start), "MKSTREAM", *words_of(settings),
                            *of.filter(), may_fail=("BUSYGROUP",) * exists, may_repeat=False)
    expect(isinstance(reply, Error) == exists, Fault.NEVER_DRAINS, f"the group {name} on {of.key} was lost")
    if not exists:
        observe_all(world)
        group = world.model.groups[of.key, name] = Group(of, name, *settings.get("MAXDELIVERIES", ()))
        begin(world, group, start)


def configure(world: World, name: Name, settings: dict[str, Sequence[object]]) -> None:
    if ask(world, name, "XGROUP", "CONFIG", *name, *words_of(settings)) and "MAXDELIVERIES" in settings:
        world.model.groups[name].max_deliveries, = settings["MAXDELIVERIES"]


def rewind(world: World, name: Name, start: Event | str) -> None:
    """Moves the group with XGROUP SETID.

    A trim may have come before that request or after it. So trims are first judged as if the events that were finished
    on either side were all finished, and only then does the new start count alone."""
    if ask(world, name, "XGROUP", "SETID", *name, start_of(Selection(name[0]), start)):
        group = world.model.groups[name]
        earlier = group.finished
        begin(world, group, start)
        group.finished |= earlier
        observe_all(world)
        begin(world, group, start)
        group.rewound = set(world.model.stream(name[0]).events) if group.of.is_stream else set()


def destroy(world: World, name: Name) -> None:
    ask(world, name, "XGROUP", "DESTROY", *name)
    world.model.groups.pop(name, None)


def words_of(settings: dict[str, Sequence[object]]) -> list[object]:
    return [word for name, values in settings.items() for word in (name, *values)]


def start_of(of: Selection, start: Event | str) -> str:
    """Returns the id after which a group starts. `start` is an event, "0" for the beginning, or "$" for the end."""
    return start if isinstance(start, str) else of.id_of(of.number_of(start))


def begin(world: World, group: Group, start: Event | str) -> None:
    """Resets the model of a group that starts after `start`: all events up to there count as finished."""
    last = {"0": -1, "$": float("inf")}[start] if isinstance(start, str) else group.of.number_of(start)
    group.finished = {event for event in world.model.events() if group.of.number_of(event) <= last}
    group.acked.clear()
    group.deliveries.clear()


def take(world: World, name: Name, way: str, consumer: str, count: int) -> list[str]:
    """Gets up to `count` events in one of the WAYS, checks each, and returns their ids.

    JUSTID returns no content and counts as no delivery, so its ids aren't checked."""
    if way == "NOACK" and (world.store.is_cluster or world.store.split):  # NOACK loses events with a lost reply
        way = "new"
    if way == "XAUTOCLAIM":
        reply = ask(world, name, "XAUTOCLAIM", *name, consumer, 0, "0", "COUNT", count)
        entries = reply[1] if reply else []
    elif way in ("XCLAIM", "JUSTID"):
        ids = [row[0] for row in ask(world, name, "XPENDING", *name, "-", "+", count, is_write=False) or []]
        entries = ids and ask(world, name, "XCLAIM", *name, consumer, 0, *ids, *["JUSTID"] * (way == "JUSTID")) or []
        if way == "JUSTID":
            return [id.decode() for id in entries]
    else:
        entries = read(world, name, way, consumer, count)
    for id, fields, *_ in entries:
        delivered(world, world.model.groups[name], id.decode(), fields, way)
    return [id.decode() for id, *_ in entries]


def read(world: World, name: Name, way: str, consumer: str, count: int) -> list[Any]:
    """Sends XREADGROUP, and returns its entries.

    Promise 4: a refusal with MAXSIZE returns no entries if the group may be full. Otherwise the read is repeated,
    because the group may take a moment to notice deleted events, and a refusal that lasts fails the test."""
    options = {"CLAIM": ["CLAIM", 0], "NOACK": ["NOACK"], "FIELDS": ["FIELDS", 2, "event_name", "payload"]}
    replies = []

    def is_refused_without_reason() -> object:
        replies.append(ask(world, name, "XREADGROUP", "GROUP", name[1], consumer, "COUNT", count,
                           *options.get(way, []), "STREAMS", name[0], "0" if way == "history" else ">",
                           may_fail=("MAXSIZE",), may_repeat=way != "NOACK"))
        return isinstance(replies[-1], Error) and not may_be_full(world, world.model.groups[name]) and (
            f"{world.model.groups[name]}: {replies[-1].text}")

    world.store.eventually(Fault.GROUP_IS_FULL, is_refused_without_reason)
    return [] if not replies[-1] or isinstance(replies[-1], Error) else replies[-1][0][1]


def may_be_full(world: World, group: Group) -> bool:
    """Tells whether some partition may have groups.max_pending unfinished events of this group.

    The count is an upper bound. It has all covered events that aren't certainly acknowledged. A group on a virtual key
    may also hold deleted events, and the records of the deletion log, which have no draft."""
    observe_all(world)
    unfinished = ([event for event in log if event not in group.acked and (
        event.is_there and group.covers(event) if group.of.is_stream else event.draft is None or group.covers(event))]
        for log in world.model.logs)
    return max(map(len, unfinished)) >= world.store.config["groups.max_pending"]


def event_of(world: World, group: Group, id: str) -> Event | None:
    """Returns the model's event for an id that the group has delivered, or None if the store has no such event.

    An id is `<version>-1` on a stream, `<sequence>-1` on a partition, and `<partition>-<sequence + 1>` on an ordered
    key such as $all. The store appends some events by itself, so the model reads the partition before it gives up."""
    first, second = map(int, id.split("-"))
    if group.of.is_stream:
        stream = world.model.stream(group.of.key)
        partition, events, number = stream.partition, stream.events, first
    else:
        partition, number = (first, second - 1) if group.of.is_ordered else (group.of.partition, first)
        events = world.model.logs[partition % PARTITIONS]
    if number >= len(events):
        catch_up(world, partition)
    return events[number] if number < len(events) else None


def delivered(world: World, group: Group, id: str, fields: list[bytes] | None, way: str) -> None:
    """Checks one delivery against promises 1 to 3, and records it.

    A record of the deletion log need only exist. So does a deleted pending event, which comes without fields."""
    event = event_of(world, group, id)
    expect(event is not None, Fault.STORED_TWICE, f"{id}, for {group}")
    if event.draft is None or fields is None:
        return
    type, content = content_of(fields)
    if type == b"$erased":
        observe(world, event.stream)
    else:
        expect(group.covers(event) and not event.is_schedule, Fault.NOT_ITS_EVENT, f"{event}, for {group}")
    judge_content(event, type, content, f"{way} of {group}")
    # A rewound event gets one new start, at the first delivery that would otherwise break promise 2 or 3.
    if event in group.rewound and (event in group.acked or 0 < group.max_deliveries <= group.deliveries[event]):
        group.rewound.remove(event)
        group.acked.discard(event)
        del group.deliveries[event]
    expect(event not in group.acked, Fault.DELIVERED_AFTER_ACK, f"{event}, by {way} of {group}")
    if limit := group.limit(is_claim=way not in ("new", "NOACK")):
        group.deliveries[event] += 1
        expect(group.deliveries[event] <= limit, Fault.DELIVERED_TOO_OFTEN,
               f"{event}, {group.deliveries[event]} times, by {way} of {group}")
    if way == "NOACK":
        group.finished.add(event)


def events_of(world: World, name: Name, ids: Sequence[str]) -> list[Event]:
    group = world.model.groups.get(name)
    return [event for id in ids if group and (event := event_of(world, group, id))]


def acknowledge(world: World, name: Name, ids: Sequence[str], beside: writers.Append | None = None) -> None:
    """Sends XACK, alone or in one transaction with the append `beside`.

    The events count as certainly acknowledged only if this very request has taken effect for all of them. After a plain
    XACK that counts fewer, they are merely finished. A transaction that fails or is a repeat changes nothing."""
    if beside is None:
        is_certain = world.store.ask("XACK", *name, *ids, is_write=True) == len(ids)
    else:
        is_repeated = any(event.draft == beside.draft for event in world.model.stream(beside.draft.stream).events)
        before = set(world.model.groups[name].finished) if name in world.model.groups else set()
        for event in events_of(world, name, ids):  # The append may trim them, so they must be finished before.
            world.model.groups[name].finished.add(event)
        is_certain = writers.transact(world, [beside], conditions=[["XACK", *name, *ids]]) and not is_repeated
        if not is_certain:
            if name in world.model.groups:
                world.model.groups[name].finished = before
            return
    for event in events_of(world, name, ids):
        world.model.groups[name].finished.add(event)
        if is_certain:
            world.model.groups[name].acked.add(event)


def release(world: World, name: Name, ids: Sequence[str], mode: str, delay_ms: int | None = None) -> None:
    """Gives events back with XNACK, in the mode SILENT, FAIL or FATAL.

    SILENT takes a delivery back, and without MAXDELIVERIES any release may reset a parked event's count. The model then
    forgets the count, which keeps it a lower bound."""
    delay = ["DELAY", delay_ms] if delay_ms is not None and mode != "FATAL" else []
    ask(world, name, "XNACK", *name, mode, "IDS", len(ids), *ids, *delay)
    for event in events_of(world, name, ids):
        if mode == "SILENT" or not world.model.groups[name].max_deliveries:
            del world.model.groups[name].deliveries[event]


def manage_consumer(world: World, name: Name, consumer: str, creates: bool) -> None:
    ask(world, name, "XGROUP", "CREATECONSUMER" if creates else "DELCONSUMER", *name, consumer)


def drain(world: World, name: Name) -> None:
    """Checks promise 5. A worker acknowledges all that it can get, and an operator releases what is parked.

    Within the test's time limit, no event may be left that is needed, pending or parked."""
    group = world.model.groups[name]

    def left() -> object:
        """Works until nothing is delivered, and describes what is left. A false value means that nothing is."""
        is_busy = True
        while is_busy:
            is_busy = False
            for way in "new", "XAUTOCLAIM":
                if ids := take(world, name, way, "last", 100):
                    acknowledge(world, name, ids)
                    is_busy = True
        parked = ask(world, name, "XPENDING", *name, "-", "+", 1000, "$parked", is_write=False)
        if parked:
            release(world, name, [row[0].decode() for row in parked], "SILENT")
        observe_all(world)
        owed = [event for event in world.model.events() if group.needs(event)]
        pending = ask(world, name, "XPENDING", *name, "-", "+", 3, is_write=False)
        return (owed or pending or parked) and f"{group} lacks {owed[:3]}; pending: {pending}; parked: {parked[:3]}"

    world.store.eventually(Fault.NEVER_DRAINS, left)
