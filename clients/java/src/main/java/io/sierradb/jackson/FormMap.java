package io.sierradb.jackson;

import io.sierradb.internal.Forms;
import io.sierradb.internal.Readings;
import io.sierradb.internal.Refusal;
import java.util.AbstractMap;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Predicate;

/**
 * A personal field's form as an upcaster of {@link JsonCodec} gets it. Printing hides the value. An
 * unknown name is an error, because its null would pass for a forgotten value.
 */
final class FormMap extends AbstractMap<String, Object> {
  private final Map<String, Object> members;

  private FormMap(Map<String, Object> members) {
    this.members = members;
  }

  /** Copies a plain object, with a FormMap for each form. */
  static Map<String, Object> guarding(Map<?, ?> plain) {
    var copy = new LinkedHashMap<String, Object>();
    plain.forEach((name, item) -> copy.put("" + name, guardingAny(item)));
    return isForm(copy.size(), copy::containsKey) ? new FormMap(copy) : copy;
  }

  /** Tells whether an object of this size, which has these names, is an open or a sealed form. */
  static boolean isForm(int size, Predicate<String> has) {
    return size == 2
        ? has.test(Forms.OPEN) && has.test(Forms.VALUE)
        : size == 1 && has.test(Forms.SEALED) && Forms.OF_SEALED_EVENT.get() != null;
  }

  /** Checks an upcaster's access to a form's member. The error omits the name, which is data. */
  static void checkAccess(Object name, boolean isPresent) {
    if (!isPresent) {
      throw new Refusal(
          "an upcaster asks a personal field for a member that it lacks: look within its member"
              + " value, which needs a client with the secret");
    }
    if (Forms.VALUE.equals(name)) {
      Readings.noteInThread();
    }
  }

  private static Object guardingAny(Object plain) {
    if (plain instanceof List<?> items) {
      return new ArrayList<>(items.stream().map(FormMap::guardingAny).toList());
    }
    return plain instanceof Map<?, ?> map ? guarding(map) : plain;
  }

  @Override
  public Object get(Object name) {
    checkAccess(name, members.containsKey(name));
    return members.get(name);
  }

  @Override
  public Object remove(Object name) {
    checkAccess(name, members.containsKey(name));
    return members.remove(name);
  }

  @Override
  public Object put(String name, Object item) {
    return members.put(name, item);
  }

  @Override
  public Set<Entry<String, Object>> entrySet() {
    return members.entrySet();
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof Map<?, ?> map && entrySet().equals(map.entrySet());
  }

  @Override
  public int hashCode() {
    return members.hashCode();
  }

  @Override
  public String toString() {
    String sealed = members.get(Forms.SEALED) instanceof String text ? text.split(":", 2)[0] : "";
    return Forms.printed("" + members.getOrDefault(Forms.OPEN, sealed));
  }
}
