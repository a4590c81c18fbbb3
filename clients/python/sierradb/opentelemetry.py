"""Traces decisions, appends and workers' handlers as OpenTelemetry spans. It needs `opentelemetry-api`.

An application enables it by `Client(hooks=TracingHooks())`. The trace context travels in the events' metadata.

A decision is a call of `Client.decide`, and a handler is the function that a consumer group's worker calls for each
event. A handler raises RetryLater to postpone its event, which is no error of its span."""

import contextlib
import re
from collections.abc import Iterator, Mapping
from typing import Any

from opentelemetry import trace
from opentelemetry.context import Context
from opentelemetry.trace.propagation.tracecontext import TraceContextTextMapPropagator

from .discretion import is_private, trace_of
from .errors import RetryLater
from .hooks import Hooks
from .keys import bare_name
from .model import Event
from .nodes import VERSION


class TracingHooks(Hooks):
    """New events get the `traceparent` of the current span, and a handler's span is a child of its event's."""

    def __init__(self, tracer_provider: trace.TracerProvider | None = None) -> None:
        self._tracer = trace.get_tracer("sierradb", VERSION, tracer_provider)
        self._propagator = TraceContextTextMapPropagator()

    def metadata(self) -> Mapping[str, Any]:
        """Returns the current trace context, which is added to each new event."""
        carrier: dict[str, str] = {}
        self._propagator.inject(carrier)
        return carrier

    def calling(self, method: str, stream: str | None) -> contextlib.AbstractContextManager[object]:
        """Returns the span around a `decide` or an `append`."""
        attributes = {"db.system.name": "sierradb", "db.operation.name": method}
        if category := stream and category_of(stream):
            attributes["db.collection.name"] = category
        return self._span(f"{method} {category or 'sierradb'}", trace.SpanKind.CLIENT, attributes, None)

    def handling(self, event: Event) -> contextlib.AbstractContextManager[object]:
        """Returns the span around a handler and its commit."""
        category = category_of(event.stream)
        attributes = {
            "messaging.system": "sierradb",
            "messaging.operation.type": "process",
            "messaging.operation.name": "process",
            "messaging.destination.name": event.stream,
            "messaging.destination.template": category,
            "messaging.message.id": event.id,
        }
        parent = self._propagator.extract({name: text for name, text in event.meta.items() if isinstance(text, str)})
        return self._span(f"process {category}", trace.SpanKind.CONSUMER, attributes, parent)

    @contextlib.contextmanager
    def _span(
        self, name: str, kind: trace.SpanKind, attributes: dict[str, str], parent: Context | None
    ) -> Iterator[None]:
        with self._tracer.start_as_current_span(
            name, parent, kind, attributes, record_exception=False, set_status_on_exception=False
        ) as span:
            try:
                yield
            except Exception as error:
                if not isinstance(error, RetryLater):
                    record(span, error)
                    span.set_attribute("error.type", type(error).__qualname__)
                    span.set_status(trace.StatusCode.ERROR)
                raise


def record(span: trace.Span, error: Exception) -> None:
    """Adds an exception to a span. That of a client with a secret goes without its message, which may be personal."""
    if is_private(error):
        attributes = {"exception.type": type(error).__qualname__, "exception.stacktrace": trace_of(error)}
        span.add_event("exception", attributes)
    else:
        span.record_exception(error)


def category_of(stream: str) -> str:
    """Returns the first part of a stream's name, for use in a span's name, which must not contain an id.

    `bare_name` removes a leading `{UUID}`, which states a partition key."""
    return re.split(r"[-:{]", bare_name(stream), maxsplit=1)[0]
