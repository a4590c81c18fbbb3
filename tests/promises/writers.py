"""Steps of the product's model test that send appends and transactions in each of their forms, and check that the log
has exactly what was acknowledged.

A draft is an event before it is stored, and has a unique number as its mark. `stored` checks that a retry returns the
first version of its mark, and that a new append is in the log at the version of its reply. A refused append that was
stored anyway is found by `catch_up`, as an event that nobody acknowledged.

A stream's events have the versions 0, 1, 2 and so on. XADD's id is VERSION-1, and EXPECTED_VERSION names the version
before the new one. A wrong one gets WRONGVER. The type `$entry` stands for a plain Redis entry. A copy is what a
delayed event appends when it is due. `observe` checks that no more was trimmed than was asked for. `expect(condition,
fault, text)` fails the test unless the condition holds."""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from support import ids
from support.resp import Error

from .broken import Fault, expect
from .history import CLOCK_ERROR_MS, World, catch_up, observe
from .model import PARTITIONS, Draft, Event, Stream, Trim
from .store import Command, Moment


@dataclass(frozen=True)
class Append:
    """One append. `form` is the command and what makes it idempotent; `version` is the one that it must get."""

    draft: Draft
    form: str = "XADD IDMP"
    version: int | None = None
    trim: Trim | None = None

    FORMS = ("XADD IDMP", "XADD", "EAPPEND IDEMPOTENCY_KEY", "EAPPEND EVENT_ID", "EMAPPEND IDEMPOTENCY_KEY")

    def fitted(self) -> "Append":
        """Returns this append without the parts that its form can't express."""
        draft = self.draft if self.form.startswith("XADD") else replace(self.draft, delay_ms=None)
        if draft.type == "$entry":
            draft = replace(draft, tags=(), delay_ms=None, type="$entry" if self.form.startswith("XADD") else "Noted")
        if self.form.startswith("EMAPPEND"):
            draft = replace(draft, tags=())
        return replace(self, draft=draft, trim=self.trim if self.form.startswith("XADD") else None)

    def command(self, stream: Stream) -> Command:
        draft, (name, _, key) = self.draft, self.form.partition(" ")
        if name == "XADD":
            trim = self.trim.words() if self.trim else []
            fields = {"event_name": draft.type, "payload": draft.payload, "tags": ",".join(draft.tags) or None,
                      "delay": draft.delay_ms} if draft.type != "$entry" else {"value": draft.payload}
            return ["XADD", stream.ref, *(["IDMP", "app", draft.mark] if key else []), *trim,
                    "*" if self.version is None else f"{self.version}-1", *words_of(fields)]
        options = {key: draft.mark if key == "IDEMPOTENCY_KEY" else ids.event_id(stream.key, draft.mark + 1),
                   "EXPECTED_VERSION": None if self.version is None else self.version - 1 if self.version else "empty",
                   "PAYLOAD": draft.payload, "TAGS": ",".join(draft.tags) or None}
        if name == "EMAPPEND":
            return ["EMAPPEND", stream.key, stream.name, draft.type, *words_of(options)]
        return ["EAPPEND", stream.name, draft.type, "PARTITION_KEY", stream.key, *words_of(options)]

    def version_in(self, reply: Any) -> int:
        if self.form.startswith("XADD"):
            return int(reply.partition(b"-")[0])
        return (reply["events"][0] if self.form.startswith("EMAPPEND") else reply)["stream_version"]


def words_of(options: dict[str, object]) -> list[object]:
    return [word for pair in options.items() if pair[1] is not None for word in pair]


def append(world: World, one: Append) -> None:
    sent = world.store.moment()
    reply = world.store.ask(*one.command(world.model.stream(one.draft.stream)), may_repeat=one.form != "XADD",
                            is_write=True, may_fail=("WRONGVER",) * (one.version is not None))
    stored(world, [one], None if isinstance(reply, Error) else [reply], sent)


def marker_of(partition: int) -> str:
    return ids.stream_in_partition("marker", partition, PARTITIONS)


def mark(world: World, partition: int) -> Event:
    """Appends something to this partition, in a stream that is there for the purpose."""
    draft = Draft(marker_of(partition), next(world.marks), "Noted")
    append(world, Append(draft))
    return world.model.stream(draft.stream).events[-1]


def burst(world: World, drafts: Sequence[Draft]) -> None:
    """Appends the drafts in one pipeline."""
    appends, sent = [Append(draft).fitted() for draft in drafts], world.store.moment()
    replies = world.store.pipeline([one.command(world.model.stream(one.draft.stream)) for one in appends],
                                   is_write=True)
    expect(not any(isinstance(reply, Error) for reply in replies), Fault.REFUSED, replies)
    stored(world, appends, replies, sent)


def chain(world: World, appends: Sequence[Append]) -> None:
    """Sends EAPPENDs as a chain, in which none is stored after a failure in its partition. Those that are skipped for
    another reason, such as a change of leader, are sent again as a new chain."""
    store, sent = world.store, world.store.moment()
    rest, acknowledged, refused = list(appends), {}, []

    def send_rest() -> list[Append]:
        id, streams = next(world.marks), [world.model.stream(one.draft.stream) for one in rest]
        commands = [[*one.command(streams[number]), "CHAIN", id, number] for number, one in enumerate(rest)]
        replies = store.pipeline(commands, is_write=True)
        failed, skipped = set(), []
        for one, stream, reply in zip(rest, streams, replies, strict=True):
            code = reply.code if isinstance(reply, Error) else None
            expect(code in (None, "SKIPPED") or code == "WRONGVER" and one.version is not None, Fault.REFUSED, reply)
            expect(code or stream.partition not in failed, Fault.CHAIN_BROKEN, replies)
            if code is None:
                acknowledged[one] = reply
            elif code == "WRONGVER" or stream.partition in failed:
                failed.add(stream.partition)
                refused.append(one)
            else:
                skipped.append(one)
        rest[:] = skipped
        return rest

    store.eventually(Fault.REFUSED, send_rest)
    store.site.happened["broken chains"] += bool(refused)
    stored(world, list(acknowledged), list(acknowledged.values()), sent)
    stored(world, refused, None, sent)


def transact(world: World, appends: Sequence[Append], watched: Sequence[str] = (),
             conditions: Sequence[Command] = ()) -> bool:
    """Sends a transaction, and returns whether it is stored. `conditions` are further commands that can fail it."""
    commands = [one.command(world.model.stream(one.draft.stream)) for one in appends]
    sent = world.store.moment()
    *queued, reply = world.store.pipeline(
        [*([["WATCH", *watched]] if watched else []), ["MULTI"], *commands, *conditions, ["EXEC"]],
        may_repeat=all(one.form != "XADD" for one in appends), is_write=True)
    if isinstance(reply, Error):
        may_fail = ("WRONGVER",) * any(one.version is not None for one in appends) + ("NOGROUP",) * bool(conditions)
        may_fail += ("INVALIDARG",) * any(is_from_lost_history(world, condition) for condition in conditions)
        expect(reply.code in may_fail, Fault.REFUSED, f"EXEC: {reply!r}, after {queued}")
        world.store.pipeline([["UNWATCH"]])
    expect(reply is not None or watched or conditions, Fault.REFUSED, "EXEC without a condition gives null")
    is_stored = isinstance(reply, list)
    stored(world, appends, reply[:len(appends)] if is_stored else None, sent)
    return is_stored


def is_from_lost_history(world: World, condition: Command) -> bool:
    """Tells whether the condition is an EUNLESS after a position that a restore has lost."""
    positions = {0, *(event.position for log in world.model.logs for event in log)}
    return condition[0] == "EUNLESS" and int(condition[3]) not in positions


def stored(world: World, appends: Sequence[Append], replies: Sequence[Any] | None, sent: Moment) -> None:
    """Judges the replies and updates the model. `replies` is None after a refusal; the log must then have nothing
    new."""
    model = world.model
    streams = {one.draft.stream: model.stream(one.draft.stream) for one in appends}
    before = {event.draft.mark: event.version for stream in streams.values() for event in stream.events
              if not event.is_copy}
    new = {}
    for one, reply in zip(appends, replies or [None] * len(appends), strict=True):
        version = None if reply is None else one.version_in(reply)
        expect(before.get(one.draft.mark, version) == version, Fault.STORED_TWICE,
               f"a retry of {one.draft.stream} {before.get(one.draft.mark)}-1 gives {reply}")
        if one.draft.mark not in before and version is not None:
            new[one.draft.stream, version] = one.draft
    for partition in {stream.partition for stream in streams.values()}:
        catch_up(world, partition, new, sent.true_s)
    for (ref, version), draft in new.items():
        expect([event.draft for event in streams[ref].events[version:version + 1]] == [draft], Fault.NOT_STORED,
               f"{ref} {version}-1")
        check_due(world, streams[ref].events[version], sent)
    for ref, stream in streams.items():
        if asked := [one.trim for one in appends if one.trim and one.draft.stream == ref and new]:
            observe(world, stream, *asked)


def check_due(world: World, event: Event, sent: Moment) -> None:
    """Checks that a delayed event isn't due too soon. The check is skipped if the clock was set since the request, or
    in a cluster if it was ever set, because nodes take some heartbeats to agree on the time."""
    store = world.store
    if event.due_ms and not any(store.is_cluster or change.true_s >= sent.true_s for change in store.clock_changes):
        early_ms = sent.clock_ms + event.draft.delay_ms - event.due_ms - CLOCK_ERROR_MS * store.is_cluster
        expect(early_ms <= 0, Fault.FIRED_EARLY, f"{event} is due {early_ms} ms too soon")
