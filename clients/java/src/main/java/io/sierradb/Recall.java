package io.sierradb;

import java.util.ArrayDeque;
import java.util.List;
import java.util.SortedMap;
import java.util.TreeMap;

/**
 * Finds the events of a command's transaction again, from the position of one of them.
 *
 * <p>A position is a place in the global order, and roughly a time in nanoseconds. The event there
 * gives the transaction's id and its number of events. The command's scope, a stream that it
 * appends to, is read backwards first. If that doesn't yield them all, {@code $all} is read in both
 * directions, as far as DISTANCE_MAX. The result is either the whole transaction or a
 * MissingEventsException.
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
  // The column of the transaction's id. Its number of events follows.
  private static final int TRANSACTION = Event.FIELDS.size() + 1;
  private static final Words COLUMNS =
      new Words("FIELDS", TRANSACTION + 2, Event.FIELDS)
          .add("stream_name", "transaction_id", "transaction_events");

  /** The next page of a search in {@code $all}. */
  private record Turn(long start, String end) {}

  private final Session session;
  private final long position;
  private final SortedMap<Long, Reply> rows = new TreeMap<>();

  private Recall(Session session, long position) {
    this.session = session;
    this.position = position;
  }

  static <E> List<Event<E>> eventsOf(Session session, Codec<E> codec, long position, String scope) {
    if (position == 0) {
      throw new IllegalArgumentException(
          "only a command that has stored events, now or before, can return them");
    }
    var recall = new Recall(session, position);
    recall.searchStream(scope);
    recall.searchAll();
    if (!recall.isComplete()) {
      throw new MissingEventsException(
          "some events of the command at position " + position + " are no longer stored");
    }
    return recall.rows.values().stream().map(row -> new Event<>(row, scope, codec, 0)).toList();
  }

  private void searchStream(String stream) {
    for (Object start = "+"; !isComplete(); ) {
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
    while (!isComplete() && !turns.isEmpty()) {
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
    Reply page = request.about(source).by(session.deadline()).send();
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
