package io.sierradb.internal;

/** Says what is wrong with an event's personal fields. Its message never quotes a value. */
public final class Refusal extends IllegalArgumentException {
  private static final long serialVersionUID = 1;

  public Refusal(String message) {
    super(message);
  }
}
