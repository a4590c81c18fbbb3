package io.sierradb;

import java.time.Duration;
import java.util.Map;
import java.util.concurrent.Callable;
import org.jspecify.annotations.Nullable;

/**
 * Lets an application monitor and trace the client's calls. Each hook runs in the thread of its
 * call.
 */
public interface Hooks {
  /**
   * Returns what is added to each new event, such as a {@code traceparent}. An append with the
   * caller's idempotency key gets nothing, since a repeat would differ.
   */
  default Map<String, ?> metadata() {
    return Map.of();
  }

  /**
   * Encloses a {@code decide} or an {@code append} with all its tries. The stream is that within
   * which the command's id is unique, or that of an append's first event, or null. It must pass on
   * what {@code next} throws.
   */
  default <T extends @Nullable Object> T calling(
      String method, @Nullable String stream, Callable<T> next) throws Exception {
    return next.call();
  }

  /** Encloses a worker's call of its handler for this event, and the commit of the result. */
  default <T extends @Nullable Object> T handling(Event<?> event, Callable<T> next)
      throws Exception {
    return next.call();
  }

  /** Is called after each try of a request. The error's code is null after a success. */
  default void onRequest(
      String command, String address, Duration time, @Nullable String errorCode) {}
}
