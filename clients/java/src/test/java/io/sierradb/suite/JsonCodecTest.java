package io.sierradb.suite;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonAlias;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import io.sierradb.Payload;
import io.sierradb.jackson.JsonCodec;
import java.math.BigDecimal;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.OffsetDateTime;
import java.time.ZoneId;
import java.time.ZoneOffset;
import java.time.ZonedDateTime;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.Set;
import java.util.UUID;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/**
 * Shows that JsonCodec writes fixed bytes, accepts added and removed fields, and refuses what it
 * would misread. The tests of Spring Boot run this file too, with the Jackson that it chooses.
 */
final class JsonCodecTest {
  enum Colour {
    RED;

    @Override
    public String toString() {
      return "red";
    }
  }

  sealed interface Method {}

  record Card(String number) implements Method {}

  record Part(
      long count,
      double ratio,
      String text,
      BigDecimal price,
      OffsetDateTime at,
      ZonedDateTime zoned,
      Method method,
      Map<Card, Integer> limits,
      Optional<Set<Duration>> waits,
      List<Part> parts) {}

  sealed interface Shop {}

  record Nested(Part part) implements Shop {}

  record Sample(
      BigDecimal price,
      Instant at,
      LocalDate day,
      Duration delay,
      Colour colour,
      Optional<UUID> id,
      Map<String, Integer> counts)
      implements Shop {}

  record Line(int cents) {}

  @JsonIgnoreProperties("removed")
  record Placed(@JsonAlias("article") String item, boolean isGift, List<Line> lines)
      implements Shop {}

  private static final JsonCodec<Shop> CODEC = JsonCodec.of(Shop.class);

  private static Shop placed(String json) {
    return CODEC.decode(new Payload("Placed", json.replace('\'', '"').getBytes(UTF_8))).get();
  }

  @Test
  void writesTheSameBytes() {
    var sample =
        new Sample(
            new BigDecimal("0.10"),
            Instant.ofEpochMilli(1),
            LocalDate.EPOCH,
            Duration.ofSeconds(90),
            Colour.RED,
            Optional.empty(),
            Map.of("b", 1, "a", 2));
    assertEquals(
        "{'price':'0.10','at':'1970-01-01T00:00:00.001Z','day':'1970-01-01','delay':'PT1M30S',"
            + "'colour':'red','id':null,'counts':{'a':2,'b':1}}",
        CODEC.encode(sample).text().replace('"', '\''));
  }

  @Test
  void readsAddedAndRemovedFields() {
    var tea = new Placed("tea", false, null);
    assertEquals(tea, placed("{'item':'tea'}"));
    assertEquals(tea, placed("{'item':'tea','removed':1}"));
    assertEquals(tea, placed("{'article':'tea','isGift':false,'lines':null,'newer':1}"));
  }

  /** An unknown name beside an absent field looks like a renaming, so the codec refuses it too. */
  @Test
  void readsNothingAsZeroThatWasSomethingElse() {
    for (String line : List.of("{'amount':5}", "{'cents':null}", "{'cents':1.5}")) {
      var thrown = assertThrows(RuntimeException.class, () -> placed("{'lines':[" + line + "]}"));
      assertTrue(thrown.getMessage().contains("cents"), thrown.getMessage());
    }
  }

  /**
   * With an upcaster, the codec writes nothing until the version is chosen. Version 1 would need a
   * downcaster.
   */
  @Test
  void needsAChoiceOfTheWrittenVersion() {
    var reader = CODEC.withUpcaster(Placed.class, 1, json -> json);
    var event = new Placed("tea", true, List.of());
    assertThrows(IllegalStateException.class, () -> reader.encode(event));
    assertThrows(IllegalArgumentException.class, () -> reader.writing(Placed.class, 1));
    assertEquals(2, reader.writing(Placed.class, 2).encode(event).schemaVersion());
  }

  /**
   * Some parts get a zone's region, an interface without a type, or a record as a map's key, which
   * JSON loses. The bounds only show that both outcomes are common.
   */
  @Test
  void readsAnyValueBackEqualOrRefusesIt() {
    int refused = 0;
    for (int seed = 0; seed < 500; seed++) {
      var event = new Nested(anyPart(new Random(seed * 7919L), 2));
      try {
        assertEquals(event, CODEC.decode(CODEC.encode(event)).orElseThrow(), "seed " + seed);
      } catch (IllegalArgumentException e) {
        assertTrue(e.getMessage().startsWith("Nested.part."), e.getMessage());
        refused++;
      }
    }
    assertTrue(refused > 50 && refused < 450, refused + " were refused");
  }

  private static Part anyPart(Random chance, int depth) {
    var at = Instant.ofEpochSecond(chance.nextInt(), chance.nextInt(1_000_000_000));
    return new Part(
        chance.nextLong(),
        Double.longBitsToDouble(chance.nextLong()),
        Character.toString(chance.nextInt(chance.nextBoolean() ? 128 : 0x1_1000)),
        BigDecimal.valueOf(chance.nextLong(), chance.nextInt(-5, 30)),
        at.atOffset(ZoneOffset.ofHours(chance.nextInt(-12, 13))),
        chance.nextInt(20) == 0 ? at.atZone(ZoneId.of("Europe/Paris")) : at.atZone(ZoneOffset.UTC),
        chance.nextInt(20) == 0 ? new Card("1") : null,
        chance.nextInt(20) == 0 ? Map.of(new Card("1"), 5) : Map.of(),
        Optional.of(Set.of(Duration.ofNanos(chance.nextLong()))).filter(it -> chance.nextBoolean()),
        Stream.generate(() -> anyPart(chance, depth - 1))
            .limit(depth == 0 ? 0 : chance.nextInt(3))
            .toList());
  }
}
