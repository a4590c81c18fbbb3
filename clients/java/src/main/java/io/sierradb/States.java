package io.sierradb;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.SortedMap;
import java.util.SortedSet;
import java.util.stream.IntStream;

/**
 * Tells whether a fold could go on from the copy of its state that a snapshot gives back.
 *
 * <p>{@code equals} isn't enough for that. A TreeMap equals a HashMap, and a class may compare only
 * its id. JSON also turns an object that the state refers to twice into two, of which the fold
 * would change only one. So the parts are compared too, as far as reflection may read them.
 */
final class States {
  // Each mutable part that was seen so far, with its copy.
  private final Map<Object, Object> copies = new IdentityHashMap<>();

  private States() {}

  static boolean isFaithful(Object state, Object copy) {
    return Objects.deepEquals(state, copy) && new States().isSame(state, copy);
  }

  private boolean isSame(Object own, Object other) {
    if (own == other || own == null || other == null || own instanceof String) {
      return Objects.equals(own, other);
    }
    if (own instanceof Optional<?> box) {
      return other instanceof Optional<?> copy && isSame(box.orElse(null), copy.orElse(null));
    }
    List<Field> fields =
        own instanceof Map || own instanceof Collection ? List.of() : fieldsOf(own.getClass());
    Object earlier = isMutable(own, fields) ? copies.put(own, other) : null;
    if (earlier != null) {
      return earlier == other;
    }
    if (own instanceof Map<?, ?> map) {
      return other instanceof Map<?, ?> copy
          && keepsOrder(map, copy, map.keySet(), copy.keySet())
          && map.keySet().equals(copy.keySet())
          && map.entrySet().stream().allMatch(it -> isSame(it.getValue(), copy.get(it.getKey())));
    }
    if (own instanceof Set<?> set) {
      return other instanceof Set<?> copy
          && keepsOrder(set, copy, set, copy)
          && isSameSet(set, copy);
    }
    if (own instanceof Collection<?> items) {
      return other instanceof Collection<?> copy && areSame(items.toArray(), copy.toArray());
    }
    if (own instanceof Object[] items) {
      return other instanceof Object[] copy && areSame(items, copy);
    }
    return fields.isEmpty()
        ? Objects.deepEquals(own, other)
        : own.getClass() == other.getClass()
            && areSame(valuesOf(own, fields), valuesOf(other, fields));
  }

  private boolean areSame(Object[] own, Object[] other) {
    return own.length == other.length
        && IntStream.range(0, own.length).allMatch(at -> isSame(own[at], other[at]));
  }

  private boolean isSameSet(Set<?> own, Set<?> other) {
    var equals = new HashMap<Object, Object>();
    other.forEach(item -> equals.put(item, item));
    return own.size() == other.size() && own.stream().allMatch(it -> isSame(it, equals.get(it)));
  }

  /**
   * Tells whether the copy of a map or a set that defines an order has that order, and keeps it.
   */
  private static boolean keepsOrder(Object own, Object other, Set<?> keys, Set<?> otherKeys) {
    Object order = orderOf(own);
    return order == null
        || (order.equals(orderOf(other)) && Arrays.equals(keys.toArray(), otherKeys.toArray()));
  }

  /** Returns what orders a map or a set, or null if nothing does. */
  private static Object orderOf(Object container) {
    if (container instanceof SortedMap<?, ?> map) {
      return map.comparator() == null ? "natural" : map.comparator().getClass();
    }
    if (container instanceof SortedSet<?> set) {
      return set.comparator() == null ? "natural" : set.comparator().getClass();
    }
    return container instanceof LinkedHashMap || container instanceof LinkedHashSet
        ? "added"
        : null;
  }

  /** Arrays and the JDK's mutable collections are Cloneable, and its immutable ones aren't. */
  private static boolean isMutable(Object value, List<Field> fields) {
    return value instanceof Cloneable
        || fields.stream().anyMatch(field -> !Modifier.isFinal(field.getModifiers()));
  }

  /** Returns the fields that hold an object's state. Those of the JDK's classes can't be read. */
  private static List<Field> fieldsOf(Class<?> type) {
    var fields = new ArrayList<Field>();
    for (Class<?> at = type; at != null && at.getClassLoader() != null; at = at.getSuperclass()) {
      for (Field field : at.getDeclaredFields()) {
        boolean isState = (field.getModifiers() & (Modifier.STATIC | Modifier.TRANSIENT)) == 0;
        if (isState && !field.isSynthetic() && field.trySetAccessible()) {
          fields.add(field);
        }
      }
    }
    return fields;
  }

  private static Object[] valuesOf(Object object, List<Field> fields) {
    var values = new Object[fields.size()];
    try {
      for (int at = 0; at < values.length; at++) {
        values[at] = fields.get(at).get(object);
      }
    } catch (IllegalAccessException e) {
      throw new IllegalStateException("a field that was made accessible can't be read", e);
    }
    return values;
  }
}
