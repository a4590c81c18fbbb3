package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.math.BigDecimal;
import java.math.BigInteger;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import org.junit.jupiter.api.Test;

/** Pins the bytes of metadata: an append that is repeated after an upgrade needs the same ones. */
final class MetadataTest {
  enum Colour {
    RED;

    @Override
    public String toString() {
      return "red";
    }
  }

  record User(String name, BigDecimal credit) {}

  private static void assertWritten(String json, Object... values) {
    Metadata metadata = Metadata.of(Map.of("a", Arrays.asList(values)));
    assertEquals("{\"a\":[" + json.replace('\'', '"') + "]}", metadata.toString());
  }

  private static Metadata stored(String json) {
    return Metadata.ofEvent(json.replace('\'', '"').getBytes(UTF_8));
  }

  @Test
  void eachValueHasOneSpelling() {
    assertWritten("'</ë🙂\u007f\\\\\\b\\t\\n\\f\\r'", "</ë🙂\u007f\\\b\t\n\f\r");
    assertWritten("'\\u001f\\u2028\\u2029?'", "\u001f\u2028\u2029\ud800");
    assertWritten(
        "1.0,1.0E21,0.1,10,'1.50'", 1.0, 1e21, 0.1f, BigInteger.TEN, new BigDecimal("1.50"));
    assertWritten("null,true,'RED','c'", null, true, Colour.RED, 'c');
    assertWritten(
        "'00000000-0000-0000-0000-000000000001','1970-01-01T00:00:00Z'",
        new UUID(0, 1),
        Instant.EPOCH);
    assertWritten("[1,2,3],[-1]", Set.of(3, 1, 2), new byte[] {-1});
    assertWritten("{'name':null,'credit':1}", new User(null, BigDecimal.ONE));
    assertThrows(IllegalArgumentException.class, () -> Metadata.of(Map.of("a", Double.NaN)));
  }

  @Test
  void numbersAreReadAsLongsAndDoublesButKeepTheirDigits() {
    Metadata metadata = stored("{'n':[1,-0,1.50,1e2,12345678901234567890]}");
    assertEquals(Map.of("n", List.of(1L, 0L, 1.5, 100.0, 1.2345678901234567e19)), metadata.asMap());
    assertEquals(
        stored("{'n':[1,-0,1.50,1e2,12345678901234567890],'schema_version':2}"),
        metadata.withSchemaVersion(2));
  }

  @Test
  void onlyAJsonObjectHasEntries() {
    String deep = "{'a':" + "[".repeat(50_000) + "]".repeat(50_000) + "}";
    for (String text : List.of("[1]", "{a:1}", "{'a':1} 2", "{'a':[1", "{'a':", "{", " ", deep)) {
      assertEquals(Map.of(), stored(text).asMap());
    }
  }
}
