package io.sierradb;

import java.util.Objects;
import org.jspecify.annotations.Nullable;

/** A handler throws this to park its event as a dead letter at once. Operators see the reason. */
public final class ParkException extends SierraRuntimeException {
  private static final long serialVersionUID = 1;

  public ParkException(@Nullable String reason) {
    super(Objects.toString(reason, ""));
  }
}
