package io.sierradb.suite;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonIdentityInfo;
import com.fasterxml.jackson.annotation.JsonTypeName;
import com.fasterxml.jackson.annotation.JsonUnwrapped;
import com.fasterxml.jackson.annotation.ObjectIdGenerators;
import com.google.gson.Gson;
import io.sierradb.Client;
import io.sierradb.Codec;
import io.sierradb.DecodingException;
import io.sierradb.Event;
import io.sierradb.Fixture;
import io.sierradb.Fold;
import io.sierradb.ForgottenException;
import io.sierradb.Group;
import io.sierradb.Handler;
import io.sierradb.Metadata;
import io.sierradb.NewEvent;
import io.sierradb.Payload;
import io.sierradb.Personal;
import io.sierradb.ReadModel;
import io.sierradb.jackson.JsonCodec;
import io.sierradb.testing.SierraExtension;
import java.io.ByteArrayOutputStream;
import java.io.PrintStream;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalInt;
import java.util.Set;
import java.util.UUID;
import java.util.function.UnaryOperator;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfSystemProperty;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;
import tools.jackson.databind.json.JsonMapper;

/**
 * Tests personal fields with Java's types and codec. The conformance suite covers what all
 * libraries share. Most records here are other releases' views of the type Placed.
 */
@Timeout(120)
@EnabledIfSystemProperty(named = "sierradb.program", matches = ".+")
final class PersonalTest {
  record Address(String street) {}

  record Placed(int cents, Personal<Address> to) {}

  @JsonTypeName("Placed")
  record AsAddress(int cents, Address to) {}

  @JsonTypeName("Placed")
  record AsObject(int cents, Object to) {}

  @JsonTypeName("Placed")
  record AsText(int cents, String to) {}

  record Wrapper(Address value) {}

  @JsonTypeName("Placed")
  record AsWrapper(int cents, Wrapper to) {}

  @JsonTypeName("Placed")
  record AsNumbers(int cents, Personal<Map<String, Integer>> to) {}

  @JsonTypeName("Placed")
  record AsTexts(int cents, Personal<Map<String, String>> to) {}

  @JsonTypeName("Placed")
  record AsAnything(int cents, Personal<Object> to) {}

  @JsonTypeName("Placed")
  record Pair(int cents, Personal<Address> to, Personal<Address> from) {}

  record Road(String road) {}

  @JsonTypeName("Placed")
  record Renamed(int cents, Personal<Road> to) {}

  @JsonTypeName("Placed")
  record Dropped(int cents) {}

  record Flattened(@JsonUnwrapped Personal<Address> to) {}

  record Priced(Personal<Address> to) {}

  record Line(Personal<String> guest, int cents) {}

  record Booked(Set<Line> lines) {}

  record Validated(Personal<String> name) {
    Validated {
      if (name.isForgotten()) {
        throw new IllegalArgumentException("expected a name like " + VALUE);
      }
    }
  }

  @JsonIdentityInfo(generator = ObjectIdGenerators.IntSequenceGenerator.class)
  static final class Home {
    public String street = VALUE;
  }

  record Couple(Personal<Home> one, Personal<Home> other) {}

  @RegisterExtension
  static final SierraExtension NODE = new SierraExtension(Map.of("deletion.streams", "sealkey-*"));

  private static final String VALUE = "7 Quince Yard";
  private static final byte[] SECRET = Arrays.copyOf(new byte[] {1}, 32);
  private static final Address ADDRESS = new Address(VALUE);
  private static final Duration LONG = Duration.ofHours(1);
  private static final JsonMapper MAPPER = new JsonMapper();

  private final String subject = UUID.randomUUID().toString();
  private final String stream = "order-" + subject;
  private final Placed placed = new Placed(1250, Personal.of(subject, ADDRESS));
  private final Client<Placed> db = connect(SECRET);

  private static Client<Placed> connect(byte[]... secrets) {
    var builder = Client.builder(NODE.url()).timeout(LONG).socketTimeout(LONG);
    return builder.secrets(secrets).build(JsonCodec.of(Placed.class));
  }

  @AfterEach
  void close() {
    db.close();
  }

  @Test
  void aForgottenValueIsNullAndTheRestStays() {
    db.append(NewEvent.of(stream, placed));
    Event<Placed> before = db.read(stream).toList().get(0);
    assertFalse(before.payload().text().contains(VALUE));
    db.forget(subject);
    assertEquals(placed, before.data().orElseThrow());
    Placed after = last(JsonCodec.of(Placed.class, MAPPER));
    assertEquals(new Placed(1250, Personal.of(subject, null)), after);
    assertTrue(after.to.isForgotten());
  }

  @Test
  void aSealedFieldHasOnlyItsSubject() {
    db.append(NewEvent.of(stream, placed));
    try (var blind = connect()) {
      var reader = blind.withCodec(JsonCodec.of(Placed.class, MAPPER));
      Placed read = reader.read(stream).toList().get(0).data().orElseThrow();
      assertEquals(
          List.of(1250, subject, true), List.of(read.cents, read.to.subject(), read.to.isSealed()));
      assertThrows(DecodingException.class, read.to::value);
      assertThrows(DecodingException.class, read.to::isForgotten);
      assertQuiet(IllegalArgumentException.class, () -> db.append(NewEvent.of(stream, read)));
      var fewer =
          blind.withCodec(JsonCodec.of(Priced.class, MAPPER).withAlias(Priced.class, "Placed"));
      assertTrue(fewer.read(stream).toList().get(0).data().orElseThrow().to.isSealed());
      var untyped = blind.withCodec(JsonCodec.of(AsObject.class, MAPPER));
      assertThrows(DecodingException.class, untyped.read(stream).toList().get(0)::data);
    }
  }

  @Test
  void onlyAPersonalTakesAForm() {
    db.append(NewEvent.of(stream, placed));
    for (Class<?> kind :
        List.of(AsAddress.class, AsObject.class, AsText.class, AsWrapper.class, Renamed.class)) {
      String text = assertQuiet(DecodingException.class, () -> last(JsonCodec.of(kind, MAPPER)));
      assertTrue(text.contains("Placed.to"), text);
    }
    assertEquals(new Dropped(1250), last(JsonCodec.of(Dropped.class, MAPPER)));
    var untyped = db.withCodec(JsonCodec.of(AsObject.class, MAPPER));
    assertQuiet(
        IllegalArgumentException.class,
        () -> untyped.append(NewEvent.of(stream, new AsObject(1, placed.to))));
  }

  @Test
  void aPersonalTakesNoPlainValueAndNoStoredBox() {
    db.append(NewEvent.of(stream, placed));
    var stored = db.read(stream).toList().get(0).payload();
    db.withCodec(JsonCodec.of(AsAddress.class))
        .append(NewEvent.of(stream, new AsAddress(1, ADDRESS)));
    var codec = JsonCodec.of(Placed.class, MAPPER);
    assertThrows(DecodingException.class, () -> last(codec));
    assertThrows(IllegalArgumentException.class, () -> codec.decode(stored));
  }

  @Test
  void anErrorHasThePathButNothingFromWithinAValue() {
    var texts = new AsTexts(1, Personal.of(subject, Map.of(VALUE, VALUE)));
    db.withCodec(JsonCodec.of(AsTexts.class)).append(NewEvent.of(stream, texts));
    String text =
        assertQuiet(DecodingException.class, () -> last(JsonCodec.of(AsNumbers.class, MAPPER)));
    assertTrue(text.matches(".*Placed\\.to can't be read \\(.*Exception\\)"), text);
    UnaryOperator<Map<String, Object>> failing =
        fields -> {
          throw new IllegalStateException(fields.toString());
        };
    var upcasting = JsonCodec.of(AsTexts.class).withUpcaster(AsTexts.class, 1, failing);
    assertQuiet(DecodingException.class, () -> last(upcasting));
    db.withCodec(JsonCodec.of(AsText.class)).append(NewEvent.of(stream, new AsText(1, VALUE)));
    assertQuiet(DecodingException.class, () -> last(upcasting));
  }

  @Test
  void aFieldBecomesPersonalInTwoReleases() {
    var codec =
        JsonCodec.of(Placed.class, MAPPER)
            .withUpcaster(
                Placed.class, 1, old -> with(old, "to", Personal.of(subject, old.get("to"))));
    UnaryOperator<Map<String, Object>> unwrap = fields -> with(fields, "to", valueIn(fields));
    var undeclared = db.withCodec(codec.writing(Placed.class, 1, unwrap));
    assertQuiet(
        IllegalArgumentException.class, () -> undeclared.append(NewEvent.of(stream, placed)));
    db.withCodec(codec.writingPlain(Placed.class, 1, unwrap)).append(NewEvent.of(stream, placed));
    assertEquals(new AsAddress(1250, ADDRESS), last(JsonCodec.of(AsAddress.class, MAPPER)));
    assertEquals(placed, last(codec));
  }

  @Test
  void aDowncasterMayMoveAFieldButNotCopyItsValue() {
    var codec =
        JsonCodec.of(Placed.class)
            .withUpcaster(Placed.class, 1, old -> with(old, "to", old.remove("from")));
    db.withCodec(
            codec.writing(Placed.class, 1, fields -> with(fields, "from", fields.remove("to"))))
        .append(NewEvent.of(stream, placed));
    assertTrue(db.read(stream).toList().get(0).payload().text().contains("\"from\":{\"$sealed\""));
    assertEquals(placed, last(codec));
    UnaryOperator<Map<String, Object>> forging =
        fields -> {
          Object value = valueIn(fields); // one reading, for the one form
          return Map.of("from", Map.of("$personal", subject, "value", value), "copy", value);
        };
    var forger = db.withCodec(codec.unchecked().writing(Placed.class, 1, forging));
    assertQuiet(IllegalArgumentException.class, () -> forger.append(NewEvent.of(stream, placed)));
  }

  @Test
  void aHandlerThatIsCalledAgainGetsFreshKeys() {
    db.append(NewEvent.of(stream, placed));
    var plain = NewEvent.of("other-" + subject, new Placed(1, null));
    var seen = new ArrayList<Boolean>();
    Handler<Placed> handler =
        (view, event) -> {
          seen.add(event.data().orElseThrow().to.isForgotten());
          if (view.read(plain.stream()).isEmpty()) {
            db.forget(subject);
            db.append(plain); // makes this call's commit conflict
          }
          return List.of(plain);
        };
    db.worker(new Group(stream, "g"), handler).follow(false).run();
    assertEquals(List.of(false, true), seen);
  }

  @Test
  void metadataTakesNoPersonal() {
    for (Object value : List.of(placed.to, placed, List.of(placed.to), Map.of(placed.to, 1))) {
      assertQuiet(IllegalArgumentException.class, () -> Metadata.of(Map.of("by", value)));
    }
  }

  @Test
  void aStateWithAPersonalGetsNoSnapshot() {
    var codec = JsonCodec.of(Dropped.class);
    var plain = db.withCodec(codec);
    plain.append(NewEvent.of(stream, new Dropped(1)));
    Fold<Placed, Dropped> fold = Fold.of(() -> null, (state, event) -> placed);
    plain.decide(view -> {
      assertEquals(
          placed, view.fold(stream, fold, codec.snapshots(Placed.class, "last 1").every(1)));
      return List.of();
    });
    assertEquals(List.of(), db.read("$et-Snapshot").toList());
  }

  @Test
  void aFixtureNeedsNoSecretAndRefusesAsAnAppendDoes() {
    var fixture = new Fixture<>(JsonCodec.of(Placed.class)).given(NewEvent.of(stream, placed));
    var copied =
        fixture.when(
            view -> List.of(NewEvent.of(stream, view.read(stream).get(0).data().orElseThrow())));
    assertEquals(placed, copied.get(0).data());
    var injected = NewEvent.of(stream, new AsObject(1, Map.of("$sealed", "x")));
    var untyped = new Fixture<>(JsonCodec.of(AsObject.class));
    assertThrows(IllegalArgumentException.class, () -> untyped.when(view -> List.of(injected)));
  }

  @Test
  void aSubclassOfAMapperKeepsItsOverrides() {
    var subclass = JsonCodec.of(Dropped.class, new OwnMapper());
    assertEquals("{\"cents\":1}\n", subclass.encode(new Dropped(1)).text());
  }

  @Test
  void aFoldThatReadsAnyPersonalGetsNoSnapshot() {
    var codec = JsonCodec.of(Dropped.class);
    var plain = db.withCodec(codec);
    plain.append(NewEvent.of(stream, new Dropped(1)));
    var snapshots = codec.snapshots(Address.class, "address 1").every(1);
    Fold<Address, Dropped> first = Fold.of(placed.to::value, (state, event) -> state);
    Fold<Address, Dropped> later = Fold.of(() -> null, (state, event) -> placed.to.value());
    String log =
        logOf(() ->
            plain.decide(view -> {
              Fold<Address, Dropped> outer =
                  Fold.of(() -> null, (state, event) -> view.fold(stream, later));
              for (var fold : List.of(first, later, outer)) {
                assertEquals(ADDRESS, view.fold(stream, fold, snapshots));
              }
              return List.of();
            }));
    assertEquals(List.of(), db.read("$et-Snapshot").toList());
    assertEquals(1, count(log, "reads personal values"));
  }

  @Test
  void aPlainDowncasterHonoursForgetWithoutASecret() {
    var codec =
        JsonCodec.of(Placed.class)
            .withUpcaster(
                Placed.class, 1, old -> with(old, "to", Personal.of(subject, old.get("to"))))
            .writingPlain(Placed.class, 1, fields -> with(fields, "to", valueIn(fields)));
    var event = NewEvent.of(stream, placed);
    try (var plain = Client.builder(NODE.url()).timeout(LONG).socketTimeout(LONG).build(codec)) {
      plain.append(event);
      assertEquals(List.of(), db.read("sealkey-" + subject).toList());
      db.append(event);
      plain.append(event);
      db.forget(subject);
      assertThrows(ForgottenException.class, () -> plain.append(event));
      assertThrows(ForgottenException.class, () -> plain.decide(view -> List.of(event)));
    }
    assertEquals(3, db.read(stream).toList().size());
  }

  @Test
  void aClientWithASecretRefusesAMappedPersonal() {
    var codec = JsonCodec.of(AsObject.class);
    var mapped = Map.of("subject", subject, "value", VALUE);
    var inPayload = NewEvent.of(stream, new AsObject(1, List.of(mapped)));
    var inMetadata = NewEvent.of(stream, new AsObject(1, 1)).withMetadata(Metadata.of(mapped));
    try (var blind = connect()) {
      for (var event : List.of(inPayload, inMetadata)) {
        assertQuiet(IllegalArgumentException.class, () -> db.withCodec(codec).append(event));
        blind.withCodec(codec).append(event);
      }
    }
    for (Object genuine :
        List.of(Map.of("subject", "a b", "value", 1), Map.of("subject", "a", "value", 1, "b", 2))) {
      db.withCodec(codec).append(NewEvent.of(stream, new AsObject(1, genuine)));
    }
    db.withCodec(JsonCodec.of(AsTexts.class))
        .append(NewEvent.of(stream, new AsTexts(1, Personal.of(subject, mapped))));
    assertEquals(5, db.read(stream).toList().size());
  }

  @Test
  void aCopyOfAValueGetsOneWarning() {
    var event = NewEvent.of(stream, new Placed(1, Personal.of(subject, new Address("QuinceYard"))));
    assertEquals(0, warningsOf(JsonCodec.of(Placed.class), event, "outside that field"));
    for (var copied :
        List.of(
            event.withTags("at:quinceyard"),
            event.withMetadata(Metadata.of(Map.of("at", "7 QUINCEYARD"))),
            NewEvent.of("quinceYard-1", event.data()))) {
      assertEquals(1, warningsOf(JsonCodec.of(Placed.class), copied, "outside that field"));
    }
    Object both = List.of(placed.to, "at " + VALUE);
    var untyped = JsonCodec.of(AsObject.class).unchecked();
    assertEquals(
        1, warningsOf(untyped, NewEvent.of(stream, new AsObject(1, both)), "outside that field"));
  }

  @Test
  void aPersonalAsTextGetsOneWarning() {
    var codec = JsonCodec.of(AsText.class);
    for (String text :
        List.of("to " + placed.to, new Gson().toJson(placed).toUpperCase(Locale.ROOT))) {
      assertEquals(1, warningsOf(codec, NewEvent.of(stream, new AsText(1, text)), "into text"));
    }
    assertEquals(0, warningsOf(codec, NewEvent.of(stream, new AsText(1, "Personal")), "into text"));
  }

  @Test
  void anUpcasterNeitherPrintsNorLosesAValue() {
    db.append(NewEvent.of(stream, placed));
    var maps = JsonCodec.of(AsText.class);
    String text =
        last(maps.withUpcaster(AsText.class, 1, old -> with(old, "to", old.toString()))).to;
    assertTrue(text.contains(placed.to.toString()) && !text.contains(VALUE), text);
    for (Codec<?> losing :
        List.of(
            maps.withUpcaster(
                AsText.class, 1, old -> with(old, "to", ((Map<?, ?>) old.get("to")).get("street"))),
            JsonCodec.of(AsObject.class)
                .withUpcaster(
                    AsObject.class, 1, old -> with(old, "to", Map.of("$personal", subject))))) {
      assertTrue(assertQuiet(DecodingException.class, () -> last(losing)).contains("an upcaster"));
    }
    assertEquals(
        placed, last(JsonCodec.of(Placed.class).withUpcaster(Placed.class, 1, old -> old)));
  }

  @Test
  void aSecretOfEqualBytesIsRefused() {
    var secret = new byte[32];
    Arrays.fill(secret, (byte) 7);
    assertThrows(IllegalArgumentException.class, () -> connect(SECRET, secret));
  }

  @Test
  void noCodecHandsOutAValue() {
    db.append(NewEvent.of(stream, placed));
    Payload raw = last(Codec.RAW);
    assertEquals(db.read(stream).toList().get(0).payload(), raw);
    var codec = JsonCodec.of(Placed.class);
    assertQuiet(IllegalArgumentException.class, () -> codec.encode(placed));
    assertQuiet(
        IllegalArgumentException.class,
        () -> codec.snapshots(Placed.class, 1).dump().apply(placed));
  }

  @Test
  void errorsGiveAdviceThatWorks() {
    Placed built = new Gson().fromJson(new Gson().toJson(placed), Placed.class);
    assertTrue(assertQuiet(IllegalArgumentException.class, built.to::value).contains("Gson"));
    var flat = db.withCodec(JsonCodec.of(Flattened.class));
    var event = NewEvent.of(stream, new Flattened(placed.to));
    assertFalse(
        assertQuiet(IllegalArgumentException.class, () -> flat.append(event))
            .contains("unchecked"));
    var untyped = JsonCodec.of(AsObject.class, MAPPER);
    assertThrows(
        IllegalArgumentException.class,
        () -> untyped.encode(new AsObject(1, Map.of("k", new Object()))));
  }

  @Test
  void anEventThatForgetWouldBreakIsRefused() {
    var ann = new Line(Personal.of(subject, VALUE), 500);
    var home = new Home();
    var first = Personal.of(subject, home);
    assertRefused(
        new Booked(Set.of(ann, new Line(Personal.of(subject, "Bob"), 500))), "use a List");
    assertRefused(new Validated(ann.guest), "accept a null");
    assertRefused(new Couple(first, Personal.of(subject + "b", home)), "object id");
    assertEquals(List.of(), db.read(stream).toList());

    db.withCodec(JsonCodec.of(Couple.class)).append(NewEvent.of(stream, new Couple(first, first)));
    assertEquals(VALUE, last(JsonCodec.of(Couple.class)).other.value().street);
    db.withCodec(JsonCodec.of(Validated.class).unchecked())
        .append(NewEvent.of(stream, new Validated(ann.guest)));
    var apart = new Booked(Set.of(ann, new Line(Personal.of(subject + "b", VALUE), 500)));
    db.withCodec(JsonCodec.of(Booked.class)).append(NewEvent.of(stream, apart));
    db.forget(subject);
    db.forget(subject + "b");
    assertEquals(2, last(JsonCodec.of(Booked.class)).lines.size());
  }

  @Test
  void anUpcasterMayNotWrapAPersonalAgain() {
    db.append(NewEvent.of(stream, placed));
    UnaryOperator<Map<String, Object>> wrap =
        old -> with(old, "to", Personal.of(subject, old.get("to")));
    var codec = JsonCodec.of(AsAnything.class, MAPPER).withUpcaster(AsAnything.class, 1, wrap);
    String text = assertQuiet(DecodingException.class, () -> last(codec));
    assertTrue(text.contains("within another"), text);
  }

  @Test
  void anUpcasterMayNotReplaceASubject() {
    db.append(NewEvent.of(stream, placed));
    var other = Personal.of(subject + "b", ADDRESS);
    String text = assertQuiet(DecodingException.class, () -> last(putting("to", other)));
    assertTrue(text.contains("keep the stored subject"), text);
    var adding =
        JsonCodec.of(Pair.class).withUpcaster(Pair.class, 1, old -> with(old, "from", other));
    assertEquals(new Pair(1250, placed.to, other), last(adding));
    assertEquals(new Placed(1250, null), last(putting("to", null)));
  }

  @Test
  void anUpcasterMayNotMoveAValueToAnotherStoredSubject() {
    var elsewhere = new Address("Another Street 2");
    var pair = new Pair(1, placed.to, Personal.of(subject + "b", elsewhere));
    var twins = new Pair(1, placed.to, Personal.of(subject + "b", ADDRESS));
    var codec = JsonCodec.of(Pair.class, MAPPER);
    db.withCodec(codec).append(NewEvent.of(stream, pair));
    var moved = Personal.of(subject, elsewhere);
    var moving = codec.withUpcaster(Pair.class, 1, old -> with(old, "from", moved));
    String text = assertQuiet(DecodingException.class, () -> last(moving));
    assertTrue(text.contains("keep the stored subject"), text);
    assertEquals(pair, last(codec.withUpcaster(Pair.class, 1, old -> old)));
    db.withCodec(codec).append(NewEvent.of(stream, twins));
    var copying = codec.withUpcaster(Pair.class, 1, old -> with(old, "from", placed.to));
    assertEquals(new Pair(1, placed.to, placed.to), last(copying));
  }

  @Test
  void anUpcasterNeitherFakesNorUndoesForget() {
    db.append(NewEvent.of(stream, placed));
    Personal<Address> forgotten = Personal.of(subject, null);
    String text = assertQuiet(DecodingException.class, () -> last(putting("to", forgotten)));
    assertTrue(text.contains("isn't forgotten"), text);
    var unknown = Personal.of(subject, new Address("unknown"));
    assertEquals(unknown, last(putting("to", unknown)).to);
    db.forget(subject);
    assertEquals(forgotten, last(putting("to", unknown)).to);
  }

  @Test
  void anUpcasterMayKeepAStoredNullBesideAValue() {
    var pair = new Pair(1, placed.to, Personal.of(subject, null));
    var codec = JsonCodec.of(Pair.class);
    db.withCodec(codec).append(NewEvent.of(stream, pair));
    assertEquals(pair, last(codec.withUpcaster(Pair.class, 1, old -> old)));
  }

  @Test
  void anUpcastersDefaultHidesNoFailureAfterForget() {
    var name = Personal.of(subject, VALUE);
    var codec =
        JsonCodec.of(Validated.class)
            .withUpcaster(Validated.class, 1, old -> with(old, "name", name))
            .writing(Validated.class, 1, fields -> fields);
    Executable append = () -> db.withCodec(codec).append(NewEvent.of(stream, new Validated(name)));
    assertTrue(assertQuiet(IllegalArgumentException.class, append).contains("after forget"));
  }

  @Test
  void aMissingIdIsNoSubjectForANewValue() {
    var plain =
        JsonCodec.of(Placed.class)
            .withUpcaster(Placed.class, 1, old -> old)
            .writingPlain(Placed.class, 1, fields -> with(fields, "to", valueIn(fields)))
            .unchecked();
    for (String missing :
        List.of("null", "c-undefined", "c_None", "c.null{acme}", "{acme}null", "cnull")) {
      var event = NewEvent.of(stream, new Placed(1, Personal.of(missing, ADDRESS)));
      for (var client : List.of(db, db.withCodec(plain))) {
        String text = assertQuiet(IllegalArgumentException.class, () -> client.append(event));
        assertTrue(text.contains("missing id"), text);
      }
    }
    db.forget("null");
    for (Personal<Address> field :
        List.of(
            Personal.<Address>of("null", null),
            Personal.of("x7Kq2null", ADDRESS),
            Personal.of("null-1", ADDRESS))) {
      db.append(NewEvent.of(stream, new Placed(1, field)));
      assertEquals(field, last(JsonCodec.of(Placed.class)).to);
    }
  }

  @Test
  void aCopyInAnotherEventOfTheCommitGetsOneWarning() {
    var codec = JsonCodec.of(Placed.class);
    var event = NewEvent.of(stream, placed);
    var copy =
        NewEvent.of(stream, new Placed(1, null)).withMetadata(Metadata.of(Map.of("at", VALUE)));
    assertEquals(1, warningsOf(codec, List.of(event, copy), "outside that field"));
    assertEquals(1, warningsOf(codec, List.of(copy, event), "outside that field"));

    var many = new ArrayList<NewEvent<Placed>>();
    for (int at = 0; at < 100; at++) {
      many.add(
          NewEvent.of(stream, new Placed(1, Personal.of(subject, new Address("Street " + at)))));
    }
    many.add(event.withMetadata(copy.metadata()));
    assertEquals(1, warningsOf(codec, many, "outside that field"));
  }

  @Test
  void aPersonalAsTextWithinAValueGetsOneWarning() {
    var codec = JsonCodec.of(Placed.class);
    var printed = new Placed(1, Personal.of(subject, new Address("c/o " + placed.to)));
    assertEquals(1, warningsOf(codec, NewEvent.of(stream, printed), "into text"));
    assertEquals(0, warningsOf(codec, NewEvent.of(stream, placed), "into text"));
  }

  @Test
  void anEmptyOptionalIsNoValue() {
    for (Object empty : List.of(Optional.empty(), OptionalInt.empty())) {
      String text = assertQuiet(IllegalArgumentException.class, () -> Personal.of(subject, empty));
      assertTrue(text.contains("empty Optional"), text);
    }
    assertEquals(Optional.of(VALUE), Personal.of(subject, Optional.of(VALUE)).value());
  }

  @Test
  void aModelGainsOrLosesForgetOnlyByAReset() throws SQLException {
    db.append(NewEvent.of(stream, placed));
    try (var blind = connect()) {
      for (boolean forgets : List.of(false, true, false)) {
        try (var built = modelOf(blind, forgets).start()) {
          built.waitFor(LONG);
        }
        modelOf(blind, forgets).start().close();
        var other = modelOf(blind, !forgets);
        String text = assertThrows(IllegalStateException.class, other::start).getMessage();
        assertTrue(text.contains(forgets ? "built with the" : "built without the"), text);
        other.reset();
      }
    }
  }

  @Test
  void closingAClientFromWithCodecWarnsOfTheOthersLoops() {
    assertEquals(1, warningsOfClosing(false, true));
    assertEquals(0, warningsOfClosing(true, true));
    assertEquals(0, warningsOfClosing(true, false));
  }

  private static long warningsOfClosing(boolean derivedStarts, boolean derivedCloses) {
    try (var original = connect(SECRET)) {
      var derived = original.withCodec(Codec.RAW);
      var running = (derivedStarts ? derived : original).project("$all", "now").start(batch -> {});
      String log = logOf((derivedCloses ? derived : original)::close);
      running.ended().join();
      return count(log, "from withCodec");
    }
  }

  private ReadModel<Placed> modelOf(Client<Placed> client, boolean forgets) {
    String url = "jdbc:h2:mem:" + stream + ";DB_CLOSE_DELAY=-1";
    var model = client.readModel("orders", () -> DriverManager.getConnection(url)).match(stream);
    model.setup(sql -> {}).apply((sql, event) -> {}).erase((sql, erasure) -> {});
    return forgets ? model.forget((sql, forgotten) -> {}) : model;
  }

  /** Returns a codec whose upcaster sets this field. */
  private static Codec<Placed> putting(String name, Personal<Address> field) {
    return JsonCodec.of(Placed.class).withUpcaster(Placed.class, 1, old -> with(old, name, field));
  }

  /** Expects the codec to refuse the event with this advice. */
  @SuppressWarnings("unchecked")
  private <E> void assertRefused(E event, String advice) {
    var codec = JsonCodec.of((Class<E>) event.getClass());
    Executable append = () -> db.withCodec(codec).append(NewEvent.of(stream, event));
    String text = assertQuiet(IllegalArgumentException.class, append);
    assertTrue(text.contains("after forget") && text.contains(advice), text);
  }

  /** Appends the event twice by a new client, and counts the warnings that have this text. */
  private static <E> long warningsOf(Codec<E> codec, NewEvent<E> event, String text) {
    return warningsOf(codec, List.of(event, event), text);
  }

  private static <E> long warningsOf(Codec<E> codec, List<NewEvent<E>> commit, String text) {
    try (var fresh = connect(SECRET)) {
      String log = logOf(() -> fresh.withCodec(codec).append(commit));
      assertFalse(log.toLowerCase(Locale.ROOT).contains("quince"), log);
      return count(log, text);
    }
  }

  private static String logOf(Runnable work) {
    PrintStream before = System.err;
    var log = new ByteArrayOutputStream();
    System.setErr(new PrintStream(log, true, UTF_8));
    try {
      work.run();
    } finally {
      System.setErr(before);
    }
    return log.toString(UTF_8);
  }

  private static long count(String log, String text) {
    return log.lines().filter(line -> line.contains(text)).count();
  }

  private static final class OwnMapper extends JsonMapper {
    private static final long serialVersionUID = 1;

    @Override
    public byte[] writeValueAsBytes(Object value) {
      return (writeValueAsString(value) + "\n").getBytes(UTF_8);
    }
  }

  private <E> E last(Codec<E> codec) {
    return db.withCodec(codec).read(stream).backwards().toList().get(0).data().orElseThrow();
  }

  /** Returns the message of an exception that quotes no value, and has no cause. */
  private static String assertQuiet(Class<? extends Exception> kind, Executable call) {
    Exception thrown = assertThrows(kind, call);
    assertFalse(thrown.getMessage().contains(VALUE), thrown::getMessage);
    assertNull(thrown.getCause());
    return thrown.getMessage();
  }

  private static Object valueIn(Map<String, Object> fields) {
    return ((Personal<?>) fields.get("to")).value();
  }

  private static Map<String, Object> with(Map<String, Object> fields, String name, Object value) {
    fields.put(name, value);
    return fields;
  }
}
