package io.sierradb;

import java.util.Optional;
import org.jspecify.annotations.Nullable;

/**
 * The request may have taken effect, but no reply has told. Repeat it with the same idempotency key
 * or command id, so that it takes effect only once.
 */
public final class UnknownOutcomeException extends SierraException {
  private static final long serialVersionUID = 1;

  private final transient @Nullable AppendOptions retry;

  public UnknownOutcomeException(String message, @Nullable Throwable cause) {
    this(message, cause, null);
  }

  /** The options that repeat the append may be null. */
  public UnknownOutcomeException(
      String message, @Nullable Throwable cause, @Nullable AppendOptions retry) {
    super(message, cause);
    this.retry = retry;
  }

  /** Returns the options that repeat an append, with its key and the metadata from hooks. */
  public Optional<AppendOptions> retry() {
    return Optional.ofNullable(retry);
  }
}
