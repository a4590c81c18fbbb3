package io.sierradb;

import java.util.Iterator;
import java.util.List;
import java.util.Optional;
import java.util.function.BooleanSupplier;

/**
 * Iterates over a stream's events as they come, through any outage. Each iteration begins anew.
 *
 * <p>It polls with a blocking ESCAN, a read of a range of versions, which count the stream's events
 * from 0. The next version moves only with a reply. A failed request is therefore repeated without
 * skipping an event.
 */
public final class Subscription<E> implements Iterable<Event<E>>, AutoCloseable {
  private final Session session;
  private final Codec<E> codec;
  private final String stream;
  private final long first;
  private volatile boolean isClosed;

  Subscription(Session session, Codec<E> codec, String stream, long first) {
    if (!Source.of(stream).isStream()) {
      throw new IllegalArgumentException("only a stream can be followed: project " + stream);
    }
    this.session = session;
    this.codec = codec;
    this.stream = stream;
    this.first = first;
  }

  @Override
  public Iterator<Event<E>> iterator() {
    return new Pages<>(new Run()::next);
  }

  /** Ends the iteration, from any thread. */
  @Override
  public void close() {
    isClosed = true;
  }

  private final class Run {
    private final BooleanSupplier isClientClosed = session.beginIteration(true);
    private long next = first;

    Optional<List<Event<E>>> next() {
      if (isStopped()) {
        return Optional.empty();
      }
      var words = new Words("ESCAN", stream, next, "+", "COUNT", Cursor.PAGE_EVENTS);
      Request request = session.request(words, "BLOCK", Cursor.BLOCK_MS, Event.STREAM_FIELDS);
      try {
        Reply page = request.about(stream).pooled(false).unless(this::isStopped).send();
        List<Event<E>> events = page.get("events").list(row -> new Event<>(row, stream, codec, 0));
        Opener.prepare(session, events, this::isStopped);
        events.forEach(event -> next = event.version() + 1);
        return Optional.of(events);
      } catch (UnavailableException e) {
        if (!isStopped()) {
          Session.LOG.warn("the subscription to {} waits: {}", stream, e.getMessage());
          Time.sleep(Cursor.BLOCK_MS, Time.NEVER);
        }
        return Optional.of(List.of());
      }
    }

    private boolean isStopped() {
      return isClosed || isClientClosed.getAsBoolean();
    }
  }
}
