package io.sierradb;

import java.util.concurrent.CancellationException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.locks.LockSupport;

/**
 * Provides the client's clock, in monotonic milliseconds, and its waits. An interrupt ends any
 * wait, and stays set for the caller to see.
 */
final class Time {
  /** A time that never comes, and to which durations can be added without an overflow. */
  static final long NEVER = Long.MAX_VALUE / 2;

  private static final long ORIGIN = System.nanoTime();

  private Time() {}

  static long now() {
    return (System.nanoTime() - ORIGIN) / 1_000_000;
  }

  /**
   * Parks the thread until that time, but may wake early. Returns false at once if the time has
   * come or the thread is interrupted.
   */
  static boolean parkUntil(long until) {
    long left = until - now();
    if (left <= 0 || isInterrupted()) {
      return false;
    }
    LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(left));
    return true;
  }

  /** Returns false if the future isn't done by that time, or after an interrupt. */
  static boolean await(Future<?> future, long until) {
    try {
      future.get(until - now(), TimeUnit.MILLISECONDS);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    } catch (ExecutionException | TimeoutException e) {
      return future.isDone();
    }
    return future.isDone();
  }

  static void sleep(long ms, long deadline) {
    try {
      Thread.sleep(Math.max(Math.min(ms, deadline - now()), 0));
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  static boolean isInterrupted() {
    return Thread.currentThread().isInterrupted();
  }

  static void throwIfInterrupted() {
    if (isInterrupted()) {
      throw new CancellationException("the thread was interrupted");
    }
  }
}
