package io.sierradb;

import io.sierradb.Loader.Read;
import io.sierradb.SnapshotCache.Folded;
import io.sierradb.internal.Readings;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BooleanSupplier;
import org.jspecify.annotations.Nullable;

/**
 * What an application's decider or handler reads through. Its new events are stored only if nothing
 * that it has read has changed.
 *
 * <p>The view serves one try, and turns its reads into guards, the conditions of the commit. A
 * stream must still have the same last version, and a query must have no match after the position
 * that its read reached. Each read also yields a token, by which the server checks that nothing of
 * it has been erased since. For a stream that is read twice, the older version and token count.
 *
 * <p>A version counts a stream's events from 0, and a position is an event's place in the global
 * order. A query selects events among the streams of one partition key. A stream is trimmed if it
 * has lost its oldest events.
 */
public final class View<E> {
  // The erasures of a query with more streams are guarded by its partition key as a whole.
  private static final int GUARDED_STREAMS_MAX = 1000;

  private final Loader<E> loader;
  // Reads from several threads must lose no guard.
  private final Lock lock = new ReentrantLock();
  private final Map<String, Long> versions = new LinkedHashMap<>();
  private final Map<String, String> tokens = new LinkedHashMap<>();
  private final List<Guard> conditions = new ArrayList<>();
  private final BooleanSupplier isStopping;

  View(Loader<E> loader) {
    this(loader, () -> false);
  }

  View(Loader<E> loader, BooleanSupplier isStopping) {
    this.loader = loader;
    this.isStopping = isStopping;
  }

  /** Tells a handler that its worker has begun to stop, so that it can end long work early. */
  public boolean isStopping() {
    return isStopping.getAsBoolean();
  }

  public List<Event<E>> read(String stream) {
    return List.copyOf(load(Source.of(stream), Cursor.START).events());
  }

  /**
   * Returns the events after a version. Throws a {@link MissingEventsException} if the stream
   * doesn't go on from that version.
   */
  public List<Event<E>> read(String stream, long afterVersion) {
    // The event of that version is read too. Unless it was trimmed, it must be there.
    Read<E> read = load(Source.of(stream), Checks.atLeast(0, "a version", afterVersion) - 1);
    long first = read.events().isEmpty() ? Guard.EMPTY : read.events().get(0).version();
    if (first != afterVersion && !(first == afterVersion + 1 && read.isTrimmed())) {
      throw new MissingEventsException(
          stream + " has no version " + afterVersion + ": read all of it, or after a newer one");
    }
    return List.copyOf((first == afterVersion ? read.withoutFirstEvent() : read).events());
  }

  public List<Event<E>> read(Query query) {
    return read(query, 0);
  }

  public List<Event<E>> read(Query query, long afterPosition) {
    return List.copyOf(load(Source.of(query), afterPosition).events());
  }

  /**
   * Returns the state after all of a stream's events. Throws a {@link MissingEventsException} if
   * the stream is trimmed.
   */
  public <S extends @Nullable Object> S fold(String stream, Fold<S, E> fold) {
    return foldAll(stream, fold).state();
  }

  /**
   * Folds from the newest snapshot, a cached state, if that is still valid, and stores a new one if
   * that is due.
   */
  public <S extends @Nullable Object> S fold(
      String stream, Fold<S, E> fold, Snapshots<S> snapshots) {
    var source = Source.of(stream);
    SnapshotCache<S, E> cache = loader.cacheOf(stream, fold, snapshots).orElse(null);
    if (cache == null) {
      S state = fold(stream, fold);
      if (!(loader instanceof StoreLoader)) {
        snapshots.check(stream, state);
      }
      return state;
    }
    long readings = Readings.inThread();
    Folded<S, E> folded =
        cache.resume(version -> load(source, version - 1)).orElseGet(() -> foldAll(stream, fold));
    return cache.offer(folded, Readings.inThread() != readings)
        ? folded.state()
        : fold(stream, fold);
  }

  /**
   * Returns the state after all matching events. A query has no snapshots, since an erasure
   * wouldn't find them.
   */
  public <S extends @Nullable Object> S fold(Query query, Fold<S, E> fold) {
    return fold.apply(fold.initial().get(), read(query));
  }

  List<Guard> guards() {
    var guards = new ArrayList<Guard>();
    versions.forEach((stream, version) -> guards.add(Guard.expect(stream, version)));
    tokens.forEach((stream, token) -> guards.add(Guard.intact(stream, token)));
    guards.addAll(conditions);
    return guards;
  }

  private <S> Folded<S, E> foldAll(String stream, Fold<S, E> fold) {
    Read<E> read = load(Source.of(stream), Cursor.START);
    if (read.isTrimmed()) {
      throw new MissingEventsException(
          stream + " is trimmed, so its state can't be folded from its events");
    }
    return new Folded<>(fold.apply(fold.initial().get(), read.events()), read);
  }

  private Read<E> load(Source source, long after) {
    if (!source.isStream() && !source.isQuery()) {
      throw new IllegalArgumentException(
          "no append can be conditional on " + source + ": read a stream or a query");
    }
    lock.lock();
    try {
      Read<E> read = loader.load(source, after);
      if (source.isQuery()) {
        guardQuery(source.query(), read);
      } else {
        guardStream(source.key(), after, read);
      }
      return read;
    } finally {
      lock.unlock();
    }
  }

  private void guardStream(String stream, long after, Read<E> read) {
    // Without events, the stream ends at or before `after`, although its state may be of a later
    // moment.
    long end = Math.min(read.state().get("last").numberOr(Guard.EMPTY), after);
    // If two reads of a stream differ, the older one makes the commit fail.
    versions.merge(stream, read.lastEvent().map(Event::version).orElse(end), Math::min);
    tokens.merge(stream, read.token(), View::older);
  }

  private void guardQuery(Query query, Read<E> read) {
    List<String> streams = read.events().stream().map(Event::stream).distinct().toList();
    boolean isWide = streams.size() + tokens.size() > GUARDED_STREAMS_MAX;
    conditions.add(Guard.unless(query, read.last(), isWide ? read.token() : null));
    if (!isWide) {
      streams.forEach(stream -> tokens.merge(stream, read.token(), View::older));
    }
  }

  /** Returns the older token. Tokens begin with a number that rises. */
  private static String older(String token, String other) {
    return Reply.leadingNumber(other) < Reply.leadingNumber(token) ? other : token;
  }
}
