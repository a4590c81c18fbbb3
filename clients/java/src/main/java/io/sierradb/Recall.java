package io.sierradb;

import java.util.AbstractList;
import java.util.ArrayDeque;
import java.util.List;
import java.util.SortedMap;
import java.util.TreeMap;
import java.util.concurrent.CancellationException;
import java.util.function.LongSupplier;

/**
 * Finds the events of a command's transaction again, from the position of one of them.
 *
 * <p>A position is a place in the global order, and roughly a time in nanoseconds. The event there
 * gives the transaction's id and its number of events. The command's scope, a stream that it
 * appends to, is read backwards first. If that doesn't yield them all, {@code $all} is read in both
 * directions, as far as DISTANCE_MAX. The result is either the whole transaction or a
 * MissingEventsException.
 *
 * <p>For a repeated command, the server tells only the position of the event that has recorded it.
 * {@code locate} searches for the last one, so that a read model which has reached the repeat's
 * position shows the whole write.
 *
 * <p>A row begins with the event's version and position. ESCAN reads from its start towards the end
 * "+" or "-", and for {@code $all} returns {@code next}, the position at which to continue.
 */
final class Recall {
  private static final int PAGE_EVENTS = 100;
  // A transaction's events of one partition key lie within this many positions, unless there are
  // more than this number divided by the store's number of shards.
  private static final long RUN_MAX = 4096;
  // Its events of other keys are searched within this many nanoseconds, in both directions.
  private static final long DISTANCE_MAX = 60_000_000_000L;
  // A repeat's search reads at most this many pages of the scope, and of $all in each direction.
  private static final int REPEAT_PAGES_MAX = 10;
  // The column of the transaction's id. Its number of events follows.
  private static final int TRANSACTION = Event.FIELDS.size() + 1;
  private static final Words COLUMNS =
      new Words("FIELDS", TRANSACTION + 2, Event.FIELDS)
          .add("stream_name", "transaction_id", "transaction_events");

  /** The next page of a search in {@code $all}. */
  private record Turn(long start, String end) {}

  /**
   * The versions of a repeat, which has none. They carry the position of the event that has
   * recorded the command, because an Outcome's components are a part of the library's interface.
   */
  private static final class NoVersions extends AbstractList<Long> {
    final long recordedAt;

    NoVersions(long recordedAt) {
      this.recordedAt = recordedAt;
    }

    @Override
    public Long get(int index) {
      throw new IndexOutOfBoundsException("a repeat has no versions");
    }

    @Override
    public int size() {
      return 0;
    }
  }

  private final Session session;
  private final long position;
  private final long pagesMax;
  private final LongSupplier deadline;
  private final SortedMap<Long, Reply> rows = new TreeMap<>();

  private Recall(Session session, long position, long pagesMax, LongSupplier deadline) {
    this.session = session;
    this.position = position;
    this.pagesMax = pagesMax;
    this.deadline = deadline;
  }

  static <E> List<Event<E>> eventsOf(
      Session session, Codec<E> codec, Outcome<?> outcome, String scope) {
    long position =
        outcome.versions() instanceof NoVersions none ? none.recordedAt : outcome.position();
    if (position == 0) {
      throw new IllegalArgumentException(
          "only a command that has stored events, now or before, can return them");
    }
    var rows = new Recall(session, position, Long.MAX_VALUE, session::deadline).find(scope);
    var events = rows.values().stream().map(row -> new Event<>(row, scope, codec, 0)).toList();
    return Opener.prepare(session, events, Time.NEVER);
  }

  /**
   * Gives a repeat the position of its last event, or the store's newest one if that can't be
   * found. The command has taken effect, so nothing here makes it fail.
   */
  static <E> Outcome<E> locate(Session session, Outcome<E> repeat, String scope, long deadline) {
    long recordedAt = repeat.position();
    long until = Deadlines.optional(session, deadline);
    try {
      long last =
          new Recall(session, recordedAt, REPEAT_PAGES_MAX, () -> until).find(scope).lastKey();
      return new Outcome<>(List.of(), List.of(), last, true);
    } catch (SierraException | CancellationException e) {
      Session.LOG.debug("the last event of a repeated command in {} isn't found", scope, e);
    }
    try {
      long newest =
          session.request("EPOSITION").by(Deadlines.optional(session, deadline)).send().number();
      return new Outcome<>(
          List.of(), new NoVersions(recordedAt), Math.max(newest, recordedAt), true);
    } catch (SierraException | CancellationException e) {
      Session.LOG.warn(
          "the position of a repeated command in {} may lie before its last event", scope, e);
      return repeat;
    }
  }

  /** Returns the transaction's rows by their positions. */
  private SortedMap<Long, Reply> find(String scope) {
    searchStream(scope);
    searchAll();
    if (!isComplete()) {
      throw new MissingEventsException(
          "some events of the command at position " + position + " are no longer stored");
    }
    return rows;
  }

  private void searchStream(String stream) {
    Object start = "+";
    for (long pages = 0; pages < pagesMax && !isComplete(); pages++) {
      Reply page = scan(stream, start, "-");
      Reply oldest = page.get("events").at(page.get("events").size() - 1);
      if (page.get("has_more").number() == 0 || oldest.at(1).number() < position - RUN_MAX) {
        return;
      }
      start = oldest.at(0).number() - 1;
    }
  }

  /** Reads away from the position, forwards and backwards in turn. */
  private void searchAll() {
    var turns = new ArrayDeque<>(List.of(new Turn(position, "+"), new Turn(position - 1, "-")));
    for (long pages = 0; pages / 2 < pagesMax && !isComplete() && !turns.isEmpty(); pages++) {
      Turn turn = turns.remove();
      Reply page = scan("$all", turn.start, turn.end);
      long next = page.get("next").number();
      boolean isNear = rows.containsKey(position) && Math.abs(next - position) <= DISTANCE_MAX;
      if (page.get("has_more").number() != 0 && isNear) {
        turns.add(new Turn(next, turn.end));
      }
    }
  }

  /**
   * Reads one page, and keeps the transaction's rows. Until the event at the position has come, it
   * keeps all rows that are near it.
   */
  private Reply scan(String source, Object start, String end) {
    Request request = session.request("ESCAN", source, start, end, "COUNT", PAGE_EVENTS, COLUMNS);
    Reply page = request.about(source).by(deadline.getAsLong()).send();
    page.get("events").list().forEach(row -> rows.put(row.at(1).number(), row));
    if (rows.containsKey(position)) {
      String transaction = rows.get(position).at(TRANSACTION).text();
      rows.values().removeIf(row -> !row.at(TRANSACTION).text().equals(transaction));
    } else {
      rows.keySet().removeIf(other -> Math.abs(other - position) >= RUN_MAX);
    }
    return page;
  }

  private boolean isComplete() {
    return rows.containsKey(position)
        && rows.size() >= rows.get(position).at(TRANSACTION + 1).number();
  }
}
