"""Runs `Client.decide`: calls the application's function, commits its events, and repeats both after a conflict.

The commit is guarded by all that the function has read: the Decision records those reads, and the server refuses the
commit with a conflict if one is outdated. If the function stores nothing or raises an exception, its reads are
confirmed first, so that no refusal rests on stale data. Tries are separated by random pauses of growing length, and
share one deadline.

A command with an id takes effect at most once. With a scope, a stream within which the id is unique, the server records
the id. Without one, the commit also appends to a marker, a stream that is named after the id and must have been empty.
The older path is the way of committing on servers that lack ECOMMIT. A request key is a commit's idempotency key: the
server refuses other events under a stored one with EXISTS."""

import hashlib
import random
import re
import time
from collections.abc import Callable
from typing import Any
from urllib.parse import quote
from uuid import UUID

from .committing import Commit
from .contention import Contention
from .decision import Decision, as_list
from .effects import Call, Operation
from .errors import (
    ConflictError,
    Error,
    ForgottenError,
    RefusedError,
    UnavailableError,
    UnknownOutcomeError,
    UnsupportedError,
)
from .hooks import with_metadata
from .keys import beside, is_too_long
from .model import Outcome
from .recalling import repeat_at
from .session import PAUSE_S_MAX, Session, pause

# A longer id is hashed, so that the marker's name stays within the limit for a stream's name.
MARKED_ID_MAX = 64
FIRST_PAUSE_S = 0.001


def marker_of(command_id: str, near: str | None) -> str:
    """Returns the name of a command's marker, with the partition key of `near`: its scope, or else its first read.

    Streams with the same partition key are in one shard, so the marker then adds no shard to the transaction."""
    name = quote(command_id, safe=":/@")
    name = "command-" + (name if len(name) <= MARKED_ID_MAX else hashlib.sha256(name.encode()).hexdigest())
    return beside(near, name) if near else name


def decide(
    session: Session, function: Callable[..., Any], command_id: str | UUID | None, scope: str | None
) -> Operation[Outcome]:
    """Validates the command's id and scope, and runs the command inside the application's hooks."""
    if isinstance(command_id, UUID):
        command_id = str(command_id)
    elif isinstance(command_id, str | bytes) and not command_id:
        raise ValueError("a command's id must not be empty")
    elif command_id is not None and not isinstance(command_id, str | bytes):
        raise TypeError(f"a command's id must be a string or a UUID, not {command_id!r:.100}")
    if scope is not None and not (scope and command_id):
        raise ValueError("a scope is the stream within which a command_id is unique: pass both")
    with session.hooks.calling("decide", scope):
        return (yield from try_until_done(session, function, command_id, scope))


def try_until_done(
    session: Session, function: Callable[..., Any], command_id: str | None, scope: str | None
) -> Operation[Outcome]:
    """Repeats the function until a try ends without a conflict, or until the deadline that all tries share.

    A try that stores nothing is repeated even after the deadline. The Decision drops such a try's guards after five
    conflicts, when its reads are linearizable. The Contention lets this client's commands take turns on a busy stream.
    """
    deadline = session.deadline()
    contention = Contention(session.queues(), deadline)
    decision = Decision(session, deadline, contention, has_older_path=scope is None)
    command, pause_s = Submission(decision, command_id, scope), FIRST_PAUSE_S
    try:
        while isinstance(result := (yield from command.try_once(function)), ConflictError):
            yield pause(random.uniform(0, pause_s), deadline)
            if time.monotonic() >= deadline and not command.was_unconfirmed:
                raise result
            decision.retry(result)
            pause_s = min(2 * pause_s, PAUSE_S_MAX / 10)
    except Error as error:
        if command.is_in_doubt and not isinstance(error, UnknownOutcomeError):
            raise UnknownOutcomeError("A delayed copy of an earlier try may have taken effect") from error
        raise
    finally:
        contention.end()
    return (yield from command.with_position(result)) if result.is_repeat else result


class Submission:
    """One call of `decide`, through all its tries.

    A repeated command sees its own first events, and may therefore refuse. So the id is looked up even after a refusal,
    and a repeat is reported as such."""

    def __init__(self, decision: Decision, command_id: str | None, scope: str | None) -> None:
        self._decision, self._session = decision, decision.session
        self._id, self._scope = command_id, scope
        self._marker: str | None = None  # that of the last try
        self._doubtful: Commit | None = None  # a try without an id, of which a copy is unanswered
        self.is_in_doubt = False  # a try has met a conflict, but a copy of it may still be stored
        self.was_unconfirmed = False  # the last try would have stored nothing

    def try_once(self, function: Callable[..., Any]) -> Operation[Outcome | ConflictError]:
        """Calls the function and commits. An exception of the function is raised once its reads are confirmed."""
        decision, refusal = self._decision, None
        try:
            events = as_list((yield Call(function, decision)))
        except Exception as error:
            if isinstance(error, UnavailableError) and time.monotonic() >= (decision.deadline or 0):
                raise
            events, refusal = [], error
        commit = decision.commit_of(with_metadata(events, self._session.hooks.metadata()))
        try:
            yield from commit.prepare(self._session, decision.deadline)
        except ForgottenError as error:  # It counts as the function's refusal, since the command may be a repeat.
            events, refusal, commit = [], error, decision.commit_of([])
        self.was_unconfirmed = not events
        marker = self._marker = marker_of(self._id, self._scope or decision.first) if self._id else None
        try:
            if self._scope and self._id and marker:
                commit.command = self._scope, self._id
                outcome = yield from self._send_scoped(commit, marker)
            else:
                outcome = yield from (self._store if events else self._confirm)(commit, marker)
        except ConflictError as conflict:
            # A copy whose reply was lost can still be stored, unless this conflict is sure to last.
            self.is_in_doubt |= not commit.is_ended_by(conflict)
            is_repeat = conflict.source == marker if self._scope else (yield from self._is_marked(marker))
            return Outcome([], [], is_repeat=True) if is_repeat else conflict
        if not events and self._doubtful and (late := (yield from self._resend(self._doubtful))):
            return late
        if refusal is not None and not outcome.is_repeat:
            raise refusal
        return outcome if outcome.is_repeat else Outcome(events, outcome.versions)

    def with_position(self, repeat: Outcome) -> Operation[Outcome]:
        """Gives a repeat the position of its first reply. On the older path, that reply has none."""
        stream = self._scope if repeat.position else self._marker
        if self._decision.is_older or not stream:
            return repeat
        return (yield from repeat_at(self._session, repeat.position, stream, self._decision.deadline))

    def _send_scoped(self, commit: Commit, marker: str) -> Operation[Outcome]:
        """Commits a command that has a scope, and also requires that its marker is empty.

        An earlier version of the application may have left a marker. The check is dropped if the user has no right to
        markers. That is remembered for the scope's category only, because a user may have the right for others."""
        session, deadline, expected = self._session, self._decision.deadline, commit.expected
        feature = f"markers of {re.split('[-:]', str(self._scope))[0]}"
        if is_too_long(marker) or not session.offers(feature):
            return Outcome([], *(yield from commit.send(session, deadline)))
        try:
            commit.expected = {marker: None, **expected}
            return Outcome([], *(yield from commit.send(session, deadline)))
        except RefusedError as error:
            if error.code != "NOPERM" or isinstance(error, UnsupportedError):
                raise
        commit.expected = expected
        outcome = Outcome([], *(yield from commit.send(session, deadline)))
        session.note_lack(feature)
        return outcome

    def _store(self, commit: Commit, marker: str | None) -> Operation[Outcome]:
        """Commits events, with the marker's event if the command has an id.

        Without an id, the tries after a lost reply keep the lost commit's request key, which stops a delayed copy."""
        count, doubtful_key = len(commit.events), self._doubtful.key if self._doubtful else None
        if marker:
            commit.add_marker(self._session, marker)
        commit.key = doubtful_key or commit.key
        try:
            versions = yield from commit.send_by_any_path(
                self._session, self._decision.deadline, is_older=self._decision.is_older
            )
        except RefusedError as error:
            if doubtful_key and error.code == "EXISTS":
                raise UnknownOutcomeError("A delayed copy of an earlier try has taken effect") from error
            raise
        finally:
            if commit.is_in_doubt and not marker:
                self._doubtful = commit
        del versions[count:]
        return Outcome([], versions)

    def _resend(self, doubtful: Commit) -> Operation[Outcome | None]:
        """Sends an unanswered commit again, and returns its outcome, or None after a conflict.

        The function may have refused only because it has seen the events of that commit's delayed copy."""
        try:
            versions = yield from doubtful.send_by_any_path(self._session, self._decision.deadline)
            return Outcome(list(doubtful.events), versions)
        except ConflictError:
            return None
        except (RefusedError, UnavailableError) as error:
            raise UnknownOutcomeError("A delayed copy of an earlier try may have taken effect") from error

    def _confirm(self, commit: Commit, marker: str | None) -> Operation[Outcome]:
        """Checks the guards of a try that stores nothing, and whether its marker shows it to be a repeat.

        The older path can't check guards without events, so it forces another try if a read may have been stale."""
        decision = self._decision
        if not decision.is_older and (commit.expected or commit.conditions):
            try:
                yield from commit.send(self._session, decision.deadline)
            except UnsupportedError:
                decision.is_older = True
        if decision.is_older and decision.may_be_stale:
            raise ConflictError("the older path needs linearizable reads")
        return Outcome([], [], (yield from self._is_marked(marker)))

    def _is_marked(self, marker: str | None) -> Operation[bool]:
        """Tells whether the marker has an event. ESVER returns a stream's last version, or null."""
        if marker is None:
            return False
        return (
            yield from self._session.ask("ESVER", marker, stream=marker, deadline=self._decision.deadline)
        ) is not None
