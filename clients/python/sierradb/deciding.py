"""Appends with their guards, and the loop of read, decide and append."""

import hashlib
import os
import random
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any
from urllib.parse import quote
from uuid import UUID

from .contention import Contention
from .effects import Call, Command, Operation
from .errors import ConflictError, UnavailableError, UnknownOutcomeError
from .keys import beside, key_of
from .model import Event, NewEvent, Outcome, Query
from .nodes import as_map
from .reading import Cursor
from .session import PAUSE_S_MAX, Session, check, pause

# No stream gets that far, and it is no timestamp either.
NO_VERSION = 999_999_998
COMMAND_ID_MAX = 64
FIRST_PAUSE_S = 0.001


class Decision:
    """What a decision has read: the last version of each stream, and the position of each query."""

    def __init__(self, session: Session, deadline: float | None = None, contention: Contention | None = None) -> None:
        self.session, self.deadline, self._contention = session, deadline, contention
        self.versions: dict[str, int | None] = {}
        self.conditions: list[tuple[Query, int]] = []
        self.first: str | None = None

    def read(self, source: str | Query, after: int | None = None) -> Operation[list[Event]]:
        """If a stream is read twice, the first version counts."""
        if isinstance(source, str) and source.startswith("$"):
            raise ValueError(f"no append can be conditional on {source}: read a stream or a Query")
        self.first = self.first or (source if isinstance(source, str) else source.key)
        if isinstance(source, Query):
            events, position = yield from self._read_in_turn(source, after)
            self.conditions.append((source, position or 0))
            return events
        # The event at `after` is read too. If it isn't there, the caller's snapshot is of a deleted stream.
        events, _ = yield from self._read_in_turn(source, after - 1 if after else None)
        if after is not None and (not events or events[0].version != after):
            raise LookupError(f"{source} has no version {after}: read all of it instead")
        self.versions.setdefault(source, events[-1].version if events else None)
        return events if after is None else events[1:]

    def _read_in_turn(self, source: str | Query, after: int | None) -> Operation[tuple[list[Event], int | None]]:
        """The events, and how far they were read."""
        contention, name = self._contention, source if isinstance(source, str) else (source.key, *source.words())
        if contention and contention.needs_turn(name):
            yield from contention.take_turn(name)
        while True:
            cursor = Cursor(source, after, deadline=self.deadline)
            events = yield from cursor.rest(self.session)
            if contention:
                contention.note(name, events[-1].position if events else None)
            if not (contention and contention.needs_turn(name) and (yield from contention.take_turn(name))):
                return events, cursor.last


def as_list(decided: object) -> list[NewEvent]:
    """A decision returns one event, several, or None."""
    if isinstance(decided, NewEvent):
        return [decided]
    events: list[Any] = list(decided) if isinstance(decided, Iterable) else [] if decided is None else [decided]
    if isinstance(decided, str | bytes) or not all(isinstance(one, NewEvent) for one in events):
        raise TypeError(f"expected a NewEvent, a list of them or None, not {decided!r:.100}")
    return events


def append_of(event: NewEvent, key: str, number: int, expected: int | str | None) -> Command:
    """Only EAPPEND knows an empty stream after DEL. Only XADD takes a schedule, and needs no version where
    append.strict_versioning is set."""
    if expected is None or event.due is not None:
        entry = f"{expected + 1}-1" if isinstance(expected, int) else "*"
        return ["XADD", event.stream, "IDMP", key, number, entry, "event_name", event.type, *event.options()]
    guards = "EXPECTED_VERSION", expected, "IDEMPOTENCY_KEY", f"{key}-{number}"
    return ["EAPPEND", event.stream, event.type, *guards, *event.options()]


def version_in(reply: Any) -> int:
    """Of either command."""
    return int(reply.partition(b"-")[0] if isinstance(reply, bytes) else as_map(reply)[b"stream_version"])


def conditions_of(events: Sequence[NewEvent], conditions: Sequence[tuple[Query, int]]) -> list[Command]:
    """A query sees one partition key, so a forgotten hash tag would switch its rule off."""
    for query, _ in conditions:
        if not query.elsewhere and all(key_of(event.stream) != key_of(query.key) for event in events):
            raise ValueError(
                f"the query on {query.key!r} would never see an event of {events[0].stream!r}: append to "
                f"{beside(query.key, 'NAME')!r}, or make the query with elsewhere=True"
            )
    return [["EUNLESS", str(key_of(query.key)), "AFTER", after, *query.words()] for query, after in conditions]


def new_key() -> str:
    """An idempotency key for the tries of one append."""
    return os.urandom(12).hex()


def append_once(
    session: Session,
    events: Sequence[NewEvent],
    expected: Mapping[str, int | None],
    unless: Query | None,
    key: str | UUID | None,
) -> Operation[list[int]]:
    """The application's own append, which it can repeat."""
    if wrong := [event for event in events if not isinstance(event, NewEvent)]:
        raise TypeError(f"expected a NewEvent, not a {type(wrong[0]).__name__}: pass several as append(*events)")
    key = str(key) if isinstance(key, UUID) else key or new_key()
    conditions = [(unless, 0)] if unless else []
    try:
        return (yield from append(session, events, expected, conditions, key=key, deadline=session.deadline()))
    except UnknownOutcomeError as error:
        error.key = key
        raise


def append(
    session: Session,
    events: Sequence[NewEvent],
    expected: Mapping[str, int | None],
    conditions: Sequence[tuple[Query, int]] = (),
    *,
    key: str | None = None,
    more: Sequence[Command] = (),
    deadline: float | None = None,
) -> Operation[list[int]]:
    """Returns the events' versions. The server looks for idempotency keys before it checks any guard."""
    if not events:
        raise ValueError("an append needs at least one event")
    key = key or new_key()
    left, guards = dict(expected), list[int | str | None]()
    # A stream's first event is its guard. The streams that are left are watched.
    firsts = {event.stream: number for number, event in reversed(list(enumerate(events)))}
    for number, event in enumerate(events):
        can_guard = firsts[event.stream] == number and (event.due is None or left.get(event.stream) is not None)
        if can_guard and event.stream in left:
            version = left.pop(event.stream)
            guards.append("empty" if version is None else version)
        else:
            guards.append(None)
    appends = [append_of(event, key, number, guards[number]) for number, event in enumerate(events)]
    rest = [*conditions_of(events, conditions), *more]
    first = events[0]

    def commit(replies: list[Any]) -> Sequence[Command]:
        """If a stream has changed, only an earlier attempt can have succeeded. This one then just asks for that."""
        if check(replies)[1:] == list(left.values()):
            return [["MULTI"], *appends, *rest, ["EXEC"]]
        probe = list(appends[0])
        if probe[0] == "XADD":
            probe[5] = f"{NO_VERSION}-1"
        else:
            probe[4] = NO_VERSION
        return [["UNWATCH"], ["MULTI"], probe, *appends[1:], *rest, ["EXEC"]]

    if left:
        looks: list[Command] = [["WATCH", *left], *(["ESVER", stream] for stream in left)]
        done = (yield from session.request(looks, first.stream, writes=True, deadline=deadline, then=commit))[-1]
    elif len(appends) == 1 and not rest:
        done = yield from session.request(appends, first.stream, writes=True, deadline=deadline)
    else:
        commands: list[Command] = [["MULTI"], *appends, *rest, ["EXEC"]]
        done = (yield from session.request(commands, first.stream, writes=True, deadline=deadline))[-1]
    if done is None:
        raise ConflictError("a stream or a query has changed since it was read")
    return [version_in(reply) for reply in done[: len(events)]]


def marker_of(command_id: str, decision: Decision) -> str:
    """The stream that records a command. What a function reads first depends on nothing but its command."""
    name = quote(command_id, safe=":/@")
    name = "command-" + (name if len(name) <= COMMAND_ID_MAX else hashlib.sha256(name.encode()).hexdigest())
    return beside(decision.first, name) if decision.first else name


def decide(session: Session, function: Callable[..., Any], command_id: str | UUID | None) -> Operation[Outcome]:
    """All its tries share one deadline."""
    if isinstance(command_id, UUID):
        command_id = str(command_id)
    elif command_id == "":
        raise ValueError("a command's id must not be empty")
    elif command_id is not None and not isinstance(command_id, str | bytes):
        raise TypeError(f"a command's id must be a string or a UUID, not {command_id!r:.100}")
    deadline = session.deadline()
    contention = Contention(session.queues(), deadline)
    try:
        return (yield from decide_until(session, function, command_id, deadline, contention))
    finally:
        contention.end()


def decide_until(
    session: Session, function: Callable[..., Any], command_id: str | None, deadline: float, contention: Contention
) -> Operation[Outcome]:
    """A repeated command may well decide otherwise than the first time, so its marker is looked at last."""
    pause_s = FIRST_PAUSE_S
    while True:
        decision = Decision(session, deadline, contention)
        try:
            events = as_list((yield Call(function, decision)))
        except Exception as error:
            if isinstance(error, UnavailableError) and time.monotonic() >= deadline:
                raise
            if (yield from is_repeat(decision, command_id)):
                return Outcome([], [], is_repeat=True)
            raise
        if not events:
            return Outcome([], [], (yield from is_repeat(decision, command_id)))
        markers = [] if command_id is None else [NewEvent(marker_of(command_id, decision), "CommandHandled")]
        expected = decision.versions | {marker.stream: None for marker in markers}
        conditions_of(events, decision.conditions)  # the marker must not satisfy that check
        try:
            versions = yield from append(session, events + markers, expected, decision.conditions, deadline=deadline)
            return Outcome(events, versions[: len(events)])
        except ConflictError:
            if (yield from is_repeat(decision, command_id)):
                return Outcome([], [], is_repeat=True)
            yield pause(random.uniform(0, pause_s), deadline)
            if time.monotonic() >= deadline:
                raise
        pause_s = min(2 * pause_s, PAUSE_S_MAX / 10)


def is_repeat(decision: Decision, command_id: str | None) -> Operation[bool]:
    """The command has taken effect before."""
    if command_id is None:
        return False
    marker = marker_of(command_id, decision)
    return (yield from decision.session.ask("ESVER", marker, stream=marker, deadline=decision.deadline)) is not None


def cancel(session: Session, stream: str) -> Operation[bool]:
    """Any append ends a schedule. The expected version decides between this one and the scheduled event."""
    while True:
        last = yield from Cursor(stream, backwards=True, limit=1).rest(session)
        if not last or last[0].type != "$scheduled":
            return False
        try:
            yield from append(session, [NewEvent(stream, "ScheduleCancelled")], {stream: last[0].version})
        except ConflictError:
            continue
        return True
