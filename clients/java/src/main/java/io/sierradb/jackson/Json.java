package io.sierradb.jackson;

import com.fasterxml.jackson.annotation.JsonFormat;
import io.sierradb.Personal;
import java.math.BigDecimal;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import tools.jackson.core.JacksonException;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.DeserializationConfig;
import tools.jackson.databind.DeserializationContext;
import tools.jackson.databind.DeserializationFeature;
import tools.jackson.databind.JacksonModule;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.ObjectReader;
import tools.jackson.databind.SerializationFeature;
import tools.jackson.databind.ValueDeserializer;
import tools.jackson.databind.cfg.DateTimeFeature;
import tools.jackson.databind.cfg.EnumFeature;
import tools.jackson.databind.deser.ValueDeserializerModifier;
import tools.jackson.databind.deser.std.DelegatingDeserializer;
import tools.jackson.databind.exc.InvalidFormatException;
import tools.jackson.databind.exc.UnrecognizedPropertyException;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.module.SimpleModule;

/**
 * Reads and writes a codec's JSON by a mapper. The default mapper sets each feature explicitly, so
 * the stored bytes don't depend on Jackson's release. Maps are sorted, times are ISO strings, and a
 * BigDecimal is a string. Unknown properties are ignored, except by {@link #readIfKnown}.
 */
final class Json {
  /**
   * Why JSON couldn't be read, and where: the path has a dot before each name. It ends at a
   * personal field, since the keys of a map within that are personal too.
   */
  record Problem(String path, String text) {}

  private static final ObjectMapper PLAIN = withPersonal(JsonMapper.shared());

  private final ObjectMapper mapper;
  private final Map<Class<?>, ObjectReader> exactReaders = new ConcurrentHashMap<>();

  Json(ObjectMapper mapper, JacksonModule... modules) {
    this.mapper = withPersonal(mapper, modules);
  }

  /** Returns a copy that knows Personal. The given mapper must not, since it may write logs. */
  private static ObjectMapper withPersonal(ObjectMapper given, JacksonModule... modules) {
    ObjectMapper copy =
        given
            .rebuild()
            .addModules(new PersonalModule(), new IgnoredAnnotations())
            .addModule(new SimpleModule().setDeserializerModifier(new OlderLocales()))
            .addModules(modules)
            .build();
    // The copy of a subclass would lose its overrides.
    return copy.getClass() == given.getClass() ? copy : given;
  }

  static ObjectMapper defaultMapper() {
    var asString = JsonFormat.Value.forShape(JsonFormat.Shape.STRING);
    return JsonMapper.builder()
        .addModule(new SimpleModule().setDeserializerModifier(new Primitives()))
        .enable(SerializationFeature.ORDER_MAP_ENTRIES_BY_KEYS)
        .disable(SerializationFeature.FAIL_ON_EMPTY_BEANS)
        .enable(DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES)
        .enable(DeserializationFeature.FAIL_ON_TRAILING_TOKENS)
        .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
        .disable(DeserializationFeature.ACCEPT_FLOAT_AS_INT)
        .enable(EnumFeature.READ_ENUMS_USING_TO_STRING, EnumFeature.WRITE_ENUMS_USING_TO_STRING)
        .disable(DateTimeFeature.WRITE_DATES_AS_TIMESTAMPS)
        .disable(DateTimeFeature.WRITE_DURATIONS_AS_TIMESTAMPS)
        .disable(DateTimeFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE)
        .withConfigOverride(BigDecimal.class, override -> override.setFormat(asString))
        .build();
  }

  byte[] write(Object value) {
    return mapper.writeValueAsBytes(value);
  }

  /** Writes what {@link #readPlain} has returned, so a BigDecimal stays a number. */
  byte[] writePlain(Object value) {
    return PLAIN.writeValueAsBytes(value);
  }

  <T> T read(byte[] json, Class<T> kind) {
    return mapper.readValue(json, kind);
  }

  /** Returns null if the JSON has a name that its class doesn't know. */
  <T> T readIfKnown(byte[] json, Class<T> kind) {
    try {
      return exactReaders.computeIfAbsent(kind, this::exactReaderOf).readValue(json);
    } catch (UnrecognizedPropertyException e) {
      return null;
    }
  }

  /** Returns maps, lists, strings, booleans and exact numbers. */
  Object readPlain(byte[] json) {
    return mapper
        .readerFor(Object.class)
        .with(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS)
        .readValue(json);
  }

  Problem problemOf(RuntimeException thrown) {
    if (!(thrown instanceof JacksonException known)) {
      return new Problem("", thrown.toString());
    }
    return new Problem(
        known.getPath().stream()
            .takeWhile(at -> at.from() != Personal.class)
            .map(at -> "." + Objects.toString(at.getPropertyName(), "" + at.getIndex()))
            .collect(Collectors.joining()),
        known.getOriginalMessage());
  }

  /** Describes a failure to read an enum. It quotes neither the value nor a map's key. */
  static Optional<String> enumProblemOf(RuntimeException thrown) {
    if (!(thrown instanceof InvalidFormatException wrong
        && wrong.getTargetType() != null
        && wrong.getTargetType().isEnum())) {
      return Optional.empty();
    }
    String path =
        wrong.getPath().stream()
            .takeWhile(at -> !(at.from() instanceof Map) && at.from() != Personal.class)
            .map(at -> "." + Objects.toString(at.getPropertyName(), "" + at.getIndex()))
            .collect(Collectors.joining());
    return Optional.of(
        "%s has no constant of %s: add an upcaster or @JsonAlias. A mapper of Jackson 2 stores"
                .formatted(path, wrong.getTargetType().getSimpleName())
            + " name(), and Jackson 3 reads toString()");
  }

  private ObjectReader exactReaderOf(Class<?> kind) {
    return mapper.readerFor(kind).with(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES);
  }

  /** An absent primitive is 0 or false, though a null is refused. */
  private static final class Primitives extends ValueDeserializerModifier {
    private static final long serialVersionUID = 1;

    @Override
    public ValueDeserializer<?> modifyDeserializer(
        DeserializationConfig config, BeanDescription.Supplier bean, ValueDeserializer<?> plain) {
      return bean.getBeanClass().isPrimitive() ? new AbsentAsEmpty(plain) : plain;
    }
  }

  private static final class AbsentAsEmpty extends DelegatingDeserializer {
    AbsentAsEmpty(ValueDeserializer<?> plain) {
      super(plain);
    }

    @Override
    protected ValueDeserializer<?> newDelegatingInstance(ValueDeserializer<?> plain) {
      return new AbsentAsEmpty(plain);
    }

    @Override
    public Object getAbsentValue(DeserializationContext context) {
      return getEmptyValue(context);
    }
  }
}
