package io.sierradb.jackson;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.sierradb.internal.Forms;
import io.sierradb.internal.Forms.Form;
import io.sierradb.internal.Refusal;
import java.util.HashSet;
import java.util.List;
import java.util.Set;

/**
 * Keeps upcasters from undoing {@code forget}, or faking it. It knows which subjects have a null
 * field in a stored event, and which have a field that has a value or is sealed.
 */
final class StoredFields {
  private static final byte[] NULL = "null".getBytes(UTF_8);

  private final Set<String> withNull = new HashSet<>();
  private final Set<String> withValue = new HashSet<>();

  StoredFields(byte[] stored) {
    for (Form form : Forms.in(stored).all()) {
      (isNull(form) ? withNull : withValue).add(form.subject());
    }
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
    if (hasLost && !subjects.stream().allMatch(this::isStored)) {
      throw new Refusal(
          "an upcaster replaces the subject of a personal field, so forget would miss its value:"
              + " keep the stored subject");
    }
    List<Form> revived = found.all().stream().filter(form -> isForgotten(form.subject())).toList();
    return Forms.replace(upcast, revived, form -> Forms.open(form.subject(), NULL));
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
