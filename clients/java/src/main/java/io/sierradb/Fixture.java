package io.sierradb;

import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.function.Predicate;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Tests decisions without a server: {@code new Fixture<>(codec).given(placed).when(ship)}.
 *
 * <p>The given events are encoded into the rows that a server would return, with versions from 0 in
 * each stream and positions from 1. The decider reads them through the real view, whose loader here
 * filters that list. Its new events are checked as a commit would check them, and are returned
 * instead of stored. Personal fields stay in their open form, so they need no secret.
 *
 * <p>A decision is a function that reads through a view and returns new events. A query sees the
 * streams of one partition key, which {@code Keys.keyOf} derives from a name. {@code checkSees}
 * throws if a query could never see the new events.
 */
public final class Fixture<E> {
  private static final Pattern GLOB_PART = Pattern.compile("(?s)(\\[[^]]+])|\\\\?(.)");

  private final Codec<E> codec;
  private final List<Event<E>> events = new ArrayList<>();
  private final Map<String, Long> lengths = new HashMap<>();

  public Fixture(Codec<E> codec) {
    this.codec = codec;
  }

  /** Adds events to its history, as if they had been stored in 1970. */
  @SafeVarargs
  public final Fixture<E> given(NewEvent<? extends E>... history) {
    for (NewEvent<? extends E> event : history) {
      events.add(new Event<>(rowOf(event), event.stream(), codec, 0));
    }
    return this;
  }

  /** Returns the history. Pass one of its events to a handler. */
  public List<Event<E>> events() {
    return List.copyOf(events);
  }

  /** Calls the function as {@link Client#decide} does, and returns its events. */
  public <X extends Exception> List<NewEvent<? extends E>> when(Decider<E, X> decider) throws X {
    var view = new View<>(this::load);
    List<NewEvent<? extends E>> decided = List.copyOf(decider.decide(view));
    view.guards().forEach(guard -> guard.checkSees(decided));
    for (NewEvent<? extends E> event : decided) {
      Encoded encoded = Encoded.of(codec, event.data()); // these are the checks of an append
      event.metadata().refuseOwnVersion(encoded.payload(), codec);
      encoded.marking(event.metadata());
    }
    return decided;
  }

  /**
   * Builds a row of version, position, type, payload, metadata, tags, id, timestamp and due time.
   */
  private Reply rowOf(NewEvent<? extends E> event) {
    Encoded encoded = Encoded.of(codec, event.data());
    Payload payload = encoded.payload();
    Instant due = event.delay() == null ? event.due() : Instant.EPOCH.plus(event.delay());
    var words =
        new Words(
            lengths.merge(event.stream(), 1L, Long::sum) - 1,
            events.size() + 1,
            due == null ? payload.type() : "$scheduled",
            payload.bytes(),
            encoded.marking(event.metadata().withSchemaVersion(payload.schemaVersion())).bytes(),
            String.join(",", event.tags()),
            new UUID(0, events.size()),
            0);
    return new Reply((due == null ? words : words.add(due.toEpochMilli())).bytes);
  }

  /**
   * Filters the history. Its last position, bounds and token are dummies, since nothing is
   * committed.
   */
  private Loader.Read<E> load(Source source, long after) {
    Predicate<Event<E>> isRead =
        source.isQuery()
            ? event -> event.position() > after && matches(source.query(), event)
            : event -> event.version() > after && event.stream().equals(source.key());
    return new Loader.Read<>(events.stream().filter(isRead).toList(), 0, Reply.NULL, "0");
  }

  private static boolean matches(Query query, Event<?> event) {
    return Keys.keyOf(event.stream()).equals(Keys.keyOf(query.key()))
        && anyOf(query.patterns(), glob -> Keys.bareName(event.stream()).matches(regexOf(glob)))
        && anyOf(
            query.filters(),
            filter ->
                anyOf(filter.types(), event.type()::equals)
                    && event.tags().containsAll(filter.tags()));
  }

  private static <T> boolean anyOf(List<T> choices, Predicate<T> test) {
    return choices.isEmpty() || choices.stream().anyMatch(test);
  }

  private static String regexOf(String glob) {
    var regex = new StringBuilder("(?s)");
    for (Matcher part = GLOB_PART.matcher(glob); part.find(); ) {
      regex.append(
          switch (part.group()) {
            case "*" -> ".*";
            case "?" -> ".";
            default -> part.group(1) != null ? part.group() : Pattern.quote(part.group(2));
          });
    }
    return regex.toString();
  }
}
