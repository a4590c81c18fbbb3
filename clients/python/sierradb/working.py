"""A worker of a consumer group. An event's acknowledgement is in the transaction that appends what follows from it.

It holds an event only while it is about to handle it:

* Behind a handler that fails or takes long, it gives the rest of its batch back, and so it does when it is stopped.
* After a lost reply, it gives back what that reply has delivered.
* XCLAIM and XNACK don't ask who holds an event. Once its lease may have expired, it first asks what is still its own.
"""

import contextlib
import math
import os
import socket
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Any

from .deciding import Decision, append, as_list
from .effects import Call, Operation, Repeat, Sleep, T
from .errors import ConflictError, Error, RefusedError, UnavailableError, UnknownOutcomeError
from .keys import decode
from .model import Event, Group
from .nodes import as_map
from .queues import Ticket
from .reading import BLOCK_MS, PAGE_EVENTS, logger
from .session import Session

BATCH_EVENTS = 20
RENEWALS_PER_LEASE = 3
# Giving events back only saves the wait for their lease, so it gets little time.
GIVE_BACK_S = 2.0


class DeliveredEvent(Event):
    """A group delivers events as Redis entries. One without `event_name` has any fields, and none of an event's."""

    __slots__ = ("_strings",)

    def __init__(self, key: str, entry: bytes, strings: list[bytes]) -> None:
        fields = as_map(strings)
        content = [fields.get(name, b"") for name in (b"payload", b"metadata", b"tags", b"event_id")]
        version, stream, self._strings = entry.partition(b"-")[0], key, strings
        if key.startswith("$"):  # the server adds these two fields after the entry's own
            version, stream = fields[b"stream_version"], decode(fields[b"stream_id"])
            added = len(strings) - 2 - 2 * strings[-2::-2].index(b"stream_id")
            self._strings = strings[:added]
        row = [version, 0, fields.get(b"event_name", b"$entry"), *content, fields.get(b"timestamp", 0)]
        super().__init__(row, stream)

    def _entry_strings(self) -> list[bytes]:
        return self._strings


class Worker:
    """One consumer, which handles one event at a time. Its renewals run beside that."""

    def __init__(self, session: Session, group: Group, handler: Callable[..., Any], *, follows: bool) -> None:
        self.session, self.group, self.handler = session, group, handler
        self.place = group.key, group.name
        self.name = f"{socket.gethostname()[:100]}-{os.getpid()}-{os.urandom(3).hex()}"
        self._follows, self._goes_on = follows, session.until_closed(follows=follows)
        self._lease_s = group.lease.total_seconds()
        self._waiting: deque[tuple[bytes, list[bytes]]] = deque()  # the events of its batch that it hasn't begun
        self._current: list[bytes] = []  # the one that it handles, if any
        self._begun_at = self._leased_until = 0.0

    def run(self) -> Operation[None]:
        """Until the client is closed; or else until no event is ready."""
        end_renewals = yield Repeat(self._lease_s / RENEWALS_PER_LEASE, lambda: self._exclusively(self._renew()))
        exists = False
        try:
            while self._goes_on():
                try:
                    if not exists:
                        yield from self._create()
                    exists = True
                    if not (yield from self._exclusively(self._fetch())) and not self._follows:
                        return
                    yield from self._handle_batch()
                except (UnavailableError, UnknownOutcomeError, RefusedError) as error:
                    # A group at its limit of pending events goes on when other workers have acknowledged some.
                    if not self._follows or (isinstance(error, RefusedError) and error.code != "MAXSIZE"):
                        raise
                    logger.warning("the worker of %s on %s waits: %s", self.group.name, self.group.key, error)
                    self._waiting, self._current = deque(), []
                    yield Sleep(BLOCK_MS / 1000)
        finally:
            end_renewals()

    def resign(self) -> Operation[None]:
        """After `run` was interrupted. The event that it was handling counts as failed."""
        deadline = time.monotonic() + GIVE_BACK_S
        with contextlib.suppress(Error):
            own = yield from self._pending(deadline)
            yield from self._release("FAIL", [entry for entry in own if entry in self._current], deadline)
            yield from self._release("SILENT", [entry for entry in own if entry not in self._current], deadline)

    def _exclusively(self, operation: Operation[T]) -> Operation[T]:
        """For all that changes which events it holds."""
        ticket = Ticket(self.session.queues(), self)
        try:
            yield from ticket.wait(math.inf)
            return (yield from operation)
        finally:
            ticket.leave()

    def _create(self) -> Operation[None]:
        group = self.group
        words = "$" if group.skips_history else 0, "MKSTREAM", *(("ORDER", "STREAM") if group.order_by_stream else ())
        try:
            yield from self.session.ask("XGROUP", "CREATE", *self.place, *words, *group.settings())
        except RefusedError as error:
            if error.code != "BUSYGROUP":
                raise
            yield from self.session.ask("XGROUP", "CONFIG", *self.place, *group.settings())

    def _fetch(self) -> Operation[bool]:
        """False: no event is ready."""
        asked_at, doubts = time.monotonic(), []
        words = "GROUP", self.group.name, self.name, "COUNT", BATCH_EVENTS, *(("BLOCK", BLOCK_MS) * self._follows)
        reply = yield from self.session.ask(
            "XREADGROUP", *words, "STREAMS", self.group.key, ">", is_pooled=False, on_doubt=lambda: doubts.append(True)
        )
        entries, own = reply[0][1] if reply else [], []
        if doubts and self._follows:
            with contextlib.suppress(UnavailableError):  # a bucket that is down must not hold up the others
                own = yield from self._pending(time.monotonic() + GIVE_BACK_S)
        elif doubts:
            own = yield from self._pending()
        if len(own) > len(entries):  # all go back, so that they come again in order
            yield from self._release("SILENT", own)
            return True
        self._waiting, self._leased_until = deque(entries), asked_at + self._lease_s
        return bool(entries)

    def _handle_batch(self) -> Operation[None]:
        """After a failure, the rest is given back: later events of that stream must wait for it."""
        while self._goes_on() and (delivery := (yield from self._exclusively(self._begin_next()))):
            event = DeliveredEvent(self.group.key, *delivery)
            try:
                was_own = yield from self._handle(delivery[0], event)
            except (UnavailableError, UnknownOutcomeError):
                raise
            except Exception:
                logger.exception("%s has failed on version %d of %s", self.group.name, event.version, event.stream)
                break
            self._current = []
            if not was_own:
                self._leased_until = 0.0
                break
        yield from self._exclusively(self._end_batch())

    def _begin_next(self) -> Operation[tuple[bytes, list[bytes]] | None]:
        yield from self._drop_lost()
        if not self._waiting:
            return None
        self._current, self._begun_at = [self._waiting[0][0]], time.monotonic()
        return self._waiting.popleft()

    def _end_batch(self) -> Operation[None]:
        yield from self._drop_lost()
        yield from self._release("FAIL", self._current)
        self._current = []
        yield from self._give_back_waiting()

    def _renew(self) -> Operation[None]:
        with contextlib.suppress(Error):  # the events are then delivered again
            yield from self._drop_lost()
            asked_at = time.monotonic()
            if held := self._held():
                yield from self.session.ask("XCLAIM", *self.place, self.name, 0, *held, "JUSTID", is_pooled=False)
                if time.monotonic() < self._leased_until:
                    self._leased_until = asked_at + self._lease_s
            if self._current and asked_at - self._begun_at >= self._lease_s / RENEWALS_PER_LEASE:
                yield from self._give_back_waiting()

    def _held(self) -> list[bytes]:
        return [*self._current, *(entry for entry, _ in self._waiting)]

    def _drop_lost(self) -> Operation[None]:
        """Forgets the events that have gone to other workers."""
        if time.monotonic() >= self._leased_until and self._held():
            own = yield from self._pending()
            self._waiting = deque(delivery for delivery in self._waiting if delivery[0] in own)
            if not set(self._current) <= set(own):
                self._current = []

    def _pending(self, deadline: float | None = None) -> Operation[list[bytes]]:
        """The events that the server has under this worker's name."""
        words = "XPENDING", *self.place, "-", "+", PAGE_EVENTS, self.name
        return [row[0] for row in (yield from self.session.ask(*words, deadline=deadline, is_pooled=False))]

    def _give_back_waiting(self) -> Operation[None]:
        rest, self._waiting = self._waiting, deque()
        yield from self._release("SILENT", [entry for entry, _ in rest])

    def _release(self, mode: str, entries: Sequence[bytes], deadline: float | None = None) -> Operation[None]:
        if entries:
            words = "XNACK", *self.place, mode, "IDS", len(entries), *entries
            yield from self.session.ask(*words, deadline=deadline, is_pooled=False)

    def _handle(self, entry: bytes, event: Event) -> Operation[bool]:
        """False: another worker may have taken it over. A null reply means that, or a conflict."""
        acknowledgement = "XACK", *self.place, entry
        deadline = self.session.deadline()
        while True:
            decision = Decision(self.session)
            events = as_list((yield Call(self.handler, decision, (event,))))
            if not events:
                return bool((yield from self.session.ask(*acknowledgement)))
            try:
                yield from append(self.session, events, decision.versions, decision.conditions, more=[acknowledgement])
            except ConflictError:
                if not (yield from self.session.ask("XPENDING", *self.place, entry, entry, 1, self.name)):
                    return False
                if time.monotonic() >= deadline:
                    raise
            else:
                return True
