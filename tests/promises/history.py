"""Keeps the model test's expected state level with the real store: learns what was appended, fired and trimmed, and
judges each. A schedule is an event with a delay, and fires by appending its copy. An event is promised if readers must
still get it.

`catch_up` reads a partition's new events. They must have no gaps, and each must be an acknowledged append, a record of
a deletion, or the copy of a schedule that was due. `observe` reads where a stream starts. Each promised event that has
gone must be covered by a requested trim or a retention policy; a trim of acknowledged events only must also spare a
waiting schedule and what a group needs. A violation raises Broken.

`expect(condition, fault, text)` raises it unless the condition holds. An event's draft is what a client has sent, and
its secret a part of the payload. The records of deletions are in the stream `$deletions` of each partition, and have no
draft. An erased event has the type `$erased`, and a plain Redis entry `$entry`. Requests are linearizable."""

import itertools
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from .broken import Broken, Fault, expect
from .model import Draft, Event, Model, Stream, Trim
from .store import Store

# A node of a cluster corrects its clock by those of the others, and may be wrong by so much.
CLOCK_ERROR_MS = 100
FIELDS = ("stream_id", "stream_version", "partition_sequence", "position", "event_id", "due")


@dataclass
class World:
    """The store, its model, and the state of the applications and the operator. A restore replaces only the model.

    `requests` are all that were made, kept to be sent again. `harmed` maps damaged derived files to their inodes."""

    store: Store
    model: Model = field(default_factory=Model)
    marks: Iterator[int] = field(default_factory=itertools.count)
    requests: list[Callable[[], object]] = field(default_factory=list)
    harmed: dict[Path, int] = field(default_factory=dict)
    readers: dict[Any, Any] = field(default_factory=dict)


def catch_up(world: World, partition: int, acknowledged: Mapping[tuple[str, int], Draft] | None = None,
             sent_s: float = 0.0) -> None:
    """Reads the partition's new events. `acknowledged` has the appends since the last call, by stream and version."""
    log, has_more = world.model.logs[partition], True
    while has_more:
        page = world.store.ask("EPSCAN", partition, len(log), "+", "COUNT", 1000, "FIELDS", len(FIELDS), *FIELDS)
        has_more = page["has_more"]
        for name, version, sequence, position, id, due in page["events"]:
            stream = world.model.stream_named(partition, name.decode())
            expect(stream is not None, Fault.STORED_TWICE, name)
            expect((version, sequence) == (len(stream.events), len(log)), Fault.NOT_STORED,
                   f"a gap before {name} {version}-1")
            draft = (acknowledged or {}).get((stream.ref, version))
            event = Event(stream, version, sequence, int(position), id, draft, sent_s, due_ms=due or 0)
            if draft is None and stream.name != "$deletions":
                fired(world, event)
            stream.events.append(event)
            log.append(event)


def fired(world: World, copy: Event) -> None:
    schedule = copy.stream.schedule()
    expect(schedule is not None, Fault.STORED_TWICE, copy)
    clock_ms = world.store.highest_clock_ms(schedule.sent_s)
    early_ms = schedule.due_ms - clock_ms - CLOCK_ERROR_MS * world.store.is_cluster
    expect(early_ms <= 0, Fault.FIRED_EARLY, f"{schedule}, by {early_ms} ms")
    world.store.site.happened["fired schedules"] += 1
    copy.draft, copy.sent_s, copy.is_copy = schedule.draft, schedule.sent_s, True


def observe(world: World, stream: Stream, *asked: Trim) -> None:
    """Learns where the stream starts and ends. `asked` are the trims that the preceding request has asked for.

    Whatever takes a permission to trim away, such as a new group, calls this after its reply and before it changes the
    model. So each trim is judged by the state in which the server has decided it."""
    oldest = world.store.ask("ESCAN", stream.ref, "-", "+", "COUNT", 1, "FIELDS", 1, "stream_version")["events"]
    catch_up(world, stream.partition)
    first = oldest[0][0] if oldest else len(stream.events)
    expect(first >= stream.first, Fault.ERASED_IS_READ, f"{stream.ref} starts at {first} again, not at {stream.first}")
    for event in stream.events[stream.first:first]:
        judge_removal(world, event, *asked)
    stream.first = first


def observe_all(world: World) -> None:
    for stream in world.model.streams.values():
        observe(world, stream)


def judge_removal(world: World, event: Event, *asked: Trim) -> None:
    trims = [*asked, *event.stream.retentions()]
    covering = [trim for trim in trims if trim.covers(event, world.store.now_s())]
    if not event.is_promised or any(not trim.acked for trim in covering):
        return
    if not covering:
        raise Broken(Fault.TRIMMED_YOUNG if any(trim.max_age_s for trim in trims) else Fault.TRIMMED,
                     f"{event}, after {world.store.now_s() - event.sent_s:.1f} s, with {[t.words() for t in trims]}")
    expect(event is not event.stream.schedule(), Fault.TRIMMED_SCHEDULE, f"{event} by {covering[0].words()}")
    group = world.model.needed_by(event)
    expect(group is None, Fault.TRIMMED_NEEDED, f"{event} by {covering[0].words()}, for {group}")


def judge_content(event: Event, type: bytes, content: bytes, how: str) -> None:
    """Judges the type and content that a read has shown of an event. The stream must have been observed since."""
    if event.draft is None:
        return
    if type == b"$erased":
        expect(not event.is_promised, Fault.CHANGED, f"{how} shows {event} as erased")
        expect(event.draft.secret not in content, Fault.ERASED_IS_READ, f"{event}, by {how}")
        return
    expect(not event.is_erased, Fault.ERASED_IS_READ, f"{event}, by {how}")
    expect(type.decode() == event.type and event.draft.payload in content, Fault.CHANGED, f"{event}, by {how}")


def content_of(fields: list[bytes]) -> tuple[bytes, bytes]:
    """Returns the event type and the payload among an entry's fields."""
    named = dict(zip(fields[::2], fields[1::2], strict=True))
    return named.get(b"event_name", b"$entry"), named.get(b"payload", named.get(b"value", b""))
