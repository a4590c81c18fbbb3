package io.sierradb.jackson;

import com.fasterxml.jackson.annotation.JsonTypeName;
import io.sierradb.Codec;
import io.sierradb.Payload;
import io.sierradb.Personal;
import io.sierradb.Snapshots;
import io.sierradb.internal.Forms;
import io.sierradb.internal.JacksonCheck;
import io.sierradb.internal.Readings;
import io.sierradb.internal.Refusal;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.UnaryOperator;
import org.jspecify.annotations.Nullable;
import org.slf4j.LoggerFactory;
import tools.jackson.databind.ObjectMapper;

/**
 * Stores the records of a sealed interface as JSON, by Jackson 3. An event's type is its record's
 * simple name, or its {@link JsonTypeName}.
 *
 * <p>It refuses an event that wouldn't be read back without loss, now or after {@code forget}, with
 * an IllegalArgumentException. It fails on a field that looks renamed: the stored JSON has an
 * unknown name, and lacks a field that then gets Java's default. It also fails on an unknown type
 * in a fold, which computes a state from events. A codec is immutable.
 *
 * <p>A stored event has a schema version, from 1. Decoding runs the upcasters, functions that each
 * turn one version's JSON into the next. Encoding writes the version that {@link #writing} has
 * chosen, through a downcaster if that isn't the newest. So a new release can keep writing what the
 * instances of the old one read.
 *
 * <p>A {@link Personal} field reaches an upcaster as the map of its open form, and a downcaster as
 * a Personal of plain values. Both may return a Personal. An upcaster can change neither a stored
 * subject, nor whether it is forgotten. Only a client or a Fixture can encode an event that has a
 * personal value.
 */
public final class JsonCodec<E> implements Codec<E> {
  private static final byte[] NO_FIELDS = {'{', '}'};

  private final Dialects dialects;
  private final Json json;
  private final boolean readsBack;
  private final Map<Class<?>, Schema<E>> schemas = new HashMap<>();
  // The classes by their names and their aliases.
  private final Map<String, Class<?>> classes = new HashMap<>();
  private final Set<String> ignored = new HashSet<>();
  private final Set<String> warnings = ConcurrentHashMap.newKeySet();

  private JsonCodec(Class<E> sealed, ObjectMapper mapper) {
    dialects = new Dialects(mapper);
    json = dialects.current;
    readsBack = true;
    collect(sealed);
  }

  private JsonCodec(JsonCodec<E> other, boolean readsBack) {
    dialects = other.dialects;
    json = other.json;
    this.readsBack = readsBack;
    schemas.putAll(other.schemas);
    classes.putAll(other.classes);
    ignored.addAll(other.ignored);
  }

  /**
   * Makes a codec with the default mapper. It stores a BigDecimal as a string, so that no reader
   * rounds it. Maps are sorted, so that a repeated append has the same bytes. Sets aren't, and the
   * order of {@code Set.of} differs between JVMs.
   */
  public static <E> JsonCodec<E> of(Class<E> sealed) {
    JacksonCheck.run();
    return new JsonCodec<>(sealed, Json.defaultMapper());
  }

  /** Takes the application's mapper, and works on a copy of it. */
  public static <E> JsonCodec<E> of(Class<E> sealed, ObjectMapper mapper) {
    return new JsonCodec<>(sealed, mapper);
  }

  /**
   * Returns a codec that also turns the JSON of this schema version, from 1, into the next. The
   * upcaster may change its argument. Before the codec can write such events, it needs {@link
   * #writing}.
   */
  public JsonCodec<E> withUpcaster(
      Class<? extends E> kind, int from, UnaryOperator<Map<String, @Nullable Object>> upcaster) {
    return with(schemaOf(kind).withUpcaster(from, onJson(upcaster)));
  }

  /** Returns a codec that writes the newest schema version, which all instances must know. */
  public JsonCodec<E> writing(Class<? extends E> kind, int version) {
    return with(schemaOf(kind).writing(version, null));
  }

  /**
   * Returns a codec that writes an older schema version, which it makes of the newest. The
   * downcaster may move or drop a Personal, but an event is refused if it reads a value.
   */
  public JsonCodec<E> writing(
      Class<? extends E> kind,
      int version,
      UnaryOperator<Map<String, @Nullable Object>> downcaster) {
    return with(schemaOf(kind).writing(version, onPersonals(kind, downcaster, false)));
  }

  /**
   * Does the same with a downcaster that may read personal values, and so store them plain, where
   * {@code forget} won't remove them. It warns once. An append still refuses the value of a
   * forgotten subject.
   */
  public JsonCodec<E> writingPlain(
      Class<? extends E> kind,
      int version,
      UnaryOperator<Map<String, @Nullable Object>> downcaster) {
    return with(schemaOf(kind).writing(version, onPersonals(kind, downcaster, true)));
  }

  /** Returns a codec that reads the events of this other type as the class, too. */
  public JsonCodec<E> withAlias(Class<? extends E> kind, String type) {
    JsonCodec<E> changed = with(schemaOf(kind));
    changed.name(kind, type);
    return changed;
  }

  /** Returns a codec that has this alias, and stores the class's events under it. */
  public JsonCodec<E> writingAs(Class<? extends E> kind, String type) {
    return withAlias(kind, type).with(schemaOf(kind).writingAs(type));
  }

  /** Returns a codec whose folds skip these types. */
  public JsonCodec<E> ignoring(String... types) {
    var changed = new JsonCodec<>(this, readsBack);
    changed.ignored.addAll(List.of(types));
    return changed;
  }

  /** Returns a codec that doesn't read each new event back, and so may store incomplete ones. */
  public JsonCodec<E> unchecked() {
    return new JsonCodec<>(this, false);
  }

  /**
   * Returns options that cache a stream's computed state after every 100 events. The schema names
   * that state, as in "balance 1", and must change with it.
   */
  public <S extends @Nullable Object> Snapshots<S> snapshots(Class<S> state, Object schema) {
    return new Snapshots<>(
        schema, 100, this::dump, bytes -> dialects.read(bytes, state, by -> by.read(bytes, state)));
  }

  @Override
  public Payload encode(E event) {
    Schema<E> schema = schemaOf(event.getClass());
    String type = schema.writtenType();
    // The written version is 0 until the application has chosen one.
    int version = schema.writtenVersion() == 0 ? schema.newest() : schema.writtenVersion();
    if (schema.writtenVersion() == 0 && version > 1) {
      throw new IllegalStateException(
          "instances without its upcaster can't read %s in schema version %s"
                  .formatted(type, version)
              + ": choose the version with JsonCodec.writing");
    }
    var trip = new RoundTrip(json, new Readings());
    byte[] bytes = write(trip, schema, event);
    try {
      if (readsBack) {
        Readings.uncounted(() -> trip.check(type, event, schema.upcast(bytes, version)));
      }
    } catch (IllegalArgumentException loss) {
      if (schema.downcaster() == null) {
        trip.readings.match(type, bytes); // its refusal comes first, since unchecked() can't help
      }
      throw loss;
    }
    if (readsBack && (!trip.readings.isEmpty() || schema.downcaster() != null)) {
      Readings.uncounted(() -> new AfterForget(json, schema, version).check(bytes));
    }
    return new Payload(type, version, bytes);
  }

  @Override
  public Optional<E> decode(Payload payload) {
    Schema<E> schema = schemas.get(classes.get(payload.type()));
    if (schema == null) {
      return Optional.empty();
    }
    byte[] stored = payload.bytes().length == 0 ? NO_FIELDS : payload.bytes();
    byte[] bytes = schema.upcast(stored, payload.schemaVersion());
    if (payload.schemaVersion() < schema.newest() && hasStrayName(bytes) && !hasStrayName(stored)) {
      throw new Refusal(
          "an upcaster returns a malformed personal field: return a Personal, or a map with"
              + " exactly a subject in $personal, and value");
    }
    // In other events, the reserved names are ordinary ones, unless they meet a Personal.
    boolean hasForms = Forms.OF_SEALED_EVENT.isBound() || payload.schemaVersion() < schema.newest();
    int forms = hasForms ? Forms.countIn(bytes) : 0;
    if (forms > 1 && payload.schemaVersion() < schema.newest() && Forms.in(bytes).hasNested()) {
      throw new Refusal(
          payload.type()
              + " has a personal field within another: an upcaster must wrap only plain values");
    }
    if (payload.schemaVersion() < schema.newest() && Forms.OF_SEALED_EVENT.isBound()) {
      bytes = new StoredFields(json, stored).enforceOn(bytes);
    }
    try {
      return Optional.of(read(payload.type(), schema.kind(), bytes, forms));
    } catch (RuntimeException e) {
      if (e instanceof Refusal) {
        throw e;
      }
      Optional<String> enumProblem = Json.enumProblemOf(e);
      if (enumProblem.isPresent()) {
        throw new Refusal(payload.type() + enumProblem.get());
      }
      if (!Forms.hasReservedName(bytes)) {
        throw e;
      }
      throw PersonalJson.refusalOf(payload.type() + json.problemOf(e).path(), "can't be read", e);
    }
  }

  @Override
  public boolean mayDecodeAs(String type, Class<?> kind) {
    return classes.containsKey(type) && kind.isAssignableFrom(classes.get(type));
  }

  @Override
  public void onSkipped(String type) {
    if (!ignored.contains(type)) {
      throw new IllegalStateException(
          "a fold meets the unknown type " + type + ": use JsonCodec.withAlias or ignoring");
    }
  }

  @Override
  public int newestSchemaVersion() {
    return readsBack
        ? schemas.values().stream().mapToInt(Schema::newest).max().orElse(1)
        : Codec.super.newestSchemaVersion();
  }

  /** Returns the bytes of the written version. The client counts the readings that made them. */
  private byte[] write(RoundTrip trip, Schema<E> schema, E event) {
    byte[] newest = trip.write(schema.writtenType(), event);
    trip.readings.refuseForeign(schema.writtenType());
    trip.readings.refuseOutsideCount(schema.writtenType());
    // The client's count misses a downcaster's input.
    if (!trip.readings.isEmpty() || schema.downcaster() != null) {
      trip.readings.match(schema.writtenType(), newest);
    }
    if (schema.downcaster() != null) {
      return schema.downcaster().apply(newest);
    }
    trip.readings.passOn();
    return newest;
  }

  private byte[] dump(Object state) {
    var readings = new Readings();
    byte[] bytes = readings.during(() -> json.write(state));
    readings.refuseOutsideCount("the state");
    readings.passOn();
    return bytes;
  }

  private E read(String type, Class<? extends E> kind, byte[] bytes, int forms) {
    return dialects.read(bytes, kind, by -> readBy(by, type, kind, bytes, forms));
  }

  /** Each of the forms must become a Personal, unless the class drops its field. */
  private E readBy(Json json, String type, Class<? extends E> kind, byte[] bytes, int forms) {
    List<Personal<?>> fields = forms == 0 ? null : new ArrayList<>();
    // This gives null if the JSON has a name that the class doesn't know.
    E known = PersonalJson.collecting(fields, () -> json.readIfKnown(bytes, kind));
    E event = known != null ? known : PersonalJson.collecting(fields, () -> json.read(bytes, kind));
    if (fields != null && fields.size() < forms) {
      PersonalJson.checkTyped(type, json.readPlain(bytes), PersonalJson.review(json, event));
    }
    if (known == null) {
      Optional<String> renaming = findRenaming(json, type, bytes, event);
      if (renaming.isPresent()) {
        String text = renaming.get() + ": add an upcaster, or @JsonIgnoreProperties";
        throw forms > 0 ? new Refusal(text) : new IllegalStateException(text);
      }
    }
    return event;
  }

  /** A reader needn't be able to write its events: a getter may throw for an absent field. */
  private Optional<String> findRenaming(Json json, String type, byte[] bytes, E event) {
    try {
      return Renamings.find(type, json.readPlain(bytes), PersonalJson.review(json, event));
    } catch (RuntimeException e) {
      return Optional.of(
          "%s has an unknown field, and its %s can't be written to look for a renamed one"
              .formatted(type, type + json.problemOf(e).path()));
    }
  }

  private JsonCodec<E> with(Schema<E> schema) {
    var changed = new JsonCodec<>(this, readsBack);
    changed.schemas.put(schema.kind(), schema);
    return changed;
  }

  private UnaryOperator<byte[]> onJson(UnaryOperator<Map<String, @Nullable Object>> convert) {
    return bytes -> {
      var plain = (Map<?, ?>) json.readPlain(bytes);
      return json.writePlain(
          convert.apply(Forms.mayBeIn(bytes) ? FormMap.guarding(plain) : fieldsOf(plain)));
    };
  }

  /** A downcaster that reads no value can't copy one. Writing its result reads each value once. */
  private UnaryOperator<byte[]> onPersonals(
      Class<?> kind, UnaryOperator<Map<String, @Nullable Object>> downcaster, boolean isPlain) {
    String name = "the downcaster of " + kind.getSimpleName();
    return bytes -> {
      if (!(PersonalJson.withPersonals(json.readPlain(bytes)) instanceof Map<?, ?> newest)) {
        throw new Refusal(name + " needs an event that is written as an object of fields");
      }
      var readings = new Readings();
      Map<String, Object> older = readings.during(() -> downcaster.apply(fieldsOf(newest)));
      if (!readings.isEmpty()) {
        if (!isPlain) {
          throw new Refusal(name + " reads a personal value: to store it plain, use writingPlain");
        }
        warnOnce(name + " stores personal values plain, so forget won't remove them");
      }
      readings.passOnUnwrapped();
      return json.writePlain(older);
    };
  }

  private static boolean hasStrayName(byte[] bytes) {
    return Forms.mayBeIn(bytes) && Forms.in(bytes).hasStrayName();
  }

  private static Map<String, Object> fieldsOf(Object plain) {
    var fields = new LinkedHashMap<String, Object>();
    ((Map<?, ?>) plain).forEach((name, item) -> fields.put("" + name, item));
    return fields;
  }

  private void warnOnce(String text) {
    if (warnings.add(text)) {
      LoggerFactory.getLogger("io.sierradb").warn("{}", text);
    }
  }

  private Schema<E> schemaOf(Class<?> kind) {
    if (!schemas.containsKey(kind)) {
      throw new IllegalArgumentException(kind + " is none of the codec's: " + classes.keySet());
    }
    return schemas.get(kind);
  }

  private void collect(Class<? extends E> kind) {
    if (kind.isSealed()) {
      for (Class<?> permitted : kind.getPermittedSubclasses()) {
        collect(permitted.asSubclass(kind));
      }
      return;
    }
    if (kind.isInterface() || kind == Object.class) {
      throw new IllegalArgumentException(kind + " must be sealed, so that its events are known");
    }
    JsonTypeName annotation = kind.getAnnotation(JsonTypeName.class);
    String type = annotation == null ? kind.getSimpleName() : annotation.value();
    name(kind, type);
    schemas.put(kind, new Schema<>(kind, List.of(), type, 0, null));
  }

  private void name(Class<?> kind, String type) {
    Class<?> other = classes.put(type, kind);
    if (other != null && other != kind) {
      throw new IllegalArgumentException(
          kind + " and " + other + " have the same name: give one a @JsonTypeName");
    }
  }
}
