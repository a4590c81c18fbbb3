package io.sierradb;

import java.util.HexFormat;
import java.util.List;
import java.util.UUID;
import java.util.stream.Stream;

/**
 * A read model's row in the table {@code sierradb_models}, which is its only state. The libraries
 * of all languages store the same values.
 *
 * <p>The checkpoint is the store's, up to which the model's tables have all events. It is NEW until
 * {@code setup} has run. Within a batch's transaction it is a mark, a random text that others see
 * only if a handler has committed, or has used its connection too late. {@code failure} and {@code
 * failedAt} may be null. {@code skipped} has positions, each after a space. {@code forgets} says
 * that the instance that ran {@code setup} had the handler {@code forget}.
 */
record ModelRow(
    String checkpoint,
    long movedMs,
    String failure,
    Long failedAt,
    String skipped,
    boolean forgets) {
  static final ModelRow NEW = new ModelRow("new", 0, null, null, "", false);
  static final String START = "0";

  private static final String MARK = "torn-";

  boolean isNew() {
    return checkpoint.equals(NEW.checkpoint);
  }

  boolean isTorn() {
    return checkpoint.startsWith(MARK);
  }

  String resumesAfter() {
    return isNew() ? START : checkpoint;
  }

  /** Returns the position in the global order up to which the tables are known to be complete. */
  long position() {
    return isNew() || isTorn() ? 0 : Reply.leadingNumber(checkpoint);
  }

  List<Long> skippedPositions() {
    return Stream.of(skipped.split(" ")).filter(one -> !one.isEmpty()).map(Long::valueOf).toList();
  }

  ModelRow marked() {
    String random = HexFormat.of().toHexDigits(UUID.randomUUID().getLeastSignificantBits());
    return new ModelRow(MARK + random, movedMs, failure, failedAt, skipped, forgets);
  }

  ModelRow movedTo(String next, boolean hasForget) {
    return new ModelRow(next, System.currentTimeMillis(), null, null, skipped, hasForget);
  }

  /** Records the class of the exception. Its message stays out, because it may quote an event. */
  ModelRow failing(Throwable thrown, Long position) {
    Class<?> kind = thrown.getClass();
    String name = (kind.isAnonymousClass() ? kind.getSuperclass() : kind).getSimpleName();
    String plain = name.substring(0, Math.min(name.length(), 64)).replaceAll("\\W", "_");
    return new ModelRow(checkpoint, movedMs, plain, position, skipped, forgets);
  }

  ModelRow skipping(long position) {
    return new ModelRow(checkpoint, movedMs, null, null, skipped + " " + position, forgets);
  }
}
