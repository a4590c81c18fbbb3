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
    return isForm(copy) ? new FormMap(copy) : copy;
  }

  /** Tells whether an object is an open or a sealed form. */
  private static boolean isForm(Map<String, Object> object) {
    return object.size() == 2
        ? object.containsKey(Forms.OPEN) && object.containsKey(Forms.VALUE)
        : object.size() == 1 && object.containsKey(Forms.SEALED) && Forms.OF_SEALED_EVENT.isBound();
  }

  /** Checks an upcaster's access to a form's member. The error omits the name, which is data. */
  private void checkAccess(Object name) {
    if (!members.containsKey(name)) {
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
    checkAccess(name);
    return members.get(name);
  }

  @Override
  public Object remove(Object name) {
    checkAccess(name);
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
