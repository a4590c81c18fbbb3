package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.List;
import java.util.function.Predicate;
import java.util.stream.Stream;

/**
 * Builds the arguments of a command, or a part of one, as byte strings. Lists and other parts are
 * spliced in, and any other value is added as its text.
 */
final class Words {
  final List<byte[]> bytes = new ArrayList<>();

  /** The errors that count as this command's reply, and don't fail its pipeline. */
  Predicate<RefusedException> isTolerated = refusal -> false;

  Words(Object... words) {
    add(words);
  }

  Words add(Object... words) {
    for (Object word : words) {
      if (word instanceof String text) {
        bytes.add(text.getBytes(UTF_8));
      } else if (word instanceof byte[] raw) {
        bytes.add(raw);
      } else if (word instanceof Words part) {
        bytes.addAll(part.bytes);
      } else if (word instanceof List<?> list) {
        add(list.toArray());
      } else {
        add(word.toString());
      }
    }
    return this;
  }

  Words addIf(boolean condition, Object... words) {
    return condition ? add(words) : this;
  }

  Words tolerating(Predicate<RefusedException> errors) {
    isTolerated = errors;
    return this;
  }

  String name() {
    return new String(bytes.get(0), UTF_8);
  }

  Stream<String> texts() {
    return bytes.stream().map(word -> new String(word, UTF_8));
  }
}
