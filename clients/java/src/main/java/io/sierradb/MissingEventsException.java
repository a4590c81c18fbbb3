package io.sierradb;

/** A stream no longer has the events that a read or a fold needs. */
public final class MissingEventsException extends SierraException {
  private static final long serialVersionUID = 1;

  public MissingEventsException(String message) {
    super(message, null);
  }
}
