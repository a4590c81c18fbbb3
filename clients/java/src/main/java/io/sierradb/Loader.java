package io.sierradb;

import java.util.List;
import java.util.Optional;

/** Where a view gets its events: from the store, or from a test's history. */
interface Loader<E> {
  /**
   * {@code last} is as in Cursor. The state is that of the newest request, the token the oldest's.
   */
  record Read<E>(List<Event<E>> events, long last, Reply state, String token) {
    boolean isTrimmed() {
      return state.get("start").text().equals("trimmed");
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

  Read<E> load(Source source, long after);

  default <S> Optional<SnapshotCache<S, E>> cacheOf(
      String stream, Fold<S, E> fold, Snapshots<S> snapshots) {
    return Optional.empty();
  }
}
