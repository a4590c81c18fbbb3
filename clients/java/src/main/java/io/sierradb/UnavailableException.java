package io.sierradb;

import org.jspecify.annotations.Nullable;

/**
 * No node could serve the request before the deadline. This call has stored nothing, so try again
 * later.
 */
public final class UnavailableException extends SierraException {
  private static final long serialVersionUID = 1;

  public UnavailableException(String message, @Nullable Throwable cause) {
    super(message, cause);
  }
}
