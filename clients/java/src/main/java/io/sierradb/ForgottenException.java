package io.sierradb;

/**
 * A new event has a value of a subject that is forgotten, so this call has stored nothing. If it
 * repeats an append with a key, the earlier try may be stored.
 */
public final class ForgottenException extends SierraRuntimeException {
  private static final long serialVersionUID = 1;

  private final String subject;

  public ForgottenException(String subject) {
    super(subject + " is forgotten for good: give the person a new subject, or store no value");
    this.subject = subject;
  }

  public String subject() {
    return subject;
  }
}
