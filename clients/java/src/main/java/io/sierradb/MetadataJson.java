package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.annotation.JsonAutoDetect.Visibility;
import com.fasterxml.jackson.annotation.PropertyAccessor;
import java.math.BigDecimal;
import java.time.temporal.TemporalAccessor;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;
import java.util.stream.IntStream;
import tools.jackson.core.JacksonException;
import tools.jackson.core.JsonGenerator;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.json.JsonWriteFeature;
import tools.jackson.databind.MapperFeature;
import tools.jackson.databind.SerializationContext;
import tools.jackson.databind.SerializationFeature;
import tools.jackson.databind.ValueSerializer;
import tools.jackson.databind.cfg.EnumFeature;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.module.SimpleModule;
import tools.jackson.databind.util.RawValue;

/**
 * Writes and reads the JSON of metadata. The server recognises a repeated append by its bytes, so
 * they must be the same in each process and each release: maps and sets are sorted, escapes have
 * one spelling, and an object is written by its fields, whatever its annotations say.
 */
final class MetadataJson {
  private static final JsonMapper MAPPER =
      JsonMapper.builder()
          .addModule(new SimpleModule().addSerializer(Personal.class, new PersonalRefuser()))
          .changeDefaultVisibility(old ->
              old.withVisibility(PropertyAccessor.ALL, Visibility.NONE)
                  .withFieldVisibility(Visibility.ANY))
          .disable(MapperFeature.USE_ANNOTATIONS, MapperFeature.SORT_PROPERTIES_ALPHABETICALLY)
          .disable(SerializationFeature.WRAP_EXCEPTIONS)
          .disable(EnumFeature.WRITE_ENUMS_USING_TO_STRING)
          .disable(JsonWriteFeature.WRITE_HEX_UPPER_CASE)
          .build();

  private static final class PersonalRefuser extends ValueSerializer<Object> {
    @Override
    public void serialize(Object field, JsonGenerator out, SerializationContext context) {
      throw Metadata.personalRefusal();
    }
  }

  private MetadataJson() {}

  static byte[] write(Map<String, ?> values) {
    String text = MAPPER.writeValueAsString(plain(values));
    return text.replace("\u2028", "\\u2028").replace("\u2029", "\\u2029").getBytes(UTF_8);
  }

  /**
   * Returns nothing unless the text is a JSON object. Numbers are longs and doubles, unless they
   * keep their digits, to be written again.
   */
  static Optional<Map<String, Object>> read(String text, boolean keepsDigits) {
    try (JsonParser in = MAPPER.createParser(text.strip())) {
      if (in.nextToken() != JsonToken.START_OBJECT) {
        return Optional.empty();
      }
      Map<String, Object> values = readObject(in, keepsDigits);
      return in.nextToken() == null ? Optional.of(values) : Optional.empty();
    } catch (JacksonException _) {
      return Optional.empty();
    }
  }

  private static Object plain(Object value) {
    return switch (value) {
      case Map<?, ?> map -> {
        if (map.keySet().stream().anyMatch(Personal.class::isInstance)) {
          throw Metadata.personalRefusal();
        }
        var sorted = new TreeMap<String, Object>();
        map.forEach((name, item) -> sorted.put(name.toString(), plain(item)));
        yield sorted;
      }
      case Set<?> set ->
          plain(set.stream().sorted(Comparator.comparing(Objects::toString)).toList());
      case List<?> list -> list.stream().map(MetadataJson::plain).toList();
      case byte[] bytes -> IntStream.range(0, bytes.length).map(at -> bytes[at]).toArray();
      case TemporalAccessor _, BigDecimal _ -> value.toString();
      case Double _, Float _ when !Double.isFinite(((Number) value).doubleValue()) ->
          throw new IllegalArgumentException("metadata is JSON, which has no number " + value);
      case null, default -> value;
    };
  }

  private static Map<String, Object> readObject(JsonParser in, boolean keepsDigits) {
    var members = new LinkedHashMap<String, Object>();
    for (String name = in.nextName(); name != null; name = in.nextName()) {
      in.nextToken();
      members.put(name, readValue(in, keepsDigits));
    }
    return members;
  }

  private static Object readValue(JsonParser in, boolean keepsDigits) {
    return switch (in.currentToken()) {
      case START_OBJECT -> readObject(in, keepsDigits);
      case START_ARRAY -> {
        var items = new ArrayList<>();
        while (in.nextToken() != JsonToken.END_ARRAY) {
          items.add(readValue(in, keepsDigits));
        }
        yield items;
      }
      case VALUE_STRING -> in.getString();
      case VALUE_TRUE, VALUE_FALSE -> in.getBooleanValue();
      case VALUE_NULL -> null;
      default -> keepsDigits ? new RawValue(in.getString()) : numberOf(in);
    };
  }

  private static Number numberOf(JsonParser in) {
    return switch (in.getNumberType()) {
      case INT, LONG -> in.getLongValue();
      default -> in.getDoubleValue();
    };
  }
}
