package io.sierradb.internal;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.function.Supplier;

/**
 * Counts how often personal values are read while an event is encoded. Each reading must have led
 * to one open form in the event's bytes. Otherwise a value has gone where the client can't seal it,
 * or a form has come from elsewhere, such as a user's input.
 */
public final class Readings {
  private record Reading(String subject, boolean hasValue) {}

  private static final Comparator<Reading> ORDER =
      Comparator.comparing(Reading::subject).thenComparing(Reading::hasValue);
  private static final ScopedValue<Readings> CURRENT = ScopedValue.newInstance();
  private static final ThreadLocal<long[]> IN_THREAD = ThreadLocal.withInitial(() -> new long[1]);

  private final List<Reading> noted = new ArrayList<>();
  private final List<String> printed = new ArrayList<>();
  private final List<String> unwrapped = new ArrayList<>();
  private int forForms;

  public static boolean isCounting() {
    return CURRENT.isBound();
  }

  /** Returns how many readings this thread has ever made. A fold compares it before and after. */
  public static long inThread() {
    return IN_THREAD.get()[0];
  }

  /** Notes a reading that no open form is expected for. */
  public static void noteInThread() {
    IN_THREAD.get()[0]++;
  }

  public static void note(String subject, boolean hasValue) {
    noteInThread();
    if (isCounting()) {
      CURRENT.get().noted.add(new Reading(subject, hasValue));
    }
  }

  /** Notes the text of a Personal, which a codec may log, but must not store for the value. */
  public static void notePrinted(String text) {
    if (isCounting()) {
      CURRENT.get().printed.add(text);
    }
  }

  /** Notes that the library's own serialiser makes a reading, to write its open form. */
  public static void noteForm() {
    if (isCounting()) {
      CURRENT.get().forForms++;
    }
  }

  /** Refuses any other reading, for which a form from a user's input could stand in. */
  public void refuseForeign(String type) {
    if (noted.size() != forForms) {
      throw new Refusal(type + " reads a personal value while it is written: return the Personal");
    }
  }

  /** Runs one of the library's own checks. */
  public static void uncounted(Runnable check) {
    new Readings()
        .during(() -> {
          check.run();
          return null;
        });
  }

  /** Notes the readings of this thread's work here, and in no enclosing count. */
  public <T> T during(Supplier<T> work) {
    return ScopedValue.where(CURRENT, this).call(work::get);
  }

  /** Adds these readings to the enclosing count. */
  public void passOn() {
    noted.forEach(reading -> note(reading.subject, reading.hasValue));
    printed.forEach(Readings::notePrinted);
  }

  /** Tells the enclosing count whose values a downcaster has read, and so may store plain. */
  public void passOnUnwrapped() {
    if (isCounting()) {
      noted.stream()
          .filter(Reading::hasValue)
          .map(Reading::subject)
          .forEach(CURRENT.get().unwrapped::add);
      CURRENT.get().printed.addAll(printed);
    }
  }

  /** Returns the subjects whose values a plain downcaster has read. */
  public List<String> unwrapped() {
    return unwrapped;
  }

  /** Refuses to give values to a caller of a codec, unless the library counts what it does. */
  public void refuseOutsideCount(String what) {
    if (!noted.isEmpty() && !isCounting() && noted.stream().anyMatch(Reading::hasValue)) {
      throw new Refusal(
          what
              + " has a personal value, which a codec gives only to a client: append the event, or"
              + " test it with a Fixture. Elsewhere, use value()");
    }
  }

  /** Returns how many open forms the library's own serialiser has written. */
  public int forms() {
    return forForms;
  }

  public boolean isEmpty() {
    return noted.isEmpty();
  }

  /** Returns the payload's open forms, or refuses it unless they are exactly those read. */
  public List<Forms.Form> match(String type, byte[] payload) {
    if (!printed.isEmpty() && printed.stream().anyMatch(new String(payload, UTF_8)::contains)) {
      throw new Refusal(
          type + " has the text of a Personal, which lacks the value: write its form");
    }
    if (noted.isEmpty() && !Forms.mayBeIn(payload)) {
      return List.of();
    }
    Forms found = Forms.in(payload);
    if (found.hasNested()) {
      throw new Refusal(type + " has a personal field within another: mark only the outer one");
    }
    if (found.hasStrayName() || !found.boxes().isEmpty()) {
      throw new Refusal(
          type
              + " has the reserved name $personal or $sealed. Reject it in a user's input, and"
              + " write each Personal by JsonCodec, or as {\"$personal\":subject,\"value\":value}");
    }
    List<Reading> written =
        found.all().stream().map(form -> new Reading(form.subject(), form.hasValue())).toList();
    if (!sorted(written).equals(sorted(noted))) {
      throw new Refusal(
          ("%s is refused, because its readings of personal values (%d) don't match the open forms"
                  + " in its bytes (%d). Use a Personal for each field, read its value only to write"
                  + " its open form as UTF-8 JSON, and use a value that isn't written as null")
              .formatted(type, noted.size(), written.size()));
    }
    return found.all();
  }

  private static List<Reading> sorted(List<Reading> readings) {
    return readings.stream().sorted(ORDER).toList();
  }
}
