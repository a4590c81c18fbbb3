"""Steps of the product's model test that read events in each way that the server offers, and judge the replies.

Each `by_…` function sends one kind of read, and yields what it was shown. `judged` brings the model up to date, and
checks each shown event's content, and that the key selects it. `read_on` also checks that a reader gets no event twice
or out of order. It and `look_up` check that no promised event is missing, which is one that was acknowledged before the
read and isn't trimmed or erased. `expect(condition, fault, text)` fails the test unless the condition holds.

A reader counts a stream by versions, a partition by sequence numbers, and keys such as `$all` by positions, the numbers
of the global order. ESCAN and ESUB read and follow a key, and EPSCAN and EPSUB a partition. EGET finds an event by its
id, EQUERY those of a partition key, and EFIND searches all. `judge_content` demands the appended type and payload, or
the type `$erased` for an event that isn't promised."""

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from support.resp import Client, Closed, Error, is_push

from .broken import Fault, expect
from .history import World, content_of, judge_content, observe_all
from .model import Event, Selection, Stream

FIELDS = ["FIELDS", 4, "partition_id", "partition_sequence", "event_name", "payload"]
PAGE = 40


class Shown(NamedTuple):
    """An event in a reply. It is `events[index]` in the model, once the model has caught up with the store."""

    events: list[Event]
    index: int
    type: bytes
    content: bytes


@dataclass
class Reader:
    """An application with a checkpoint: `next` is the version, sequence or position to go on from. `positions` are
    those of the events that it has got, or has rightly missed."""

    of: Selection
    next: int = 0
    positions: set[int] = field(default_factory=set)
    subscriber: Client | None = None

    def unsubscribe(self) -> None:
        if self.subscriber is not None:
            self.subscriber.close()
        self.subscriber = None


def of_fields(world: World, values: list[Any]) -> Shown:
    return Shown(world.model.logs[values[0]], *values[1:])


def of_entry(world: World, key: str, entry: list[Any]) -> Shown:
    named = dict(zip(entry[1][::2], entry[1][1::2], strict=True))
    stream = world.model.stream(named.get(b"stream_id", key.encode()).decode())
    return Shown(stream.events, int(named.get(b"stream_version", entry[0].partition(b"-")[0])), *content_of(entry[1]))


def by_xread(world: World, reader: Reader) -> Iterator[Shown]:
    after = reader.of.id_of(reader.next - 1) if reader.next else "0"
    while reply := world.store.ask("XREAD", "COUNT", PAGE, "STREAMS", reader.of.key, after):
        yield from (of_entry(world, reader.of.key, entry) for entry in reply[0][1])
        after = reply[0][1][-1][0]


def by_xrange(world: World, reader: Reader) -> Iterator[Shown]:
    entries = world.store.ask("XRANGE", reader.of.key, reader.of.id_of(reader.next) if reader.next else "-", "+")
    return (of_entry(world, reader.of.key, entry) for entry in entries)


def by_xrevrange(world: World, reader: Reader) -> Iterator[Shown]:
    entries = world.store.ask("XREVRANGE", reader.of.key, "+", reader.of.id_of(reader.next) if reader.next else "-")
    return (of_entry(world, reader.of.key, entry) for entry in reversed(entries))


def by_scan(world: World, reader: Reader) -> Iterator[Shown]:
    of, start, has_more = reader.of, reader.next, True
    command = ["ESCAN", of.key] if of.partition is None else ["EPSCAN", of.partition]
    while has_more:
        page = world.store.ask(*command, start, "+", "COUNT", PAGE, "FIELDS", 5, *FIELDS[2:], "stream_version",
                               *of.filter())
        yield from (of_fields(world, values[:4]) for values in page["events"])
        if has_more := page["has_more"]:
            start = page.get("next") or page["events"][-1][4 if of.is_stream else 1] + 1


def by_subscription(world: World, reader: Reader) -> Iterator[Shown]:
    """Yields what has arrived. The subscription stays, and gets the events of later steps live."""
    if reader.subscriber is None:
        of = reader.of
        command = ["ESUB", of.key] if of.partition is None else ["EPSUB", of.partition]
        world.store.site.sent.update([command[0], "EACK"])
        world.store.note(*command, "FROM", reader.next, *of.filter())
        reader.subscriber = world.store.connect()
        with contextlib.suppress(OSError):
            reader.subscriber.send(*command, "FROM", reader.next, "WINDOW", PAGE, *FIELDS, *of.filter())
    try:
        while True:
            frame = reader.subscriber.read(0.005)
            if isinstance(frame, Error):
                raise Closed(frame.text)
            if is_push(frame) and frame[0] == b"message":
                yield of_fields(world, frame[3])
                reader.subscriber.send("EACK", frame[1], frame[2])
    except TimeoutError:
        return
    except (OSError, Closed) as error:
        world.store.note("the subscription has ended", error)
        reader.unsubscribe()


WAYS: dict[str, Callable[[World, Reader], Iterator[Shown]]] = {
    "scan": by_scan, "subscription": by_subscription, "XREAD": by_xread, "XRANGE": by_xrange, "XREVRANGE": by_xrevrange}


def read_on(world: World, reader: Reader, way: str) -> None:
    """Reads to the end. The reader must then have all events that were acknowledged before."""
    if reader.of.filter() and way.startswith("X"):
        way = "scan"
    if way != "subscription":
        reader.unsubscribe()
    wanted, how = world.model.selected(reader.of), f"{way} of {reader.of}"

    def lacking() -> object:
        may_be_old = reader.subscriber is not None
        for event in judged(world, list(WAYS[way](world, reader)), how, reader.of, may_be_old):
            expect(reader.of.number_of(event) >= reader.next, Fault.READ_TWICE, f"{event}, by {how}")
            reader.next = reader.of.number_of(event) + 1
            reader.positions.add(event.position)
        missing = [event for event in wanted if event.is_promised and event.position not in reader.positions]
        detail = f"{missing[:3]}, by {how}"
        may_come = way == "subscription" and all(reader.of.number_of(event) >= reader.next for event in missing)
        expect(not missing or may_come, Fault.NOT_READ, detail)
        return missing and detail

    world.store.eventually(Fault.NOT_READ, lacking)
    reader.positions.update(event.position for event in wanted)  # a restore may bring back those that were removed


def judged(world: World, shown: list[Shown], how: str, of: Selection | None = None,
           may_be_old: bool = False) -> list[Event]:
    """Checks the shown events, and returns the model's. `may_be_old` means that they may have been pushed before an
    erasure."""
    observe_all(world)
    for events, index, type, content in shown:
        expect(index < len(events), Fault.STORED_TWICE, f"{how} shows an event that the log lacks")
        event = events[index]
        if not (may_be_old and event.is_erased):
            judge_content(event, type, content, how)
        if of is not None and event.draft is not None and type != b"$erased":
            expect(of.covers(event.stream, event.type, event.draft.tags), Fault.NOT_ITS_EVENT, f"{event}, by {how}")
    return [events[index] for events, index, *_ in shown]


def pages(world: World, command: str, *options: object) -> Iterator[Any]:
    world.store.finish_split()  # Cursors don't outlast the switch.
    cursor = None
    while cursor != b"0":
        page = world.store.ask(command, cursor or 0, *options)
        cursor = page[0] if command == "SCAN" else page["cursor"]
        yield page


def by_ids(world: World, stream: Stream, _: str | None) -> Iterator[Shown]:
    for event in list(stream.events):
        reply = world.store.ask("EGET", event.id)
        if reply is not None:
            yield of_fields(world, [reply[name] for name in FIELDS[2:]])


def by_query(world: World, stream: Stream, tag: str | None) -> Iterator[Shown]:
    page = {"has_more": True, "position": 0}
    while page["has_more"]:
        page = world.store.ask("EQUERY", stream.key, "AFTER", page["position"], "COUNT", PAGE, *FIELDS,
                               *(["TAGS", tag] if tag else []))
        yield from (of_fields(world, values) for values in page["events"])


def by_search(world: World, _: Stream, tag: str | None) -> Iterator[Shown]:
    for page in pages(world, "EFIND", *(["TAGS", tag] if tag else []), "COUNT", PAGE, *FIELDS):
        yield from (of_fields(world, values) for values in page["events"])


LOOKUPS = {"EGET": by_ids, "EQUERY": by_query, "EFIND": by_search}


def look_up(world: World, stream: Stream, way: str, tag: str | None) -> None:
    """Checks that this one of the LOOKUPS finds at least the stream's events with the tag."""
    wanted = world.model.selected(Selection(stream.ref, tag=tag))
    found = set(judged(world, list(LOOKUPS[way](world, stream, tag)), way))
    missing = [event for event in wanted if event.is_promised and event not in found]
    expect(not missing, Fault.NOT_READ, f"{missing[:3]}, by {way} with the tag {tag}")


def browse(world: World, stream: Stream) -> None:
    """Checks that a stream with events is listed and counted."""
    store, end = world.store, len(stream.events)
    info = store.ask("XINFO", "STREAM", stream.ref, may_fail=("ERR",))
    sequence = store.ask("EPSEQ", stream.partition)
    lengths = {"XLEN": store.ask("XLEN", stream.ref), "XINFO": 0 if isinstance(info, Error) else info["length"]}
    signs = {"EXISTS": store.ask("EXISTS", stream.ref), "TYPE": store.ask("TYPE", stream.ref) == b"stream",
             "ESVER": (store.ask("ESVER", stream.ref) or 0) >= end - 1,
             "EPSEQ": end == 0 or sequence is not None and sequence >= stream.events[end - 1].sequence,
             "SCAN": any(stream.ref.encode() in page[1] for page in pages(world, "SCAN", "COUNT", 100))}
    observe_all(world)
    if stream.first < end:
        wrong = [name for name, length in lengths.items() if length < end - stream.first]
        wrong += [name for name, holds in signs.items() if not holds]
        expect(not wrong, Fault.NOT_READ, f"{wrong} of {stream.ref}")
