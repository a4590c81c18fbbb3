package io.sierradb.jackson;

import io.sierradb.Personal;
import io.sierradb.internal.Forms;
import io.sierradb.internal.Readings;
import io.sierradb.internal.Refusal;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Supplier;

/**
 * Has what the codec does for personal fields. Plain values are the maps, lists and scalars of
 * {@link Json#readPlain}.
 *
 * <p>A review writes a decoded event again, to compare it with the stored JSON. There each Personal
 * has the further member TYPED, which tells it from a map that has taken a form.
 */
final class PersonalJson {
  static final String TYPED = "$typed";

  private static final ScopedValue<Boolean> IN_REVIEW = ScopedValue.newInstance();
  private static final ScopedValue<List<Personal<?>>> DECODED = ScopedValue.newInstance();

  /** Collects the members of a form for a deserialiser. */
  static final class Members {
    private final List<String> names = new ArrayList<>();
    private String text;
    private Object value;

    /** Takes any member but the value. Its text is null unless it is a string. */
    void addText(String name, String text) {
      names.add(name);
      this.text = text;
    }

    void addValue(Object value, boolean isNullInJson) {
      if (value == null && !isNullInJson) {
        throw new Refusal(
            "a personal value is read as null, although it isn't forgotten: make its type and the mapper accept it, or add an upcaster");
      }
      names.add(Forms.VALUE);
      this.value = value;
    }

    Personal<?> toPersonal() {
      boolean isOpen = names.size() == 2 && names.containsAll(List.of(Forms.OPEN, Forms.VALUE));
      boolean isSealed = names.equals(List.of(Forms.SEALED)) && Forms.OF_SEALED_EVENT.isBound();
      if (text == null || !(isOpen || isSealed)) {
        throw new Refusal(
            "a Personal meets a plain value, or a box that no client has opened: add an upcaster"
                + " that marks older values, and decode by Event.data");
      }
      Personal<?> field = isOpen ? Personal.of(text, value) : Personal.sealed(text);
      if (DECODED.isBound()) {
        DECODED.get().add(field);
      }
      return field;
    }
  }

  private PersonalJson() {}

  static boolean isInReview() {
    return IN_REVIEW.isBound();
  }

  /** Returns the value that a serialiser writes. */
  static Object valueOf(Personal<?> field) {
    Readings.noteForm();
    return field.isSealed() && isInReview() ? null : field.value();
  }

  /** Returns the plain value of an event's review. */
  static Object review(Json json, Object event) {
    return json.readPlain(ScopedValue.where(IN_REVIEW, true).call(() -> json.write(event)));
  }

  /** Reads JSON, and adds each Personal that the mapper makes to the list, unless that is null. */
  static <T> T collecting(List<Personal<?>> decoded, Supplier<T> read) {
    if (decoded == null) {
      return read.get();
    }
    decoded.clear();
    return ScopedValue.where(DECODED, decoded).call(read::get);
  }

  static boolean isTyped(Object reviewed) {
    return reviewed instanceof Map<?, ?> map && map.containsKey(TYPED);
  }

  /** Refuses a stored form that the event has taken as anything but a Personal. */
  static void checkTyped(String path, Object stored, Object reviewed) {
    if (reviewed == null || isTyped(reviewed)) {
      return; // the class may have dropped the field
    }
    if (stored instanceof Map<?, ?> ours && !isForm(ours) && reviewed instanceof Map<?, ?> theirs) {
      ours.forEach((name, item) -> checkTyped(path + "." + name, item, theirs.get(name)));
    } else if (stored instanceof List<?> ours && reviewed instanceof List<?> theirs) {
      for (int at = 0; at < Math.min(ours.size(), theirs.size()); at++) {
        checkTyped(path + "." + at, ours.get(at), theirs.get(at));
      }
    } else if (hasForm(stored)) {
      throw new Refusal(path + " is a personal field: declare its type as Personal");
    }
  }

  /** Copies a plain value, with a Personal for each open form. */
  static Object withPersonals(Object plain) {
    if (plain instanceof List<?> items) {
      return new ArrayList<>(items.stream().map(PersonalJson::withPersonals).toList());
    }
    if (!(plain instanceof Map<?, ?> map)) {
      return plain;
    }
    if (map.get(Forms.OPEN) instanceof String subject) {
      return Personal.of(subject, map.get(Forms.VALUE));
    }
    var copy = new LinkedHashMap<Object, Object>();
    map.forEach((name, item) -> copy.put(name, withPersonals(item)));
    return copy;
  }

  /**
   * Describes a failure of an event with personal fields by its class. Any foreign message may
   * quote a value, so only a Refusal keeps its own.
   */
  static Refusal refusalOf(String path, String what, RuntimeException thrown) {
    Throwable cause = causeOf(thrown);
    String why = cause instanceof Refusal ? cause.getMessage() : cause.getClass().getName();
    return new Refusal("%s %s (%s)".formatted(path, what, why));
  }

  /** Returns the first Refusal among the causes, or else the innermost cause. */
  static Throwable causeOf(Throwable thrown) {
    Throwable cause = thrown;
    while (!(cause instanceof Refusal) && cause.getCause() != null) {
      cause = cause.getCause();
    }
    return cause;
  }

  private static boolean isForm(Map<?, ?> map) {
    return map.containsKey(Forms.OPEN) || map.containsKey(Forms.SEALED);
  }

  private static boolean hasForm(Object plain) {
    return plain instanceof Map<?, ?> map
        ? isForm(map) || hasForm(map.values())
        : plain instanceof Collection<?> items && items.stream().anyMatch(PersonalJson::hasForm);
  }
}
