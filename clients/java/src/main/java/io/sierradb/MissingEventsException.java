package io.sierradb;

/**
 * A stream no longer has the events that a read needs, or a fold, which computes a state from all
 * of them. They may have been trimmed, which drops a stream's oldest events.
 */
public final class MissingEventsException extends SierraException {
  private static final long serialVersionUID = 1;

  public MissingEventsException(String message) {
    super(message, null);
  }
}
