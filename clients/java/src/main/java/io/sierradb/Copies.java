package io.sierradb;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import io.sierradb.internal.Forms;
import io.sierradb.internal.JsonScanner;
import io.sierradb.internal.JsonScanner.Member;
import io.sierradb.internal.Refusal;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.function.Consumer;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Looks in a new event for copies of personal fields that were made before its encoding, where the
 * count of readings can't see them. Only a client with a secret does so. What depends on users'
 * data gets a warning, and no refusal.
 */
record Copies(NewEvent<?> event, Encoded encoded, Metadata metadata) {
  // Shorter strings are equal by chance. The other bounds keep the search linear.
  private static final int STRING_BYTES_MIN = 8;
  private static final int STRINGS_MAX = 64;
  private static final int COMPARED_CHARS_MAX = 128;
  private static final String SUBJECT = "subject";
  private static final byte[][] SUBJECT_NAME = {SUBJECT.getBytes(UTF_8)};
  private static final byte[] NULL = "null".getBytes(UTF_8);
  private static final Pattern PRINTED = Pattern.compile("Personal\\[[\\w.{}-]{1,128}]");

  /** Searches each event of a commit for its own first strings, and for those of the commit. */
  static void check(List<Copies> commit, Consumer<String> warn) {
    List<List<String>> own = commit.stream().map(Copies::personalStrings).toList();
    List<String> shared = own.stream().flatMap(List::stream).distinct().limit(STRINGS_MAX).toList();
    for (int at = 0; at < commit.size(); at++) {
      List<String> tried =
          own.get(at).isEmpty()
              ? shared
              : Stream.concat(own.get(at).stream(), shared.stream()).distinct().toList();
      commit.get(at).search(tried, warn);
    }
  }

  private void search(List<String> tried, Consumer<String> warn) {
    String type = encoded.payload().type();
    byte[] all = encoded.payload().bytes();
    byte[] outside =
        encoded.forms().isEmpty() ? all : Forms.replace(all, encoded.forms(), form -> NULL);
    if (hasMapped(outside) || hasMapped(metadata.bytes())) {
      throw new Refusal(
          type
              + " has an object with exactly the members subject and value, as a mapper makes of a"
              + " Personal: pass the Personal itself. A genuine object needs another name or a"
              + " further member");
    }
    String names = event.stream() + "\n" + String.join("\n", event.tags());
    if (hasCopy(tried, outside, names)) {
      warn.accept(
          "an event of the type %s has a string of a personal value also outside that field,"
                  .formatted(type)
              + " where forget won't remove it: don't copy it into another field or event, the"
              + " metadata, a tag or the stream's name");
    }
    if (hasText(new String(outside, ISO_8859_1))
        || hasText(metadata + "\n" + names)
        || (!encoded.forms().isEmpty()
            && values().anyMatch(value -> hasText(new String(value, ISO_8859_1))))) {
      warn.accept(
          "an event of the type %s seems to have a Personal that was turned into text,"
                  .formatted(type)
              + " so its value is lost or plain: give the codec the Personal itself");
    }
  }

  private static boolean hasMapped(byte[] json) {
    if (!JsonScanner.mayHaveName(json, SUBJECT_NAME)) {
      return false;
    }
    var pairs = new ArrayList<List<Member>>();
    JsonScanner.Visitor collect =
        (start, end, members) -> {
          if (members.size() == 2) {
            pairs.add(members);
          }
        };
    return JsonScanner.scan(json, collect)
        && pairs.stream()
            .anyMatch(two ->
                isMapped(json, two.get(0), two.get(1)) || isMapped(json, two.get(1), two.get(0)));
  }

  private static boolean isMapped(byte[] json, Member subject, Member value) {
    return subject.name().equals(SUBJECT)
        && value.name().equals(Forms.VALUE)
        && subject.text(json).filter(Forms::isSubject).isPresent();
  }

  private boolean hasCopy(List<String> tried, byte[] outside, String names) {
    if (tried.isEmpty()) {
      return false;
    }
    var plain = new ArrayList<>(JsonScanner.stringsOf(outside, true));
    plain.addAll(JsonScanner.stringsOf(metadata.bytes(), true));
    plain.add(names);
    String searched = lowerAscii(String.join("\n", plain));
    return tried.stream().anyMatch(searched::contains);
  }

  private Stream<byte[]> values() {
    return encoded.values().stream().map(form -> form.valueIn(encoded.payload().bytes()));
  }

  private List<String> personalStrings() {
    if (encoded.forms().isEmpty()) {
      return List.of();
    }
    return values()
        .flatMap(value -> JsonScanner.stringsOf(value, false).stream())
        .filter(text -> text.getBytes(UTF_8).length >= STRING_BYTES_MIN)
        .map(text -> lowerAscii(text.substring(0, Math.min(text.length(), COMPARED_CHARS_MAX))))
        .distinct()
        .limit(STRINGS_MAX)
        .toList();
  }

  private static boolean hasText(String text) {
    return (text.indexOf('$') >= 0 && text.toLowerCase(Locale.ROOT).contains(Forms.OPEN))
        || (text.contains("Personal[") && PRINTED.matcher(text).find());
  }

  private static String lowerAscii(String text) {
    char[] chars = text.toCharArray();
    for (int at = 0; at < chars.length; at++) {
      chars[at] = chars[at] < 0x80 ? Character.toLowerCase(chars[at]) : chars[at];
    }
    return new String(chars);
  }
}
