package io.sierradb.jackson;

import io.sierradb.internal.Forms;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.IntStream;

/**
 * Finds fields that look renamed: a stored object has a name that its class doesn't know, and lacks
 * a field, which has therefore got its default. JsonCodec calls this for an event with an unknown
 * name, so that a renamed field isn't silently read as null, 0 or false.
 */
final class Renamings {
  private Renamings() {}

  /** Compares the stored JSON with that of the decoded event, both as plain values. */
  static Optional<String> find(String path, Object stored, Object decoded) {
    if (stored instanceof List<?> ours && decoded instanceof List<?> theirs) {
      return IntStream.range(0, Math.min(ours.size(), theirs.size()))
          .mapToObj(index -> find(path, ours.get(index), theirs.get(index)))
          .flatMap(Optional::stream)
          .findFirst();
    }
    if (!(stored instanceof Map<?, ?> ours && decoded instanceof Map<?, ?> theirs)) {
      return Optional.empty();
    }
    if (PersonalJson.isTyped(theirs)) { // the names within a value may be personal
      return find(path, ours.get(Forms.VALUE), theirs.get(Forms.VALUE))
          .map(found -> path + " lacks a field, and has an unknown one");
    }
    List<?> unknown = ours.keySet().stream().filter(name -> !theirs.containsKey(name)).toList();
    List<?> absent =
        theirs.keySet().stream()
            .filter(name -> !ours.containsKey(name) && isDefault(theirs.get(name)))
            .toList();
    if (!unknown.isEmpty() && !absent.isEmpty()) {
      return Optional.of(path + " lacks " + absent + ", and has the unknown " + unknown);
    }
    return ours.keySet().stream()
        .flatMap(name -> find(path + "." + name, ours.get(name), theirs.get(name)).stream())
        .findFirst();
  }

  /**
   * Tells whether a value is Java's own default. Any other value of an absent field has come from
   * an alias, a getter or a default that the application chose.
   */
  static boolean isDefault(Object value) {
    return value == null
        || Boolean.FALSE.equals(value)
        || (value instanceof Number number && number.doubleValue() == 0);
  }
}
