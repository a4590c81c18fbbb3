package io.sierradb;

/** The base class of the client's errors. Each subclass says what has become of an append. */
public abstract sealed class SierraException extends RuntimeException
    permits ConflictException,
        MissingEventsException,
        RefusedException,
        UnavailableException,
        UnknownOutcomeException {
  private static final long serialVersionUID = 1;

  SierraException(String message, Throwable cause) {
    super(message, cause);
  }
}
