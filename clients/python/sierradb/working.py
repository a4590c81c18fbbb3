"""Runs a consumer group's worker, which acknowledges each event in the commit that stores its handler's new events.

The server leases each delivered event to the worker. A ticket identifies that delivery, and the commit fails once it is
no longer valid. Events with the same ordering key run one at a time. To give an event back is to release it without a
failure. A stray is an event that is pending under this worker's name although the worker doesn't hold it. The methods
are generators of effects, which run in threads or in tasks. A Call runs the handler, whose reads a Decision turns into
guards of the commit. The Consumer sends the group's commands, and the Backlog has the waiting and the running events.

A worker is one consumer. `serve` runs once for each concurrent handler, and whichever finds nothing to begin fetches
for all. `keep`, `watch` and `finish` run beside them. A worker holds an event only while it is about to handle it:

* It gives back the later events of a key whose handler has failed.
* It gives back all waiting events when no handler has begun for a third of the lease, and when it is stopped.
* Once an event's lease may have expired, it renews that before it begins the event."""

import contextlib
import math
import threading
import time
from collections.abc import Callable, Hashable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from . import groups
from .backlog import Backlog, Held
from .committing import Commit
from .consumer import Consumer
from .decision import Decision, as_list
from .discretion import own_error, summary_of
from .effects import Call, Operation, Sleep, Wait
from .errors import (
    ConflictError,
    Error,
    KeysUnavailableError,
    RefusedError,
    RetryLater,
    UnavailableError,
    UnknownOutcomeError,
)
from .filter_watch import CHECK_S, PAUSE_S
from .groups import Delivery, Terms
from .hooks import caused_by, with_metadata
from .keys import key_of
from .loops import Ending, Stop
from .model import Group, with_sealed_version
from .opening import open_events
from .projecting import wait_out
from .reading import BLOCK_MS, PAGE_EVENTS, logger
from .session import Session

RENEWALS_PER_LEASE = 3
# How often `keep` looks for a stop, and for handlers that are over their time.
TICK_S = 0.05
# Giving events back only saves the wait for their lease, so it gets little time when a worker is cut off.
GIVE_BACK_S = 0.9


@dataclass(frozen=True, slots=True)
class WorkOptions:
    """The keyword arguments of Client.work.

    A fetch takes `batch` events for each idle handler. With `correlate`, new events name their cause in their metadata.
    """

    follow: bool = True
    batch: int = 20
    concurrency: int = 1
    handler_timeout: float | None = None
    correlate: bool = False
    stop: Stop | None = None

    def __post_init__(self) -> None:
        if not 1 <= self.batch <= PAGE_EVENTS or self.concurrency < 1:
            raise ValueError(f"expected a batch of 1 to {PAGE_EVENTS}, and a concurrency of at least 1")
        if self.handler_timeout is not None and not self.handler_timeout > 0:
            raise ValueError("expected a handler_timeout in seconds above 0, or None")


class Worker:
    """One running worker. Its lock is never held across an effect, so it serves threads and tasks alike."""

    def __init__(self, session: Session, group: Group, handler: Callable[..., Any], options: WorkOptions) -> None:
        self._session, self._group, self._handler, self.options = session, group, handler, options
        self._title = f"the worker of {group.name} on {group.key}"
        self.loop = session.loops.begin(options.stop, follows=options.follow)
        self.done = Ending()
        self.done.set_running_or_notify_cancel()
        self._consumer = Consumer(session, group, self.loop.goes_on, self._on_lease)
        self._terms: Terms | None = None
        self._lock, self._backlog = threading.RLock(), Backlog()
        self._changed: Future[None] = Future()  # is done when there may be something new to begin, or to fetch
        self._leaving: set[Held] = set()  # the events whose release is under way
        self._all_served: Future[None] = Future()
        self._serving, self._handling = options.concurrency, 0
        self._is_fetching = self._is_drained = False
        self._renewed_at = 0.0
        self._error: Exception | None = None

    def serve(self) -> Operation[None]:
        """Handles one event at a time, until the worker is stopped. Without `follow`, until no event is ready."""
        try:
            while self.loop.goes_on() and not self._is_drained:
                with self._lock:
                    held, changed = self._backlog.begin(time.monotonic()), self._changed
                    fetches = not held and not self._is_fetching
                    self._is_fetching |= fetches
                if held:
                    yield from self._through_outage(self._settle(held))
                elif fetches:
                    yield from self._fetch_for_all(changed)
                else:
                    yield Wait(changed, BLOCK_MS / 1000)
        except Exception as error:
            self._session.log_failure(error, "%s has ended", self._title)
            self._error, self.loop.is_stopped = self._error or error, True
        except BaseException:
            self.loop.is_stopped = True
            raise
        finally:
            with self._lock:
                self._serving -= 1
                if not self._serving:
                    self._all_served.set_result(None)
                    self.loop.wake()
            self._announce()

    def keep(self) -> Operation[None]:
        """Renews the leases, and enforces the handlers' time limit."""
        while not self.loop.ended.done():
            try:
                yield from self._tend()
            except Exception as error:
                why = summary_of(error, is_discreet=True) if self._session.is_discreet else error
                logger.warning("%s can't keep its leases: %s", self._title, why)
            yield Sleep(TICK_S)

    def watch(self) -> Operation[None]:
        """Reads the group's lease while handlers run, because a busy worker has no fetch that would."""
        due_at = time.monotonic() + CHECK_S
        while not self.loop.ended.done():
            if self._backlog.running and time.monotonic() >= due_at:
                try:
                    self._on_lease((yield from self._consumer.read_lease()))
                    due_at = time.monotonic() + CHECK_S
                except Error:  # A bucket may be down. The next fetch reports what is worse.
                    due_at = time.monotonic() + PAUSE_S
            yield Sleep(TICK_S)

    def finish(self) -> Operation[None]:
        """Ends the worker after its handlers, or at the cutoff, the time at which a shutdown stops waiting for them."""
        yield Wait(self.loop.may_end, threading.TIMEOUT_MAX)
        yield Wait(self._all_served, min(max(self.loop.cutoff - time.monotonic(), 0), threading.TIMEOUT_MAX))
        changed = self._changed
        if self._is_fetching:
            yield Wait(changed, BLOCK_MS / 1000 + TICK_S)
        yield from self.resign(self.loop.cutoff)

    def resign(self, cutoff: float) -> Operation[None]:
        """Gives back all held events, and ends the worker. An interrupted handler's event counts as failed."""
        with self._lock:
            unfinished = [one for one in self._backlog.running.values() if not one.is_interrupted]
            left, self._backlog = [*self._backlog.all(), *self._leaving], Backlog()
        if unfinished:
            logger.warning("%s gives back the events of %d unfinished handlers", self._title, len(unfinished))
        try:
            with contextlib.suppress(Error):
                yield from self._give_back_at_end(left, cutoff + GIVE_BACK_S if cutoff < math.inf else None)
        finally:
            if not self.done.done():
                self.done.set_exception(self._error) if self._error else self.done.set_result(None)
            self.loop.end(is_clean=not unfinished)

    def _give_back_at_end(self, left: list[Held], deadline: float | None) -> Operation[None]:
        for one in left:
            if one.is_interrupted:
                failure = own_error(InterruptedError("the worker was interrupted"))
                yield from self._consumer.fail(one.delivery, failure, deadline)
        yield from self._give_back([one for one in left if not one.is_interrupted], deadline)
        if self._consumer.may_have_strays:
            deadline = min(deadline or math.inf, time.monotonic() + GIVE_BACK_S)
            yield from self._consumer.give_back((yield from self._consumer.pending(deadline)), deadline)

    def _on_lease(self, lease_s: float) -> None:
        """Adopts a shorter lease, and has the held events renewed at once. Under a longer one, renewals are in time."""
        with self._lock:
            terms = self._terms
            if not terms or not 0 < lease_s < terms.lease_s:
                return
            self._terms, self._renewed_at = terms._replace(lease_s=lease_s), -math.inf
            for one in self._backlog.all():
                one.leased_until = 0.0
        logger.warning("%s adopts the group's shorter lease of %d ms", self._title, round(lease_s * 1000))

    def _announce(self) -> None:
        with self._lock:
            changed, self._changed = self._changed, Future()
        changed.set_result(None)

    def _through_outage(self, operation: Operation[None]) -> Operation[None]:
        """Runs the operation, and logs and pauses after a temporary error. Without `follow`, it raises that too, unless
        the worker is stopped."""
        try:
            yield from operation
        except (UnavailableError, UnknownOutcomeError, RefusedError) as error:
            # A group at its limit of pending events goes on when other workers have acknowledged some.
            is_temporary = not isinstance(error, RefusedError) or error.code == "MAXSIZE"
            if not is_temporary or (self.loop.goes_on() and not self.options.follow):
                raise
            yield from wait_out(error, self._title, self.loop.goes_on)

    def _fetch_for_all(self, changed: Future[None]) -> Operation[None]:
        try:
            yield from self._through_outage(self._fetch(changed))
        finally:
            self._is_fetching = False
            self._announce()

    def _fetch(self, changed: Future[None]) -> Operation[None]:
        """Fetches into the backlog, and first creates the group if need be. `terms` has its lease and its ordering.

        A fetch that returns None must be repeated, and so doesn't show that the group is drained. Nor does one that may
        have overtaken a release."""
        options = self.options
        if not self._terms:
            self._terms = yield from groups.create(self._session, self._group, self.loop.goes_on)
        with self._lock:
            held, handling = {one.delivery.entry for one in self._backlog.all()}, self._handling
            was_idle = not (held or handling or self._leaving)
        asked_at, count = time.monotonic(), min(options.batch * (options.concurrency - handling), PAGE_EVENTS)
        deliveries = yield from self._consumer.fetch(count, held, blocks=options.follow)
        if deliveries:
            with self._lock:
                until = asked_at + self._terms.lease_s
                self._backlog.waiting += [Held(one, self._key_of(one), until) for one in deliveries]
                self._renewed_at = self._renewed_at if held else asked_at
        elif deliveries is not None and not options.follow:
            self._is_drained = was_idle
            if not self._is_drained:
                yield Wait(changed, BLOCK_MS / 1000)  # a running handler may make further events ready

    def _key_of(self, delivery: Delivery) -> Hashable:
        """Returns the event's ordering key. A group on a single stream has no order, so each event is its own key.

        A group whose key begins with `$` spans streams. It orders each stream or each partition key, which is shared by
        the streams that are stored together."""
        if not self._group.key.startswith("$"):
            return delivery.entry
        return delivery.event.stream if self._terms and self._terms.is_by_stream else key_of(delivery.event.stream)

    def _tend(self) -> Operation[None]:
        """Fails overdue handlers and renews the leases. Gives the waiting events back if stuck or stopped."""
        now, patience_s = time.monotonic(), self._terms.lease_s / RENEWALS_PER_LEASE if self._terms else math.inf
        limit_s = self.options.handler_timeout or math.inf
        with self._lock:
            late = [one for one in self._backlog.running.values() if now - one.begun_at >= limit_s]
            is_stuck = late or (self._backlog.running and now - self._backlog.moved_at >= patience_s)
        for one in late:
            logger.error("%s has taken over %g s for %r", self._group.name, limit_s, one.delivery.event)
            yield from self._release(one, own_error(TimeoutError(f"the handler took more than {limit_s:g} s")))
        if now - self._renewed_at >= patience_s:
            self._renewed_at = now
            yield from self._renew()
        if is_stuck or not self.loop.goes_on():
            with self._lock:
                waiting = self._backlog.take_waiting(self._backlog.waiting)
                self._leaving.update(waiting)
            yield from self._give_back(waiting)

    def _renew(self) -> Operation[None]:
        """Renews all leases, and forgets the waiting events that have gone to other workers."""
        with self._lock:
            held, asked_at = self._backlog.all(), time.monotonic()
        own = yield from self._consumer.renew([one.delivery for one in held])
        with self._lock:
            for one in held:
                one.is_lost = one.delivery.entry not in own
                one.leased_until = 0.0 if one.is_lost or not self._terms else asked_at + self._terms.lease_s
            self._backlog.take_waiting(one for one in held if one.is_lost)

    def _give_back(self, held: Sequence[Held], deadline: float | None = None) -> Operation[None]:
        try:
            yield from self._consumer.give_back([one.delivery.ticket for one in held], deadline)
        finally:
            with self._lock:
                self._leaving.difference_update(held)

    def _settle(self, held: Held) -> Operation[None]:
        """Calls the handler, and acknowledges or releases its event."""
        event = held.delivery.event
        with self._lock:
            self._handling += 1
        try:
            if time.monotonic() >= held.leased_until:
                yield from self._renew()
            with self._session.hooks.handling(event) if not held.is_lost else contextlib.nullcontext():
                is_acknowledged = not held.is_lost and (yield from self._handle(held))
        except Exception as error:
            is_outage = isinstance(error, UnavailableError | UnknownOutcomeError)
            if not is_outage and not isinstance(error, RetryLater):
                place = self._group.name, event.version, event.stream
                self._session.log_failure(error, "%s has failed on version %d of %s", *place)
            failure = RetryLater(timedelta()) if isinstance(error, KeysUnavailableError) else error
            yield from self._release(held, failure, deadline=time.monotonic() + GIVE_BACK_S if is_outage else None)
            if is_outage:
                raise
        except BaseException:
            held.is_interrupted = True
            raise
        else:
            yield from self._release(held, None, is_acknowledged=is_acknowledged)
        finally:
            with self._lock:
                self._handling -= 1
            if not self.options.follow:
                self._announce()

    def _release(
        self, held: Held, failure: Exception | None, *, is_acknowledged: bool = False, deadline: float | None = None
    ) -> Operation[None]:
        """Removes a running event, unless that has been done, and gives back the events that must wait for it.

        An event that has neither failed nor been acknowledged was lost to another worker."""
        with self._lock:
            if not self._backlog.is_running(held):
                return
            later = self._backlog.remove(held, is_acknowledged=is_acknowledged)
            if not is_acknowledged and not failure:
                for one in held, *later, *self._backlog.waiting:
                    one.leased_until = 0.0  # another worker may have got more than this event
            self._leaving.update(() if is_acknowledged else (held, *later))
        if is_acknowledged:
            return
        try:
            if failure:
                yield from self._consumer.fail(held.delivery, failure, deadline)
            yield from self._give_back(later, deadline)
        except UnavailableError:
            self._consumer.may_have_strays = True
            raise
        finally:
            with self._lock:
                self._leaving.difference_update((held, *later))

    def _handle(self, held: Held) -> Operation[bool]:
        """Calls the handler and commits, again after each conflict. Returns False if the worker has lost the event.

        Any conflict can hide that another worker has taken the event over, so the server is asked before each retry."""
        session, delivery, options = self._session, held.delivery, self.options
        decision, deadline = Decision(session), session.deadline()
        decision.goes_on = self.loop.goes_on
        while True:
            if session.secrets is not None and with_sealed_version([delivery.event]):
                yield from self._open(held)
                if not self._backlog.is_running(held):
                    return False
            call = Call(self._handler, decision, (delivery.event,), options.handler_timeout, is_isolated=True)
            events = as_list((yield call))
            if not self._backlog.is_running(held):
                return False
            added = (caused_by(delivery.event) if options.correlate else {}) | dict(session.hooks.metadata())
            commit = decision.commit_of(with_metadata(events, added))
            commit.ack = self._group.key, self._group.name, delivery.ticket
            try:
                return (yield from self._commit(commit, delivery))
            except ConflictError as conflict:
                if conflict.kind == "ticket" or not (yield from self._consumer.has(delivery)):
                    return False
                if events and time.monotonic() >= deadline:
                    raise
                decision.retry(conflict)

    def _open(self, held: Held) -> Operation[None]:
        """Fetches the keys of an event's personal fields. That doesn't count towards the handler's time limit."""
        spent_s, held.begun_at = time.monotonic() - held.begun_at, math.inf
        yield from open_events(self._session, [held.delivery.event], retries=self.loop.goes_on)
        held.begun_at = time.monotonic() - spent_s

    def _commit(self, commit: Commit, delivery: Delivery) -> Operation[bool]:
        """Commits and acknowledges. Returns False if a plain XACK finds that this delivery no longer has the event.

        Without events, ECOMMIT doesn't tell who has acknowledged, so it is then used only to check guards."""
        if commit.events or commit.expected or commit.conditions:
            yield from commit.send(self._session, None)
            return True
        return (yield from self._consumer.acknowledge(delivery))
