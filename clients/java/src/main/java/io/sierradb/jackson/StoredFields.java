package io.sierradb.jackson;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.toSet;

import io.sierradb.internal.Forms;
import io.sierradb.internal.Forms.Form;
import io.sierradb.internal.Refusal;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/**
 * Keeps upcasters from undoing {@code forget}, or faking it. It knows which subjects have a null
 * field in a stored event, and which have a field that has a value or is sealed.
 */
final class StoredFields {
  private record Value(String subject, Object plain) {}

  private static final byte[] NULL = "null".getBytes(UTF_8);
  private static final int MOVED_BYTES_MIN = 10;

  private final Json json;
  private final Set<String> withNull = new HashSet<>();
  private final Set<String> withValue = new HashSet<>();
  private final Set<Value> storedValues;

  StoredFields(Json json, byte[] stored) {
    this.json = json;
    List<Form> forms = Forms.in(stored).all();
    for (Form form : forms) {
      (isNull(form) ? withNull : withValue).add(form.subject());
    }
    storedValues = withNull.size() + withValue.size() > 1 ? longValuesIn(forms, stored) : Set.of();
  }

  /** Returns the upcasters' result with null for each value of a forgotten subject, or throws. */
  byte[] enforceOn(byte[] upcast) {
    Forms found = Forms.in(upcast);
    if (found.hasNested()) {
      throw new Refusal(
          "it has a personal field within another: an upcaster must wrap only plain values");
    }
    var subjects = new HashSet<String>();
    for (Form form : found.all()) {
      subjects.add(form.subject());
      if (isNull(form) && isRemembered(form.subject())) {
        throw new Refusal(
            "an upcaster returns a null personal value, although its subject isn't forgotten: keep"
                + " the value, or leave the field out");
      }
    }
    boolean hasLost = !subjects.containsAll(withNull) || !subjects.containsAll(withValue);
    if ((hasLost && !subjects.stream().allMatch(this::isStored)) || moves(found.all(), upcast)) {
      throw new Refusal(
          "an upcaster replaces the subject of a personal field, so forget would miss its value:"
              + " keep the stored subject");
    }
    List<Form> revived = found.all().stream().filter(form -> isForgotten(form.subject())).toList();
    return Forms.replace(upcast, revived, form -> Forms.open(form.subject(), NULL));
  }

  /** Tells whether one subject has lost a value that another has gained. */
  private boolean moves(List<Form> forms, byte[] upcast) {
    if (storedValues.isEmpty()) {
      return false;
    }
    Set<Value> made = longValuesIn(forms, upcast);
    return !Collections.disjoint(onlyIn(storedValues, made), onlyIn(made, storedValues));
  }

  /** Returns the values that are too long to equal another by chance. */
  private Set<Value> longValuesIn(List<Form> forms, byte[] bytes) {
    return forms.stream()
        .filter(form -> form.hasValue() && form.valueIn(bytes).length >= MOVED_BYTES_MIN)
        .map(form -> new Value(form.subject(), json.readPlain(form.valueIn(bytes))))
        .collect(toSet());
  }

  private static Set<Object> onlyIn(Set<Value> some, Set<Value> others) {
    return some.stream().filter(one -> !others.contains(one)).map(Value::plain).collect(toSet());
  }

  private boolean isStored(String subject) {
    return withNull.contains(subject) || withValue.contains(subject);
  }

  private boolean isForgotten(String subject) {
    return withNull.contains(subject) && !withValue.contains(subject);
  }

  private boolean isRemembered(String subject) {
    return withValue.contains(subject) && !withNull.contains(subject);
  }

  private static boolean isNull(Form form) {
    return !form.hasValue() && !form.isSealed();
  }
}
