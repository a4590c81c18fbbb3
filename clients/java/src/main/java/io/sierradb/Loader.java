package io.sierradb;

import java.util.List;
import java.util.Optional;

/**
 * Supplies the events that an application's function reads through its view: from the store, or
 * from a test's history.
 */
interface Loader<E> {
  /**
   * A source's events, complete up to the version or position {@code last}. They may have come in
   * several reads. The state has the source's bounds from the newest read. The token is from the
   * oldest, and lets a commit check that nothing was erased since. A stream is trimmed if it has
   * lost its oldest events, and its first version is then above 0.
   */
  record Read<E>(List<Event<E>> events, long last, Reply state, String token) {
    boolean isTrimmed() {
      return state.get("start").text().equals("trimmed");
    }

    /** Tells whether an event has personal fields. */
    boolean isSealed() {
      return events.stream().anyMatch(Event::isSealed);
    }

    long firstVersion() {
      return state.get("first").number();
    }

    Optional<Event<E>> lastEvent() {
      return events.isEmpty() ? Optional.empty() : Optional.of(events.get(events.size() - 1));
    }

    Read<E> withoutFirstEvent() {
      return new Read<>(events.subList(1, events.size()), last, state, token);
    }
  }

  /**
   * Reads a stream after a version, or a query after a position in the global order. -1 is the
   * start.
   */
  Read<E> load(Source source, long after);

  /**
   * Returns the cache of the state that a fold computes from this stream's events. A test's history
   * has none.
   */
  default <S> Optional<SnapshotCache<S, E>> cacheOf(
      String stream, Fold<S, E> fold, Snapshots<S> snapshots) {
    return Optional.empty();
  }
}
