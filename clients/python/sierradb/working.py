"""A worker of a consumer group. An event's acknowledgement is in the transaction that appends what follows from it."""

import contextlib
import os
import socket
import time
from collections.abc import Callable, Sequence
from typing import Any

from .deciding import Decision, append, as_list
from .effects import Call, Operation, Repeat, Sleep
from .errors import ConflictError, Error, RefusedError, UnavailableError, UnknownOutcomeError
from .keys import decode
from .model import Event, Group
from .nodes import as_map
from .reading import BLOCK_MS, logger
from .session import Session

BATCH_EVENTS = 20
RENEWALS_PER_LEASE = 3


def event_of(key: str, entry: bytes, flat: list[bytes]) -> Event:
    """An entry without `event_name` has any fields, and none of an event's."""
    fields = as_map(flat)
    content = [fields.get(name, b"") for name in (b"payload", b"metadata", b"tags", b"event_id")]
    version = fields.get(b"stream_version", entry.partition(b"-")[0])
    row = [version, 0, fields.get(b"event_name", b"$entry"), *content, fields.get(b"timestamp", 0)]
    return Event(row, decode(fields[b"stream_id"]) if key.startswith("$") else key)


class Worker:
    """One consumer, which handles one event at a time."""

    def __init__(self, session: Session, group: Group, handler: Callable[..., Any]) -> None:
        self.session, self.group, self.handler = session, group, handler
        self.place = group.key, group.name
        self.name = f"{socket.gethostname()[:100]}-{os.getpid()}-{os.urandom(3).hex()}"
        self.held: list[bytes] = []

    def run(self, *, follows: bool) -> Operation[None]:
        """Until the client is closed; or else until no event is ready."""
        end_renewals = yield Repeat(self.group.lease.total_seconds() / RENEWALS_PER_LEASE, self._renew)
        exists = False
        try:
            while not self.session.is_closed:
                try:
                    if not exists:
                        yield from self._create()
                    exists = True
                    if not (yield from self._take_batch(blocks=follows)) and not follows:
                        return
                except (UnavailableError, UnknownOutcomeError, RefusedError) as error:
                    # A group at its limit of pending events goes on when other workers have acknowledged some.
                    if not follows or (isinstance(error, RefusedError) and error.code != "MAXSIZE"):
                        raise
                    logger.warning("the worker of %s on %s waits: %s", self.group.name, self.group.key, error)
                    self.held = []
                    yield Sleep(BLOCK_MS / 1000)
        finally:
            end_renewals()

    def _create(self) -> Operation[None]:
        group = self.group
        words = "$" if group.skips_history else 0, "MKSTREAM", *(("ORDER", "STREAM") if group.order_by_stream else ())
        try:
            yield from self.session.ask("XGROUP", "CREATE", *self.place, *words, *group.settings())
        except RefusedError as error:
            if error.code != "BUSYGROUP":
                raise
            yield from self.session.ask("XGROUP", "CONFIG", *self.place, *group.settings())

    def _renew(self) -> Operation[None]:
        if held := list(self.held):
            with contextlib.suppress(Error):  # the events are then delivered again
                yield from self.session.ask("XCLAIM", *self.place, self.name, 0, *held, "JUSTID")

    def _take_batch(self, *, blocks: bool) -> Operation[bool]:
        """After a failure, the rest is given back: later events of that stream must wait for it."""
        options = "COUNT", BATCH_EVENTS, *(("BLOCK", BLOCK_MS) if blocks else ()), "STREAMS", self.group.key, ">"
        reply = yield from self.session.ask("XREADGROUP", "GROUP", self.group.name, self.name, *options)
        entries = reply[0][1] if reply else []
        self.held = [entry for entry, _ in entries]
        for entry, flat in entries:
            if self.session.is_closed:
                break
            event = event_of(self.group.key, entry, flat)
            try:
                is_acknowledged = yield from self._handle(entry, event)
            except (UnavailableError, UnknownOutcomeError):
                raise
            except Exception:
                logger.exception("%s has failed on version %d of %s", self.group.name, event.version, event.stream)
                is_acknowledged = False
                yield from self._release("FAIL", [entry])
            self.held = self.held[1:]
            if not is_acknowledged:
                break
        rest, self.held = self.held, []
        yield from self._release("SILENT", rest)
        return bool(entries)

    def _release(self, mode: str, entries: Sequence[bytes]) -> Operation[None]:
        if entries:
            yield from self.session.ask("XNACK", *self.place, mode, "IDS", len(entries), *entries)

    def _handle(self, entry: bytes, event: Event) -> Operation[bool]:
        """False: another worker has taken it over. A null reply means that, or a conflict."""
        acknowledgement = "XACK", *self.place, entry
        deadline = self.session.deadline()
        while True:
            decision = Decision(self.session)
            events = as_list((yield Call(self.handler, decision, (event,))))
            if not events:
                yield from self.session.ask(*acknowledgement)
                return True
            try:
                yield from append(self.session, events, decision.versions, decision.conditions, more=[acknowledgement])
            except ConflictError:
                if not (yield from self.session.ask("XPENDING", *self.place, entry, entry, 1, self.name)):
                    return False
                if time.monotonic() >= deadline:
                    raise
            else:
                return True
