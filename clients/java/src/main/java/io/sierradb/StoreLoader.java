package io.sierradb;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;

/**
 * Reads for one function, through all its tries. A command's first reads may be stale, since its
 * commit checks them. A handler has no contention. It may act outside the store, so its reads are
 * always whole and linearizable.
 */
final class StoreLoader<E> implements Loader<E> {
  // A busy stream must not starve a function that stores nothing. After so many conflicts, its
  // linearizable reads stand.
  private static final int CONFIRMATIONS_MAX = 5;

  private record Range(Source source, long after) {}

  private final Session session;
  private final Codec<E> codec;
  private final long deadline;
  private final Contention contention;
  private final Map<Range, Read<E>> earlier = new HashMap<>();
  private int conflicts;

  StoreLoader(Session session, Codec<E> codec, long deadline, Contention contention) {
    this.session = session;
    this.codec = codec;
    this.deadline = deadline;
    this.contention = contention;
  }

  /** Tells whether a try that stores nothing must still have its reads checked. */
  boolean confirms() {
    return conflicts < CONFIRMATIONS_MAX;
  }

  /** The next try reads only what is new, unless something was erased. */
  void retry(ConflictException conflict) {
    conflicts++;
    if (conflict.kind() == ConflictException.Kind.ERASED) {
      earlier.clear();
    }
  }

  @Override
  public Read<E> load(Source source, long after) {
    if (contention == null) {
      return read(source, after);
    }
    var range = new Range(source, after);
    Read<E> read;
    contention.takeTurnIfContended(source, deadline);
    do {
      Read<E> before = confirms() ? earlier.get(range) : null;
      read = before == null ? read(source, after) : join(before, read(source, before.last()));
      earlier.put(range, read);
      contention.note(source, read.lastEvent().map(Event::position).orElse(0L));
    } while (contention.takeTurnIfContended(source, deadline));
    return read;
  }

  @Override
  public <S> Optional<SnapshotCache<S, E>> cacheOf(
      String stream, Fold<S, E> fold, Snapshots<S> snapshots) {
    return Keys.snapshotStreamOf(stream)
        .map(home -> new SnapshotCache<>(session, deadline, stream, home, fold, snapshots));
  }

  private Read<E> read(Source source, long after) {
    var cursor = new Cursor<>(session, source, codec);
    cursor.last = after;
    cursor.deadline = deadline;
    cursor.withState = true;
    cursor.isLinearizable = contention == null || conflicts > 0 || contention.hasQueued();
    return new Read<>(cursor.rest(), cursor.last, cursor.state, cursor.state.get("token").text());
  }

  /** The older read's token will tell whether its events still hold. */
  private Read<E> join(Read<E> older, Read<E> newer) {
    var events = new ArrayList<>(older.events());
    long first = newer.firstVersion();
    events.removeIf(event -> event.version() < first);
    events.addAll(newer.events());
    return new Read<>(events, newer.last(), newer.state(), older.token());
  }
}
