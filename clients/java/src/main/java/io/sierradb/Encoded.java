package io.sierradb;

import io.sierradb.internal.Forms;
import io.sierradb.internal.Forms.Form;
import io.sierradb.internal.Readings;
import java.util.List;
import java.util.function.BiFunction;

/**
 * A new event's payload as its codec has written it, with the open forms of its personal fields.
 * Every personal value that the codec has read is in one of these forms, unless a plain downcaster
 * has read it. Those values' subjects are {@code unwrapped}.
 */
record Encoded(Payload payload, List<Form> forms, List<String> unwrapped) {
  static <E> Encoded of(Codec<E> codec, E data) {
    var readings = new Readings();
    Payload payload = readings.during(() -> codec.encode(data));
    return new Encoded(
        payload, readings.match(payload.type(), payload.bytes()), readings.unwrapped());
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
}
