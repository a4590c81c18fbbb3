package io.sierradb.jackson;

import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonTypeName;
import io.sierradb.Codec;
import io.sierradb.Payload;
import io.sierradb.Snapshots;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.UnaryOperator;
import tools.jackson.databind.DeserializationFeature;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.SerializationFeature;
import tools.jackson.databind.cfg.DateTimeFeature;
import tools.jackson.databind.json.JsonMapper;

/**
 * Stores the records of a sealed interface as JSON, by Jackson 3. An event's type is its record's
 * simple name, or its {@link JsonTypeName}. An event that wouldn't be read back whole is refused
 * with an IllegalArgumentException. A codec is immutable.
 */
public final class JacksonCodec<E> implements Codec<E> {
  private static final byte[] NO_FIELDS = {'{', '}'};

  private record Type<E>(Class<? extends E> kind, List<UnaryOperator<JsonNode>> upcasters) {}

  private final ObjectMapper mapper;
  private final Map<String, Type<E>> types;
  private final boolean readsBack;
  private final Map<Class<?>, String> names = new HashMap<>();

  private JacksonCodec(ObjectMapper mapper, Map<String, Type<E>> types, boolean readsBack) {
    this.mapper = mapper;
    this.readsBack = readsBack;
    this.types = types;
    types.forEach((name, type) -> names.put(type.kind, name));
  }

  /**
   * Stores a BigDecimal as a string, so that no reader rounds it. Maps are sorted, so that a
   * repeated append has the same bytes. Sets aren't, and the order of {@code Set.of} differs
   * between JVMs.
   */
  public static <E> JacksonCodec<E> of(Class<E> sealed) {
    var asString = JsonFormat.Value.forShape(JsonFormat.Shape.STRING);
    return of(
        sealed,
        JsonMapper.builder()
            .enable(SerializationFeature.ORDER_MAP_ENTRIES_BY_KEYS)
            .disable(DeserializationFeature.ACCEPT_FLOAT_AS_INT)
            .disable(DateTimeFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
            .withConfigOverride(BigDecimal.class, override -> override.setFormat(asString))
            .build());
  }

  public static <E> JacksonCodec<E> of(Class<E> sealed, ObjectMapper mapper) {
    var types = new HashMap<String, Type<E>>();
    collect(sealed, types);
    return new JacksonCodec<>(mapper, types, true);
  }

  /** Returns a codec that also turns the JSON of this schema version, from 1, into the next. */
  public JacksonCodec<E> withUpcaster(
      Class<? extends E> kind, int from, UnaryOperator<JsonNode> upcaster) {
    var upcasters = new ArrayList<>(types.get(nameOf(kind)).upcasters);
    upcasters.add(upcaster);
    if (from != upcasters.size()) {
      throw new IllegalArgumentException(
          "expected the upcaster of " + nameOf(kind) + " from version " + upcasters.size());
    }
    var changed = new HashMap<>(types);
    changed.put(nameOf(kind), new Type<>(kind, upcasters));
    return new JacksonCodec<>(mapper, changed, readsBack);
  }

  /** Returns a codec that doesn't read each new event back, and so may store incomplete ones. */
  public JacksonCodec<E> unchecked() {
    return new JacksonCodec<>(mapper, types, false);
  }

  /** Caches a state after every 100 events. See {@link Snapshots} for the schema. */
  public <S> Snapshots<S> snapshots(Class<S> state, Object schema) {
    return new Snapshots<>(
        schema, 100, mapper::writeValueAsBytes, json -> mapper.readValue(json, state));
  }

  @Override
  public Payload encode(E event) {
    String name = nameOf(event.getClass());
    byte[] json = mapper.writeValueAsBytes(event);
    if (readsBack) {
      new RoundTrip(mapper).check(name, event, json);
    }
    return new Payload(name, types.get(name).upcasters.size() + 1, json);
  }

  @Override
  public boolean mayDecodeAs(String type, Class<?> kind) {
    return types.containsKey(type) && kind.isAssignableFrom(types.get(type).kind);
  }

  @Override
  public Optional<E> decode(Payload payload) {
    Type<E> type = types.get(payload.type());
    if (type == null) {
      return Optional.empty();
    }
    byte[] json = payload.bytes().length == 0 ? NO_FIELDS : payload.bytes();
    int version = payload.schemaVersion();
    if (version == type.upcasters.size() + 1) {
      return Optional.of(mapper.readValue(json, type.kind));
    }
    if (version < 1 || version > type.upcasters.size()) {
      throw new IllegalStateException(
          payload.type() + " has the schema version " + version + ": upgrade this reader");
    }
    JsonNode tree = mapper.reader(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS).readTree(json);
    for (var upcaster : type.upcasters.subList(version - 1, type.upcasters.size())) {
      tree = upcaster.apply(tree);
    }
    return Optional.of(mapper.treeToValue(tree, type.kind));
  }

  private String nameOf(Class<?> kind) {
    if (!names.containsKey(kind)) {
      throw new IllegalArgumentException(kind + " is none of the codec's: " + types.keySet());
    }
    return names.get(kind);
  }

  private static <E> void collect(Class<? extends E> kind, Map<String, Type<E>> types) {
    if (kind.isSealed()) {
      for (Class<?> permitted : kind.getPermittedSubclasses()) {
        collect(permitted.asSubclass(kind), types);
      }
      return;
    }
    if (kind.isInterface() || kind == Object.class) {
      throw new IllegalArgumentException(kind + " must be sealed, so that its events are known");
    }
    JsonTypeName annotation = kind.getAnnotation(JsonTypeName.class);
    String name = annotation == null ? kind.getSimpleName() : annotation.value();
    Type<E> other = types.put(name, new Type<>(kind, List.of()));
    if (other != null && other.kind != kind) {
      throw new IllegalArgumentException(
          kind + " and " + other.kind + " have the same name: give one a @JsonTypeName");
    }
  }
}
