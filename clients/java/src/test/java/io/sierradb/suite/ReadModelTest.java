package io.sierradb.suite;

import static io.sierradb.suite.Models.execute;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import io.sierradb.Client;
import io.sierradb.Codec;
import io.sierradb.Event;
import io.sierradb.ModelStatus.State;
import io.sierradb.ModelTimeoutException;
import io.sierradb.NewEvent;
import io.sierradb.Payload;
import io.sierradb.Query;
import io.sierradb.ReadModel;
import io.sierradb.testing.SierraExtension;
import java.io.IOException;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Predicate;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfSystemProperty;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;

/**
 * Tests what only Java's read models have: JDBC's connections and pools, H2, Errors and interrupts.
 * The conformance suite covers what all libraries share.
 *
 * <p>The tests share one temporary node. Each has a stream and an H2 database of its own, whose
 * locks time out after 20 ms. Its model keeps the stream's versions in the table {@code seen}.
 */
@Timeout(120)
@EnabledIfSystemProperty(named = "sierradb.program", matches = ".+")
final class ReadModelTest {
  @RegisterExtension static final SierraExtension NODE = new SierraExtension();
  private static final Duration LONG = Duration.ofHours(1);

  private final String stream = "s-" + UUID.randomUUID();
  private final String url = "jdbc:h2:mem:" + stream + ";DB_CLOSE_DELAY=-1;LOCK_TIMEOUT=20";
  private final Client<Payload> db = Client.builder(NODE.url()).timeout(LONG).build(Codec.RAW);

  @AfterEach
  void stop() {
    db.shutdown();
  }

  @Test
  void connectionsGoBackAsTheyCame() throws Exception {
    for (boolean autoCommit : List.of(true, false)) {
      try (Connection kept = connect()) {
        kept.setAutoCommit(autoCommit);
        var entered = new CountDownLatch(1);
        var model =
            model(() -> ignoring(kept, "close"::equals))
                .apply((sql, event) -> hang(sql, event, entered))
                .start();
        append();
        entered.await();
        assertFalse(model.shutdown(Duration.ZERO));
        until(() -> kept.getAutoCommit() == autoCommit && !hasUncommitted());
        assertEquals(List.of(), seen());
        assertEquals(Optional.empty(), model.status().failure());
        model.reset();
        assertEquals(autoCommit, kept.getAutoCommit());
      }
    }
  }

  @Test
  void waitingCallsDoNotDrainAPool() throws Exception {
    try (var pool = new HikariDataSource()) {
      pool.setJdbcUrl(url);
      pool.setMaximumPoolSize(1);
      pool.setAutoCommit(false);
      var borrowed = new CountDownLatch(1);
      ReadModel.Connector counting =
          () -> {
            Connection sql = pool.getConnection();
            borrowed.countDown();
            return sql;
          };
      long position = append();
      var waiting = CompletableFuture.runAsync(() -> model(counting).waitFor(position, LONG));
      borrowed.await();
      assertEquals(State.BEHIND, model(pool::getConnection).status().state());
      model(this::connect).start();
      waiting.get();
      assertEquals(List.of("0"), seen());
      assertEquals(0, pool.getHikariPoolMXBean().getActiveConnections());
    }
  }

  @Test
  void aConnectionInUseIsRefusedAndLeftAlone() throws Exception {
    Connection only = connect();
    model(() -> only).start();
    assertRefused("of its own", db.readModel("other", () -> only)::status);
    assertRefused("of its own", db.readModel("other", () -> null)::status);
    model(this::connect).waitFor(append(), LONG);

    try (Connection applications = connect()) {
      applications.setAutoCommit(false);
      execute(applications, "INSERT INTO seen VALUES (7)");
      assertRefused(
          "within a transaction", model(() -> ignoring(applications, "close"::equals))::waitFor);
      assertEquals(List.of("0"), seen());
      applications.commit();
    }
    assertEquals(List.of("0", "7"), seen());
  }

  @Test
  void aConnectionWithoutTransactionsIsRefused() throws Exception {
    var model = model(() -> ignoring(connect(), "setAutoCommit"::equals));
    assertRefused("needs transactions", model::start);
    assertEquals(List.of(), column("SELECT name FROM sierradb_models"));
  }

  @Test
  void aLostConnectionIsReplacedAndMisuseEndsTheModel() throws Exception {
    var last = new AtomicReference<Connection>();
    var tries = new AtomicInteger();
    ReadModel.Connector connector =
        () ->
            switch (tries.incrementAndGet()) {
              case 2 -> throw new IllegalStateException("a pool's own exception");
              case 4 -> null;
              default -> {
                last.set(connect());
                yield last.get();
              }
            };
    var model = model(connector).start();
    model(this::connect).waitFor(append(), LONG);
    last.get().close();
    model(this::connect).waitFor(append(), LONG);
    assertEquals(List.of("0", "1"), seen());
    last.get().close();
    Throwable end = assertThrows(ExecutionException.class, model.ended()::get).getCause();
    assertInstanceOf(IllegalStateException.class, end);
  }

  @Test
  void anErrorFailsItsEventAndAnInterruptHarmsNothing() throws Exception {
    var model =
        model(this::connect)
            .apply((sql, event) -> {
              insert(sql, event);
              Thread.currentThread().interrupt();
              if (event.version() == 1) {
                throw new StackOverflowError() {
                  private static final long serialVersionUID = 1;
                };
              }
            });
    append();
    long failing = append();
    long last = append();
    model.start();
    until(() -> model.status().state() == State.FAILING);
    var late = assertThrows(ModelTimeoutException.class, () -> model.waitFor(last, Duration.ZERO));
    assertEquals(Optional.of("StackOverflowError"), late.status().orElseThrow().failure());
    assertEquals(OptionalLong.of(failing), late.status().orElseThrow().failedAt());
    assertEquals(List.of("0"), seen());
    model.skip(failing);
    model.waitFor(last, LONG);
    assertEquals(List.of("0", "2"), seen());
  }

  @Test
  void aHandlerCannotCommitUnnoticedOrCloseTheConnection() throws Exception {
    long position = append();
    for (ReadModel.Setup commit :
        List.<ReadModel.Setup>of(Connection::commit, sql -> sql.setAutoCommit(true))) {
      var tries = new CountDownLatch(2);
      var model =
          model(this::connect)
              .apply((sql, event) -> {
                tries.countDown();
                sql.rollback();
                insert(sql, event);
                commit.run(sql);
              })
              .start();
      tries.await();
      model.close();
      assertEquals(State.FAILING, model.status().state());
      assertEquals(List.of(), seen());
    }
    model(this::connect)
        .apply((sql, event) -> {
          try (sql) {
            insert(sql, event);
          }
        })
        .start()
        .waitFor(position, LONG);
    assertEquals(List.of("0"), seen());
  }

  @Test
  void nothingIsStoredAfterARollbackByAnyRoute() throws Exception {
    append();
    List<Callable<Connection>> routes = new ArrayList<>();
    var made = new AtomicReference<Statement>();
    routes.add(() -> made.get().getConnection());
    routes.add(() -> made.get().getConnection().unwrap(Connection.class));
    routes.add(() -> made.get().getConnection().getMetaData().getConnection());
    routes.add(() -> made.get().executeQuery("SELECT 1").getStatement().getConnection());
    for (Callable<Connection> route : routes) {
      var tried = new CountDownLatch(1);
      var model =
          model(this::connect)
              .apply((sql, event) -> {
                tried.countDown();
                made.set(sql.createStatement());
                route.call().rollback();
                made.get().execute("INSERT INTO seen VALUES (0)");
                made.get().execute("CREATE TABLE IF NOT EXISTS commits (x int)");
              })
              .start();
      tried.await();
      model.close();
      assertEquals(List.of(), seen());
      assertEquals(State.FAILING, model.status().state());
    }
  }

  @Test
  void aLateCallFailsItsOpenBatchAtItsOwnEvent() throws Exception {
    append();
    // Both events are in one transaction of the store, so no batch ends between them.
    var one = NewEvent.of(stream, new Payload("E", new byte[1]));
    db.append(List.of(one, one));
    long late = db.read(stream).stream().toList().get(1).position();
    var kept = new AtomicReference<Connection>();
    var model =
        model(this::connect)
            .apply((sql, event) -> {
              if (event.version() == 0) {
                elsewhere(() -> insert(sql, event)).get();
              } else if (event.version() == 1) {
                kept.set(sql);
              } else {
                elsewhere(() -> insert(kept.get(), event)).exceptionally(e -> null).get();
              }
            })
            .start();
    until(() -> model.status().state() == State.FAILING);
    assertEquals(OptionalLong.of(late), model.status().failedAt());
    assertEquals(List.of("0"), seen());
  }

  @Test
  void aLateCallAfterTheCommitTearsTheModelUntilReset() throws Exception {
    long position = append();
    var kept = new AtomicReference<Statement>();
    var model = model(this::connect).apply((sql, event) -> kept.set(sql.createStatement())).start();
    model.waitFor(position, LONG);
    assertRefused("had returned", () -> kept.get().execute("INSERT INTO seen VALUES (0)"));
    until(() -> model.status().state() == State.TORN);
    assertThrows(ModelTimeoutException.class, () -> model.waitFor(position, Duration.ZERO));

    model.reset();
    model.waitFor(position, LONG);
    model.close();
    kept.get().close();
    assertEquals(State.CURRENT, model.status().state());
    assertRefused("had returned", kept.get()::getConnection);
    until(() -> model.status().state() == State.TORN);
  }

  @Test
  void aTearNeedsNoSecondConnection() throws Exception {
    Connection only = connect();
    var kept = new AtomicReference<Connection>();
    model(() -> only).apply((sql, event) -> kept.set(sql)).start();
    model(this::connect).waitFor(append(), LONG);
    assertRefused("had returned", kept.get()::createStatement);
    until(() -> model(this::connect).status().state() == State.TORN);
  }

  @Test
  void laterHandlersMayUseAKeptStatement() throws Exception {
    var kept = new AtomicReference<PreparedStatement>();
    var model =
        model(this::connect)
            .apply((sql, event) -> {
              if (kept.get() == null) {
                kept.set(sql.prepareStatement("INSERT INTO seen VALUES (?)"));
              }
              kept.get().setLong(1, event.version());
              kept.get().execute();
            });
    append();
    long second = append();
    model.start().waitFor(second, LONG);
    model.waitFor(append(), LONG);
    assertEquals(List.of("0", "1", "2"), seen());
  }

  @Test
  void aBatchThatIsNotExecutedFailsItsEvent() throws Exception {
    var executes = new AtomicBoolean();
    var model =
        model(this::connect)
            .apply((sql, event) -> {
              try (var insert = sql.prepareStatement("INSERT INTO seen VALUES (?)")) {
                insert.setLong(1, event.version());
                insert.addBatch();
                if (executes.get()) {
                  insert.executeBatch();
                }
              }
            });
    long position = append();
    model.start();
    until(() ->
        model.status().position().orElse(0) >= position || model.status().failure().isPresent());
    assertEquals(Optional.of("IllegalStateException"), model.status().failure());
    executes.set(true);
    model.waitFor(position, LONG);
    assertEquals(List.of("0"), seen());
  }

  @Test
  void aSetupThatFailsAfterItsDdlRunsAgain() throws Exception {
    var isBroken = new AtomicBoolean(true);
    var model = model(this::connect);
    model.setup(sql -> {
      create(sql);
      if (isBroken.get()) {
        throw new IOException();
      }
    });
    model.start();
    until(() -> model.status().failure().equals(Optional.of("IOException")));
    isBroken.set(false);
    model.waitFor(append(), LONG);
    assertEquals(List.of("0"), seen());
  }

  /** H2's commit at DDL releases the lock, so a reset lets a second instance overtake the first. */
  @Test
  void aSetupThatWasOvertakenCausesARebuild() throws Exception {
    var entered = new CountDownLatch(1);
    var overtaken = new CountDownLatch(1);
    long position = append();
    var slow =
        model(this::connect)
            .setup(sql -> {
              create(sql);
              entered.countDown();
              overtaken.await();
              create(sql);
            })
            .start();
    entered.await();
    slow.reset();
    try (var fast = model(this::connect).start()) {
      fast.waitFor(position, LONG);
    }
    overtaken.countDown();
    slow.close();
    model(this::connect).start().waitFor(position, LONG);
    assertEquals(List.of("0"), seen());
  }

  @Test
  void resetOutlastsTheLockTimeoutsOfABatch() throws Exception {
    var entered = new CountDownLatch(1);
    var timeouts = new CountDownLatch(4);
    var applied = new AtomicInteger();
    long position = append();
    var model =
        model(this::connect)
            .apply((sql, event) -> {
              insert(sql, event);
              applied.incrementAndGet();
              entered.countDown();
              timeouts.await();
            })
            .start();
    entered.await();
    // Each try rolls back twice: after it has read the row, and after its timeout.
    Predicate<String> counting =
        method -> {
          if (method.equals("rollback")) {
            timeouts.countDown();
          }
          return false;
        };
    model(() -> ignoring(connect(), counting)).stall(LONG).reset();
    model.waitFor(position, LONG);
    assertEquals(2, applied.get());
    assertEquals(List.of("0"), seen());
  }

  @Test
  void aWaitEndsAtAnInterruptAndNeverForAVersion() throws Exception {
    var model = model(this::connect).start();
    model.waitFor(append(), LONG);
    model.close();
    long position = append();
    assertThrows(ModelTimeoutException.class, () -> model.waitFor(1, Duration.ZERO));
    var waiting = new FutureTask<Void>(() -> model.waitFor(position, LONG), null);
    var thread = new Thread(waiting);
    thread.start();
    thread.interrupt();
    Throwable end = assertThrows(ExecutionException.class, waiting::get).getCause();
    assertInstanceOf(CancellationException.class, end);

    var unreachable = model(() -> DriverManager.getConnection("jdbc:none"));
    var late = assertThrows(ModelTimeoutException.class, () -> unreachable.waitFor(Duration.ZERO));
    assertEquals(Optional.empty(), late.status());
    assertInstanceOf(SQLException.class, late.getCause());
    assertThrows(SQLException.class, unreachable::status);
    assertThrows(SQLException.class, unreachable::start);
  }

  @Test
  void mistakesAreRefusedAtOnce() {
    var bare = db.readModel("m", this::connect);
    List<Executable> mistakes =
        List.of(
            () -> db.readModel("it's", this::connect),
            () -> bare.key(stream),
            () -> bare.match(""),
            () -> bare.tags("a,b"),
            () -> bare.stall(Duration.ZERO),
            () -> bare.waitFor(-1),
            bare::reset,
            () -> db.read(stream).types("E"),
            () -> db.read(Query.of(stream)).match("s-*"));
    mistakes.forEach(mistake -> assertThrows(IllegalArgumentException.class, mistake));
    assertRefused("erase", bare.setup(ReadModelTest::create).apply(ReadModelTest::insert)::start);
    var closed = model(this::connect);
    closed.close();
    assertRefused("closed", closed::start);
  }

  private ReadModel<Payload> model(ReadModel.Connector connector) {
    return db.readModel("m", connector)
        .match(stream)
        .setup(ReadModelTest::create)
        .apply(ReadModelTest::insert)
        .erase((sql, erasure) -> execute(sql, "DELETE FROM seen"));
  }

  private static void create(Connection sql) throws SQLException {
    execute(sql, "DROP TABLE IF EXISTS seen; CREATE TABLE seen (version bigint)");
  }

  private static void insert(Connection sql, Event<Payload> event) throws SQLException {
    execute(sql, "INSERT INTO seen VALUES (" + event.version() + ")");
  }

  private static void hang(Connection sql, Event<Payload> event, CountDownLatch entered)
      throws SQLException, InterruptedException {
    insert(sql, event);
    entered.countDown();
    Thread.sleep(LONG.toMillis());
  }

  private static CompletableFuture<Void> elsewhere(Executable work) {
    return CompletableFuture.runAsync(() -> assertDoesNotThrow(work));
  }

  private long append() {
    return db.append(NewEvent.of(stream, new Payload("E", new byte[1]))).position();
  }

  private Connection connect() throws SQLException {
    return DriverManager.getConnection(url);
  }

  private List<String> seen() throws SQLException {
    return column("SELECT version FROM seen ORDER BY version");
  }

  private boolean hasUncommitted() throws SQLException {
    return column("SELECT CONTAINS_UNCOMMITTED FROM INFORMATION_SCHEMA.SESSIONS").contains("TRUE");
  }

  private List<String> column(String select) throws SQLException {
    try (Connection sql = connect()) {
      return execute(sql, select).stream().map(row -> row.get(0)).toList();
    }
  }

  /** Wraps a connection as a pool does. Calls of the chosen methods don't reach it. */
  private static Connection ignoring(Connection sql, Predicate<String> isIgnored) {
    return (Connection)
        Proxy.newProxyInstance(
            Connection.class.getClassLoader(),
            new Class<?>[] {Connection.class},
            (proxy, method, arguments) -> {
              try {
                return isIgnored.test(method.getName()) ? null : method.invoke(sql, arguments);
              } catch (InvocationTargetException e) {
                throw e.getCause();
              }
            });
  }

  private static void assertRefused(String reason, Executable call) {
    String message = assertThrows(IllegalStateException.class, call).getMessage();
    assertTrue(message.contains(reason), message);
  }

  private static void until(Callable<Boolean> condition) throws Exception {
    while (!condition.call()) {
      Thread.sleep(10);
    }
  }
}
