package io.sierradb;

import java.time.Duration;

/**
 * A handler throws this to get its event again after a delay, at most after 7 days. That counts as
 * no failure.
 */
public final class RetryLaterException extends SierraRuntimeException {
  private static final long serialVersionUID = 1;

  final long delayMs;

  public RetryLaterException(Duration delay) {
    super("in " + delay);
    delayMs = delay.isNegative() ? 0 : Checks.millis(0, "the delay", delay);
  }
}
