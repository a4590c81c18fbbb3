package io.sierradb;

import java.util.ArrayList;
import java.util.List;
import java.util.Optional;

/**
 * Reads a stream, a query, or a source in the global order such as {@code $all}, page by page. Its
 * owner sets the fields before the first page.
 *
 * <p>The cursor keeps the version or position that it has reached, and asks for each page from
 * there. The server keeps nothing for it, so any page may be repeated or come from another node.
 * Connections are linearizable by default. A read that may be stale says so in its option STATE, or
 * else switches the connection's mode before and after.
 *
 * <p>A version counts a stream's events from 0, and a position is an event's place in the global
 * order. A query selects events among the streams of one partition key, which {@code Keys.keyOf}
 * derives from a stream's name.
 */
final class Cursor<E> {
  static final int PAGE_EVENTS = 1000;

  /**
   * How long a read blocks: well below a socket's timeout. It is also how long a worker or a
   * projection may take to stop.
   */
  static final int BLOCK_MS = 500;

  static final long START = -1;

  /** The version or position up to which it has all events; backwards, down to which. */
  long last = START;

  long left = Long.MAX_VALUE;

  /** The deadline of all pages together. With NEVER, each page has only its own. */
  long deadline = Time.NEVER;

  /** The filters of a source in the global order, as arguments of ESCAN. */
  Words filter = new Words();

  boolean isBackwards;
  boolean isLinearizable = true;
  boolean withState;

  /** The application gets the events, so each page needs the keys of its personal fields. */
  boolean fetchesKeys;

  /**
   * The first page, if it is read with STATE. That option adds the stream's bounds, and a token by
   * which a commit detects later erasures.
   */
  Reply state;

  private final Session session;
  private final Source source;
  private final Codec<E> codec;
  private boolean hasEnded;

  Cursor(Session session, Source source, Codec<E> codec) {
    this.session = session;
    this.source = source;
    this.codec = codec;
  }

  static Optional<Event<Payload>> lastEvent(Session session, String stream, long deadline) {
    var cursor = new Cursor<>(session, Source.of(stream), Codec.RAW);
    cursor.isBackwards = true;
    cursor.left = 1;
    cursor.deadline = deadline;
    return cursor.rest().stream().findFirst();
  }

  boolean hasMore() {
    return !hasEnded && left > 0 && !(isBackwards && last == 0);
  }

  /**
   * Reads the next page, which may be empty although more follows. The read is the pipeline's
   * middle command. A query's reply has the position that it has reached. That of a source such as
   * {@code $all} has {@code next}, the first position that it hasn't covered.
   */
  List<Event<E>> page() {
    List<Words> commands =
        isLinearizable || withState
            ? List.of(command())
            : List.of(
                new Words("ECONSISTENCY", "NODE"),
                command(),
                new Words("ECONSISTENCY", "LINEARIZABLE"));
    var request = new Request(session, commands).about(source.key());
    var page =
        new Reply(
            request.by(Math.min(deadline, session.deadline())).sendAll().get(commands.size() / 2));
    List<Event<E>> events =
        page.get("events").list(row -> new Event<>(row, source.key(), codec, 0));
    if (fetchesKeys) {
      Opener.prepare(session, events, deadline);
    }
    if (source.isQuery()) {
      last = page.get("position").number();
    } else if (!source.isStream()) {
      page.get("next").optional().ifPresent(next -> last = next.number() + (isBackwards ? 1 : -1));
    } else if (!events.isEmpty()) {
      last = events.get(events.size() - 1).version();
    }
    if (withState && state == null) {
      state = page;
    }
    left -= events.size();
    hasEnded = page.get("has_more").number() == 0;
    return events;
  }

  List<Event<E>> rest() {
    var events = new ArrayList<Event<E>>();
    while (hasMore()) {
      events.addAll(page());
    }
    return events;
  }

  private Words command() {
    var options =
        new Words()
            .addIf(withState, "STATE")
            .addIf(withState && !isLinearizable, "CONSISTENCY", "NODE");
    options.add("COUNT", Math.min(left, PAGE_EVENTS));
    options.add(source.isStream() ? Event.STREAM_FIELDS : Event.ALL_FIELDS, filter);
    if (source.isQuery()) {
      var bound =
          isBackwards
              ? new Words("BEFORE", last == START ? "+" : last)
              : new Words("AFTER", Math.max(last, 0));
      return new Words("EQUERY", Keys.keyOf(source.key()), options, bound, source.query().words());
    }
    return isBackwards
        ? new Words("ESCAN", source.key(), last == START ? "+" : last - 1, "-", options)
        : new Words("ESCAN", source.key(), last == START ? "-" : last + 1, "+", options);
  }
}
