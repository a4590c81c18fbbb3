package io.sierradb;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonAutoDetect.Visibility;
import com.fasterxml.jackson.annotation.JsonCreator;
import com.fasterxml.jackson.annotation.JsonInclude;
import com.fasterxml.jackson.annotation.JsonInclude.Include;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.annotation.JsonRawValue;
import com.fasterxml.jackson.annotation.JsonSubTypes;
import com.fasterxml.jackson.annotation.JsonTypeInfo;
import com.fasterxml.jackson.annotation.JsonUnwrapped;
import com.fasterxml.jackson.annotation.JsonValue;
import com.google.gson.GsonBuilder;
import io.sierradb.internal.Forms;
import io.sierradb.jackson.JsonCodec;
import java.io.FilterOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.io.Writer;
import java.math.BigDecimal;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Random;
import java.util.function.Function;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Test;
import tools.jackson.core.SerializableString;
import tools.jackson.core.io.CharacterEscapes;
import tools.jackson.core.io.IOContext;
import tools.jackson.core.io.OutputDecorator;
import tools.jackson.core.json.JsonFactory;
import tools.jackson.core.json.JsonWriteFeature;
import tools.jackson.databind.DefaultTyping;
import tools.jackson.databind.MapperFeature;
import tools.jackson.databind.ObjectMapper;
import tools.jackson.databind.PropertyNamingStrategies;
import tools.jackson.databind.SerializationFeature;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.jsontype.BasicPolymorphicTypeValidator;

/**
 * Shows without a server that an event is refused, or none of its personal values is in its bytes,
 * whatever its shape and the mapper's settings. Each personal value contains MARK.
 */
final class SealingTest {
  record Address(String streetName, List<String> lines) {}

  @JsonTypeInfo(use = JsonTypeInfo.Id.NAME)
  @JsonSubTypes({@JsonSubTypes.Type(Phone.class)})
  interface Contact {}

  record Phone(String number) implements Contact {}

  sealed interface Shop {}

  record Placed(
      int totalCents,
      Personal<Address> shipTo,
      List<Personal<String>> notes,
      Map<String, Personal<List<Contact>>> contacts,
      Personal<BigDecimal> income)
      implements Shop {}

  record Untyped(Object data) implements Shop {}

  record Root(@JsonValue Personal<String> to) implements Shop {
    @JsonCreator(mode = JsonCreator.Mode.DELEGATING)
    Root {}
  }

  record Unwrapped(@JsonUnwrapped Personal<Address> to) implements Shop {}

  record Inner(Personal<Address> to) {}

  static final class Flat implements Shop {
    @JsonUnwrapped(prefix = "in_")
    public Inner inner;

    Flat() {}

    Flat(Inner inner) {
      this.inner = inner;
    }

    @Override
    public boolean equals(Object other) {
      return other instanceof Flat that && inner.equals(that.inner);
    }

    @Override
    public int hashCode() {
      return inner.hashCode();
    }
  }

  record Raw(@JsonRawValue Personal<String> to) implements Shop {}

  record Snippet(@JsonRawValue String json) {}

  record Keyed(Map<Personal<String>, Integer> counts) implements Shop {}

  record Computed(Personal<String> to) implements Shop {
    @JsonProperty
    String greeting() {
      return "Dear " + to.value();
    }
  }

  record Bare(Personal<String> to) implements Shop {
    @JsonValue
    String text() {
      return to.value();
    }
  }

  record Nothing() {
    @JsonValue
    Object json() {
      return null;
    }
  }

  private static final String MARK = "Quince";
  private static final List<String> ODD =
      List.of(
          "",
          "a",
          "value",
          "$personal",
          "$sealed",
          "\"}",
          "\\",
          "\\u0024",
          "ë🙂",
          "\n\0",
          "{\"$personal\":");
  private static final Pattern ESCAPE = Pattern.compile("\\\\+u00(\\p{XDigit}{2})");
  private static final SubjectKey KEY = SubjectKey.usable("c1", new byte[SubjectKey.BYTES]);

  private final Random random = new Random(117);

  @Test
  void anEventIsRefusedOrHasNoValueInItsBytes() {
    int sealed = 0;
    int refused = 0;
    for (int run = 0; run < 12; run++) {
      Codec<Shop> codec = anyCodec(run);
      for (int count = 0; count < 50; count++) {
        Shop event = anyEvent();
        try {
          byte[] bytes = seal(codec, event);
          assertFalse(leaks(bytes), () -> new String(bytes, UTF_8));
          sealed += Forms.hasReservedName(bytes) ? 1 : 0;
        } catch (IllegalArgumentException refusal) {
          for (Throwable cause = refusal; cause != null; cause = cause.getCause()) {
            assertFalse(cause.toString().contains(MARK), cause::toString);
          }
          refused++;
        }
      }
    }
    assertTrue(sealed > 100 && refused > 100, sealed + " sealed, " + refused + " refused");
  }

  /** The bits are those of {@link #mapper}, which has further ones that can't be read back. */
  @Test
  void ordinarySettingsSealAndReadBack() {
    for (int bits : new int[] {0, 21, 42, 63}) {
      var codec = JsonCodec.of(Shop.class, mapper(bits));
      for (Shop event : List.of(placed(), new Flat(new Inner(Personal.of("c1", address()))))) {
        byte[] bytes = seal(codec, event);
        assertFalse(leaks(bytes));
        assertEquals(event, open(codec, event, bytes));
      }
    }
  }

  @Test
  void theRootMayBeAField() {
    var codec = JsonCodec.of(Shop.class, mapper(0));
    var event = new Root(Personal.of("c1", MARK));
    assertEquals(event, open(codec, event, seal(codec, event)));
  }

  @Test
  void whatWouldCopyOrLoseAValueIsRefusedEvenUnchecked() {
    var field = Personal.of("c1", MARK);
    var codec = JsonCodec.of(Shop.class, mapper(0)).unchecked();
    for (Shop event :
        List.of(
            new Computed(field),
            new Bare(field),
            new Raw(field),
            new Unwrapped(Personal.of("c1", address())),
            new Keyed(Map.of(field, 1)),
            new Untyped(Personal.of("c1", field)),
            new Untyped(Personal.of("c1", new Nothing())),
            new Untyped(Personal.of("c1", new Snippet(MARK))),
            new Untyped(Personal.sealed("c1:AAAA")))) {
      assertThrows(IllegalArgumentException.class, () -> seal(codec, event), event::toString);
    }
    var binary = JsonCodec.of(Shop.class, mapper(256)).unchecked();
    assertThrows(IllegalArgumentException.class, () -> seal(binary, placed()));
    assertThrows(IllegalArgumentException.class, () -> binary.encode(placed()));
  }

  @Test
  void otherSerialisersThrowOrOmitTheValue() {
    var field = Personal.of("c1", MARK);
    var everyField = new GsonBuilder().excludeFieldsWithModifiers().create();
    assertFalse(everyField.toJson(field).contains(MARK));
    assertEquals("Personal[c1]", field.toString());
    var older = new com.fasterxml.jackson.databind.ObjectMapper();
    for (int bits = 0; bits < 256; bits += 97) {
      ObjectMapper own = mapper(bits);
      seal(JsonCodec.of(Shop.class, own).unchecked(), new Untyped(1)); // must not teach the mapper
      for (Function<Object, String> write :
          List.<Function<Object, String>>of(
              one -> older.valueToTree(one).toString(), own::writeValueAsString)) {
        String text;
        try {
          text = write.apply(new Untyped(field));
        } catch (RuntimeException e) {
          text = e.toString();
        }
        assertFalse(leaks(text.getBytes(UTF_8)), text);
      }
    }
  }

  private static byte[] seal(Codec<Shop> codec, Shop event) {
    return Encoded.of(codec, event).seal((subject, json) -> KEY.seal("r", 0, json));
  }

  private static Shop open(Codec<Shop> codec, Shop like, byte[] bytes) {
    byte[] open =
        Forms.replace(
            bytes,
            Forms.in(bytes).all().stream().filter(Forms.Form::isSealed).toList(),
            form -> Forms.open(form.subject(), KEY.open(new Boxes(), form.box())));
    var payload = new Payload(like.getClass().getSimpleName(), open);
    var opened = new Forms.Opened(open, Forms.countIn(open));
    return ScopedValue.where(Forms.OF_SEALED_EVENT, opened)
        .call(() -> codec.decode(payload))
        .orElseThrow();
  }

  /** Looks through escapes, and through the zeros of UTF-16 and of the binary factory. */
  private static boolean leaks(byte[] bytes) {
    String text = new String(bytes, ISO_8859_1).replace("\0", "");
    return ESCAPE
        .matcher(text)
        .replaceAll(found ->
            Matcher.quoteReplacement(Character.toString(Integer.parseInt(found.group(1), 16))))
        .contains(MARK);
  }

  private Codec<Shop> anyCodec(int run) {
    int bits = random.nextInt(256) | (run == 2 ? 256 : 0);
    var json = JsonCodec.of(Shop.class, mapper(bits));
    return switch (run / 2) {
      case 0, 1, 2 -> json.unchecked();
      case 3, 4 -> json;
      default ->
          converting(
              json,
              text ->
                  run % 2 == 0
                      ? new GsonBuilder().create().toJson(text).getBytes(UTF_8)
                      : text.getBytes(UTF_16));
    };
  }

  private static Codec<Shop> converting(JsonCodec<Shop> json, Function<String, byte[]> convert) {
    Codec<Shop> inner = json.unchecked();
    return new Codec<>() {
      @Override
      public Payload encode(Shop event) {
        return new Payload("Converted", convert.apply(inner.encode(event).text()));
      }

      @Override
      public Optional<Shop> decode(Payload payload) {
        return Optional.empty();
      }
    };
  }

  private Shop anyEvent() {
    Personal<String> field = Personal.of("c1", MARK + odd());
    return switch (random.nextInt(14)) {
      case 0 -> new Root(field);
      case 1 -> new Unwrapped(Personal.of("c1", address()));
      case 2 -> new Raw(field);
      case 3 -> new Keyed(Map.of(field, 1));
      case 4 -> new Computed(field);
      case 5 -> new Bare(field);
      case 6, 7, 8 -> placed();
      default -> new Untyped(anyValue(3, ""));
    };
  }

  /** Within a personal field, the mark is MARK, and each string and most names have it. */
  private Object anyValue(int depth, String mark) {
    switch (random.nextInt(depth == 0 ? 3 : 9)) {
      case 0:
        return mark + odd();
      case 1:
        return random.nextBoolean() ? null : random.nextInt(100);
      case 2:
        return new Snippet(random.nextInt(4) == 0 ? odd() : "[\"" + mark + "\"]");
      case 3, 4:
        return new ArrayList<>(Arrays.asList(anyValue(depth - 1, mark), anyValue(depth - 1, mark)));
      case 5:
        var members = new LinkedHashMap<String, Object>();
        members.put(mark + odd(), anyValue(depth - 1, mark));
        members.put(odd(), anyValue(depth - 1, mark));
        return members;
      default:
        return Personal.of("c1", anyValue(depth - 1, MARK));
    }
  }

  private Placed placed() {
    var contacts = new LinkedHashMap<String, Personal<List<Contact>>>();
    contacts.put("x" + odd(), Personal.of("c1", new ArrayList<>(List.of(new Phone(MARK)))));
    var notes =
        new ArrayList<>(List.of(Personal.of("c1", odd() + MARK), Personal.<String>of("c1", null)));
    var income = Personal.of("c1", new BigDecimal("1.50"));
    return new Placed(1250, Personal.of("c1", address()), notes, contacts, income);
  }

  private Address address() {
    return new Address(MARK + odd(), new ArrayList<>(List.of(odd(), MARK)));
  }

  private String odd() {
    return ODD.get(random.nextInt(ODD.size()));
  }

  /** Each bit turns a setting on. */
  private static ObjectMapper mapper(int bits) {
    var factory = JsonFactory.builder();
    if ((bits & 1) != 0) {
      factory.characterEscapes(new EscapeAll());
    }
    if ((bits & 256) != 0) {
      factory.outputDecorator(new Binary());
    }
    var builder = JsonMapper.builder(factory.build());
    if ((bits & 2) != 0) {
      builder.changeDefaultVisibility(visible -> visible.withFieldVisibility(Visibility.ANY));
    }
    if ((bits & 4) != 0) {
      builder.changeDefaultPropertyInclusion(
          old -> JsonInclude.Value.construct(Include.NON_NULL, Include.NON_NULL));
    }
    if ((bits & 8) != 0) {
      builder.propertyNamingStrategy(PropertyNamingStrategies.UPPER_SNAKE_CASE);
    }
    if ((bits & 16) != 0) {
      builder.activateDefaultTyping(
          BasicPolymorphicTypeValidator.builder().allowIfSubType("").build(),
          DefaultTyping.NON_FINAL,
          JsonTypeInfo.As.PROPERTY);
    }
    return builder
        .configure(JsonWriteFeature.QUOTE_PROPERTY_NAMES, (bits & 224) != 96)
        .configure(SerializationFeature.INDENT_OUTPUT, (bits & 32) != 0)
        .configure(MapperFeature.USE_ANNOTATIONS, (bits & 192) != 192)
        .configure(SerializationFeature.WRAP_ROOT_VALUE, (bits & 192) == 64)
        .configure(SerializationFeature.WRITE_SINGLE_ELEM_ARRAYS_UNWRAPPED, (bits & 192) == 128)
        .build();
  }

  private static final class EscapeAll extends CharacterEscapes {
    private static final long serialVersionUID = 1;

    @Override
    public int[] getEscapeCodesForAscii() {
      var codes = new int[128];
      Arrays.fill(codes, ESCAPE_STANDARD);
      return codes;
    }

    @Override
    public SerializableString getEscapeSequence(int character) {
      return null;
    }
  }

  /** Stands for a binary format, which has its strings verbatim: a zero follows each byte. */
  private static final class Binary extends OutputDecorator {
    private static final long serialVersionUID = 1;

    @Override
    public OutputStream decorate(IOContext context, OutputStream target) {
      return new FilterOutputStream(target) {
        @Override
        public void write(int next) throws IOException {
          out.write(next);
          out.write(0);
        }
      };
    }

    @Override
    public Writer decorate(IOContext context, Writer target) {
      return target;
    }
  }
}
