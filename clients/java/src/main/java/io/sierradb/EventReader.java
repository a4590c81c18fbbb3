package io.sierradb;

import java.util.Iterator;
import java.util.List;
import java.util.Optional;
import java.util.Spliterator;
import java.util.Spliterators;
import java.util.function.Supplier;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/**
 * The result of {@code Client.read}: the events of a stream, a query or a key such as {@code $all}.
 * Each iteration reads anew, page by page. Each setter changes this object, and returns it.
 *
 * <p>{@code $all} has all events in their global order, and {@code $ce-}, {@code $et-} and {@code
 * $tag-} those of one category of streams, type or tag. Only these keys take filters.
 */
public final class EventReader<E> implements Iterable<Event<E>> {
  private final Supplier<Cursor<E>> newCursor;
  private final Source source;
  private Selection selection;
  private long after = Cursor.START;
  private long limit = Long.MAX_VALUE;
  private boolean isBackwards;
  private boolean isLinearizable = true;

  EventReader(Session session, Source source, Codec<E> codec) {
    if (!source.isStream() && !source.isQuery() && !source.isOrdered()) {
      throw new IllegalArgumentException(
          "expected a stream, $all, $ce-NAME, $et-TYPE or $tag-TAG, not " + source);
    }
    newCursor = () -> new Cursor<>(session, source, codec);
    this.source = source;
    selection = Selection.of(source.key());
  }

  /** Takes only the events that have one of these types. */
  public EventReader<E> types(String... types) {
    selection = selection().withTypes(types);
    return this;
  }

  /** Takes only the events that have all of these tags. */
  public EventReader<E> tags(String... tags) {
    selection = selection().withTags(tags);
    return this;
  }

  /** Takes only the streams whose names match one of these patterns, such as {@code person-*}. */
  public EventReader<E> match(String... patterns) {
    selection = selection().matching(patterns);
    return this;
  }

  /**
   * Sets where the read begins: after a version for a stream, and otherwise after a position in the
   * global order. The bound is exclusive in either direction.
   */
  public EventReader<E> after(long place) {
    after = Checks.atLeast(0, "after", place);
    return this;
  }

  public EventReader<E> backwards() {
    isBackwards = true;
    return this;
  }

  public EventReader<E> limit(long count) {
    limit = Checks.atLeast(0, "limit", count);
    return this;
  }

  /** If false, the read may lack the newest events, but needs no quorum. */
  public EventReader<E> linearizable(boolean isLinearizable) {
    this.isLinearizable = isLinearizable;
    return this;
  }

  @Override
  public Iterator<Event<E>> iterator() {
    Cursor<E> cursor = newCursor.get();
    cursor.last = after;
    cursor.left = limit;
    cursor.fetchesKeys = true;
    cursor.filter = selection.words();
    cursor.isBackwards = isBackwards;
    cursor.isLinearizable = isLinearizable;
    return new Pages<>(() -> cursor.hasMore() ? Optional.of(cursor.page()) : Optional.empty());
  }

  public Stream<Event<E>> stream() {
    return StreamSupport.stream(
        Spliterators.spliteratorUnknownSize(iterator(), Spliterator.ORDERED), false);
  }

  public List<Event<E>> toList() {
    return stream().toList();
  }

  private Selection selection() {
    if (!source.isOrdered()) {
      throw new IllegalArgumentException(
          "types, tags and match filter $all, $ce-NAME, $et-TYPE or $tag-TAG. For "
              + source.key()
              + ", read a Query with these filters");
    }
    return selection;
  }
}
