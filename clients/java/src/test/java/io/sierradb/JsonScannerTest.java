package io.sierradb;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_16LE;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.core.JsonFactory;
import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;
import io.sierradb.internal.Forms;
import io.sierradb.internal.JsonScanner;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.Random;
import java.util.StringJoiner;
import org.junit.jupiter.api.Test;

/**
 * Fuzzes the scanner against the parser of Jackson 2 on decoded text, with random JSON and
 * corrupted copies of it. Both must accept the same bytes, and see the same objects, names and
 * values.
 */
final class JsonScannerTest {
  private static final JsonFactory JACKSON = new JsonFactory();
  private static final List<String> NAMES =
      List.of(
          "$personal", "$sealed", "value", "", "a", "$personal ", "\"$sealed\":", "\\", "ë🙂\n/");
  private static final List<String> SCALARS =
      List.of("null", "true", "false", "0", "-0", "10", "-1.50", "2e9", "1.5E-3", "4e+0");
  private static final byte[] NOISE = "{}[]\",:\\u/btn0123e+-. \n\t\f\0\u007fë🙂".getBytes(UTF_8);

  private final Random random = new Random(117);

  @Test
  void theScannerAgreesWithJackson() {
    int valid = 0;
    int runs = 10_000;
    for (int run = 0; run < runs; run++) {
      byte[] json = (space() + value(3) + space()).getBytes(UTF_8);
      for (int changes = run % 3; changes > 0; changes--) {
        json = corrupted(json);
      }
      String text = new String(json, UTF_8);
      Optional<List<String>> wanted = parsed(json);
      if (wanted.isEmpty() && scanned(json).filter(JsonScannerTest::hasLoneSurrogate).isPresent()) {
        continue; // JSON's grammar allows that in a name, but Jackson doesn't
      }
      assertEquals(wanted, scanned(json), text);
      boolean isReserved =
          wanted.stream()
              .flatMap(List::stream)
              .anyMatch(one -> one.matches("(?s)\\$(personal|sealed)=.*"));
      assertEquals(isReserved, Forms.hasReservedName(json), text);
      valid += wanted.isPresent() ? 1 : 0;
    }
    assertTrue(valid > runs / 3 && valid < runs * 2 / 3, "valid: " + valid);
  }

  @Test
  void theQuickSearchFindsANameAtEachOffset() {
    for (String filler : List.of("x", "ë", "$", "%", "\\")) {
      for (int before = 0; before < 20; before++) {
        for (int after = 0; after < 10; after++) {
          String text = filler.repeat(before) + "NAME" + filler.repeat(after);
          assertTrue(Forms.mayBeIn(text.replace("NAME", "$sealed").getBytes(UTF_8)), text);
          assertTrue(Forms.mayBeIn(text.replace("NAME", "\\u0024").getBytes(UTF_8)), text);
          assertFalse(Forms.mayBeIn(text.replace("NAME", "$seal").getBytes(UTF_8)), text);
        }
      }
    }
  }

  @Test
  void deepNestingNeedsNoStack() {
    String form = "{\"$personal\":\"c1\",\"value\":1}";
    String json = "[{\"a\":".repeat(200_000) + form + "}]".repeat(200_000);
    assertEquals(1, Forms.in(json.getBytes(UTF_8)).all().size());
    assertFalse(Forms.hasReservedName((json + "]").getBytes(UTF_8)));
  }

  @Test
  void nothingThatJsonAllowsHidesAForm() {
    String large = "1".repeat(100_000);
    for (String member :
        List.of(
            "'a':" + large,
            "'a':0." + large + "e" + large,
            "'" + large + "':'" + large + "'",
            "'\\ud800':'\\uDC00'",
            "'\\uDC00ë🙂':'\\\\ud800'")) {
      String json = "{" + member + ",'b':{'$sealed':'c1:AAAA'}}";
      byte[] bytes = json.replace('\'', '"').getBytes(UTF_8);
      Forms.Form form = Forms.in(bytes).boxes().getFirst();
      assertEquals(List.of(bytes.length - 22, bytes.length - 1), List.of(form.start(), form.end()));
    }
  }

  @Test
  void onlyUtf8WithoutAMarkIsJson() {
    for (var charset : List.of(UTF_16, UTF_16LE, ISO_8859_1)) {
      assertFalse(JsonScanner.isJson("[\"ë\"]".getBytes(charset)), charset::name);
    }
    assertFalse(JsonScanner.isJson("\uFEFF[]".getBytes(UTF_8)));
  }

  @Test
  void aFormHasExactlyItsMembers() {
    for (String stray :
        List.of(
            "{'$personal':'c1'}",
            "{'$personal':'c1','$personal':'c1'}",
            "{'$personal':'c1','value':1,'value':2}",
            "{'$personal':'c1','Value':1}",
            "{'$personal':'c 1','value':1}",
            "{'$personal':1,'value':1}",
            "{'$personal':'c1','$sealed':'c1:AAAA'}",
            "{'$sealed':'AAAA'}")) {
      Forms found = Forms.in(stray.replace('\'', '"').getBytes(UTF_8));
      assertTrue(found.hasStrayName() && found.all().isEmpty(), stray);
    }
  }

  private static boolean hasLoneSurrogate(List<String> members) {
    return !members.stream().allMatch(UTF_8.newEncoder()::canEncode);
  }

  /** Returns "name=value" for each member, in the order in which the objects end. */
  private static Optional<List<String>> scanned(byte[] json) {
    var members = new ArrayList<String>();
    boolean isValid =
        JsonScanner.scan(
            json,
            (start, end, own) -> {
              for (var one : own) {
                String raw =
                    new String(json, one.valueStart(), one.end() - one.valueStart(), UTF_8);
                members.add(one.name() + "=" + one.text(json).orElse(raw));
              }
              members.add(new String(json, start, end - start, UTF_8));
            });
    return isValid ? Optional.of(members) : Optional.empty();
  }

  /** Jackson gets text, because its parser of bytes guesses encodings, and allows bad UTF-8. */
  private static Optional<List<String>> parsed(byte[] json) {
    try {
      String text = UTF_8.newDecoder().decode(ByteBuffer.wrap(json)).toString();
      try (JsonParser in = JACKSON.createParser(text.toCharArray())) {
        var members = new ArrayList<String>();
        if (in.nextToken() == null) {
          return Optional.empty();
        }
        parseValue(in, text, members);
        return in.nextToken() == null ? Optional.of(members) : Optional.empty();
      }
    } catch (IOException e) {
      return Optional.empty();
    }
  }

  private static String parseValue(JsonParser in, String text, List<String> members)
      throws IOException {
    JsonToken first = in.currentToken();
    if (first.isScalarValue()) {
      return in.getText();
    }
    int start = (int) in.currentTokenLocation().getCharOffset();
    var own = new ArrayDeque<String>();
    while (!in.nextToken().isStructEnd()) {
      String name = in.currentName();
      if (first == JsonToken.START_OBJECT) {
        in.nextToken();
      }
      own.add(name + "=" + parseValue(in, text, members));
    }
    String raw = text.substring(start, (int) in.currentLocation().getCharOffset());
    if (first == JsonToken.START_OBJECT) {
      members.addAll(own);
      members.add(raw);
    }
    return raw;
  }

  private String value(int depth) {
    int kind = random.nextInt(depth == 0 ? 2 : 5);
    if (kind < 2) {
      return kind == 0 ? any(SCALARS) : string();
    }
    var items = kind == 2 ? new StringJoiner(",", "[", "") : new StringJoiner(",", "{", "");
    for (int count = random.nextInt(4); count > 0; count--) {
      String name = kind == 2 ? "" : space() + string() + space() + ":";
      items.add(name + space() + value(depth - 1) + space());
    }
    return items + space() + (kind == 2 ? "]" : "}");
  }

  private String string() {
    var text = new StringBuilder("\"");
    for (int point : any(NAMES).codePoints().toArray()) {
      int escape = "\"\\\n/".indexOf(point);
      if (random.nextInt(8) == 0) {
        for (char unit : Character.toChars(point)) {
          text.append(any(List.of("\\u%04x", "\\u%04X")).formatted((int) unit));
        }
      } else if (escape >= 0) {
        text.append('\\').append("\"\\n/".charAt(escape));
      } else {
        text.appendCodePoint(point);
      }
    }
    return text.append('"').toString();
  }

  private String space() {
    return any(List.of("", "", "", " ", "\r\n\t"));
  }

  /** Drops, inserts or replaces a byte. */
  private byte[] corrupted(byte[] json) {
    int at = random.nextInt(json.length + 1);
    int rest = Math.min(at + random.nextInt(2), json.length);
    var changed = ByteBuffer.allocate(json.length + 1).put(json, 0, at);
    if (rest == at || random.nextBoolean()) {
      changed.put(NOISE[random.nextInt(NOISE.length)]);
    }
    changed.put(json, rest, json.length - rest);
    return Arrays.copyOf(changed.array(), changed.position());
  }

  private String any(List<String> choices) {
    return choices.get(random.nextInt(choices.size()));
  }
}
