package io.sierradb;

import java.util.ArrayList;
import java.util.List;

/**
 * A projection's next items. Apply them in order, and store the checkpoint in the same transaction.
 * Do so only if the stored one is still {@code after}: otherwise another instance has applied some
 * of them.
 *
 * <p>The items are events and erasures in the store's global order. The checkpoint says how far the
 * projection has read, and begins with a position in that order.
 *
 * <p>To erase an event is to remove its content for good. {@code isCaughtUp} means that the server
 * had no further events for this batch.
 */
public record Batch<E>(List<Item<E>> items, String after, String checkpoint, boolean isCaughtUp) {
  public sealed interface Item<E> permits Event, Erasure {
    String stream();

    /** Returns its place in the global order. */
    long position();
  }

  /**
   * These versions of a stream, and all below {@code below}, have lost their content. A read model
   * must drop what it took from them.
   */
  public record Erasure<E>(String stream, long below, List<Long> versions, long position)
      implements Item<E> {}

  /** The items also carry the forgotten subjects, since the record's components are released. */
  private static final class Items<E> extends ArrayList<Item<E>> {
    private static final long serialVersionUID = 1;

    final transient List<String> forgotten;

    Items(List<Item<E>> items, List<String> forgotten) {
      super(items);
      this.forgotten = forgotten;
    }
  }

  /** Returns this batch with these forgotten subjects, as for the test of a projection. */
  public Batch<E> withForgotten(List<String> subjects) {
    return new Batch<>(new Items<>(items, List.copyOf(subjects)), after, checkpoint, isCaughtUp);
  }

  /**
   * Returns the subjects that are forgotten within this batch, whatever its filters. Clear their
   * values after the items, in the same transaction. It is empty unless the client has {@code
   * secrets}, if only an empty list.
   */
  public List<String> forgotten() {
    return items instanceof Items<E> own ? own.forgotten : List.of();
  }

  /**
   * Returns the checkpoint's position, to compare with that of an append. It is the number before
   * the checkpoint's at sign.
   */
  public long position() {
    return Reply.leadingNumber(checkpoint);
  }
}
