package io.sierradb;

import io.sierradb.ModelStatus.State;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;

/**
 * Keeps tables of an SQL database up to date with the store's events, through any outage. Each
 * event takes effect once, however many processes start the model. Each setter changes this object,
 * and returns it. After the setters, any thread may use it.
 *
 * <p>The handlers {@code setup}, {@code apply}, {@code erase} and {@code forget} run within a
 * transaction that they must not end. They may run again, so they must change only this database,
 * through the connection that they get. If one throws, it is retried, and all later events wait.
 *
 * <p>A process that doesn't start the model needs no handlers, but the same key and filters. A
 * position is an event's place in the store's global order.
 */
public final class ReadModel<E> implements AutoCloseable {
  /**
   * Opens a connection, or takes one from a pool. A started model keeps one until it ends, and each
   * other call borrows one.
   */
  @FunctionalInterface
  public interface Connector {
    Connection connect() throws SQLException;
  }

  @FunctionalInterface
  public interface Setup {
    void run(Connection sql) throws Exception;
  }

  /** Changes the tables for an event, an erasure or a forgotten subject. */
  @FunctionalInterface
  public interface ItemHandler<T> {
    void handle(Connection sql, T item) throws Exception;
  }

  private static final Duration WAIT = Duration.ofSeconds(5);
  // Positions from here on are times in nanoseconds. Every write gets such a position.
  private static final long POSITION_FLOOR = 1L << 57;
  private static final long POLL_MS_MAX = 100;
  // A wait that takes longer returns its connection between polls, so that it can't drain a pool.
  private static final long BORROW_MS_MAX = 250;
  // At the end of a wait, the store gets this long to confirm the model's row, or tell its status.
  private static final long GRACE_MS = 1000;

  private final Session session;
  private final Codec<E> codec;
  private final String name;
  private final Connector connector;
  private Selection selection = Selection.of("$all");
  private long stallMs = 30_000;
  private Setup setup;
  private ItemHandler<Event<E>> apply;
  private ItemHandler<Batch.Erasure<E>> erase;
  private ItemHandler<String> forget;
  private final Loops runs;
  private final CompletableFuture<Void> ended = new CompletableFuture<>();

  ReadModel(Session session, Loops runs, Codec<E> codec, String name, Connector connector) {
    if (!Objects.requireNonNull(name, "name").matches("[\\w.@-]{1,64}")) {
      throw new IllegalArgumentException(
          "a read model's name has 1 to 64 letters, digits or characters of _.@-, unlike " + name);
    }
    this.session = session;
    this.runs = runs;
    this.codec = codec;
    this.name = name;
    this.connector = Objects.requireNonNull(connector, "connector");
  }

  /** Takes {@code $all}, which is the default, {@code $ce-NAME}, {@code $et-TYPE} or the like. */
  public ReadModel<E> key(String key) {
    Source.checkOrdered("a read model", key);
    selection = selection.withKey(key);
    return this;
  }

  /** Takes only the events that have one of these types. Erasures come for all types. */
  public ReadModel<E> types(String... types) {
    selection = selection.withTypes(types);
    return this;
  }

  /** Takes only the events that have all of these tags. Erasures come for all tags. */
  public ReadModel<E> tags(String... tags) {
    selection = selection.withTags(tags);
    return this;
  }

  /** Takes only the streams whose names match one of these patterns, such as {@code person-*}. */
  public ReadModel<E> match(String... patterns) {
    selection = selection.matching(patterns);
    return this;
  }

  /**
   * After this time without progress, the model counts as stalled, and PostgreSQL ends a frozen
   * instance's transaction. The default is 30 s.
   */
  public ReadModel<E> stall(Duration time) {
    stallMs = Checks.millis(1, "stall", time);
    return this;
  }

  /** The handler drops and creates the tables. It runs at the first start, and after a reset. */
  public ReadModel<E> setup(Setup handler) {
    setup = Objects.requireNonNull(handler, "setup");
    return this;
  }

  /** The handler gets the events in their global order, except those that are erased. */
  public ReadModel<E> apply(ItemHandler<Event<E>> handler) {
    apply = Objects.requireNonNull(handler, "apply");
    return this;
  }

  /** The handler removes what the tables took from erased events. It may find no rows. */
  public ReadModel<E> erase(ItemHandler<Batch.Erasure<E>> handler) {
    erase = Objects.requireNonNull(handler, "erase");
    return this;
  }

  /**
   * The handler clears a forgotten subject's {@link Personal} values, after the batch's items and
   * whatever the filters. It may find no rows. A client with a secret requires it. To add it to a
   * model, or to remove it, give the model a new name or call {@link #reset}.
   */
  public ReadModel<E> forget(ItemHandler<String> handler) {
    forget = Objects.requireNonNull(handler, "forget");
    return this;
  }

  /**
   * Runs the model in the background, which keeps the JVM alive. Throws if it can't use the SQL
   * database now, or if a model of this name was built with another key or filter, or differs in
   * having {@link #forget}.
   */
  public ReadModel<E> start() throws SQLException {
    if (setup == null || apply == null || erase == null) {
      String missing = setup == null ? "setup" : apply == null ? "apply" : "erase";
      throw new IllegalStateException(name + " can't start without the handler " + missing);
    }
    if (forget == null && session.hasSecret()) {
      throw new IllegalStateException(
          name + " can't start without the handler forget, because its client has a secret");
    }
    if (forget != null && session.secrets == null) {
      throw new IllegalStateException(
          name + " has the handler forget, so its client needs secrets, if only an empty list");
    }
    if (runs.isClosed()) {
      throw new IllegalStateException(name + " is closed: start a new ReadModel");
    }
    var settings = new ModelRun.Settings<>(feed(), address(), setup, apply, erase, forget);
    ModelTable table = ModelRun.connect(settings);
    try {
      Loop loop = session.beginLoop(runs, true);
      var run = new ModelRun<>(settings, loop, table);
      Loop.start("sierradb-model", () -> loop.run(run::run, ended));
    } catch (RuntimeException e) {
      table.close();
      throw e;
    }
    return this;
  }

  /** Waits up to 5 s until the tables have all that is stored now, including erasures. */
  public void waitFor() {
    waitFor(WAIT);
  }

  /** Waits until the tables have all that is stored now, including erasures. */
  public void waitFor(Duration timeout) {
    waitFor(0, timeout);
  }

  /** Calls {@link #waitFor(long, Duration)} with 5 s. */
  public void waitFor(long position) {
    waitFor(position, WAIT);
  }

  /**
   * Waits until the tables have all up to a write's {@link Outcome#position}, or throws a {@link
   * ModelTimeoutException}, also after an outage of either database. A decision that has stored
   * nothing has the position 0, which stands for all that is stored now. Query the same database
   * afterwards, not a replica.
   */
  public void waitFor(long position, Duration timeout) {
    Checks.atLeast(0, "a position", position);
    long timeoutMs = Checks.millis(0, "timeout", timeout);
    long until = Time.now() + timeoutMs;
    ModelFeed<E> feed = feed();
    String late = name + " hasn't caught up within " + timeoutMs + " ms";
    try {
      // No write has a lower position, so a version that was passed by mistake ends no wait early.
      long wanted = position >= POSITION_FLOOR ? position : feed.newestPosition(withGrace(until));
      ModelRow row = poll(wanted, until);
      if (row.position() < wanted) {
        ModelStatus status = statusOf(row, Time.now() + GRACE_MS);
        throw new ModelTimeoutException(late + ": " + status, status, null);
      }
      feed.confirm(row, withGrace(until), () -> false);
    } catch (UnavailableException | SQLException e) {
      throw new ModelTimeoutException(late + ", or a database has failed: " + e, null, e);
    }
  }

  /** Asks both databases, and throws if one can't be reached. It needs no running instance. */
  public ModelStatus status() throws SQLException {
    ModelRow row;
    try (ModelTable table = address().open()) {
      row = table.read().orElse(ModelRow.NEW);
    }
    return statusOf(row, Time.NEVER);
  }

  /**
   * Leaves out the event at which the model is failing, and records that. Refuses any other. If the
   * commit of several events fails, the status names none, and any one of them can be left out.
   */
  public void skip(long position) throws SQLException {
    change((table, row) -> {
      List<Long> suspects = row.failedAt() == null ? feed().suspects(row) : List.of(row.failedAt());
      if (!suspects.contains(position)) {
        throw new IllegalArgumentException(
            "%s isn't failing at the event %d. The events that can be skipped are %s"
                .formatted(name, position, suspects));
      }
      return table.lock(row, row.skipping(position));
    });
  }

  /** Rebuilds the tables in place: the instances run {@code setup}, and begin at the start. */
  public void reset() throws SQLException {
    change((table, row) -> table.overwrite(ModelRow.NEW));
  }

  /** Returns a future that completes when a started model has ended, and has its exception. */
  public CompletableFuture<Void> ended() {
    return ended.copy();
  }

  /**
   * Stops this model alone, and waits for it, as {@link Client#shutdown(Duration)} does. A batch
   * that takes longer is rolled back.
   */
  public boolean shutdown(Duration timeout) {
    return runs.shutDown(timeout);
  }

  /** Stops this model alone, and waits for its current batch, as {@link Client#close} does. */
  @Override
  public void close() {
    runs.close();
  }

  /** Returns the first row that has reached the position, or else the last one in time. */
  private ModelRow poll(long position, long until) throws SQLException {
    long begun = Time.now();
    while (true) {
      try (ModelTable table = address().open()) {
        do {
          ModelRow row = table.read().orElse(ModelRow.NEW);
          if (row.position() >= position || Time.now() >= until) {
            return row;
          }
        } while (pausesBriefly(Time.now() - begun, until));
      } catch (SQLException e) {
        if (Time.now() >= until) {
          throw e;
        }
      }
      pause(POLL_MS_MAX, until);
    }
  }

  /** A young wait keeps its connection, and pauses for a small share of the time so far. */
  private static boolean pausesBriefly(long waitedMs, long until) {
    boolean isYoung = waitedMs < BORROW_MS_MAX;
    if (isYoung) {
      pause(1 + waitedMs / 8, until);
    }
    return isYoung;
  }

  private ModelStatus statusOf(ModelRow row, long deadline) {
    if (row.isTorn()) {
      return describe(row, State.TORN, null);
    }
    Optional<Batch.Item<E>> waiting;
    try {
      waiting = feed().firstWaiting(row, deadline);
    } catch (RestoredException e) {
      return describe(row, State.RESTORED, null);
    }
    long now = System.currentTimeMillis();
    long lagMs = waiting.map(item -> Math.max(now - storedMs(item), 1)).orElse(0L);
    State state;
    if (row.failure() != null) {
      state = State.FAILING;
    } else if (Math.min(lagMs, now - row.movedMs()) > stallMs) {
      state = State.STALLED;
    } else {
      state = waiting.isPresent() || row.isNew() ? State.BEHIND : State.CURRENT;
    }
    return describe(row, state, Duration.ofMillis(lagMs));
  }

  private static ModelStatus describe(ModelRow row, State state, Duration lag) {
    return new ModelStatus(
        state,
        Optional.ofNullable(lag),
        row.isTorn() ? OptionalLong.empty() : OptionalLong.of(row.position()),
        Optional.ofNullable(row.failure()),
        row.failedAt() == null ? OptionalLong.empty() : OptionalLong.of(row.failedAt()),
        row.skippedPositions());
  }

  /** Prefers the position, because the writer of an event may have chosen its timestamp. */
  private static long storedMs(Batch.Item<?> item) {
    return item.position() < POSITION_FLOOR && item instanceof Event<?> event
        ? event.timestamp().toEpochMilli()
        : item.position() / 1_000_000;
  }

  @FunctionalInterface
  private interface Change {
    /** Returns false if the row has moved meanwhile. */
    boolean tryOn(ModelTable table, ModelRow row) throws SQLException;
  }

  /** Commits a change of the row. It outlasts the lock timeouts of a batch, for up to a stall. */
  private void change(Change change) throws SQLException {
    long until = Time.now() + stallMs;
    try (ModelTable table = address().open()) {
      while (true) {
        ModelRow row =
            table
                .read()
                .orElseThrow(() ->
                    new IllegalArgumentException(name + " was never started in this database"));
        try {
          if (change.tryOn(table, row)) {
            table.sql.commit();
            return;
          }
        } catch (SQLException e) {
          if (!ModelTable.isContended(e) || Time.now() >= until) {
            throw e;
          }
        }
        table.sql.rollback();
        pause(1, Time.NEVER);
      }
    }
  }

  private ModelFeed<E> feed() {
    return new ModelFeed<>(session, codec, selection);
  }

  private ModelTable.Address address() {
    return new ModelTable.Address(
        connector, session.sqlConnections, name, selection.fingerprint(), stallMs);
  }

  private static long withGrace(long until) {
    return Math.max(until, Time.now() + GRACE_MS);
  }

  private static void pause(long ms, long until) {
    Time.sleep(ms, until);
    Time.throwIfInterrupted();
  }
}
