"""Sends the requests by which a worker takes, renews and releases a consumer group's events.

A delivered event is pending under the worker's name for a lease. Its ticket identifies that one delivery, so a late
request can't affect another worker's. To give an event back is to release it without counting the delivery, and to park
it is to make it a dead letter. XNACK's mode SILENT gives back, FAIL counts the delivery, and FATAL parks.

A request whose reply is lost can leave events pending under the worker's name that the worker doesn't hold. These are
called strays. The next fetch searches for them and gives them back, so that they needn't wait for their lease to end.
"""

import contextlib
import os
import socket
import time
from collections.abc import Callable, Sequence
from datetime import timedelta
from typing import Any

from . import groups
from .discretion import summary_of
from .effects import Operation
from .errors import Park, RetryLater, UnavailableError
from .filter_watch import FilterWatch
from .groups import Delivery
from .model import Group, Word, milliseconds
from .nodes import as_map
from .reading import ALL_FIELDS, BLOCK_MS, PAGE_EVENTS
from .session import Session

# The time limit of a search for strays, which only saves the wait for their lease. A group may span several buckets
# (shards), and one that is down must not hold up the others.
SEARCH_S = 2.0
# These two are the server's limits for XNACK.
REASON_MAX = 255
DELAY_MAX = timedelta(days=7)


class Consumer:
    """One worker's membership of a group, under a unique name. Once `goes_on` is False, requests get one try.

    `on_lease` gets the group's lease in seconds whenever a fetch has read it."""

    def __init__(
        self, session: Session, group: Group, goes_on: Callable[[], bool], on_lease: Callable[[float], None]
    ) -> None:
        self._session, self._group, self._goes_on = session, group, goes_on
        self._place = group.key, group.name
        self._gate = FilterWatch(group, on_lease).gate
        self._name = f"{socket.gethostname()[:100]}-{os.getpid()}-{os.urandom(3).hex()}"
        self.may_have_strays = False  # the server may have events under its name that the worker doesn't hold

    def fetch(self, count: int, held: set[bytes], *, blocks: bool) -> Operation[list[Delivery] | None]:
        """Takes up to `count` events. Returns None if the caller should fetch again, as after strays were given back.

        `held` has the ids of the events that the worker already holds. With ALL_FIELDS, the server returns tickets. A
        fetch that `blocks` skips a search for strays that fails."""
        words = ("GROUP", self._group.name, self._name, "COUNT", count, *(("BLOCK", BLOCK_MS) * blocks))
        command = ("XREADGROUP", *words, *ALL_FIELDS, "STREAMS", self._group.key, ">")
        try:
            reply = yield from self._ask(*command, on_doubt=self._doubt, gate=self._gate)
        except GeneratorExit:
            self._doubt()
            raise
        deliveries = [groups.delivery_of(self._group.key, entry) for entry in (reply[0][1] if reply else [])]
        own: list[bytes] = []
        if self.may_have_strays and self._goes_on():
            self.may_have_strays = False
            with contextlib.suppress(*[UnavailableError] * blocks):
                own = yield from self.pending(time.monotonic() + SEARCH_S if blocks else None)
        if set(own) - held - {delivery.entry for delivery in deliveries}:
            yield from self.give_back([entry for entry in own if entry not in held])  # all, so that they come in order
            return None
        return deliveries

    def renew(self, deliveries: Sequence[Delivery]) -> Operation[set[bytes]]:
        """Renews the leases, and returns the ids of the events that the worker still has."""
        if not deliveries:
            return set()
        tickets = (delivery.ticket for delivery in deliveries)
        return set((yield from self._ask("XCLAIM", *self._place, self._name, 0, *tickets, "JUSTID")))

    def read_lease(self) -> Operation[float]:
        """Returns the group's lease in seconds, or 0 if it has none of its own. The request gets one try."""
        reply = yield from self._session.ask("XGROUP", "CONFIG", *self._place, is_pooled=False, retries=lambda: False)
        return float(as_map(reply)[b"lease"] / 1000)

    def has(self, delivery: Delivery) -> Operation[bool]:
        """Asks whether the event is still pending under this worker's name."""
        return bool((yield from self._ask("XPENDING", *self._place, delivery.entry, delivery.entry, 1, self._name)))

    def pending(self, deadline: float | None = None) -> Operation[list[bytes]]:
        """Returns the ids of up to a page of the events that are pending under this worker's name."""
        words = "XPENDING", *self._place, "-", "+", PAGE_EVENTS, self._name
        return [row[0] for row in (yield from self._ask(*words, deadline=deadline))]

    def acknowledge(self, delivery: Delivery) -> Operation[bool]:
        """Returns False if this delivery no longer has the event. A stop doesn't end its retries: the work is done."""
        return bool((yield from self._session.ask("XACK", *self._place, delivery.ticket)))

    def fail(self, delivery: Delivery, failure: BaseException, deadline: float | None = None) -> Operation[None]:
        """Releases an event: RetryLater delays it uncounted, Park parks it, and any other exception counts as
        failed."""
        if isinstance(failure, RetryLater):
            if failure.delay > DELAY_MAX:
                self._session.warn_once(f"{self._group.name} postpones events by 7 days, the longest delay there is")
            delay_ms = milliseconds(min(max(failure.delay, timedelta()), DELAY_MAX))
            return self._release("SILENT", [delivery.ticket], "DELAY", delay_ms, deadline=deadline)
        text = reason_of(failure, is_discreet=self._session.is_discreet)
        reason = text[:REASON_MAX].encode(errors="replace")
        mode = "FATAL" if isinstance(failure, Park) else "FAIL"
        return self._release(mode, [delivery.ticket], "REASON", reason, deadline=deadline)

    def give_back(self, tickets: Sequence[bytes], deadline: float | None = None) -> Operation[None]:
        """Releases events without counting their delivery."""
        return self._release("SILENT", tickets, deadline=deadline)

    def _release(self, mode: str, tickets: Sequence[bytes], *options: Word, deadline: float | None) -> Operation[None]:
        if not tickets:
            return
        words = "XNACK", *self._place, mode, "IDS", len(tickets), *tickets, *options
        try:
            yield from self._ask(*words, deadline=deadline)
        except (UnavailableError, GeneratorExit):
            self._doubt()
            raise

    def _doubt(self) -> None:
        self.may_have_strays = True

    def _ask(self, *words: Word, **options: Any) -> Operation[Any]:
        """Sends a command outside the limit of connections, so that no renewal waits behind the application's calls."""
        return self._session.ask(*words, is_pooled=False, retries=self._goes_on, **options)


def reason_of(failure: BaseException, *, is_discreet: bool) -> str:
    """Returns the reason to record for a failure, even if the exception's `__str__` raises."""
    try:
        return str(failure) if isinstance(failure, Park) else summary_of(failure, is_discreet=is_discreet)
    except Exception:
        return type(failure).__name__
