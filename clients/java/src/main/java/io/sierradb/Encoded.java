package io.sierradb;

import io.sierradb.internal.Forms;
import io.sierradb.internal.Forms.Form;
import io.sierradb.internal.Readings;
import io.sierradb.internal.Refusal;
import java.util.List;
import java.util.function.BiFunction;
import java.util.regex.Pattern;

/**
 * A new event's payload as its codec has written it, with the open forms of its personal fields.
 * Every personal value that the codec has read is in one of these forms, unless a plain downcaster
 * has read it. Those values' subjects are {@code unwrapped}.
 */
record Encoded(Payload payload, List<Form> forms, List<String> unwrapped) {
  private static final Pattern HASH_TAG = Pattern.compile("\\{[^}]*}");
  // A missing id follows at most a short word, so that no random id is refused by chance.
  private static final Pattern MISSING_ID =
      Pattern.compile("(.*[-_.])?[A-Z]?[a-z]{0,12}(undefined|null|None)");

  static <E> Encoded of(Codec<E> codec, E data) {
    var readings = new Readings();
    Payload payload = readings.during(() -> codec.encode(data));
    List<Form> forms = readings.match(payload.type(), payload.bytes());
    var encoded = new Encoded(payload, forms, readings.unwrapped());
    if (!forms.isEmpty() || !encoded.unwrapped.isEmpty()) {
      encoded.values().forEach(form -> encoded.refuseMissingId(form.subject()));
      encoded.unwrapped.forEach(encoded::refuseMissingId);
    }
    return encoded;
  }

  /** Returns the forms that must be sealed. */
  List<Form> values() {
    return forms.isEmpty() ? forms : forms.stream().filter(Form::hasValue).toList();
  }

  /** Makes the event's metadata tell whether it has personal fields. */
  Metadata marking(Metadata metadata) {
    return metadata.withSealedVersion(!forms.isEmpty());
  }

  /** Replaces each value by the box that the function makes of its subject and its JSON. */
  byte[] seal(BiFunction<String, byte[], String> boxOf) {
    byte[] open = payload.bytes();
    return Forms.replace(
        open,
        values(),
        form -> Forms.sealed(form.subject(), boxOf.apply(form.subject(), form.valueIn(open))));
  }

  private void refuseMissingId(String subject) {
    if (MISSING_ID.matcher(HASH_TAG.matcher(subject).replaceFirst("")).matches()) {
      throw new Refusal(
          payload.type()
              + " has a subject that ends in undefined, null or None. A missing id would make one"
              + " subject of many people: pass the person's id");
    }
  }
}
