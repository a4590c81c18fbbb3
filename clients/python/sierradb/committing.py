"""Builds and sends one ECOMMIT: events, together with the guards that must hold for them to be stored.

Every copy of a commit carries the same request key, by which the server knows a repeat. A commit whose reply is lost is
therefore simply sent again.

A guard is a stream's expected version, a query without a newer match, a consumer's ticket for the delivery that it
acknowledges, or a token. The server returns a token with a read, and accepts it only if nothing has been erased since.
A position is an event's place in the global order. A partition key is shared by the streams that are stored together,
such as those with the same hash tag, the part of a name in braces."""

import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple
from uuid import UUID

from .effects import Command, Operation
from .errors import ConflictError, RefusedError, UnavailableError, UnknownOutcomeError
from .hooks import with_metadata
from .keys import beside, key_of
from .model import NewEvent, Query, Versions, Word
from .reading import Cursor
from .sealing import Sealer, plain_options
from .session import FINAL, Session

CONFLICT = re.compile(r"guard (\d+) (\w+) ?(\d*)")


class DoubtfulKey(str):
    """The key of an UnknownOutcomeError. An append that gets it back knows that an earlier call may be stored."""

    __slots__ = ()


class Condition(NamedTuple):
    """Requires that no event after this position matches. With a token, nothing of the query's key may have been
    erased."""

    query: Query
    after: int
    token: bytes | None = None


@dataclass(slots=True)
class Commit:
    """One commit, through all copies that are sent of it. A commit without events only checks its guards.

    `expected` has each stream's last version, or None if it must be empty. The server records a `command`'s id, and
    reports a later commit with that id as a repeat. If the application chose the `key`, the option COMPAT makes the
    server also look for events that were stored with it as `IDEMPOTENCY_KEY key-N`. Without `retries`, there is one
    try."""

    events: Sequence[NewEvent] = ()
    expected: Mapping[str, int | None] = field(default_factory=dict)
    tokens: Mapping[str, bytes] = field(default_factory=dict)
    conditions: Sequence[Condition] = ()
    command: tuple[str, str] | None = None  # its scope and its id
    ack: tuple[str, str, bytes] | None = None  # a group's key and name, and a ticket
    key: str = field(default_factory=lambda: os.urandom(12).hex())
    is_callers_key: bool = False
    retries: bool = True
    is_in_doubt: bool = False  # a copy of it is unanswered, and may still arrive
    # `prepare` sets one of these two: the events' options if they are sent as they are, and otherwise their sealer.
    _options: list[list[Word]] | None = None
    _sealer: Sealer | None = None

    def prepare(self, session: Session, deadline: float | None) -> Operation[None]:
        """Encodes and checks the events, and fetches the keys for their personal values, unless that has been done.

        So a resend has the same bytes, even after a subject is forgotten."""
        if self._options is None and not self._sealer:
            self._options = plain_options(session, self.events)
            if self._options is None:
                sealer = Sealer(session, self.events)
                yield from sealer.fetch_keys(session, deadline)
                self._sealer = sealer

    def send(self, session: Session, deadline: float | None) -> Operation[tuple[Versions, bool]]:
        """Returns the versions, and whether the command is a repeat."""
        yield from self.prepare(session, deadline)
        sealed = self._sealer.sealed(self.key) if self._sealer else ()
        encoded = self._options or [event.options() for event in sealed]
        guards = self._guards()
        words: list[Word] = ["ECOMMIT", "REQUEST", self.key, *("COMPAT",) * self.is_callers_key]
        if self.command:
            words += "COMMAND", *self.command
        for _, clause in guards:
            words += clause
        for event, options in zip(self.events, encoded, strict=True):
            # The options begin with the word "payload", but ECOMMIT takes the payload without a name.
            words += "EVENT", event.stream, event.type, *options[1:]
        try:
            [reply] = yield from session.request(
                [words],
                self.events[0].stream if self.events else next(iter(self.tokens), None),
                writes=bool(self.events),
                deadline=deadline,
                on_doubt=self._doubt,
                retries=lambda: self.retries,
                streams=self._streams,
            )
        except ConflictError as error:
            describe(error, [source for source, _ in guards])
            raise
        # The reply is a flat map: outcome, its value, versions, their list, position, its value.
        versions = Versions(reply[3])
        versions.position = int(reply[5] or 0)
        return versions, reply[1] == b"repeat"

    def is_ended_by(self, conflict: ConflictError) -> bool:
        """Tells whether no delayed copy of this commit can be stored after the conflict.

        A stream that has passed the expected version stays past it. Other conflicts can go away, because a deletion can
        empty a stream or a query."""
        wanted = self.expected[conflict.source] if conflict.kind == "version" else None
        is_lasting = wanted is not None and conflict.version is not None and conflict.version > wanted
        return is_lasting or not (self.events and self.is_in_doubt)

    def _streams(self) -> list[str]:
        """Names the commit's streams, by which the session finds its bucket's share of the connections."""
        own = [event.stream for event in self.events] + [query.key for query, _, _ in self.conditions]
        return [*own, *self.expected, *self.tokens, *(part[0] for part in (self.command, self.ack) if part)]

    def _doubt(self) -> None:
        self.is_in_doubt = True

    def _guards(self) -> list[tuple[Any, Command]]:
        """Returns the words of each guard, paired with the stream or query that the guard is about."""
        guards: list[tuple[Any, Command]] = [
            (stream, ("EXPECT", stream, "empty" if version is None else version))
            for stream, version in self.expected.items()
        ]
        guards += [(stream, ("INTACT", stream, token)) for stream, token in self.tokens.items()]
        for query, after, token in self.conditions:
            words = str(key_of(query.key)), "AFTER", after, *query.words()
            guards.append((query, ("UNLESS", len(words), *words, *(("TOKEN", token) if token else ()))))
        return [*guards, (self.ack[0], ("ACK", *self.ack))] if self.ack else guards


def describe(error: ConflictError, sources: Sequence[Any]) -> None:
    """Fills in a conflict's fields from the server's message, which names the failed guard by its index."""
    if found := CONFLICT.match(str(error)):
        error.source, error.kind, number = sources[int(found[1])], found[2], int(found[3]) if found[3] else None
        error.version, error.position = (None, number) if error.kind == "position" else (number, None)
        error.args = (f"{error.source!r}, {error}",)


def check_conditions(events: Sequence[NewEvent], conditions: Sequence[Condition]) -> None:
    """Refuses a query whose partition key none of the events has, as when a hash tag was forgotten.

    A query sees only one partition key, so its condition would then never notice such events."""
    for query, _, _ in conditions:
        if events and not query.elsewhere and all(key_of(event.stream) != key_of(query.key) for event in events):
            raise ValueError(
                f"the query on {query.key!r} would never see an event of {events[0].stream!r}: append to "
                f"{beside(query.key, 'NAME')!r}, or make the query with elsewhere=True"
            )


def append(
    session: Session,
    events: Sequence[NewEvent],
    expected: Mapping[str, int | None],
    unless: Query | None,
    key: str | UUID | None,
) -> Operation[Versions]:
    """Implements Client.append. The application can safely repeat it with the same `key`."""
    if not events:
        raise ValueError("an append needs at least one event")
    if key is not None and not key:
        raise ValueError("an append's key must not be empty")
    if wrong := [event for event in events if not isinstance(event, NewEvent)]:
        raise TypeError(f"expected a NewEvent, not a {type(wrong[0]).__name__}: pass several as append(*events)")
    commit = Commit(events, expected, conditions=[Condition(unless, 0)] if unless else [])
    check_conditions(events, commit.conditions)
    with session.hooks.calling("append", events[0].stream):
        return (yield from send_append(session, commit, key))


def send_append(session: Session, commit: Commit, key: str | UUID | None) -> Operation[Versions]:
    """Sends the append. An UnknownOutcomeError gets the key and the events with which to repeat it.

    Such a repeat begins in doubt, which only a success, a conflict or a FINAL error ends."""
    is_repeat = commit.is_in_doubt = isinstance(key, DoubtfulKey)
    if key:
        commit.key, commit.is_callers_key = str(key) if isinstance(key, UUID | DoubtfulKey) else key, True
    else:
        commit.events = with_metadata(commit.events, session.hooks.metadata())
    try:
        return (yield from commit.send(session, session.deadline()))[0]
    except ConflictError as conflict:
        conflict.is_final = commit.is_ended_by(conflict)
        raise
    except UnknownOutcomeError as unknown:
        add_retry(unknown, commit)
        raise
    except (UnavailableError, RefusedError) as error:
        if not is_repeat or (isinstance(error, RefusedError) and error.code in FINAL):
            raise
        still_unknown = UnknownOutcomeError(f"The first call may have taken effect. Its repeat has failed: {error}")
        add_retry(still_unknown, commit)
        raise still_unknown from error


def add_retry(unknown: UnknownOutcomeError, commit: Commit) -> None:
    """Gives the error what repeats the append. Untyped code may have passed a key of bytes, which stays as it is."""
    unknown.key = DoubtfulKey(commit.key) if isinstance(commit.key, str) else commit.key
    unknown.events = tuple(commit.events)


def cancel(session: Session, stream: str) -> Operation[bool]:
    """Cancels a stream's scheduled event, and returns False if there is none.

    A schedule waits only while it is its stream's last event, so any append ends it. The expected version decides
    between this append and the scheduled event."""
    while True:
        last = yield from Cursor(stream, backwards=True, limit=1, opens=False).rest(session)
        if not last or last[0].type != "$scheduled":
            return False
        try:
            commit = Commit([NewEvent(stream, "ScheduleCancelled")], {stream: last[0].version})
            yield from commit.send(session, None)
        except ConflictError:
            continue
        return True
