package io.sierradb.suite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonIgnore;
import io.sierradb.Codec;
import io.sierradb.DecodingException;
import io.sierradb.Fixture;
import io.sierradb.NewEvent;
import io.sierradb.Payload;
import io.sierradb.jackson.JsonCodec;
import java.math.BigDecimal;
import java.time.Instant;
import java.time.ZoneId;
import java.time.ZonedDateTime;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import org.junit.jupiter.api.Test;

/**
 * Shows that JsonCodec either reads an event back without loss, or refuses it and names the field.
 * The classes below have what Jackson loses by default: a hidden field, an interface without a
 * type, a record as a map's key, a time zone's region, and a subclass.
 */
final class CodecTest {
  /** Jackson doesn't see an accessor without "get". */
  static class Money {
    private long cents;

    static Money of(long cents) {
      var money = new Money();
      money.cents = cents;
      return money;
    }

    long cents() {
      return cents;
    }
  }

  /** This class has no equals. */
  static class Note {
    private String text = "";

    public String getText() {
      return text;
    }
  }

  static final class SignedNote extends Note {
    public String getSigner() {
      return "the bank";
    }
  }

  sealed interface Method {}

  record Card(String number) implements Method {}

  sealed interface Shop {}

  record Priced(List<Optional<Money>> amounts) implements Shop {}

  record Paid(Method method) implements Shop {}

  record Limited(Map<Card, Integer> limits) implements Shop {}

  record Booked(ZonedDateTime at) implements Shop {}

  record Noted(Set<Note> notes, byte[] hash, @JsonIgnore String cache) implements Shop {}

  record Logged(Object detail) implements Shop {}

  private static final JsonCodec<Shop> CODEC = JsonCodec.of(Shop.class);
  private static final Priced PRICED = new Priced(List.of(Optional.of(Money.of(1990))));

  private static void refuses(String path, Shop event) {
    String text =
        assertThrows(IllegalArgumentException.class, () -> CODEC.encode(event)).getMessage();
    assertTrue(text.startsWith(path), text);
  }

  private static Booked bookedIn(String zone) {
    return new Booked(Instant.EPOCH.atZone(ZoneId.of(zone)));
  }

  @Test
  void refusesALossAndNamesItsField() {
    refuses("Priced.amounts.0.cents ", PRICED);
    refuses("Paid.method ", new Paid(new Card("1")));
    refuses("Limited.limits", new Limited(Map.of(new Card("1"), 5)));
    refuses("Booked.at ", bookedIn("Europe/Paris"));
    refuses("Noted.notes.0 ", new Noted(Set.of(new SignedNote()), null, null));
    refuses("Logged.detail.fee.cents ", new Logged(Map.of("fee", Money.of(5))));
  }

  @Test
  void takesWhatIsWholeButNotEqual() {
    var details = List.of(5L, 0.1f, UUID.randomUUID(), new BigDecimal("1.50"), new Card("1"));
    for (Shop event :
        List.of(
            bookedIn("Etc/UTC"),
            new Noted(Set.of(new Note()), new byte[] {1}, "left out on purpose"),
            new Logged(Map.of(1, details, 2, Set.of(Instant.EPOCH), 3, new int[] {1})))) {
      assertEquals(event.getClass(), CODEC.decode(CODEC.encode(event)).orElseThrow().getClass());
    }
  }

  /** A Fixture runs a decision without a server, and encodes its events as an append would. */
  @Test
  void fixturesCheckTooUnlessThatIsTurnedOff() {
    List<NewEvent<? extends Shop>> events = List.of(NewEvent.of("order-1", PRICED));
    assertThrows(IllegalArgumentException.class, () -> new Fixture<>(CODEC).when(view -> events));
    assertEquals("{\"amounts\":[{}]}", CODEC.unchecked().encode(PRICED).text());
  }

  /**
   * The event has schema version 2, which CODEC can't read. Asking for another class must not even
   * try, so only asking for its own class throws.
   */
  @Test
  void decodesNoEventOfAnotherClass() {
    Codec<Shop> newer =
        new Codec<>() {
          @Override
          public Payload encode(Shop event) {
            return new Payload("Logged", 2, new byte[0]);
          }

          @Override
          public Optional<Shop> decode(Payload payload) {
            return CODEC.decode(payload);
          }

          @Override
          public boolean mayDecodeAs(String type, Class<?> kind) {
            return CODEC.mayDecodeAs(type, kind);
          }
        };
    var event = new Fixture<>(newer).given(NewEvent.of("order-1", PRICED)).events().get(0);
    assertEquals(Optional.empty(), event.data(Paid.class));
    assertThrows(DecodingException.class, () -> event.data(Logged.class));
  }
}
