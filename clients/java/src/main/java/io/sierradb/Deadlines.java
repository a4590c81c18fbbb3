package io.sierradb;

/** Limits the time of a request that a call can do without, such as the read of a snapshot. */
final class Deadlines {
  private static final int OPTIONAL_DIVISOR = 4;

  private Deadlines() {}

  /**
   * Returns the deadline of such a request, which leaves most of the remaining time to the rest of
   * the call.
   */
  static long optional(Session session, long deadline) {
    long now = Time.now();
    long end = deadline == Time.NEVER ? session.deadline() : deadline;
    return Math.min(now + (end - now) / OPTIONAL_DIVISOR, end);
  }
}
