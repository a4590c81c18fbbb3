package io.sierradb;

import java.util.Objects;

/** A handler throws this to park its event as a dead letter at once. Operators see the reason. */
public final class ParkException extends RuntimeException {
  private static final long serialVersionUID = 1;

  public ParkException(String reason) {
    super(Objects.toString(reason, ""));
  }
}
