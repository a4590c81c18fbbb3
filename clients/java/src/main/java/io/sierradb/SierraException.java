package io.sierradb;

/** A request has failed. Each subclass says what has become of an append. */
public abstract sealed class SierraException extends SierraRuntimeException
    permits ConflictException,
        MissingEventsException,
        RefusedException,
        UnavailableException,
        UnknownOutcomeException {
  private static final long serialVersionUID = 1;

  private String message;

  SierraException(String message, Throwable cause) {
    super(message, cause);
    this.message = message;
  }

  @Override
  public String getMessage() {
    return message;
  }

  /** Adds a sentence to the message, for a call of which only the last request has failed. */
  SierraException explained(String sentence) {
    message = message + (message.endsWith(".") ? " " : ". ") + sentence + ".";
    return this;
  }
}
