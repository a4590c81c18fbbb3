package io.sierradb;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;

/**
 * Reads streams and queries from the store for one function of the application, through all its
 * tries. That is a command, a call of {@code decide}, or a worker's handler.
 *
 * <p>Each read returns a token, by which the commit checks that nothing of it has been erased
 * since. The commit also checks that nothing was added, so a command may read stale data at first,
 * and keep its events for the next try. After a conflict it reads only what is new, linearizably.
 * On a contended source, it first waits for its turn among this client's commands. A source is
 * contended once {@code contention.note} has seen its last event change between two reads of a
 * command.
 *
 * <p>A handler's {@code contention} is null. It may act outside the store, so its reads are always
 * linearizable, and reuse nothing.
 */
final class StoreLoader<E> implements Loader<E> {
  // A busy stream must not starve a function that stores nothing. After this many conflicts, its
  // linearizable reads are no longer checked.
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

  /** Notes a conflict. A command's next try reads only what is new, unless something was erased. */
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
      earlier.put(range, read.isSealed() ? null : read); // no try may use an earlier one's keys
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
    cursor.fetchesKeys = true;
    cursor.isLinearizable = contention == null || conflicts > 0 || contention.hasQueued();
    return new Read<>(cursor.rest(), cursor.last, cursor.state, cursor.state.get("token").text());
  }

  /**
   * Joins two reads, without the events that a trim has dropped from the stream's start meanwhile.
   * The older token is kept, so the commit checks the older events too.
   */
  private Read<E> join(Read<E> older, Read<E> newer) {
    var events = new ArrayList<>(older.events());
    long first = newer.firstVersion();
    events.removeIf(event -> event.version() < first);
    events.addAll(newer.events());
    return new Read<>(events, newer.last(), newer.state(), older.token());
  }
}
