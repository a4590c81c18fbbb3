package io.sierradb;

import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.Callable;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * A client of one store, whose events are of the type {@code E}. It is thread-safe, and retries
 * each request on the next node. A program needs only one.
 *
 * <p>A version counts a stream's events from 0, and a position is an event's place in the global
 * order. A decider or a handler is a function of the application that reads through a {@link View}
 * and returns new events. These are stored only if nothing that it has read has changed. A
 * checkpoint is the position up to which a projection has read. To erase an event is to remove its
 * content for good. Snapshots are cached states of a stream, so they are erased with it.
 *
 * <p>An interrupt ends a call with a {@link java.util.concurrent.CancellationException}, or with an
 * {@link UnknownOutcomeException} if a write is under way. The thread stays interrupted.
 */
public final class Client<E> implements AutoCloseable {
  private final Session session;
  private final Contention.Turns turns;
  private final Codec<E> codec;
  private final boolean isFromWithCodec;

  Client(Session session, Contention.Turns turns, Codec<E> codec) {
    this(session, turns, codec, false);
  }

  private Client(Session session, Contention.Turns turns, Codec<E> codec, boolean isFromWithCodec) {
    this.isFromWithCodec = isFromWithCodec;
    this.session = session;
    this.turns = turns;
    this.codec = Objects.requireNonNull(codec, "codec");
  }

  /**
   * Takes {@code redis://user:password@host:9090}, or {@code rediss://...} for TLS. A string may
   * have several URLs, with spaces.
   */
  public static ClientBuilder builder(String... urls) {
    return new ClientBuilder(urls);
  }

  /**
   * Returns this client for other events. Closing either closes both, and stops the workers,
   * projections and read models of both, so close only the original.
   */
  public <T> Client<T> withCodec(Codec<T> other) {
    return new Client<>(session, turns, other, true);
  }

  /**
   * Reads a stream, or in the global order {@code $all}, a category of streams {@code $ce-NAME}, a
   * type {@code $et-TYPE} or a tag {@code $tag-TAG}.
   */
  public EventReader<E> read(String source) {
    return new EventReader<>(session, Source.of(source), codec);
  }

  public EventReader<E> read(Query query) {
    return new EventReader<>(session, Source.of(query), codec);
  }

  public Outcome<E> append(NewEvent<? extends E> event) {
    return append(List.of(event));
  }

  /** Stores all events or none, whatever their streams. */
  public Outcome<E> append(List<? extends NewEvent<? extends E>> events) {
    return append(events, new AppendOptions());
  }

  public Outcome<E> append(List<? extends NewEvent<? extends E>> events, AppendOptions options) {
    String stream = events.isEmpty() ? null : events.get(0).stream();
    return this.<RuntimeException>calling(
        "append", stream, () -> Commit.append(session, codec, events, options));
  }

  /**
   * Appends what the function returns. After a conflict it is called again, but never after a lost
   * reply.
   */
  public <X extends Exception> Outcome<E> decide(Decider<E, X> decider) throws X {
    return submit(null, decider);
  }

  /**
   * Runs a decider as a command that takes effect once, however often and from wherever it is
   * submitted.
   */
  public <X extends Exception> Outcome<E> decide(CommandId command, Decider<E, X> decider)
      throws X {
    return submit(Objects.requireNonNull(command, "command"), decider);
  }

  /**
   * Reads the events that a command has stored; for a repeat, those of its first try. Unless all
   * are in the stream {@code scope}, it searches {@code $all}. Throws a {@link
   * MissingEventsException} if some are no longer stored.
   */
  public List<Event<E>> eventsOf(Outcome<?> outcome, String scope) {
    return Recall.eventsOf(session, codec, outcome, scope);
  }

  /** Returns a stream's events, and then each new one. */
  public Subscription<E> follow(String stream) {
    return new Subscription<>(session, codec, stream, 0);
  }

  public Subscription<E> follow(String stream, long afterVersion) {
    long first = Checks.atLeast(0, "a version", afterVersion) + 1;
    return new Subscription<>(session, codec, stream, first);
  }

  /**
   * Follows {@code $all} or a key like it from a stored checkpoint. "0" is the start, and "now" the
   * newest event.
   */
  public Projection<E> project(String key, String checkpoint) {
    return new Projection<>(session, new Loops(this), codec, key, checkpoint);
  }

  /**
   * Defines a read model in the SQL database that the connector reaches, such as {@code
   * dataSource::getConnection}. Its name is its version: other filters need another name.
   */
  public ReadModel<E> readModel(String name, ReadModel.Connector connector) {
    return new ReadModel<>(session, new Loops(this), codec, name, connector);
  }

  /**
   * Once it is run, the worker calls the handler for the group's events, as {@code decide} does.
   */
  public Worker<E> worker(Group group, Handler<E> handler) {
    return new Worker<>(session, new Loops(this), codec, group, handler);
  }

  /** Cancels the stream's scheduled event. Returns false if there is none, as when it has fired. */
  public boolean cancel(String stream) {
    return Commit.cancel(session, stream);
  }

  /** Erases the stream and its snapshots. */
  public Erased erase(String stream) {
    return new Eraser(session).erase(stream);
  }

  /** Erases the content of these events, and the stream's snapshots. */
  public Erased erase(String stream, Collection<Long> versions) {
    return new Eraser(session).erase(stream, versions);
  }

  /** Erases all events with this tag, and the snapshots of their streams. */
  public List<Erased> eraseTag(String tag) {
    return new Eraser(session).eraseTag(tag);
  }

  /**
   * Erases a subject's key, so that its {@link Personal} fields read as null in all events, and it
   * can get no new ones. That is final. It needs no secret, and is safe to repeat. A subject
   * without a key, such as a mistyped one, is forgotten too.
   */
  public Erased forget(String subject) {
    return new SubjectKeys(session).forget(subject);
  }

  /**
   * Waits until erased content is on no disk and in no archive, which may take days. Returns false
   * if the time has run out.
   */
  public boolean waitUntilGone(Collection<Erased> erased, Duration timeout) {
    return new Eraser(session).waitUntilGone(erased, timeout);
  }

  /**
   * Waits until all that has been erased in the stream's partition, the part of the store that it
   * shares with other streams, is on no disk and in no archive. Returns false if the time has run
   * out.
   */
  public boolean waitUntilGone(String stream, Duration timeout) {
    return waitUntilGone(List.of(new Eraser(session).lastErasureNear(stream)), timeout);
  }

  /**
   * Sends the application's own commands as one pipeline. They must be safe to send again, and
   * leave no state on their connection. Their replies are byte arrays, longs, lists and null.
   */
  public List<@Nullable Object> execute(List<?>... commands) {
    return RawCommands.execute(session, Stream.of(commands).map(Words::new).toList());
  }

  /** Tries each listed node once. It logs each that fails, and itself fails if none replies. */
  public void ping() {
    session.ping();
  }

  /** Calls {@link #shutdown(Duration)} with 10 s. It suits a bean's {@code destroyMethod}. */
  public boolean shutdown() {
    return shutdown(Loops.TIMEOUT);
  }

  /**
   * Stops all workers and projections, waits for those that have threads of their own, and closes
   * the client. Running handlers get this time. They are then interrupted, and their events are
   * released for other workers, which takes at most 2 s more. Returns false if something hasn't
   * finished.
   */
  public boolean shutdown(Duration timeout) {
    warnOfOthersLoops();
    try {
      return session.loops.shutDown(timeout);
    } finally {
      session.router.close();
    }
  }

  /**
   * Stops all workers and projections, waits up to 10 s for them, and closes the client. Unlike
   * {@link #shutdown()}, it lets the handlers go on that take longer. A connection that is in use
   * is closed after its reply.
   */
  @Override
  public void close() {
    warnOfOthersLoops();
    session.loops.close();
    session.router.close();
  }

  private void warnOfOthersLoops() {
    long others = isFromWithCodec ? session.loops.countOthers(this) : 0;
    if (others > 0) {
      Session.LOG.warn(
          "closing a client from withCodec also closes the original, and stops {} workers,"
              + " projections or read models of other clients: close only the original",
          others);
    }
  }

  private <X extends Exception> Outcome<E> submit(CommandId command, Decider<E, X> decider)
      throws X {
    return this.<X>calling(
        "decide",
        command == null ? null : command.scope(),
        () -> {
          try (var contention = new Contention(turns)) {
            return new Decision<>(session, codec, command, contention).run(decider);
          }
        });
  }

  /**
   * Runs a call inside the application's hook. The only checked exception that the call throws is
   * an X, and the hook passes it on.
   */
  @SuppressWarnings("unchecked")
  private <X extends Exception> Outcome<E> calling(
      String method, String stream, Callable<Outcome<E>> call) throws X {
    try {
      return session.inHook(() -> session.hooks.calling(method, stream, call));
    } catch (Exception e) {
      throw (X) e;
    }
  }
}
