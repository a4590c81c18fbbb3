package io.sierradb;

import java.time.Duration;

/** A handler throws this to get its event again after a delay. That counts as no failure. */
public final class RetryLaterException extends RuntimeException {
  private static final long serialVersionUID = 1;

  final long delayMs;

  public RetryLaterException(Duration delay) {
    super("in " + delay);
    delayMs = Math.max(delay.toMillis(), 0);
  }
}
