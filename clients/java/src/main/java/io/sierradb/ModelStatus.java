package io.sierradb;

import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;

/**
 * How far a {@link ReadModel} has come. An item is an event or an erasure, and a position is its
 * place in the store's global order.
 *
 * @param lag the age of the first item that waits, or zero if there is none. It is unknown for a
 *     model that is restored or torn
 * @param position the tables have all items up to here. It is unknown for a model that is torn
 * @param failure the class of the exception that holds the model up
 * @param failedAt the position of the event at which {@code apply} fails, which {@code skip} takes
 * @param skipped the positions of the events that were skipped
 */
public record ModelStatus(
    State state,
    Optional<Duration> lag,
    OptionalLong position,
    Optional<String> failure,
    OptionalLong failedAt,
    List<Long> skipped) {
  public enum State {
    /** Nothing is waiting. */
    CURRENT,
    /** Items wait, but the model is healthy, as in a rebuild. */
    BEHIND,
    /** An item has waited for the time {@code stall}, and the model hasn't moved for as long. */
    STALLED,
    /** A handler throws, and is retried. */
    FAILING,
    /** The store lacks events that the tables have. The model waits for {@code reset}. */
    RESTORED,
    /**
     * A handler has committed a part of a batch, or has used its connection after the batch. The
     * model waits for {@code reset}.
     */
    TORN
  }
}
