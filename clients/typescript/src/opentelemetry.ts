// Traces decisions, appends and workers' handlers as OpenTelemetry spans. The trace context travels in the events'
// metadata. An application enables it by `new Client(url, { hooks: tracingHooks() })`, and needs @opentelemetry/api.
//
// A decision is a call of `Client.decide`, and a handler is the function that a consumer group's worker calls for each
// event. A handler throws RetryLater to postpone its event, which is no error of its span.

import {
  type Context,
  context,
  createTraceState,
  isSpanContextValid,
  ROOT_CONTEXT,
  SpanKind,
  type SpanOptions,
  SpanStatusCode,
  type TracerProvider,
  trace,
} from "@opentelemetry/api";
import { VERSION } from "./connection.js";
import { RetryLater } from "./errors.js";
import type { Metadata } from "./events.js";
import { bareName } from "./keys.js";
import type { Hooks } from "./options.js";

const TRACEPARENT = /^[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})/;

/** New events get the `traceparent` of the active span, and a handler's span is a child of its event's. */
export function tracingHooks(provider: TracerProvider = trace.getTracerProvider()): Hooks {
  const tracer = provider.getTracer("sierradb", VERSION);
  const inSpan = <T>(name: string, options: SpanOptions, parent: Context, next: () => Promise<T>) =>
    tracer.startActiveSpan(name, options, parent, async (span) => {
      try {
        return await next();
      } catch (error) {
        if (!(error instanceof RetryLater)) {
          if (error instanceof Error) span.recordException(error);
          span.setAttribute("error.type", error instanceof Error ? error.constructor.name : "_OTHER");
          span.setStatus({ code: SpanStatusCode.ERROR });
        }
        throw error;
      } finally {
        span.end();
      }
    });
  return {
    metadata() {
      const own = trace.getActiveSpan()?.spanContext();
      if (!own || !isSpanContextValid(own)) return {};
      const traceparent = `00-${own.traceId}-${own.spanId}-${own.traceFlags.toString(16).padStart(2, "0")}`;
      const tracestate = own.traceState?.serialize();
      return tracestate ? { traceparent, tracestate } : { traceparent };
    },
    calling({ method, stream }, next) {
      const category = stream && categoryOf(stream);
      const attributes = { "db.system.name": "sierradb", "db.operation.name": method, "db.collection.name": category };
      const name = `${method} ${category || "sierradb"}`;
      return inSpan(name, { kind: SpanKind.CLIENT, attributes }, context.active(), next);
    },
    handling({ stream, id, metadata }, next) {
      const attributes = {
        "messaging.system": "sierradb",
        "messaging.operation.type": "process",
        "messaging.operation.name": "process",
        "messaging.destination.name": stream,
        "messaging.destination.template": categoryOf(stream),
        "messaging.message.id": id,
      };
      return inSpan(`process ${categoryOf(stream)}`, { kind: SpanKind.CONSUMER, attributes }, parentIn(metadata), next);
    },
  };
}

function parentIn({ traceparent, tracestate }: Metadata): Context {
  const [, traceId, spanId, flags] = (typeof traceparent === "string" && TRACEPARENT.exec(traceparent)) || [];
  if (!traceId || !spanId) return ROOT_CONTEXT;
  const traceState = typeof tracestate === "string" ? createTraceState(tracestate) : undefined;
  const traceFlags = Number.parseInt(`${flags}`, 16);
  return trace.setSpanContext(ROOT_CONTEXT, { traceId, spanId, traceFlags, traceState, isRemote: true });
}

/**
 * A span's name must not contain an id, so it has only the first part of the stream's name. `bareName` removes a
 * leading `{UUID}`, which states a partition key.
 */
function categoryOf(stream: string): string {
  return bareName(stream).replace(/[-:{].*/s, "");
}
