package io.sierradb.jackson;

import com.fasterxml.jackson.annotation.JsonIgnore;
import io.sierradb.Personal;
import io.sierradb.internal.Readings;
import io.sierradb.internal.Refusal;
import java.lang.reflect.Array;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.math.BigDecimal;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.stream.IntStream;

/**
 * Reads an event's JSON back, so that an incomplete event is refused before it is sent. Equal
 * objects pass at once. Others are compared part by part, since not every class has an {@code
 * equals}. An instance serves one event.
 */
final class RoundTrip {
  private static final String UNCHECKED = ". The codec's unchecked() stores it as it is";

  private final Json json;

  /** The personal values that {@link #write} has read. If there are any, errors quote nothing. */
  final Readings readings;

  // The objects whose fields are being compared. A part may refer back to its owner.
  private final Set<Object> owners = Collections.newSetFromMap(new IdentityHashMap<>(0));

  RoundTrip(Json json, Readings readings) {
    this.json = json;
    this.readings = readings;
  }

  byte[] write(String type, Object event) {
    try {
      return readings.during(() -> json.write(event));
    } catch (RuntimeException e) {
      throw failure(type, "can't be written", "", e);
    }
  }

  void check(String type, Object event, byte[] bytes) {
    compare(type, event, readAgain(type, bytes, event.getClass()));
  }

  private Object readAgain(String path, byte[] bytes, Class<?> kind) {
    try {
      return json.read(bytes, kind);
    } catch (RuntimeException e) {
      throw failure(path, "couldn't be read again", UNCHECKED, e);
    }
  }

  private IllegalArgumentException failure(
      String path, String what, String advice, RuntimeException thrown) {
    Json.Problem problem = json.problemOf(thrown);
    return readings.isEmpty() && !(PersonalJson.causeOf(thrown) instanceof Refusal)
        ? refusal(path + problem.path(), what + " (" + problem.text() + ")", advice, thrown)
        : PersonalJson.refusalOf(path + problem.path(), what, thrown);
  }

  private void compare(String path, Object given, Object back) {
    if (Objects.deepEquals(given, back)) {
      return;
    }
    if (given instanceof Optional<?> ours && back instanceof Optional<?> theirs) {
      compare(path, ours.orElse(null), theirs.orElse(null));
    } else if (given == null || back == null) {
      refuseUnless(back != null, path); // a reader may put a default in the place of a null
    } else if (given instanceof Personal<?> ours) {
      comparePersonal(path, ours, back);
    } else if (given instanceof Map<?, ?> ours && back instanceof Map<?, ?> theirs) {
      compareMaps(path, ours, theirs);
    } else if (hasItems(given) && hasItems(back)) {
      compareItems(path, given, back);
    } else if (given.getClass() != back.getClass()) {
      compareUntyped(path, given, back);
    } else {
      compareSameClass(path, given, back);
    }
  }

  private void compareSameClass(String path, Object given, Object back) {
    if (isOfJdk(given)) {
      refuseUnless(isSameValue(given, back), path);
    } else if (owners.add(given)) {
      try {
        compareFields(path, given, back);
      } finally {
        owners.remove(given);
      }
    }
  }

  /** The path within a value stays out of the error, since it may have a map's keys. */
  private void comparePersonal(String path, Personal<?> given, Object back) {
    if (!(back instanceof Personal<?> theirs)) {
      throw new Refusal(path + " wouldn't come back as a Personal: declare its type as Personal");
    }
    refuseUnless(given.subject().equals(theirs.subject()), path);
    try {
      compare(path, given.value(), theirs.value());
    } catch (RuntimeException loss) {
      refuseUnless(false, path);
    }
  }

  /** The keys of a map without a type come back as strings. */
  private void compareMaps(String path, Map<?, ?> given, Map<?, ?> back) {
    refuseUnless(given.size() == back.size(), path);
    boolean hasTexts = back.keySet().stream().allMatch(String.class::isInstance);
    given.forEach((key, item) -> {
      Object stored = hasTexts && (key instanceof Enum || isOfJdk(key)) ? key.toString() : key;
      refuseUnless(back.containsKey(stored), path + "." + key);
      compare(path + "." + key, item, back.get(stored));
    });
  }

  private void compareItems(String path, Object given, Object back) {
    List<?> ours = itemsOf(given);
    List<?> theirs = itemsOf(back);
    refuseUnless(ours.size() == theirs.size(), path);
    for (int i = 0; i < ours.size(); i++) {
      Object item = ours.get(i);
      if (!(back instanceof Set<?> set)) {
        compare(path + "." + i, item, theirs.get(i));
      } else if (!set.contains(item)) {
        // A set's order says nothing, so the item is compared with one that has the same JSON.
        byte[] bytes = json.write(item);
        var twin = theirs.stream().filter(one -> Arrays.equals(bytes, json.write(one))).findAny();
        compare(path + "." + i, item, twin.orElse(null));
      }
    }
  }

  /**
   * Compares a value in a field of type Object, which comes back as a map, a list, a string or a
   * number. Nothing is lost if the value's own class can read its JSON back.
   */
  private void compareUntyped(String path, Object given, Object back) {
    refuseUnless(isOfJdk(back), path);
    Object again = readAgain(path, json.write(given), given.getClass());
    refuseUnless(given.getClass().isInstance(again), path);
    // An instance of a subclass, as for a bare Object, would lead here again.
    refuseUnless(
        again.getClass() == given.getClass() || given instanceof Map || hasItems(given), path);
    compare(path, given, again);
    if (given instanceof Number ours && back instanceof Number theirs) {
      refuseUnless(isSameNumber(ours, theirs), path);
    }
  }

  private void compareFields(String path, Object given, Object back) {
    for (Class<?> kind = given.getClass(); kind != null; kind = kind.getSuperclass()) {
      for (Field field : kind.getDeclaredFields()) {
        boolean isState = (field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0;
        if (isState && !field.isAnnotationPresent(JsonIgnore.class) && field.trySetAccessible()) {
          try {
            compare(path + "." + field.getName(), field.get(given), field.get(back));
          } catch (IllegalAccessException e) {
            throw new AssertionError("it was made accessible", e);
          }
        }
      }
    }
  }

  /** Compares values of the JDK that {@code equals} has found to differ. */
  private static boolean isSameValue(Object given, Object back) {
    if (given instanceof ZonedDateTime ours && back instanceof ZonedDateTime theirs) {
      return ours.isEqual(theirs)
          && ours.getZone().normalized().equals(theirs.getZone().normalized());
    }
    if (given instanceof BigDecimal ours && back instanceof BigDecimal theirs) {
      return isSameNumber(ours, theirs);
    }
    if (given instanceof OffsetDateTime ours && back instanceof OffsetDateTime theirs) {
      return ours.isEqual(theirs); // an application's own mapper may read it in another zone
    }
    return given.toString().equals(back.toString());
  }

  private static boolean isSameNumber(Number given, Number back) {
    return new BigDecimal(given.toString()).compareTo(new BigDecimal(back.toString())) == 0;
  }

  private static boolean isOfJdk(Object value) {
    return value.getClass().getName().startsWith("java.");
  }

  private static boolean hasItems(Object value) {
    return value instanceof Collection || value.getClass().isArray();
  }

  private static List<?> itemsOf(Object value) {
    return value instanceof Collection<?> items
        ? new ArrayList<>(items)
        : IntStream.range(0, Array.getLength(value)).mapToObj(i -> Array.get(value, i)).toList();
  }

  private static void refuseUnless(boolean isKept, String path) {
    if (!isKept) {
      throw refusal(path, "would come back from JSON as another value", UNCHECKED, null);
    }
  }

  private static IllegalArgumentException refusal(
      String path, String what, String advice, Throwable cause) {
    return new IllegalArgumentException(
        "%s %s: use a record or an OffsetDateTime, or add Jackson's annotations"
                .formatted(path, what)
            + advice,
        cause);
  }
}
