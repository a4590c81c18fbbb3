"""Runs `Client.decide`: calls the application's function, commits its events, and repeats both after a conflict.

The commit is guarded by all that the function has read: the Decision records those reads, and the server refuses the
commit with a conflict if one is outdated. If the function stores nothing or raises an exception, its reads are
confirmed first, so that no refusal rests on stale data. Tries are separated by random pauses of growing length, and
share one deadline.

A command with an id takes effect at most once. The server records the id within its scope, which is a stream. A request
key is a commit's idempotency key: the server refuses other events under a stored one with EXISTS."""

import random
import time
from collections.abc import Callable
from typing import Any
from uuid import UUID

from .committing import Commit
from .contention import Contention
from .decision import Decision, as_list
from .effects import Call, Operation
from .errors import ConflictError, Error, ForgottenError, RefusedError, UnavailableError, UnknownOutcomeError
from .hooks import with_metadata
from .markers import send_command
from .model import Outcome
from .session import PAUSE_S_MAX, Session, pause

FIRST_PAUSE_S = 0.001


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
    if (scope is not None or command_id) and not (scope and command_id):
        raise ValueError(
            "a scope is the stream within which a command_id is unique: pass both. The scope is a stream that the "
            "command appends to, usually its entity's"
        )
    with session.hooks.calling("decide", scope):
        return (yield from try_until_done(session, function, (scope, command_id) if scope and command_id else None))


def try_until_done(
    session: Session, function: Callable[..., Any], scoped_id: tuple[str, str] | None
) -> Operation[Outcome]:
    """Repeats the function until a try ends without a conflict, or until the deadline that all tries share.

    A try that stores nothing is repeated even after the deadline. The Decision drops such a try's guards after five
    conflicts, when its reads are linearizable. The Contention lets this client's commands take turns on a busy stream.
    """
    deadline = session.deadline()
    contention = Contention(session.queues(), deadline)
    decision = Decision(session, deadline, contention)
    command, pause_s = Submission(decision, scoped_id), FIRST_PAUSE_S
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
    return result


class Submission:
    """One call of `decide`, through all its tries.

    A repeated command sees its own first events, and may therefore refuse. So the id is looked up even after a refusal,
    and a repeat is reported as such."""

    def __init__(self, decision: Decision, scoped_id: tuple[str, str] | None) -> None:
        self._decision, self._session, self._scoped_id = decision, decision.session, scoped_id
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
        commit.command = self._scoped_id
        try:
            if commit.command:
                outcome = yield from send_command(self._session, commit, decision.first, decision.deadline)
            else:
                outcome = yield from self._send(commit)
        except ConflictError as conflict:
            # A copy whose reply was lost can still be stored, unless this conflict is sure to last.
            self.is_in_doubt |= not commit.is_ended_by(conflict)
            return conflict
        if not events and self._doubtful and (late := (yield from self._resend(self._doubtful))):
            return late
        if refusal is not None and not outcome.is_repeat:
            raise refusal
        return outcome if outcome.is_repeat else Outcome(events, outcome.versions)

    def _send(self, commit: Commit) -> Operation[Outcome]:
        """Commits a try without an id. If that has no events, it only checks the guards.

        The tries after a lost reply keep the lost commit's request key, which stops a delayed copy."""
        if not commit.events:
            if commit.expected or commit.conditions:
                yield from commit.send(self._session, self._decision.deadline)
            return Outcome([], [])
        doubtful_key = self._doubtful.key if self._doubtful else None
        commit.key = doubtful_key or commit.key
        try:
            versions, _ = yield from commit.send(self._session, self._decision.deadline)
        except RefusedError as error:
            if doubtful_key and error.code == "EXISTS":
                raise UnknownOutcomeError("A delayed copy of an earlier try has taken effect") from error
            raise
        finally:
            if commit.is_in_doubt:
                self._doubtful = commit
        return Outcome([], versions)

    def _resend(self, doubtful: Commit) -> Operation[Outcome | None]:
        """Sends an unanswered commit again, and returns its outcome, or None after a conflict.

        The function may have refused only because it has seen the events of that commit's delayed copy."""
        try:
            versions, _ = yield from doubtful.send(self._session, self._decision.deadline)
            return Outcome(list(doubtful.events), versions)
        except ConflictError:
            return None
        except (RefusedError, UnavailableError) as error:
            raise UnknownOutcomeError("A delayed copy of an earlier try may have taken effect") from error
