"""Creates or configures a consumer group, and decodes the events that the group delivers.

A worker calls `create` before its first fetch. It never changes a group's filter, because the group's other workers
would acknowledge events that they don't know. So it refuses to start if that filter skips events that it asks for.

A group's key is one stream, or begins with `$` and spans many, as `$all` does. Such a group is stored in parts, one in
each bucket (shard). A row has the columns version, position, type, payload, metadata, tags, id and timestamp, and then
the stream's name, its partition key and the due time."""

import shlex
from collections.abc import Callable
from typing import Any, NamedTuple

from .covering import covers, widened
from .effects import Operation
from .errors import RefusedError
from .model import Event, Group, to_bytes
from .nodes import as_map
from .reading import logger
from .session import Session

# XGROUP CONFIG's names for the four numbers in `Group.settings()`, in the same order.
SETTINGS = b"lease", b"max-deliveries", b"backoff-first", b"backoff-max"


class DeliveredEvent(Event):
    """An event from a group. A plain Redis entry's fields `payload`, `metadata` and `tags` become the event's.

    An event has the type `$entry` if a Redis client appended it without a type. Its stored payload then encodes all its
    fields."""

    __slots__ = "_deliveries", "_strings"

    def __init__(self, row: list[Any], stream: str | None, deliveries: int) -> None:
        super().__init__(row, stream)
        self._strings, self._deliveries = list[bytes](), deliveries
        if self.type == "$entry":
            self._strings = super()._entry_strings()
            row[3:6] = (as_map(self._strings).get(name, b"") for name in (b"payload", b"metadata", b"tags"))

    def _entry_strings(self) -> list[bytes]:
        return self._strings

    @property
    def deliveries(self) -> int:
        """How often the group has delivered the event, this time included."""
        return self._deliveries


class Delivery(NamedTuple):
    """An event with its ticket, which the server accepts only while this delivery has the event."""

    ticket: bytes
    event: Event

    @property
    def entry(self) -> bytes:
        """The event's id in the group."""
        return self.ticket.partition(b"@")[0]


def delivery_of(key: str, reply: list[Any]) -> Delivery:
    """Decodes one element of XREADGROUP's reply. Under a `$` key, the row names the stream."""
    ticket, deliveries, row = reply
    return Delivery(ticket, DeliveredEvent(row, None if key.startswith("$") else key, deliveries))


class Terms(NamedTuple):
    """What a worker must know of its group as the server has it.

    A delivered event stays with the worker for `lease_s` without a renewal. `is_by_stream` means that the group orders
    the events of each stream, and not those of all streams with one partition key."""

    lease_s: float
    is_by_stream: bool


def create(session: Session, group: Group, retries: Callable[[], bool]) -> Operation[Terms]:
    """Creates the group. An existing one gets the settings, with a log of the changes, only if `applies_settings`."""
    place, settings = (group.key, group.name), group.settings()
    words = ("$" if group.skips_history else 0, "MKSTREAM", *(("ORDER", "STREAM") if group.order_by_stream else ()))
    try:
        yield from session.ask("XGROUP", "CREATE", *place, *words, *settings, *group.filter_words(), retries=retries)
    except RefusedError as error:
        if error.code != "BUSYGROUP":
            raise
    else:
        if group.skips_history:
            logger.warning("%s on %s is created, and skips all earlier events", group.name, group.key)
    # A new group is checked too: CREATE also succeeds if it only completes one that some buckets have.
    found = as_map((yield from session.ask("XGROUP", "CONFIG", *place, retries=retries)))
    check_filter(group, found[b"filter"])
    if (found[b"order"] == b"stream") != group.order_by_stream:
        logger.warning("%s on %s keeps its order: order_by_stream counts only for a new group", group.name, group.key)
    wanted = zip(SETTINGS, (word for word in settings if isinstance(word, int)), strict=True)
    changes = [f"{name.decode()} from {found[name]} to {value}" for name, value in wanted if found[name] != value]
    if group.applies_settings:  # also without changes: the reply is of one bucket only
        yield from session.ask("XGROUP", "CONFIG", *place, *settings, retries=retries)
    if group.applies_settings and changes:
        logger.warning("%s on %s changes %s", group.name, group.key, ", ".join(changes))
    # The server reports 0 for a group without a lease of its own. The worker then assumes the lease that it was given.
    lease_s = found[b"lease"] / 1000 if found[b"lease"] and not group.applies_settings else group.lease.total_seconds()
    return Terms(lease_s, found[b"order"] == b"stream")


def check_filter(group: Group, stored: list[bytes]) -> None:
    """Raises ValueError if the group's stored filter skips events that the worker asks for, and logs a wider one."""
    require_cover(group, stored)
    if sorted(stored) != sorted(map(to_bytes, group.filter_words())):
        logger.warning("%s on %s keeps its filter, so this worker may get further events", group.name, group.key)


def require_cover(group: Group, stored: list[bytes]) -> None:
    """Raises ValueError if the stored filter skips events that the worker asks for, with the command that widens it."""
    if not covers(stored, group):
        words = [word.decode(errors="replace") for word in widened(stored, group)] or ["NOFILTER"]
        command = shlex.join(["XGROUP", "CONFIG", group.key, group.name, *words])
        raise ValueError(
            f"the filter of {group.name} on {group.key} skips events that this worker asks for. Another name makes a "
            "separate group. To keep this one, its workers must handle the events of both filters. Stop the group's "
            f"older workers, and then widen it: sierradb run {command}"
        )
