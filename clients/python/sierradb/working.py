"""A worker of a consumer group. An event's acknowledgement is in the transaction that appends what follows from it.

It holds an event only while it is about to handle it:

* Behind a handler that fails or takes long, it gives the rest of its batch back, and so it does when it is stopped.
* After a lost reply, it gives back what that reply has delivered.
* Once its lease may have expired, it asks what is still its own before it begins another event.
"""

import contextlib
import math
import os
import socket
import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from . import groups
from .committing import Commit
from .decision import Decision, as_list
from .effects import Call, Operation, Repeat, Sleep, T
from .errors import (
    ConflictError,
    Error,
    Park,
    RefusedError,
    RetryLater,
    UnavailableError,
    UnknownOutcomeError,
    UnsupportedError,
)
from .groups import Delivery
from .hooks import caused_by, with_metadata
from .model import Group, Word, milliseconds
from .queues import Seat
from .reading import ALL_FIELDS, BLOCK_MS, PAGE_EVENTS, logger
from .session import Session, Stop

RENEWALS_PER_LEASE = 3
# Giving events back only saves the wait for their lease, so it gets little time.
GIVE_BACK_S = 2.0
REASON_MAX = 255


@dataclass(frozen=True, slots=True)
class WorkOptions:
    """As in Client.work."""

    follow: bool
    batch: int
    concurrency: int
    handler_timeout: float | None
    correlate: bool
    stop: Stop | None

    def __post_init__(self) -> None:
        if not 1 <= self.batch <= PAGE_EVENTS or self.concurrency < 1:
            raise ValueError(f"expected a batch of 1 to {PAGE_EVENTS}, and a concurrency of at least 1")
        if self.handler_timeout is not None and not self.handler_timeout > 0:
            raise ValueError("expected a handler_timeout in seconds above 0, or None")


class Worker:
    """One consumer, which handles one event at a time. Its renewals run beside that."""

    def __init__(self, session: Session, group: Group, handler: Callable[..., Any], options: WorkOptions) -> None:
        self.session, self.group, self.handler = session, group, handler
        self.place = group.key, group.name
        self.name = f"{socket.gethostname()[:100]}-{os.getpid()}-{os.urandom(3).hex()}"
        self.is_dismissed = False  # another worker of the same call has failed
        self._options, self._is_open = options, session.until_closed(options.stop, follows=options.follow)
        self._lease_s, self._limit_s = 0.0, options.handler_timeout or math.inf
        self._waiting: deque[Delivery] = deque()  # the events of its batch that it hasn't begun
        self._current: Delivery | None = None
        self._begun_at = self._leased_until = 0.0

    def run(self) -> Operation[None]:
        """Until it is stopped; or else until no event is ready."""
        end_renewals = None
        try:
            while self._goes_on():
                try:
                    if not end_renewals:
                        self._lease_s = yield from groups.create(self.session, self.group)
                        every_s = min(self._lease_s, self._limit_s) / RENEWALS_PER_LEASE
                        end_renewals = yield Repeat(every_s, lambda: self._exclusively(self._renew()))
                    if not (yield from self._exclusively(self._fetch())) and not self._options.follow:
                        return
                    yield from self._handle_batch()
                except (UnavailableError, UnknownOutcomeError, RefusedError) as error:
                    # A group at its limit of pending events goes on when other workers have acknowledged some.
                    if not self._options.follow or (isinstance(error, RefusedError) and error.code != "MAXSIZE"):
                        raise
                    logger.warning("the worker of %s on %s waits: %s", self.group.name, self.group.key, error)
                    self._waiting, self._current = deque(), None
                    yield Sleep(BLOCK_MS / 1000)
        finally:
            if end_renewals:
                end_renewals()

    def resign(self) -> Operation[None]:
        """After `run` was interrupted. The event that it was handling counts as failed."""
        deadline, current = time.monotonic() + GIVE_BACK_S, self._current
        with contextlib.suppress(Error):
            own = yield from self._pending(deadline)
            if current and current.entry in own:
                own.remove(current.entry)
                yield from self._release("FAIL", [current.ticket], deadline=deadline)
            yield from self._release("SILENT", own, deadline=deadline)

    def _goes_on(self) -> bool:
        return self._is_open() and not self.is_dismissed

    def _exclusively(self, operation: Operation[T]) -> Operation[T]:
        """For all that changes which events it holds."""
        seat = Seat(self.session.queues(), self)
        try:
            yield from seat.wait(math.inf)
            return (yield from operation)
        finally:
            seat.leave()

    def _fetch(self) -> Operation[bool]:
        """False: no event is ready."""
        asked_at, doubts, follows = time.monotonic(), [], self._options.follow
        feature = "tickets" if self.session.offers("tickets") else None
        words = ("GROUP", self.group.name, self.name, "COUNT", self._options.batch, *(("BLOCK", BLOCK_MS) * follows))
        command = ("XREADGROUP", *words, *(ALL_FIELDS if feature else ()), "STREAMS", self.group.key, ">")
        try:
            reply = yield from self.session.ask(
                *command, is_pooled=False, on_doubt=lambda: doubts.append(True), feature=feature
            )
        except UnsupportedError:
            return True
        entries, own = reply[0][1] if reply else [], []
        if doubts and follows:
            with contextlib.suppress(UnavailableError):  # a bucket that is down must not hold up the others
                own = yield from self._pending(time.monotonic() + GIVE_BACK_S)
        elif doubts:
            own = yield from self._pending()
        if len(own) > len(entries):  # all go back, so that they come again in order
            yield from self._release("SILENT", own)
            return True
        self._waiting = deque(groups.delivery_of(self.group.key, entry) for entry in entries)
        self._leased_until = asked_at + self._lease_s
        return bool(entries)

    def _handle_batch(self) -> Operation[None]:
        """After a failure, the rest is given back: later events of that stream must wait for it."""
        failure = None
        while self._goes_on() and (delivery := (yield from self._exclusively(self._begin_next()))):
            event = delivery.event
            try:
                with self.session.hooks.handling(event):
                    was_own = yield from self._handle(delivery)
            except (UnavailableError, UnknownOutcomeError):
                raise
            except Exception as error:
                if not isinstance(failure := error, RetryLater):
                    logger.exception("%s has failed on version %d of %s", self.group.name, event.version, event.stream)
                break
            self._current = None
            if not was_own:
                self._leased_until = 0.0
                break
        yield from self._exclusively(self._end_batch(failure))

    def _begin_next(self) -> Operation[Delivery | None]:
        yield from self._drop_lost()
        self._current, self._begun_at = self._waiting.popleft() if self._waiting else None, time.monotonic()
        return self._current

    def _end_batch(self, failure: Exception | None) -> Operation[None]:
        yield from self._drop_lost()
        current, self._current = self._current, None
        if current and isinstance(failure, RetryLater):
            yield from self._release("SILENT", [current.ticket], "DELAY", milliseconds(failure.delay))
        elif current:
            mode, text = (
                ("FATAL", str(failure))
                if isinstance(failure, Park)
                else ("FAIL", f"{type(failure).__name__}: {failure}")
            )
            reason = () if current.is_older else ("REASON", text[:REASON_MAX].encode(errors="replace"))
            yield from self._release(mode, [current.ticket], *reason)
        yield from self._give_back_waiting()

    def _renew(self) -> Operation[None]:
        with contextlib.suppress(Error):  # the events are then delivered again
            if self._current and time.monotonic() - self._begun_at >= self._limit_s:
                yield from self._end_batch(TimeoutError(f"the handler took more than {self._limit_s:g} s"))
            yield from self._drop_lost()
            asked_at = time.monotonic()
            if held := [delivery.ticket for delivery in (self._current, *self._waiting) if delivery]:
                yield from self.session.ask("XCLAIM", *self.place, self.name, 0, *held, "JUSTID", is_pooled=False)
                if time.monotonic() < self._leased_until:
                    self._leased_until = asked_at + self._lease_s
            if self._current and asked_at - self._begun_at >= self._lease_s / RENEWALS_PER_LEASE:
                yield from self._give_back_waiting()

    def _drop_lost(self) -> Operation[None]:
        """Forgets the events that have gone to other workers."""
        if time.monotonic() >= self._leased_until and (self._current or self._waiting):
            own = yield from self._pending()
            self._waiting = deque(delivery for delivery in self._waiting if delivery.entry in own)
            if (current := self._current) and current.entry not in own:
                self._current = None

    def _pending(self, deadline: float | None = None) -> Operation[list[bytes]]:
        """The events that the server has under this worker's name."""
        words = "XPENDING", *self.place, "-", "+", PAGE_EVENTS, self.name
        return [row[0] for row in (yield from self.session.ask(*words, deadline=deadline, is_pooled=False))]

    def _give_back_waiting(self) -> Operation[None]:
        rest, self._waiting = self._waiting, deque()
        yield from self._release("SILENT", [delivery.ticket for delivery in rest])

    def _release(
        self, mode: str, tickets: Sequence[bytes], *options: Word, deadline: float | None = None
    ) -> Operation[None]:
        if tickets:
            words = "XNACK", *self.place, mode, "IDS", len(tickets), *tickets, *options
            yield from self.session.ask(*words, deadline=deadline, is_pooled=False)

    def _handle(self, delivery: Delivery) -> Operation[bool]:
        """False: another worker may have taken it over. A conflict can hide that."""
        session, entry, decision = self.session, delivery.entry, Decision(self.session)
        deadline = session.deadline()
        decision.is_older |= delivery.is_older
        while True:
            events = as_list((yield Call(self.handler, decision, (delivery.event,), self._options.handler_timeout)))
            added = (caused_by(delivery.event) if self._options.correlate else {}) | dict(session.hooks.metadata())
            commit = decision.commit_of(with_metadata(events, added))
            commit.ack = *self.place, delivery.ticket
            try:
                return (yield from self._commit(commit, delivery, is_older=decision.is_older))
            except ConflictError as conflict:
                if conflict.kind == "ticket" or not (
                    yield from session.ask("XPENDING", *self.place, entry, entry, 1, self.name)
                ):
                    return False
                if events and time.monotonic() >= deadline:
                    raise
                decision.retry(conflict)

    def _commit(self, commit: Commit, delivery: Delivery, *, is_older: bool) -> Operation[bool]:
        """As `_handle`. Without events, a reply of ECOMMIT doesn't tell who has acknowledged."""
        if commit.events:
            yield from commit.send_by_any_path(self.session, None, is_older=is_older)
            return True
        if not is_older and (commit.expected or commit.conditions):
            with contextlib.suppress(UnsupportedError):
                yield from commit.send(self.session, None)
                return True
        return bool((yield from self.session.ask("XACK", *self.place, delivery.ticket)))


def dismiss(workers: Sequence[Worker]) -> None:
    """Each ends after the event that it is handling."""
    for worker in workers:
        worker.is_dismissed = True
