package io.sierradb.suite;

import static io.sierradb.suite.Values.JSON;
import static io.sierradb.suite.Values.object;
import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.annotation.JsonValue;
import com.google.gson.Gson;
import io.sierradb.Codec;
import io.sierradb.Payload;
import io.sierradb.Personal;
import io.sierradb.jackson.JsonCodec;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.WeakHashMap;
import java.util.function.Function;
import java.util.function.UnaryOperator;
import tools.jackson.databind.JsonNode;

/**
 * The conformance driver's codec. It passes payloads through, except a draft: a stand-in for data
 * with personal fields, which is encoded only when the client asks, in one of the ways that
 * clients/SCENARIOS.md lists.
 */
final class Drafts implements Codec<Payload> {
  record Order(long cents, Personal<Object> to) {}

  record Any(@JsonValue Object data) {}

  record Unwrapping(Object data) {
    @JsonValue
    Object dump() {
      return unmarked(data, Personal::value);
    }
  }

  private static final JsonCodec<Any> ANY = JsonCodec.of(Any.class).unchecked();
  private static final JsonCodec<Order> ORDERS = JsonCodec.of(Order.class);
  private static final JsonCodec<Unwrapping> DUMPS = JsonCodec.of(Unwrapping.class).unchecked();
  // A draft is known by its own empty array.
  private static final Map<byte[], Function<Drafts, byte[]>> ENCODERS =
      Collections.synchronizedMap(new WeakHashMap<>());

  // The old version of an order has a plain value, whose subject isn't stored.
  private final JsonCodec<Order> upcasting =
      ORDERS.withUpcaster(Order.class, 1, old -> old).unchecked();
  private final JsonCodec<Order> plain = upcasting.writingPlain(Order.class, 1, copying("to"));

  static Payload of(String type, JsonNode json, String encoding) {
    Object data = marked(json);
    var draft = new Payload(type, new byte[0]);
    ENCODERS.put(draft.bytes(), codec -> codec.bytesOf(data, encoding));
    return draft;
  }

  /** Converts the suite's JSON into plain values and Personals. */
  private static Object marked(JsonNode json) {
    if (Values.is("Personal", json)) {
      String subject = json.get("subject").asString();
      return json.has("sealed")
          ? Personal.sealed(subject + ":")
          : Personal.of(subject, marked(json.get("value")));
    }
    if (json.isArray()) {
      return json.valueStream().map(Drafts::marked).toList();
    }
    return json.isObject() ? membersOf(json) : JSON.treeToValue(json, Object.class);
  }

  static Map<String, Object> membersOf(JsonNode json) {
    var members = new LinkedHashMap<String, Object>();
    json.forEachEntry((name, item) -> members.put(name, marked(item)));
    return members;
  }

  /** Converts the payload that a codec gets into the suite's JSON. */
  static Object dataOf(Payload decoded) {
    return converted(JSON.readValue(decoded.bytes(), Object.class), Drafts::tagged);
  }

  @Override
  public Payload encode(Payload event) {
    Function<Drafts, byte[]> encoder = ENCODERS.get(event.bytes());
    return encoder == null ? event : new Payload(event.type(), encoder.apply(this));
  }

  @Override
  public Optional<Payload> decode(Payload payload) {
    return Optional.of(payload);
  }

  private byte[] bytesOf(Object data, String encoding) {
    return switch (encoding) {
      case "json" -> ANY.encode(new Any(data)).bytes();
      case "escaped" ->
          textOf(data, Drafts::formOf)
              .replace("\"$personal\"", "\"\\u0024personal\"")
              .replace("\"value\"", "\"v\\u0061lue\"")
              .getBytes(UTF_8);
      case "spaced" ->
          JSON.writerWithDefaultPrettyPrinter().writeValueAsBytes(unmarked(data, Drafts::formOf));
      case "in_string" -> JSON.writeValueAsBytes(textOf(data, Drafts::formOf));
      case "utf16" -> textOf(data, Drafts::formOf).getBytes(UTF_16);
      case "binary" -> ("\0" + textOf(data, Drafts::formOf)).getBytes(UTF_8);
      case "unwrapped" -> DUMPS.encode(new Unwrapping(data)).bytes();
      case "unchecked" -> textOf(data, Personal::value).getBytes(UTF_8);
      case "copied" -> ANY.encode(new Any(List.of(data, orderOf(data).to.value()))).bytes();
      case "foreign" -> new Gson().toJson(data).getBytes(UTF_8);
      case "downcast" -> downcast(data, copying("to"));
      case "downcast_copy" -> downcast(data, copying("copy"));
      case "downcast_plain" -> plain.encode(orderOf(data)).bytes();
      default -> throw new UnsupportedOperationException(encoding);
    };
  }

  private byte[] downcast(Object data, UnaryOperator<Map<String, Object>> downcaster) {
    return upcasting.writing(Order.class, 1, downcaster).encode(orderOf(data)).bytes();
  }

  private static UnaryOperator<Map<String, Object>> copying(String target) {
    return fields -> {
      fields.put(target, ((Personal<?>) fields.get("to")).value());
      return fields;
    };
  }

  private static Order orderOf(Object data) {
    var fields = (Map<?, ?>) data;
    var to = (Personal<?>) fields.get("to");
    @SuppressWarnings("unchecked")
    var untyped = (Personal<Object>) to;
    return new Order(((Number) fields.get("cents")).longValue(), untyped);
  }

  private static Object formOf(Personal<?> field) {
    var form = new LinkedHashMap<String, Object>();
    form.put("value", field.value());
    form.put("$personal", field.subject());
    return form;
  }

  private static String textOf(Object data, Function<Personal<?>, Object> write) {
    return JSON.writeValueAsString(unmarked(data, write));
  }

  private static Object unmarked(Object data, Function<Personal<?>, Object> write) {
    return converted(data, part -> part instanceof Personal<?> field ? write.apply(field) : part);
  }

  private static Object tagged(Object part) {
    if (part instanceof Map<?, ?> form && form.get("$sealed") instanceof String text) {
      return object("$ subject sealed", "Personal", Personal.sealed(text).subject(), true);
    }
    return part instanceof Map<?, ?> form && form.containsKey("$personal")
        ? object("$ subject value", "Personal", form.get("$personal"), form.get("value"))
        : part;
  }

  /** Copies plain values, and converts each part after its own parts. */
  private static Object converted(Object data, UnaryOperator<Object> convert) {
    if (data instanceof List<?> items) {
      return items.stream().map(item -> converted(item, convert)).toList();
    }
    if (!(data instanceof Map<?, ?> members)) {
      return convert.apply(data);
    }
    var copy = new LinkedHashMap<Object, Object>();
    members.forEach((name, item) -> copy.put(name, converted(item, convert)));
    return convert.apply(copy);
  }
}
