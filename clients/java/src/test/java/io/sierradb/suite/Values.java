package io.sierradb.suite;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.opentelemetry.sdk.trace.data.SpanData;
import io.sierradb.AppendOptions;
import io.sierradb.Batch;
import io.sierradb.ConflictException;
import io.sierradb.DecodingException;
import io.sierradb.Erased;
import io.sierradb.Event;
import io.sierradb.Filter;
import io.sierradb.ForgottenException;
import io.sierradb.Group;
import io.sierradb.Metadata;
import io.sierradb.MissingEventsException;
import io.sierradb.NewEvent;
import io.sierradb.Outcome;
import io.sierradb.Payload;
import io.sierradb.Query;
import io.sierradb.RefusedException;
import io.sierradb.RestoredException;
import io.sierradb.UnavailableException;
import io.sierradb.UnknownOutcomeException;
import io.sierradb.internal.Refusal;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.function.Function;
import java.util.stream.LongStream;
import java.util.stream.Stream;
import tools.jackson.core.json.JsonWriteFeature;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;

/**
 * Converts between the library's values and the JSON lines that the conformance suite exchanges
 * with its driver. A value that JSON lacks is an object whose "$" names its kind. Its other names
 * are those of the Python library. An exception becomes an object whose "error" names its kind.
 */
final class Values {
  static final JsonMapper JSON =
      JsonMapper.builder().enable(JsonWriteFeature.ESCAPE_NON_ASCII).build();

  private Values() {}

  /** Builds a JSON object from its names, which are separated by spaces, and their values. */
  static Map<String, Object> object(String names, Object... values) {
    var object = new LinkedHashMap<String, Object>();
    for (String name : names.split(" ")) {
      object.put(name, encode(values[object.size()]));
    }
    return object;
  }

  static Object encode(Object value) {
    if (value instanceof byte[] bytes) {
      return object("$ value", "bytes", HexFormat.of().formatHex(bytes));
    }
    if (value instanceof Instant time) {
      return object("$ value", "datetime", time.toEpochMilli());
    }
    if (value instanceof Optional<?> optional) {
      return encode(optional.orElse(null));
    }
    if (value instanceof List<?> list) {
      return list.stream().map(Values::encode).toList();
    }
    if (value instanceof Erased it) {
      return object("$ stream count receipt", "Erased", it.stream(), it.count(), it.receipt());
    }
    if (value instanceof NewEvent<?> it && it.data() instanceof Payload payload) {
      return object(
          "$ stream type payload", "NewEvent", it.stream(), payload.type(), payload.bytes());
    }
    if (value instanceof Batch.Erasure<?> it) {
      var versions = Stream.concat(LongStream.range(0, it.below()).boxed(), it.versions().stream());
      return object(
          "$ stream versions position", "Erasure", it.stream(), versions.toList(), it.position());
    }
    if (value instanceof Event<?> it) {
      var fields = new LinkedHashMap<String, Object>();
      it.fields().forEach((name, bytes) -> fields.put(name, encode(bytes)));
      var event =
          object(
              "$ stream version position type payload metadata tags id timestamp due fields deliveries",
              "Event",
              it.stream(),
              it.version(),
              it.position(),
              it.type(),
              it.payload().bytes(),
              it.metadata().bytes(),
              it.tags(),
              it.id(),
              it.timestamp().toEpochMilli(),
              it.due(),
              fields,
              it.deliveries());
      if (it.metadata().asMap().containsKey("sealed_version")) {
        addData(event, it);
      }
      return event;
    }
    return value;
  }

  private static void addData(Map<String, Object> line, Event<?> event) {
    try {
      line.put("data", Drafts.dataOf((Payload) event.data().orElseThrow()));
    } catch (DecodingException e) {
      Map<String, Object> error = errorOf(e);
      error.put("message", e + ", caused by " + e.getCause());
      line.put("data_error", error);
    }
  }

  static Map<String, Object> versionsOf(Outcome<?> outcome) {
    return object("$ value position", "Versions", outcome.versions(), outcome.position());
  }

  static List<Object> spanOf(SpanData span) {
    var attributes = new LinkedHashMap<String, Object>();
    span.getAttributes().forEach((key, value) -> attributes.put(key.getKey(), value));
    for (var event : span.getEvents()) { // such as a recorded exception
      event.getAttributes().forEach((key, value) -> attributes.put(key.getKey(), value));
    }
    return Arrays.asList(
        span.getName(),
        span.getKind().name(),
        span.getTraceId(),
        span.getSpanId(),
        span.getParentSpanContext().isValid() ? span.getParentSpanId() : null,
        attributes);
  }

  static Map<String, Object> errorOf(Exception thrown) {
    if (thrown instanceof ConflictException it) {
      return object(
          "error kind source version position is_final",
          "conflict",
          it.kind().name().toLowerCase(Locale.ROOT),
          it.source(),
          it.version(),
          it.position(),
          it.isFinal());
    }
    if (thrown instanceof RestoredException it) {
      return object("error code text position", "restored", it.code(), it.text(), it.position());
    }
    if (thrown instanceof RefusedException it) {
      return object("error code text", "refused", it.code(), it.text());
    }
    if (thrown instanceof UnknownOutcomeException it) {
      return object("error key", "unknown", it.retry().flatMap(AppendOptions::key));
    }
    if (thrown instanceof DecodingException it) {
      return object(
          "error stream version type", "undecodable", it.stream(), it.version(), it.type());
    }
    if (thrown instanceof ForgottenException it) {
      return object("error subject", "forgotten", it.subject());
    }
    var kinds =
        Map.of(
            UnavailableException.class,
            "unavailable",
            MissingEventsException.class,
            "missing",
            IllegalArgumentException.class,
            "invalid",
            Refusal.class,
            "invalid",
            IllegalStateException.class,
            "invalid");
    return object("error", kinds.getOrDefault(thrown.getClass(), "own"));
  }

  static boolean is(String kind, JsonNode json) {
    return json.path("$").asString("").equals(kind);
  }

  static JsonNode untagged(JsonNode json) {
    return json.has("value") ? json.get("value") : json;
  }

  static long number(JsonNode json) {
    return untagged(json).asLong();
  }

  static byte[] bytes(JsonNode json) {
    return is("bytes", json)
        ? HexFormat.of().parseHex(untagged(json).asString())
        : untagged(json).asString().getBytes(UTF_8);
  }

  /** Takes a tagged duration, seconds, or null for no limit. */
  static Duration duration(JsonNode json) {
    return Duration.ofMillis(
        json.isObject()
            ? number(json)
            : json.isNumber() ? Math.round(1000 * json.asDouble()) : Long.MAX_VALUE);
  }

  static <T> List<T> list(JsonNode json, Function<JsonNode, T> convert) {
    return untagged(json).valueStream().map(convert).toList();
  }

  static String[] strings(JsonNode json) {
    return list(json, JsonNode::asString).toArray(String[]::new);
  }

  static NewEvent<Payload> newEvent(JsonNode json) {
    String type = json.get("type").asString();
    var payload =
        json.has("encoding")
            ? Drafts.of(type, json.get("data"), json.get("encoding").asString())
            : new Payload(type, bytes(json.get("payload")));
    var event =
        NewEvent.of(json.get("stream").asString(), payload).withTags(strings(json.get("tags")));
    JsonNode metadata = json.get("metadata");
    JsonNode due = json.get("due");
    if (!metadata.isNull()) {
      event =
          event.withMetadata(
              is("bytes", metadata)
                  ? Metadata.ofBytes(bytes(metadata))
                  : Metadata.of(Drafts.membersOf(metadata)));
    }
    if (is("datetime", due)) {
      return event.dueAt(Instant.ofEpochMilli(number(due)));
    }
    return due.isNull() ? event : event.dueAfter(duration(due));
  }

  static Filter filter(JsonNode json) {
    return Filter.ofTypes(strings(json.get("types"))).withTags(strings(json.get("tags")));
  }

  static Query query(JsonNode json) {
    var filters =
        Stream.concat(Stream.of(json), json.get("others").valueStream()).map(Values::filter);
    var query =
        Query.of(json.get("key").asString(), filters.toArray(Filter[]::new))
            .matching(strings(json.get("match")));
    return json.get("elsewhere").asBoolean() ? query.elsewhere() : query;
  }

  static Group group(JsonNode json) {
    return new Group(json.get("key").asString(), json.get("name").asString())
        .lease(duration(json.get("lease")))
        .backoff(duration(json.get("backoff")), duration(json.get("backoff_max")))
        .maxDeliveries(json.get("max_deliveries").asInt())
        .appliesSettings(json.get("applies_settings").asBoolean())
        .orderByStream(json.get("order_by_stream").asBoolean())
        .skipsHistory(json.get("skips_history").asBoolean())
        .filter(filter(json), strings(json.get("match")));
  }
}
