package io.sierradb;

import org.jspecify.annotations.Nullable;

/**
 * The base class of all the library's exceptions. Those that say what has become of a request are a
 * {@link SierraException}. A wrong argument or state, and an interrupt, throw the JDK's exceptions.
 */
public abstract sealed class SierraRuntimeException extends RuntimeException
    permits DecodingException,
        ForgottenException,
        ModelTimeoutException,
        ParkException,
        RetryLaterException,
        SierraException {
  private static final long serialVersionUID = 1;

  SierraRuntimeException(String message) {
    super(message);
  }

  SierraRuntimeException(String message, @Nullable Throwable cause) {
    super(message, cause);
  }
}
