package io.sierradb;

import java.time.Duration;

/** Checks of arguments. */
final class Checks {
  private static final Duration FOREVER = Duration.ofDays(36_500);

  private Checks() {}

  static long atLeast(long least, String name, long value) {
    if (value < least) {
      throw new IllegalArgumentException(name + " must be at least " + least + ", not " + value);
    }
    return value;
  }

  /** The result can be added to a time without an overflow. */
  static long millis(long least, String name, Duration time) {
    return atLeast(
        least, name + " in ms", (time.compareTo(FOREVER) > 0 ? FOREVER : time).toMillis());
  }
}
