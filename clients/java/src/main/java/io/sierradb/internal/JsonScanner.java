package io.sierradb.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.lang.invoke.MethodHandles;
import java.lang.invoke.VarHandle;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.charset.CharacterCodingException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HexFormat;
import java.util.List;
import java.util.Optional;

/**
 * Finds the objects of UTF-8 JSON (RFC 8259), and where their members lie, so that a caller can
 * replace some bytes and leave all others alone. It takes linear time, and doesn't recurse.
 */
public final class JsonScanner {
  /** A member begins with its name, whose escapes are decoded here, and ends with its value. */
  public record Member(String name, int start, int valueStart, int end) {
    public boolean isNull(byte[] json) {
      return json[valueStart] == 'n';
    }

    /** Returns the value if it is a string. */
    public Optional<String> text(byte[] json) {
      return json[valueStart] == '"'
          ? Optional.of(unquote(json, valueStart, end))
          : Optional.empty();
    }
  }

  /** Gets each object when it ends, so an inner one comes before its owner. */
  @FunctionalInterface
  public interface Visitor {
    void visit(int start, int end, List<Member> members);
  }

  /** An array or an object that has begun, and the object's member that is being read. */
  private static final class Container {
    final Container owner;
    final int start;
    final boolean isObject;
    final List<Member> members = new ArrayList<>();
    String name;
    int nameStart;
    int valueStart;

    Container(Container owner, int start, boolean isObject) {
      this.owner = owner;
      this.start = start;
      this.isObject = isObject;
    }
  }

  private static final String ESCAPES = "\"\\/bfnrt";
  private static final String ESCAPED = "\"\\/\b\f\n\r\t";
  private static final int END = -1;
  private static final long EACH_BYTE = 0x0101010101010101L;
  private static final VarHandle WORDS =
      MethodHandles.byteArrayViewVarHandle(long[].class, ByteOrder.LITTLE_ENDIAN);

  private final byte[] json;
  private final Visitor visitor; // null if nobody needs the objects
  private int at;
  private Container open;

  private JsonScanner(byte[] json, Visitor visitor) {
    this.json = json;
    this.visitor = visitor;
  }

  /** Returns false unless the bytes are JSON. The visitor may have got objects even then. */
  public static boolean scan(byte[] json, Visitor visitor) {
    return new JsonScanner(json, visitor).readDocument();
  }

  /** Does the same without collecting members, which takes most of a scan's time. */
  public static boolean isJson(byte[] json) {
    return scan(json, null);
  }

  /** Returns the outermost members, or nothing unless the bytes are a JSON object. */
  public static Optional<List<Member>> membersOf(byte[] json) {
    var last = new ArrayList<Member>();
    var scanner =
        new JsonScanner(
            json,
            (start, end, members) -> {
              last.clear();
              last.addAll(members);
            });
    scanner.skipSpace();
    return scanner.peek() == '{' && scanner.readDocument() ? Optional.of(last) : Optional.empty();
  }

  /** Returns the decoded strings of valid JSON, with or without the names of its members. */
  public static List<String> stringsOf(byte[] json, boolean withNames) {
    var strings = new ArrayList<String>();
    var scanner = new JsonScanner(json, null);
    while (scanner.peek() != END) {
      int start = scanner.at;
      if (!scanner.readString()) {
        scanner.at++;
        continue;
      }
      int end = scanner.at;
      scanner.skipSpace();
      if (withNames || scanner.peek() != ':') {
        strings.add(unquote(json, start, end));
      }
    }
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

  /** Each turn begins at a value, and ends at the next one. */
  private boolean readDocument() {
    skipSpace();
    do {
      boolean isObject = peek() == '{';
      if (isObject || peek() == '[') {
        open = new Container(open, at++, isObject);
        skipSpace();
        if (!close()) {
          if (!beginItem()) {
            return false;
          }
          continue;
        }
      } else if (!readScalar()) {
        return false;
      }
      do {
        endItem();
      } while (open != null && close());
      if (open != null && !(take(',') && beginItem())) {
        return false;
      }
    } while (open != null);
    return at == json.length;
  }

  /** Reads up to the value of an array's or an object's next item. */
  private boolean beginItem() {
    skipSpace();
    if (!open.isObject) {
      return true;
    }
    open.nameStart = at;
    if (!readString()) {
      return false;
    }
    open.name = visitor == null ? null : unquote(json, open.nameStart, at);
    skipSpace();
    boolean hasColon = take(':');
    skipSpace();
    open.valueStart = at;
    return hasColon;
  }

  private void endItem() {
    if (open != null && open.isObject && visitor != null) {
      open.members.add(new Member(open.name, open.nameStart, open.valueStart, at));
    }
    skipSpace();
  }

  /** Ends the innermost container if its closing bracket comes next. */
  private boolean close() {
    if (!take(open.isObject ? '}' : ']')) {
      return false;
    }
    if (open.isObject && visitor != null) {
      visitor.visit(open.start, at, open.members);
    }
    open = open.owner;
    return true;
  }

  private boolean readScalar() {
    return switch (peek()) {
      case '"' -> readString();
      case 't' -> readWord("true");
      case 'f' -> readWord("false");
      case 'n' -> readWord("null");
      default -> readNumber();
    };
  }

  private boolean readWord(String word) {
    return word.chars().allMatch(this::take);
  }

  private boolean readNumber() {
    take('-');
    if (!(take('0') || readDigits()) || (take('.') && !readDigits())) {
      return false;
    }
    if (!take('e') && !take('E')) {
      return true;
    }
    if (!take('+')) {
      take('-');
    }
    return readDigits();
  }

  private boolean readDigits() {
    int start = at;
    while (peek() >= '0' && peek() <= '9') {
      at++;
    }
    return at > start;
  }

  private boolean readString() {
    int start = at;
    boolean isAscii = true;
    if (!take('"')) {
      return false;
    }
    for (int next = skipPlain(); next >= ' '; next = skipPlain()) {
      at++;
      if (next == '"') {
        return isAscii || isUtf8(start, at);
      }
      if (next == '\\' && !readEscape()) {
        return false;
      }
      isAscii &= next < 0x80;
    }
    return false;
  }

  /** Skips a string's ASCII characters that need no escape, and returns the byte after them. */
  private int skipPlain() {
    int end = at;
    while (end < json.length && json[end] >= ' ' && json[end] != '"' && json[end] != '\\') {
      end++;
    }
    at = end;
    return peek();
  }

  private boolean readEscape() {
    if (!take('u')) {
      return ESCAPES.indexOf(peek()) >= 0 && take(peek());
    }
    for (int digits = 0; digits < 4; digits++, at++) {
      if (!HexFormat.isHexDigit(peek())) {
        return false;
      }
    }
    return true;
  }

  private boolean isUtf8(int start, int end) {
    try {
      UTF_8.newDecoder().decode(ByteBuffer.wrap(json, start, end - start));
      return true;
    } catch (CharacterCodingException e) {
      return false;
    }
  }

  /** Decodes a valid string, whose bounds include its quotes. */
  private static String unquote(byte[] json, int start, int end) {
    String text = new String(json, start + 1, end - start - 2, UTF_8);
    if (text.indexOf('\\') < 0) {
      return text;
    }
    var plain = new StringBuilder();
    for (int at = 0; at < text.length(); at++) {
      if (text.charAt(at) != '\\') {
        plain.append(text.charAt(at));
      } else if (text.charAt(++at) == 'u') {
        plain.append((char) HexFormat.fromHexDigits(text, at + 1, at + 5));
        at += 4;
      } else {
        plain.append(ESCAPED.charAt(ESCAPES.indexOf(text.charAt(at))));
      }
    }
    return plain.toString();
  }

  private void skipSpace() {
    for (int next = peek(); next == ' ' || next == '\n' || next == '\r' || next == '\t'; ) {
      at++;
      next = peek();
    }
  }

  private boolean take(int expected) {
    boolean isNext = peek() == expected;
    if (isNext) {
      at++;
    }
    return isNext;
  }

  private int peek() {
    return at < json.length ? json[at] & 0xff : END;
  }
}
