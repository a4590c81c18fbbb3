package io.sierradb;

import java.util.Optional;

/**
 * A read model hasn't reached a write in time. That write is stored, so don't repeat it. For that
 * reason this is no {@link SierraException}, whose kinds say what has become of an append.
 */
public final class ModelTimeoutException extends SierraRuntimeException {
  private static final long serialVersionUID = 1;

  private final transient ModelStatus status;

  ModelTimeoutException(String message, ModelStatus status, Throwable cause) {
    super(message, cause);
    this.status = status;
  }

  /** Returns the model's status, or nothing if one of the databases hasn't answered. */
  public Optional<ModelStatus> status() {
    return Optional.ofNullable(status);
  }
}
