"""A step of the product's model test that sends ECOMMITs, other appends, removals and a read in one pipeline.

The manual promises: "The commands of a connection take effect in the order sent within each bucket"
(docs/start/concepts.md), except for ECOMMITs that have no partition key in common. `check_order` checks that by the
events' positions and by the replies of EPSEQ, unless the pipeline had to be sent again. `apply_removals` checks that a
removal has taken all that was sent before it. A draft is an event before it is stored.

A bucket is a shard: partition p lies in bucket p modulo their number. A position is an event's number in the order of
all events, and EPSEQ returns a partition's last sequence number. DEL and EERASE erase events, and XTRIM only removes
them from their stream. `writers.stored` checks that the log has each append once, at its replied version.
`expect(condition, fault, text)` fails the test unless the condition holds."""

import itertools
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from support.resp import Error

from . import committers, writers
from .broken import Fault, expect
from .history import World, catch_up, observe
from .model import Draft, Event, Stream, Trim
from .store import Command

APPENDS, REMOVALS = ("ECOMMIT", "XADD", "EXEC"), ("DEL", "XTRIM", "EERASE")
KINDS = (*APPENDS, *REMOVALS, "EPSEQ")


@dataclass
class Part:
    """One request of a pipeline. A removal or a read concerns the stream of its first draft, and stores none."""

    kind: str
    drafts: Sequence[Draft]
    reply: Any = None
    events: list[Event] = field(default_factory=list)
    through: int = -1  # for EERASE

    def appends(self) -> list[writers.Append]:
        drafts = self.drafts[:1] if self.kind == "XADD" else self.drafts if self.kind in APPENDS else []
        return [writers.Append(draft, "ECOMMIT" if self.kind == "ECOMMIT" else "XADD IDMP") for draft in drafts]

    def replies_of_appends(self) -> list[Any]:
        if self.kind == "ECOMMIT":
            return [{"stream_version": version} for version in self.reply["versions"]]
        return {"XADD": [self.reply], "EXEC": self.reply}.get(self.kind, [])


def send(world: World, parts: Sequence[Part]) -> None:
    store, sent, retries = world.store, world.store.moment(), world.store.retries
    commands = [commands_of(world, part, parts[:at]) for at, part in enumerate(parts)]
    replies = store.pipeline([command for each in commands for command in each], is_write=True)
    for part, end in zip(parts, itertools.accumulate(map(len, commands)), strict=True):
        part.reply = replies[end - 1]
        expect(not isinstance(part.reply, Error), Fault.REFUSED, f"{part.kind} in a pipeline: {part.reply!r}")
    writers.stored(world, [one for part in parts for one in part.appends()],
                   [reply for part in parts for reply in part.replies_of_appends()], sent)
    for part in parts:
        part.events = [world.model.stream(one.draft.stream).events[one.version_in(reply)]
                       for one, reply in zip(part.appends(), part.replies_of_appends(), strict=True)]
    was_sent_once = store.retries == retries
    store.site.happened["mixed pipelines in order"] += was_sent_once
    if was_sent_once:
        check_order(world, parts)
    for stream in dict.fromkeys(stream_of(world, part) for part in parts if part.kind in REMOVALS):
        apply_removals(world, stream, parts, was_sent_once)


def stream_of(world: World, part: Part) -> Stream:
    return world.model.stream(part.drafts[0].stream)


def commands_of(world: World, part: Part, earlier: Sequence[Part]) -> list[Command]:
    stream = stream_of(world, part)
    appends = [one.command(world.model.stream(one.draft.stream)) for one in part.appends() if one.form != "ECOMMIT"]
    if part.kind == "EERASE":  # through a version that exists only if the earlier appends have come first
        part.through = len(stream.events) - 1 + sum(one.draft.stream == stream.ref for other in earlier
                                                    for one in other.appends())
        part.kind = "EERASE" if part.through >= 0 else "DEL"
    return {"ECOMMIT": [committers.Request(part.drafts[0].mark, part.drafts).words()], "XADD": appends,
            "EXEC": [["MULTI"], *appends, ["EXEC"]], "DEL": [["DEL", stream.ref]],
            "XTRIM": [["XTRIM", stream.ref, "MAXLEN", 0]], "EERASE": [["EERASE", stream.ref, "THROUGH", part.through]],
            "EPSEQ": [["EPSEQ", stream.partition]]}[part.kind]


def check_order(world: World, parts: Sequence[Part]) -> None:
    buckets = world.store.most_buckets
    for first, second in itertools.combinations(parts, 2):
        may_pass = first.kind == second.kind == "ECOMMIT" and {one.stream.key for one in first.events}.isdisjoint(
            other.stream.key for other in second.events)
        for one, other in itertools.product(first.events, second.events):
            is_ordered = not may_pass and (one.stream.partition - other.stream.partition) % buckets == 0
            expect(not is_ordered or one.position < other.position, Fault.OVERTAKEN,
                   f"{other} of {second.kind} is before {one} of {first.kind}")
        for one in first.events if second.kind == "EPSEQ" else []:
            is_seen = second.reply is not None and second.reply >= one.sequence
            expect(is_seen or one.stream.partition != stream_of(world, second).partition, Fault.OVERTAKEN,
                   f"EPSEQ gives {second.reply} after {one} of {first.kind}")


def apply_removals(world: World, stream: Stream, parts: Sequence[Part], was_sent_once: bool) -> None:
    """A removal takes all that was sent before it. If the pipeline was sent again, it may also take what follows."""
    catch_up(world, stream.partition)
    end, is_deleted = 0, False
    for at, part in enumerate(parts):
        if part.kind in REMOVALS and stream_of(world, part) is stream:
            later = [event.version for other in parts[at:] for event in other.events if event.stream is stream]
            below = part.through + 1 if part.kind == "EERASE" else min(later, default=len(stream.events))
            end, is_deleted = max(end, below), is_deleted or part.kind == "DEL"
            stream.may_lack_retention |= part.kind == "EERASE"
            for event in stream.events[:below] if part.kind != "XTRIM" else []:
                event.is_erased = True
    for event in stream.events if not was_sent_once else []:
        event.may_be_erased = True
    observe(world, stream, Trim(min_id=end))
    expect(stream.first >= end, Fault.OVERTAKEN,
           f"{stream.ref} starts at {stream.first}, not at {end}, after {[part.kind for part in parts]}")
    if is_deleted:
        stream.retention = None
