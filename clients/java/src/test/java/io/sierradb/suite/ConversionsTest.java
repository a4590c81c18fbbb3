package io.sierradb.suite;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonBackReference;
import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonManagedReference;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import io.sierradb.Codec;
import io.sierradb.Fixture;
import io.sierradb.Metadata;
import io.sierradb.NewEvent;
import io.sierradb.Payload;
import io.sierradb.jackson.JsonCodec;
import java.time.Instant;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.cfg.DateTimeFeature;
import tools.jackson.databind.json.JsonMapper;

/**
 * Shows that JsonCodec refuses what the application's annotations or mapper convert or omit, unless
 * it is unchecked.
 */
final class ConversionsTest {
  private static final String MILLISECONDS = "yyyy-MM-dd'T'HH:mm:ss.SSSX";
  private static final Instant NOW = Instant.parse("2027-01-04T10:00:00.123456Z");

  @JsonTypeInfo(use = JsonTypeInfo.Id.CLASS)
  interface Method {}

  record Card(String number) implements Method {}

  static final class Basket {
    private Object cache = new Object();

    @JsonIgnore
    public Object getCache() {
      return cache;
    }
  }

  static final class Parcel {
    @JsonManagedReference public Label label;
  }

  static final class Label {
    @JsonBackReference public Parcel parcel;
  }

  sealed interface Shop {}

  record Placed(@JsonFormat(pattern = MILLISECONDS, timezone = "UTC") Instant at, Method method)
      implements Shop {}

  record Booked(@JsonFormat(pattern = MILLISECONDS) ZonedDateTime at) implements Shop {}

  @JsonIgnoreProperties("session")
  record Visited(String page, Object session) implements Shop {}

  @JsonInclude(JsonInclude.Include.NON_EMPTY)
  record Tagged(List<String> tags) implements Shop {}

  record Registered(@JsonProperty(access = JsonProperty.Access.WRITE_ONLY) String password)
      implements Shop {}

  record Noted(String text) implements Shop {
    public boolean isLong() {
      return text.length() > 100;
    }
  }

  record Filled(Basket basket) implements Shop {}

  record Packed(Parcel parcel) implements Shop {}

  record Seen(Map<String, List<Instant>> times, Method method) implements Shop {}

  private static final JsonCodec<Shop> CODEC = JsonCodec.of(Shop.class);
  private static final ObjectMapper IN_MILLISECONDS =
      JsonMapper.builder()
          .enable(DateTimeFeature.WRITE_DATES_AS_TIMESTAMPS)
          .disable(DateTimeFeature.WRITE_DATE_TIMESTAMPS_AS_NANOSECONDS)
          .disable(DateTimeFeature.READ_DATE_TIMESTAMPS_AS_NANOSECONDS)
          .build();

  private static void refuses(Codec<Shop> codec, String path, Shop event) {
    String text =
        assertThrows(IllegalArgumentException.class, () -> codec.encode(event)).getMessage();
    assertTrue(text.startsWith(path) && text.contains("unchecked()"), text);
  }

  @Test
  void refusesWhatAnnotationsConvertOrOmit() {
    for (Shop event :
        List.of(
            new Placed(NOW, new Card("1")),
            new Booked(NOW.atZone(ZoneId.of("Europe/Paris"))),
            new Visited("home", new Object()),
            new Tagged(List.of()),
            new Registered("secret"),
            new Filled(new Basket()))) {
      String type = event.getClass().getSimpleName();
      refuses(CODEC, type, event);
      assertEquals(type, CODEC.unchecked().encode(event).type());
    }
  }

  @Test
  void refusesWhatTheMapperConverts() {
    var codec = JsonCodec.of(Shop.class, IN_MILLISECONDS);
    var seen = new Seen(Map.of("shop", List.of(NOW)), new Card("1"));
    assertTrue(codec.unchecked().encode(seen).text().contains("[" + NOW.toEpochMilli() + "]"));
    refuses(codec, "Seen.times", seen);
  }

  @Test
  void aPartMayReferToItsOwner() {
    var parcel = new Parcel();
    parcel.label = new Label();
    parcel.label.parcel = parcel;
    var back = (Packed) CODEC.decode(CODEC.encode(new Packed(parcel))).orElseThrow();
    assertSame(back.parcel(), back.parcel().label.parcel);
  }

  @Test
  void refusesAnUnknownFieldOfAnEventThatItCouldNotWrite() {
    var payload = new Payload("Noted", "{\"author\":\"ann\"}".getBytes(UTF_8));
    assertThrows(IllegalStateException.class, () -> CODEC.decode(payload));
  }

  @Test
  void anUncheckedCodecTakesAnySchemaVersionInTheMetadata() {
    NewEvent<Shop> event = NewEvent.of("order-1", new Tagged(List.of("new")));
    List<NewEvent<? extends Shop>> events =
        List.of(event.withMetadata(Metadata.of(Map.of("schema_version", 7))));
    assertThrows(IllegalArgumentException.class, () -> new Fixture<>(CODEC).when(view -> events));
    assertEquals(events, new Fixture<>(CODEC.unchecked()).when(view -> events));
  }
}
