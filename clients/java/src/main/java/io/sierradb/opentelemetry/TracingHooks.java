package io.sierradb.opentelemetry;

import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.common.Attributes;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanBuilder;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.Tracer;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.Scope;
import io.opentelemetry.context.propagation.TextMapGetter;
import io.sierradb.Event;
import io.sierradb.Hooks;
import io.sierradb.RetryLaterException;
import io.sierradb.internal.Redaction;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.jspecify.annotations.Nullable;

/**
 * Traces decisions, appends and workers' handlers as OpenTelemetry spans. New events get the {@code
 * traceparent} of the current span, and a handler's span is a child of its event's. It needs {@code
 * opentelemetry-api}.
 *
 * <p>A decision is a call of {@code Client.decide}, and a handler is the function that a consumer
 * group's worker calls for each event. The trace context travels in the events' metadata. A handler
 * throws RetryLaterException to postpone its event, which is no error of its span. For a client
 * with a secret, spans lack the messages of the application's exceptions.
 */
public class TracingHooks implements Hooks {
  private static final Pattern CATEGORY = Pattern.compile("(?:\\{[-\\p{XDigit}]{36}})?([^-:{]*)");

  private final Tracer tracer;

  public TracingHooks(OpenTelemetry openTelemetry) {
    tracer = openTelemetry.getTracer("sierradb");
  }

  @Override
  public Map<String, ?> metadata() {
    var carrier = new HashMap<String, String>();
    W3CTraceContextPropagator.getInstance().inject(Context.current(), carrier, Map::put);
    return carrier;
  }

  @Override
  public <T extends @Nullable Object> T calling(
      String method, @Nullable String stream, Callable<T> next) throws Exception {
    String category = stream == null ? "" : categoryOf(stream);
    SpanBuilder span =
        tracer
            .spanBuilder(method + " " + (category.isEmpty() ? "sierradb" : category))
            .setSpanKind(SpanKind.CLIENT)
            .setAttribute("db.system.name", "sierradb")
            .setAttribute("db.operation.name", method);
    return in(category.isEmpty() ? span : span.setAttribute("db.collection.name", category), next);
  }

  @Override
  public <T extends @Nullable Object> T handling(Event<?> event, Callable<T> next)
      throws Exception {
    Context parent =
        W3CTraceContextPropagator.getInstance()
            .extract(Context.root(), event.metadata().asMap(), new Texts());
    return in(
        tracer
            .spanBuilder("process " + categoryOf(event.stream()))
            .setParent(parent)
            .setSpanKind(SpanKind.CONSUMER)
            .setAttribute("messaging.system", "sierradb")
            .setAttribute("messaging.operation.type", "process")
            .setAttribute("messaging.operation.name", "process")
            .setAttribute("messaging.destination.name", event.stream())
            .setAttribute("messaging.destination.template", categoryOf(event.stream()))
            .setAttribute("messaging.message.id", event.id().toString()),
        next);
  }

  private static <T> T in(SpanBuilder builder, Callable<T> next) throws Exception {
    Span span = builder.startSpan();
    Scope scope = span.makeCurrent();
    try (scope) {
      return next.call();
    } catch (Exception | Error e) {
      if (!(e instanceof RetryLaterException)) {
        String type = e.getClass().getName();
        if (!Redaction.IN_HOOK.isBound()) {
          span.recordException(e);
        } else {
          span.recordException(
              Redaction.of(e), Attributes.builder().put("exception.type", type).build());
        }
        span.setAttribute("error.type", type);
        span.setStatus(StatusCode.ERROR);
      }
      throw e;
    } finally {
      span.end();
    }
  }

  /**
   * A span's name must not contain an id, so it has only the first part of the stream's name. A
   * leading UUID in braces states a partition key, and is skipped.
   */
  private static String categoryOf(String stream) {
    Matcher name = CATEGORY.matcher(stream);
    return name.lookingAt() ? name.group(1) : "";
  }

  /** Gives the propagator the strings of an event's metadata. */
  private static final class Texts implements TextMapGetter<Map<String, Object>> {
    @Override
    @SuppressWarnings("deprecation") // older versions of the API require it
    public Iterable<String> keys(Map<String, Object> metadata) {
      return metadata.keySet();
    }

    @Override
    public String get(Map<String, Object> metadata, String name) {
      return metadata != null && metadata.get(name) instanceof String text ? text : null;
    }
  }
}
