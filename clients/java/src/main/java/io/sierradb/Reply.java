package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;

/**
 * Wraps a value of a RESP2 reply: bytes, a long, a list, or null. Null reads as empty, or as 0. A
 * missing element or name reads as null.
 */
record Reply(Object value) {
  static final Reply NULL = new Reply(null);

  /**
   * Returns the number before the at sign of a read's token or a projection's checkpoint. The
   * server makes both, and the higher number is the newer one.
   */
  static long leadingNumber(String text) {
    return Long.parseLong(text.split("@")[0]);
  }

  Optional<Reply> optional() {
    return value == null ? Optional.empty() : Optional.of(this);
  }

  byte[] bytes() {
    return value == null ? new byte[0] : (byte[]) value;
  }

  String text() {
    return new String(bytes(), UTF_8);
  }

  long number() {
    return numberOr(0);
  }

  long numberOr(long otherwise) {
    return value instanceof Long number
        ? number
        : value == null ? otherwise : Long.parseLong(text());
  }

  int size() {
    return value == null ? 0 : ((List<?>) value).size();
  }

  Reply at(int index) {
    return new Reply(index >= 0 && index < size() ? ((List<?>) value).get(index) : null);
  }

  /** Looks a name up in a map, which RESP2 sends as a flat array. */
  Reply get(String name) {
    byte[] wanted = name.getBytes(UTF_8);
    for (int at = 0; at < size(); at += 2) {
      if (Arrays.equals(at(at).bytes(), wanted)) {
        return at(at + 1);
      }
    }
    return NULL;
  }

  List<Reply> list() {
    return list(item -> item);
  }

  <T> List<T> list(Function<Reply, T> convert) {
    var items = new ArrayList<T>(size());
    for (int at = 0; at < size(); at++) {
      items.add(convert.apply(at(at)));
    }
    return items;
  }
}
