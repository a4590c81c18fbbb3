"""Steps of the product's model test that trim and erase events, and check that erased content leaves the disks.

A trim removes a stream's oldest events, and an erasure destroys the content of events. A schedule is an event with a
delay, whose copy is appended when it is due. An event is promised if readers must still get it.

An event is marked `is_erased` if the request has certainly taken it, and `may_be_erased` if that depends on a race.
Trims are judged by history.py. Once the store reports all erasures as gone, the files of the data directories and the
archive are searched for each erased event's secret, a part of its payload.

`catch_up` adds a partition's new events to the model. `observe` also learns where a stream starts now, and fails if a
promised event has gone that no requested trim or retention policy covers. With ACKED, a removal must spare what a
consumer group still needs. `expect(condition, fault, text)` fails the test unless the condition holds. An entry's id is
VERSION-1, and a position is about the nanoseconds of an append."""

import contextlib
import os
import time
import uuid
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from support.resp import Error

from . import writers
from .broken import Fault, expect
from .history import World, catch_up, judge_removal, observe, observe_all
from .model import HOUR_S, Draft, Event, Stream, Trim

# Time passes as if all nodes had stood still, so each jump deposes the leaders. A new leader applies the retention
# policies from the log's first segment on, and needs some milliseconds for each.
UNDISTURBED_S = 2


def trim(world: World, ref: str, how: Trim) -> None:
    world.store.ask("XTRIM", ref, *how.words(), is_write=True)
    observe(world, world.model.stream(ref), how)


def retain(world: World, ref: str, how: Trim | None) -> None:
    reply = world.store.ask("XCFGSET", ref, *(how.words() if how else ["PERSIST"]), may_fail=("ERR",), may_repeat=False)
    stream = world.model.stream(ref)
    observe(world, stream, *([how] if how else []))
    if isinstance(reply, Error):
        expect(stream.first == len(stream.events), Fault.REFUSED, f"XCFGSET {ref}: {reply!r}")
    else:
        stream.retention, stream.may_lack_retention = how, False


def check_expiry(world: World, stream: Stream, longest_s: int) -> None:
    """Checks that retention by age trims the stream, unless its limit is over `longest_s`.

    While the store runs, its events age whatever the wall clock says. Twice the limit passes at once, and then more
    while the model waits, because a new leader may have missed some of that time."""
    limits = [trim.max_age_s for trim in stream.retentions() if trim.max_age_s and not trim.acked
              and not (trim is stream.retention and stream.may_lack_retention)]
    due = [event for event in stream.events if event.is_promised and not event.is_schedule]
    if not limits or min(limits) > longest_s or not due:
        return
    first_shares, passed_at = [0.25] * 8, time.monotonic()

    def kept() -> object:
        nonlocal passed_at
        if first_shares or time.monotonic() >= passed_at + UNDISTURBED_S:
            world.store.let_pass(min(limits) * (first_shares.pop() if first_shares else 0.02))
            passed_at = time.monotonic()
        observe(world, stream)
        return due[-1].is_promised and f"{due[-1]}, with {[trim.words() for trim in stream.retentions()]}"

    world.store.wait_whole()
    world.store.eventually(Fault.NEVER_EXPIRES, kept)
    world.store.site.happened["awaited expiries"] += 1


def delete(world: World, command: str, refs: Sequence[str]) -> None:
    """Deletes whole streams by `command`, which is DEL or UNLINK, and checks that they are empty."""
    world.store.ask(command, *refs, is_write=True)
    for stream in map(world.model.stream, refs):
        catch_up(world, stream.partition)
        for event in stream.events:
            event.is_erased = True
        observe(world, stream)
        expect(stream.first == len(stream.events), Fault.ERASED_IS_READ, f"{stream.ref} has events after {command}")
        stream.retention = None


def erase(world: World, ref: str, versions: Sequence[int]) -> None:
    stream = world.model.stream(ref)
    observe(world, stream)
    known = len(stream.events)
    world.store.ask("XDEL", ref, *(f"{version}-1" for version in versions), is_write=True)
    catch_up(world, stream.partition)
    for event in (stream.events[version] for version in versions if version < len(stream.events)):
        mark_erased(event, is_certain=event.version < known)  # a copy may have come before the request, or after it


def mark_erased(event: Event, is_certain: bool = True) -> None:
    """Records an erasure. A schedule and its copy go together, also if they are trimmed. When the request is repeated,
    an event with an id from the server can be taken for the copy of a schedule that it has cancelled."""
    if twin := event.twin:
        twin.is_erased |= is_certain
        twin.may_be_erased = True
    for before in event.stream.events[:event.version][-1:]:
        # An id that the server has chosen is a UUID of version 7.
        was_overdue = before.is_schedule and before.due_ms <= event.position // 10**6
        before.may_be_erased |= was_overdue and uuid.UUID(event.id.decode()).version == 7
    event.is_erased |= is_certain
    event.may_be_erased = True


def erase_jobs(world: World, ref: str, versions: Sequence[int], acked: bool, group_name: str | None = None) -> None:
    """Erases versions by XDELEX, or by XACKDEL if a group is named. The reply's code 1 means erased, and -1 not
    found."""
    command = ["XACKDEL", ref, group_name] if group_name else ["XDELEX", ref]
    stream, group = world.model.stream(ref), world.model.groups.get((ref, group_name))
    codes = world.store.ask(*command, *["ACKED"] * acked, "IDS", len(versions), *(f"{v}-1" for v in versions),
                            may_repeat=False)
    catch_up(world, stream.partition)
    outcomes = [(stream.events[version], code) for version, code in zip(versions, codes, strict=True)
                if code != -1 and version < len(stream.events)]
    for event, _ in outcomes if group else []:
        group.finished.add(event)
        group.acked.add(event)
    for event in (event for event, code in outcomes if code == 1):
        for taken in filter(None, [event, event.is_there and event.twin]):
            judge_removal(world, taken, Trim(min_id=taken.version + 1, acked=acked))
        mark_erased(event)
    for event in stream.events[:-1]:
        event.may_be_erased |= event.is_schedule  # those that have ended may go along
    observe(world, stream)


def erase_below(world: World, ref: str, version: int) -> None:
    stream = world.model.stream(ref)
    catch_up(world, stream.partition)
    known = len(stream.events)
    world.store.ask("XDELEX", ref, "IDS", "BELOW", version, is_write=True)
    catch_up(world, stream.partition)
    for event in stream.events[:version]:
        mark_erased(event, is_certain=event.version < known)
    observe(world, stream)


def erase_bounded(world: World, ref: str, versions: Sequence[int], is_through: bool) -> None:
    """Erases versions by EERASE, unless a restore has lost them."""
    stream = world.model.stream(ref)
    observe(world, stream)
    if versions[-1] >= len(stream.events):
        return
    command = ["EERASE", ref, *(["THROUGH", versions[-1]] if is_through else ["VERSIONS", *versions])]
    events = stream.events[:versions[-1] + 1] if is_through else [stream.events[version] for version in versions]
    world.store.ask(*command, is_write=True)
    world.model.bounded_erasures.append((command, events))
    stream.may_lack_retention |= is_through and events[-1] is stream.events[-1]
    catch_up(world, stream.partition)
    for event in events:
        mark_erased(event)
    observe(world, stream)


def erase_person(world: World, tag: str) -> None:
    """Erases all events with the tag, and their trimmed copies, as docs/guides/deletion.md says under "Erasing by tag".
    No file may have their content afterwards."""
    while erase_tagged(world, tag):
        pass
    observe_all(world)
    events = [event for event in world.model.events() if tag in event.draft.tags]
    expect(not any(event.is_promised for event in events), Fault.NOT_READ, f"$tag-{tag}")
    # A trimmed event can't be erased. Any erasure in its partition makes compaction remove it in time.
    for partition in {event.stream.partition for event in events if not event.is_erased}:
        marker = writers.mark(world, partition)
        erase(world, marker.stream.ref, [marker.version])
    wait_gone(world)
    expect_absent(world, events, Fault.PERSON_ON_DISK)


def erase_tagged(world: World, tag: str) -> bool:
    """Erases the events that this node finds with the tag, and returns whether it found any."""
    found = list(tagged(world, tag))
    for event in found:
        expect(not event.is_erased, Fault.ERASED_IS_READ, f"{event}, by $tag-{tag}")
    for ref in sorted({event.stream.ref for event in found}):
        erase(world, ref, [event.version for event in found if event.stream.ref == ref])
    return bool(found)


def tagged(world: World, tag: str) -> Iterator[Event]:
    page = {"has_more": True, "next": "-"}
    while page["has_more"]:
        page = world.store.ask("ESCAN", f"$tag-{tag}", page["next"], "+", "FIELDS", 2, "partition_id",
                               "partition_sequence")
        for partition, sequence in page["events"]:
            if sequence >= len(world.model.logs[partition]):
                catch_up(world, partition)
            yield world.model.logs[partition][sequence]


def check_gone(world: World) -> None:
    if erased := [event for event in world.model.events() if event.is_erased]:
        wait_gone(world)
        observe_all(world)
        kept = {event.draft for event in world.model.events() if not event.is_erased}
        expect_absent(world, [event for event in erased if event.draft not in kept], Fault.ERASED_ON_DISK)


def wait_gone(world: World) -> None:
    store = world.store

    def waiting() -> list[object]:
        rows = [row for row in store.lines("deletions") if row["on_disk"] not in (None, "gone")]
        if any("generation" in row.get("archive", "") for row in rows):
            remove_generations(world)
        return rows[:1]

    store.eventually(Fault.NEVER_GONE, waiting)
    for stream in world.model.streams.values():
        store.ask("EERASED", stream.ref)


def remove_generations(world: World) -> None:
    """Removes the archive's generations from before a restore. An hour passes first, or that would be refused."""
    world.store.set_clocks(0)
    world.store.let_pass(HOUR_S + 60)
    for generation in world.store.lines("archive", "list"):
        if not generation["own"]:
            world.store.attempt("archive", "remove", generation["generation"])


def expect_absent(world: World, events: Iterable[Event], fault: Fault) -> None:
    drafts = {event.draft: event for event in events}
    world.store.site.happened["erased events sought on disk"] += len(drafts)
    for path, draft in on_disk(world, drafts):
        expect(False, fault, f"{drafts[draft]} in {path.relative_to(world.store.folder)}")


def on_disk(world: World, drafts: Iterable[Draft]) -> Iterator[tuple[Path, Draft]]:
    """Yields each file of the data directories and the archive that has a draft's secret, with that draft."""
    for top in filter(None, [*(node.dir for node in world.store.nodes), world.store.archive]):
        for path in (Path(folder, name) for folder, _, names in os.walk(top) for name in names):
            with contextlib.suppress(FileNotFoundError):
                content = path.read_bytes() if path.is_file() else b""
                yield from ((path, draft) for draft in drafts if draft.secret in content)
