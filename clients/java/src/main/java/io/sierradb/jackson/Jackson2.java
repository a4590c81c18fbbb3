package io.sierradb.jackson;

import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.databind.BeanDescription;
import com.fasterxml.jackson.databind.DeserializationConfig;
import com.fasterxml.jackson.databind.DeserializationContext;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonDeserializer;
import com.fasterxml.jackson.databind.JsonMappingException;
import com.fasterxml.jackson.databind.MapperFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ObjectReader;
import com.fasterxml.jackson.databind.SerializationFeature;
import com.fasterxml.jackson.databind.deser.BeanDeserializerModifier;
import com.fasterxml.jackson.databind.deser.std.DelegatingDeserializer;
import com.fasterxml.jackson.databind.exc.UnrecognizedPropertyException;
import com.fasterxml.jackson.databind.json.JsonMapper;
import com.fasterxml.jackson.databind.module.SimpleModule;
import com.fasterxml.jackson.datatype.jdk8.Jdk8Module;
import com.fasterxml.jackson.datatype.jsr310.JavaTimeModule;
import com.fasterxml.jackson.module.paramnames.ParameterNamesModule;
import io.sierradb.Personal;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.math.BigDecimal;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * Reads and writes the codecs' JSON with Jackson 2. Its default mapper is set up to behave as that
 * of {@link Jackson3} does, so the stored bytes don't depend on the version. Maps are sorted, times
 * are ISO strings, and a BigDecimal is a string. Unknown properties are ignored, except by {@link
 * #readIfKnown}.
 */
final class Jackson2 implements Json {
  private static final ObjectMapper PLAIN = builder().addModule(new PersonalModule2()).build();

  private final ObjectMapper given;
  private volatile ObjectMapper extended;
  private final Map<Class<?>, ObjectReader> exactReaders = new ConcurrentHashMap<>();

  Jackson2() {
    this(defaultMapper());
  }

  Jackson2(Object mapper) {
    given = (ObjectMapper) mapper;
  }

  /**
   * Returns a copy of the given mapper that knows Personal. The given one must not, since it may
   * also write logs and replies. The copy is made at the first use, because an application may
   * configure its mapper until then.
   */
  private ObjectMapper mapper() {
    if (extended == null) {
      try {
        extended = given.copy().registerModule(new PersonalModule2());
      } catch (IllegalStateException | UnsupportedOperationException e) {
        extended = given; // a subclass without copy() serves all events without personal fields
      }
    }
    return extended;
  }

  private static ObjectMapper defaultMapper() {
    var asString = JsonFormat.Value.forShape(JsonFormat.Shape.STRING);
    return builder()
        .withConfigOverride(BigDecimal.class, override -> override.setFormat(asString))
        .build();
  }

  private static JsonMapper.Builder builder() {
    // As Jackson 3 does, it leaves a map unsorted whose keys have no order. Before 2.19, it fails.
    var unsortable =
        Stream.of(SerializationFeature.values())
            .filter(feature -> feature.name().equals("FAIL_ON_ORDER_MAP_BY_INCOMPARABLE_KEY"));
    return JsonMapper.builder()
        .disable(unsortable.toArray(SerializationFeature[]::new))
        .addModules(new JavaTimeModule(), new Jdk8Module(), new ParameterNamesModule())
        .addModule(new SimpleModule().setDeserializerModifier(new Primitives()))
        .disable(MapperFeature.USE_GETTERS_AS_SETTERS, MapperFeature.ALLOW_FINAL_FIELDS_AS_MUTATORS)
        .enable(SerializationFeature.ORDER_MAP_ENTRIES_BY_KEYS)
        .disable(SerializationFeature.FAIL_ON_EMPTY_BEANS)
        .enable(DeserializationFeature.FAIL_ON_NULL_FOR_PRIMITIVES)
        .enable(DeserializationFeature.FAIL_ON_TRAILING_TOKENS)
        .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES)
        .disable(DeserializationFeature.ACCEPT_FLOAT_AS_INT)
        .enable(DeserializationFeature.READ_ENUMS_USING_TO_STRING)
        .enable(SerializationFeature.WRITE_ENUMS_USING_TO_STRING)
        .disable(SerializationFeature.WRITE_DATES_AS_TIMESTAMPS)
        .disable(SerializationFeature.WRITE_DURATIONS_AS_TIMESTAMPS)
        .disable(DeserializationFeature.ADJUST_DATES_TO_CONTEXT_TIME_ZONE);
  }

  @Override
  public byte[] write(Object value) {
    return writeBy(mapper(), value);
  }

  @Override
  public byte[] writePlain(Object value) {
    return writeBy(PLAIN, value);
  }

  @Override
  public <T> T read(byte[] json, Class<T> kind) {
    return readBy(mapper().readerFor(kind), json);
  }

  @Override
  public <T> T readIfKnown(byte[] json, Class<T> kind) {
    try {
      return exactReaders.computeIfAbsent(kind, this::exactReaderOf).readValue(json);
    } catch (UnrecognizedPropertyException e) {
      return null;
    } catch (IOException e) {
      throw new UncheckedIOException(e.getMessage(), e);
    }
  }

  @Override
  public Object readPlain(byte[] json) {
    return readBy(
        mapper().readerFor(Object.class).with(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS),
        json);
  }

  @Override
  public Problem problemOf(RuntimeException thrown) {
    if (!(thrown.getCause() instanceof JsonMappingException known)) {
      return new Problem("", thrown.toString());
    }
    return new Problem(
        known.getPath().stream()
            .takeWhile(at -> at.getFrom() != Personal.class)
            .map(at -> "." + Objects.toString(at.getFieldName(), "" + at.getIndex()))
            .collect(Collectors.joining()),
        known.getOriginalMessage());
  }

  private static byte[] writeBy(ObjectMapper writer, Object value) {
    try {
      return writer.writeValueAsBytes(value);
    } catch (IOException e) {
      throw new UncheckedIOException(e.getMessage(), e);
    }
  }

  private static <T> T readBy(ObjectReader reader, byte[] json) {
    try {
      return reader.readValue(json);
    } catch (IOException e) {
      throw new UncheckedIOException(e.getMessage(), e);
    }
  }

  private ObjectReader exactReaderOf(Class<?> kind) {
    return mapper().readerFor(kind).with(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES);
  }

  /** An absent primitive is 0 or false, though a null is refused. */
  private static final class Primitives extends BeanDeserializerModifier {
    private static final long serialVersionUID = 1;

    @Override
    public JsonDeserializer<?> modifyDeserializer(
        DeserializationConfig config, BeanDescription bean, JsonDeserializer<?> plain) {
      return bean.getBeanClass().isPrimitive() ? new AbsentAsEmpty(plain) : plain;
    }
  }

  private static final class AbsentAsEmpty extends DelegatingDeserializer {
    private static final long serialVersionUID = 1;

    AbsentAsEmpty(JsonDeserializer<?> plain) {
      super(plain);
    }

    @Override
    protected JsonDeserializer<?> newDelegatingInstance(JsonDeserializer<?> plain) {
      return new AbsentAsEmpty(plain);
    }

    @Override
    public Object getAbsentValue(DeserializationContext context) throws JsonMappingException {
      return getEmptyValue(context);
    }
  }
}
