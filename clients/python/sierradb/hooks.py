"""Defines the hooks through which an application monitors and traces the client, and adds metadata to new events."""

import contextlib
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Any

from .model import Event, NewEvent


class Hooks:
    """Override what you need, and pass it as `Client(hooks=…)`. Each runs in the thread or task of its call."""

    def metadata(self) -> Mapping[str, Any]:
        """Returns metadata for each new event, such as a `traceparent`.

        An append with the caller's idempotency `key` gets none, because its repeat must have the same content."""
        return {}

    def calling(self, method: str, stream: str | None) -> AbstractContextManager[object]:
        """Encloses a `decide` or an `append` with all its tries.

        The stream is that within which the command's id is unique, or that of an append's first event, or None."""
        return contextlib.nullcontext()

    def handling(self, event: Event) -> AbstractContextManager[object]:
        """Encloses a worker's call of its handler for this event, and the commit of the result."""
        return contextlib.nullcontext()

    def on_request(self, command: str, address: str, seconds: float, error: str | None) -> None:
        """Is called after each try of a request, with its error code or None. What it raises is only logged."""


def with_metadata(events: Sequence[NewEvent], added: Mapping[str, Any]) -> Sequence[NewEvent]:
    """Adds metadata to events. An event's own entries win, and metadata that is no dictionary stays as it is."""
    if not added:
        return events
    return [
        replace(event, metadata={**added, **(event.metadata or {})})
        if isinstance(event.metadata, dict | None)
        else event
        for event in events
    ]


def caused_by(event: Event) -> dict[str, Any]:
    """Returns the metadata for a handler's new events: their cause, and its correlation id and trace context."""
    own = event.meta
    carried = {name: own[name] for name in ("correlation_id", "traceparent", "tracestate") if name in own}
    return {"correlation_id": event.id, "causation_id": event.id} | carried
