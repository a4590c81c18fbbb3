"""Reads from the store what a read model must apply: its items, which are events and erasures in the global order.

For a model that forgets, each page's items end with the subjects that were forgotten within that page.

A model's source is an ordered key, such as `$all`, with a filter. Each request names a full checkpoint, which the
server refuses with RESTORED if it may lack events before it. The methods are generators, whose driver does the
I/O."""

import hashlib
from collections.abc import Container
from typing import Any, NamedTuple

from .effects import Operation
from .filters import Filter
from .keys import encode
from .model import Erasure, Event, Forgetting, Word
from .nodes import as_map
from .projecting import forgettings_of, items_of
from .reading import ALL_FIELDS
from .session import Session

type Item = Event | Erasure | Forgetting


class Page(NamedTuple):
    """One reply. `rows` also has the events that are no items, such as erased ones and the records of trims."""

    rows: list[Event]
    items: list[Item]
    checkpoint: str
    has_more: bool

    @property
    def suspects(self) -> list[int]:
        """The positions of the events that may be skipped if the page's commit fails. An erasure's page has none."""
        return [item.position for item in self.items] if all(isinstance(item, Event) for item in self.items) else []


class Source:
    """A model's key and filter. Their `digest` is the same in all libraries, whatever the order within a list."""

    def __init__(self, session: Session, key: str, conditions: Filter) -> None:
        self.session, self._key, self._filter = session, key, conditions
        parts = [key], conditions.types, conditions.tags, conditions.match
        text = b"\n\n".join(b"\n".join(sorted(set(map(encode, part)))) for part in parts)
        self.digest = hashlib.sha256(text).hexdigest()

    def page(self, after: str, skips: Container[int], *options: Word, forgets: bool, **how: Any) -> Operation[Page]:
        """Reads the page after a checkpoint. `options` are those of ESCAN, and `how` those of the session's request."""
        reply = yield from self._scan(after, "+", *options, **how)
        rows, checkpoint = list(map(Event, reply[b"events"])), reply[b"checkpoint"].decode()
        items: list[Item] = [
            item
            for item in items_of(rows, self._key, self._filter)
            if isinstance(item, Erasure) or not (item.is_erased or (skips and item.position in skips))
        ]
        if forgets:
            items += yield from forgettings_of(self.session, self._key, rows, after, checkpoint, **how)
        return Page(rows, items, checkpoint, reply[b"has_more"])

    def confirm(self, checkpoint: str, **how: Any) -> Operation[None]:
        """Has the server check the checkpoint, the filter and the user's permissions, by reading an empty range."""
        yield from self._scan(checkpoint, 0, "COUNT", 0, **how)

    def _scan(self, after: str, end: Word, *options: Word, **how: Any) -> Operation[dict[bytes, Any]]:
        words = "ESCAN", self._key, "-", end, "AFTER", after, "DELETIONS", *options, *self._filter.words, *ALL_FIELDS
        return as_map((yield from self.session.ask(*words, **how)))
