package io.sierradb.internal;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import java.lang.invoke.MethodHandles;
import java.lang.invoke.VarHandle;
import java.nio.ByteOrder;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import tools.jackson.core.JacksonException;
import tools.jackson.core.JsonParser;
import tools.jackson.core.JsonToken;
import tools.jackson.core.ObjectReadContext;
import tools.jackson.core.StreamReadConstraints;
import tools.jackson.core.json.JsonFactory;

/**
 * Finds the objects of UTF-8 JSON (RFC 8259), and where their members lie, so that a caller can
 * replace some bytes and leave all others alone. It takes linear time, and doesn't recurse.
 *
 * <p>Jackson's parser does the work. It must accept exactly what the grammar does, or personal
 * fields that another language has sealed would go unnoticed. So it has no limits of depth or
 * length.
 */
public final class JsonScanner {
  /** A member begins with its name, whose escapes are decoded here, and ends with its value. */
  public record Member(String name, int start, int valueStart, int end) {
    public boolean isNull(byte[] json) {
      return json[valueStart] == 'n';
    }

    /** Returns the value if it is a string. */
    public Optional<String> text(byte[] json) {
      return json[valueStart] == '"' ? Optional.of(unquote(json, valueStart)) : Optional.empty();
    }
  }

  /** Gets each object when it ends, so an inner one comes before its owner. */
  @FunctionalInterface
  public interface Visitor {
    void visit(int start, int end, List<Member> members);
  }

  /** Gets each token with its bounds. The end of a name is unspecified. */
  @FunctionalInterface
  private interface TokenVisitor {
    void visit(JsonToken token, int start, int end, boolean isInObject);
  }

  private static final JsonFactory FACTORY =
      JsonFactory.builder()
          .disable(JsonFactory.Feature.CANONICALIZE_PROPERTY_NAMES)
          .streamReadConstraints(
              StreamReadConstraints.builder()
                  .maxNestingDepth(Integer.MAX_VALUE)
                  .maxNameLength(Integer.MAX_VALUE)
                  .maxNumberLength(Integer.MAX_VALUE)
                  .maxStringLength(Integer.MAX_VALUE)
                  .build())
          .build();
  private static final long EACH_BYTE = 0x0101010101010101L;
  private static final VarHandle WORDS =
      MethodHandles.byteArrayViewVarHandle(long[].class, ByteOrder.LITTLE_ENDIAN);

  private JsonScanner() {}

  /** Returns false unless the bytes are JSON. The visitor may have got objects even then. */
  public static boolean scan(byte[] json, Visitor visitor) {
    var starts = new ArrayDeque<Integer>(); // of the members and the containers that have begun
    var objects = new ArrayDeque<List<Member>>();
    return walk(
        json,
        (token, start, end, isInObject) -> {
          if (token == JsonToken.START_OBJECT) {
            objects.push(new ArrayList<>());
          }
          if (token == JsonToken.PROPERTY_NAME || token.isStructStart()) {
            starts.push(start);
            return;
          }
          int valueStart = token.isStructEnd() ? starts.pop() : start;
          if (token == JsonToken.END_OBJECT) {
            visitor.visit(valueStart, end, objects.pop());
          }
          if (isInObject) {
            int nameStart = starts.pop();
            String name = unquote(json, nameStart);
            objects.element().add(new Member(name, nameStart, valueStart, end));
          }
        });
  }

  public static boolean isJson(byte[] json) {
    return walk(json, (_, _, _, _) -> {});
  }

  /** Returns the outermost members, or nothing unless the bytes are a JSON object. */
  public static Optional<List<Member>> membersOf(byte[] json) {
    var objects = new ArrayList<List<Member>>();
    boolean isObject =
        new String(json, ISO_8859_1).stripLeading().startsWith("{")
            && scan(json, (_, _, members) -> objects.add(members));
    return isObject ? Optional.of(objects.getLast()) : Optional.empty();
  }

  /** Returns the decoded strings of valid JSON, with or without the names of its members. */
  public static List<String> stringsOf(byte[] json, boolean withNames) {
    var strings = new ArrayList<String>();
    walk(
        json,
        (token, start, _, _) -> {
          if (token == JsonToken.VALUE_STRING || (withNames && token == JsonToken.PROPERTY_NAME)) {
            strings.add(unquote(json, start));
          }
        });
    return strings;
  }

  /**
   * Tells quickly whether JSON may have one of these ASCII names: it has its text, or the escape of
   * a printable ASCII character. All names must begin with the same character.
   */
  public static boolean mayHaveName(byte[] json, byte[]... names) {
    byte first = names[0][0];
    for (int at = find(json, 0, first); at < json.length; at = find(json, at + 1, first)) {
      if (json[at] == first) {
        for (byte[] name : names) {
          if (hasAt(json, at, name)) {
            return true;
          }
        }
      } else if (json[at] == '\\' && isAsciiEscape(json, at)) {
        return true;
      }
    }
    return false;
  }

  /**
   * Returns the index of the next wanted byte or backslash, or the length. Every payload is
   * searched, so this tests eight bytes at a time.
   */
  private static int find(byte[] json, int from, byte wanted) {
    int at = from;
    for (; at <= json.length - Long.BYTES; at += Long.BYTES) {
      long word = (long) WORDS.get(json, at);
      long matches = matchesIn(word, wanted) | matchesIn(word, '\\');
      if (matches != 0) {
        return at + Long.numberOfTrailingZeros(matches) / Byte.SIZE;
      }
    }
    while (at < json.length && json[at] != wanted && json[at] != '\\') {
      at++;
    }
    return at;
  }

  /** Returns 0 if the word lacks the character. Otherwise the lowest bit is in its first match. */
  private static long matchesIn(long word, int ascii) {
    long differences = word ^ (EACH_BYTE * ascii);
    return (differences - EACH_BYTE) & ~differences & (EACH_BYTE * 0x80);
  }

  private static boolean isAsciiEscape(byte[] json, int at) {
    return at + 4 < json.length
        && json[at + 1] == 'u'
        && json[at + 2] == '0'
        && json[at + 3] == '0'
        && json[at + 4] >= '2'
        && json[at + 4] <= '7';
  }

  private static boolean hasAt(byte[] json, int at, byte[] text) {
    return at + text.length <= json.length
        && Arrays.equals(json, at, at + text.length, text, 0, text.length);
  }

  /**
   * Returns false unless the bytes are JSON. The parser gets one character for each byte, so its
   * offsets are those of the bytes, and it guesses no encoding. It would refuse a name with a lone
   * surrogate, which JSON allows, so it gets other escapes in their place.
   */
  private static boolean walk(byte[] json, TokenVisitor visitor) {
    if (!Arrays.equals(json, new String(json, UTF_8).getBytes(UTF_8))) {
      return false;
    }
    String text = new String(json, ISO_8859_1).replace("\\ud", "\\ue").replace("\\uD", "\\uE");
    try (JsonParser in = parserOf(text)) {
      do {
        JsonToken token = in.nextToken();
        if (token == null) {
          return false;
        }
        int start = (int) in.currentTokenLocation().getCharOffset();
        in.finishToken();
        int end = (int) in.currentLocation().getCharOffset();
        visitor.visit(token, start, end, in.streamReadContext().inObject());
      } while (!in.streamReadContext().inRoot());
      return in.nextToken() == null;
    } catch (JacksonException _) {
      return false;
    }
  }

  /** Decodes the valid string that begins here, with its quote. */
  private static String unquote(byte[] json, int start) {
    int end = start + 1;
    while (json[end] != '"') {
      end += json[end] == '\\' ? 2 : 1;
    }
    String text = new String(json, start + 1, end - start - 1, UTF_8);
    if (text.indexOf('\\') < 0) {
      return text;
    }
    try (JsonParser in = parserOf('"' + text + '"')) {
      in.nextToken();
      return in.getString();
    }
  }

  private static JsonParser parserOf(String text) {
    return FACTORY.createParser(ObjectReadContext.empty(), text.toCharArray());
  }
}
