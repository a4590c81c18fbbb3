package io.sierradb;

import java.time.Duration;

/** Checks the numbers and durations that an application passes. */
final class Checks {
  private static final Duration FOREVER = Duration.ofDays(36_500);

  private Checks() {}

  static long atLeast(long least, String name, long value) {
    if (value < least) {
      throw new IllegalArgumentException(name + " must be at least " + least + ", not " + value);
    }
    return value;
  }

  /**
   * Converts a duration to milliseconds, capped at 100 years so that it can be added to a time
   * without an overflow.
   */
  static long millis(long least, String name, Duration time) {
    return atLeast(
        least, name + " in ms", (time.compareTo(FOREVER) > 0 ? FOREVER : time).toMillis());
  }
}
