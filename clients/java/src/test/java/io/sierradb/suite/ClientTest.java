package io.sierradb.suite;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.annotation.JsonTypeName;
import io.sierradb.AppendOptions;
import io.sierradb.Client;
import io.sierradb.ClientBuilder;
import io.sierradb.Codec;
import io.sierradb.CommandId;
import io.sierradb.ConflictException;
import io.sierradb.Decider;
import io.sierradb.Event;
import io.sierradb.Filter;
import io.sierradb.Fixture;
import io.sierradb.Fold;
import io.sierradb.Group;
import io.sierradb.Handler;
import io.sierradb.Hooks;
import io.sierradb.Metadata;
import io.sierradb.NewEvent;
import io.sierradb.Payload;
import io.sierradb.Query;
import io.sierradb.RefusedException;
import io.sierradb.SierraRuntimeException;
import io.sierradb.UnknownOutcomeException;
import io.sierradb.jackson.JsonCodec;
import io.sierradb.testing.SierraExtension;
import io.sierradb.testing.TemporaryNode;
import java.math.BigDecimal;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.time.Duration;
import java.time.Instant;
import java.time.OffsetDateTime;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import java.util.concurrent.FutureTask;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import javax.net.ssl.SSLContext;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfSystemProperty;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.function.Executable;

/**
 * Tests what only the Java library has: its types, interrupts, threads and test helpers. The
 * conformance suite covers what all libraries share.
 *
 * <p>The tests share one temporary node, and each uses streams of its own. The client's timeouts
 * last an hour, so that none ends a wait in a test. A decision guards at most 1000 streams one by
 * one, and a connection's buffer has 16384 bytes; the tests with numbers near these cross those
 * limits.
 *
 * <p>A version counts a stream's events from 0. An erased event keeps its version, but has no data.
 * BALANCE sums the cents of a stream's or a query's events. A query sees the streams that have its
 * key in braces. A worker with {@code follow(false)} ends when no event is ready.
 */
@Timeout(120)
@EnabledIfSystemProperty(named = "sierradb.program", matches = ".+")
final class ClientTest {
  sealed interface Account {}

  record Paid(int cents) implements Account {}

  @JsonTypeName("Priced")
  record Renamed(BigDecimal price, OffsetDateTime at) implements Account {}

  record Closed() implements Account {}

  @RegisterExtension static final SierraExtension NODE = new SierraExtension();
  private static final JsonCodec<Account> CODEC = JsonCodec.of(Account.class);
  private static final Fold<Integer, Account> BALANCE =
      Fold.of(() -> 0, (sum, event) -> sum + (event instanceof Paid paid ? paid.cents : 0));
  private static final Duration LONG = Duration.ofHours(1);

  private final Client<Account> db = builder(NODE.url()).build(CODEC);
  private final Client<Payload> raw = db.withCodec(Codec.RAW);

  private static ClientBuilder builder(String url) {
    return Client.builder(url).timeout(LONG).socketTimeout(LONG);
  }

  private static NewEvent<Account> paid(String stream, int cents) {
    return NewEvent.of(stream, new Paid(cents));
  }

  private void appendText(String stream, String type, String text) {
    raw.append(NewEvent.of(stream, new Payload(type, text.getBytes(UTF_8))));
  }

  /** Asserts that the mistake throws with this text, and never shows the password "se#cret". */
  private static void fails(String text, Executable mistake) {
    String message = assertThrows(Exception.class, mistake).getMessage();
    assertTrue(message.contains(text) && !message.contains("cret"), message);
  }

  @AfterEach
  void close() {
    db.close();
  }

  @Test
  void readsRecordsBesideUnknownAndErasedEvents() {
    var priced =
        new Renamed(new BigDecimal("0.10"), OffsetDateTime.parse("2026-01-01T00:30+02:00"));
    db.append(List.of(NewEvent.of("typed", priced), NewEvent.of("typed", new Paid(1))));
    appendText("typed", "Paid", "{\"cents\":2,\"newer\":1}");
    appendText("typed", "Closed", "");
    appendText("typed", "Other", "no JSON");
    db.erase("typed", List.of(1L));
    var events = db.read("typed").toList();
    assertEquals(
        List.of(priced, new Paid(2), new Closed()),
        events.stream().flatMap(event -> event.data().stream()).toList());
    assertEquals("Priced", events.get(0).type());
    assertEquals(
        "{\"price\":\"0.10\",\"at\":\"2026-01-01T00:30:00+02:00\"}",
        events.get(0).payload().text());
  }

  /**
   * A codec with an upcaster writes schema version 2, which the plain one can't read. Copied
   * metadata must not carry that version into a new event.
   */
  @Test
  void upcastsAndRefusesNewerSchemas() {
    var newer =
        db.withCodec(
            CODEC
                .withUpcaster(Paid.class, 1, json -> Map.of("cents", 100 * (int) json.get("euros")))
                .writing(Paid.class, 2));
    appendText("schemas", "Paid", "{\"euros\":1}");
    newer.append(paid("schemas", 5));
    assertEquals(105, BALANCE.apply(0, newer.read("schemas")));
    Event<Account> second = db.read("schemas").toList().get(1);
    fails("schema version 2: upgrade", second::data);
    db.append(paid("copied", 1).withMetadata(second.metadata()));
    assertEquals(1, BALANCE.apply(0, db.read("copied")));
  }

  @Test
  void metadataHasTheSameBytesInEachProcess() {
    var metadata =
        Metadata.of(Map.of("ba", 1, "c", Map.of("z", Instant.EPOCH, "y", 1L << 60), "a", "<"));
    assertEquals(
        "{\"a\":\"<\",\"ba\":1,\"c\":{\"y\":1152921504606846976,\"z\":\"1970-01-01T00:00:00Z\"}}",
        metadata.toString());
    assertEquals(metadata, Metadata.of(metadata.asMap()));
  }

  @Test
  void namesMistakesAndStoresNothing() {
    var event = paid("mistakes", 1);
    db.append(event);
    var withoutEquals = Fold.<AtomicLong, Account>of(AtomicLong::new, (same, data) -> same);
    var snapshots = CODEC.snapshots(AtomicLong.class, 1).every(1);
    fails("at least 1", () -> db.append(List.of()));
    fails("a comma", () -> db.append(event.withTags("a,b")));
    fails("List.of()", () -> db.decide(view -> null));
    fails("must not be empty", () -> db.decide(new CommandId("a", ""), view -> List.of(event)));
    fails(
        "conditional on",
        () -> db.decide(view -> List.of(paid("mistakes", view.read("$all").size()))));
    fails(
        "a record",
        () ->
            new Fixture<>(CODEC)
                .given(event)
                .when(view ->
                    List.of(
                        paid(
                            "mistakes",
                            view.fold("mistakes", withoutEquals, snapshots).intValue()))));
    fails("their EXEC", () -> db.execute(List.of("watch", "mistakes")));
    fails("shared connection", () -> db.execute(List.of("ECONSISTENCY", "NODE")));
    // Each event takes four arguments, and the server allows 2^20 in a command.
    fails("too many", () -> db.append(Collections.nCopies(300_000, event)));
    fails("checkpoint", () -> db.project("$all", null));
    fails("must be sealed", () -> JsonCodec.of(Runnable.class));
    fails("Percent-encode", () -> Client.builder("redis://ann:se#cret@localhost").build(CODEC));
    fails("rediss", () -> builder(NODE.url()).sslContext(SSLContext.getDefault()).build(CODEC));
    fails("'ä'", () -> db.execute(List.of("ä")));
    fails("BUCKET_COUNT", () -> TemporaryNode.start(Map.of("bucket.count", "x")));
    assertEquals(1, db.read("mistakes").toList().size());
  }

  /**
   * The only connection must be free again, and must not give a later read an earlier one's reply.
   */
  @Test
  void interruptedCallsLeaveNeitherRepliesNorPlacesBehind() throws Exception {
    try (var narrow = builder(NODE.url()).maxConnections(1).build(CODEC)) {
      narrow.append(List.of(paid("own-0", 0), paid("own-1", 1)));
      for (int round = 0; round < 30; round++) {
        var reads = new CountDownLatch(3);
        Executable endless =
            () -> {
              while (BALANCE.apply(0, narrow.read("own-0")) == 0) {
                reads.countDown();
              }
            };
        var calls =
            Stream.generate(
                    () -> new Call<>(() -> assertThrows(CancellationException.class, endless)))
                .limit(3)
                .toList();
        reads.await();
        for (Call<?> call : calls) {
          call.interrupt();
        }
        assertEquals(1, BALANCE.apply(0, narrow.read("own-1")));
      }
    }
  }

  @Test
  void anInterruptEndsAWriteThatNobodyReads() throws Exception {
    var large = NewEvent.of("a", new Payload("E", new byte[32 << 20]));
    try (var silent = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"));
        var own =
            builder("redis://127.0.0.1:" + silent.getLocalPort()).routes(false).build(Codec.RAW)) {
      var call =
          new Call<>(() -> assertThrows(UnknownOutcomeException.class, () -> own.append(large)));
      try (Socket accepted = silent.accept()) {
        // These answer the three commands with which a client opens a connection.
        accepted.getOutputStream().write("+OK\r\n".repeat(3).getBytes(UTF_8));
        String sent = new String(accepted.getInputStream().readNBytes(1000), UTF_8);
        assertTrue(
            sent.contains(call.interrupt().retry().flatMap(AppendOptions::key).orElseThrow()));
      }
    }
  }

  /**
   * Version 0 fails, and waits for its backoff of an hour. Version 1 is given back uncounted, so
   * the second worker sees its first delivery: 10 * 1 + 1.
   */
  @Test
  void anInterruptedWorkerFailsItsEventAndGivesTheOthersBack() throws Exception {
    db.append(List.of(paid("jobs", 0), paid("jobs", 1)));
    var group = new Group("jobs", "g").lease(LONG).backoff(LONG, LONG);
    var begun = new CountDownLatch(1);
    Handler<Account> hangs =
        (view, event) -> {
          begun.countDown();
          return new CompletableFuture<List<NewEvent<Account>>>().get();
        };
    var call = new Call<>(Executors.callable(db.worker(group, hangs)));
    begun.await();
    call.interrupt();
    db.worker(
            group,
            (view, event) -> List.of(paid("done", 10 * event.deliveries() + (int) event.version())))
        .follow(false)
        .run();
    assertEquals(11, BALANCE.apply(0, db.read("done")));
  }

  /**
   * Version 0 throws an AssertionError, and becomes a dead letter. The result of version 1 is
   * committed, although its thread is interrupted.
   */
  @Test
  void aWorkerOutlivesErrorsAndKeepsFinishedWork() {
    db.append(List.of(paid("risky", 0), paid("risky", 1)));
    Handler<Account> handler =
        (view, event) -> {
          assertEquals(1, event.version());
          Thread.currentThread().interrupt();
          return List.of(paid("kept", 1));
        };
    db.worker(new Group("risky", "g").maxDeliveries(1), handler).follow(false).run();
    assertEquals(1, BALANCE.apply(0, db.read("kept")));
  }

  @Test
  void closeWaitsForARunningHandlerButNotWithinOne() throws Exception {
    db.append(List.of(paid("closing", 0), paid("closing", 1)));
    var begun = new CountDownLatch(1);
    var own = new CompletableFuture<AutoCloseable>();
    Handler<Account> handler =
        (view, event) -> {
          begun.countDown();
          while (!view.isStopping()) {
            Thread.sleep(1);
          }
          own.get().close();
          return List.of(paid("closed", 1));
        };
    var worker = db.worker(new Group("closing", "g").lease(LONG), handler).start();
    own.complete(worker);
    begun.await();
    worker.close();
    assertTrue(worker.ended().isDone());
    assertEquals(1, BALANCE.apply(0, db.read("closed")));
  }

  /** The lease is an hour, so the second worker gets the event only if the shutdown releases it. */
  @Test
  void aShutdownLeavesAHandlerThatIgnoresItsInterrupt() throws Exception {
    db.append(paid("deaf", 0));
    var begun = new CountDownLatch(1);
    var mayEnd = new CompletableFuture<List<NewEvent<Account>>>();
    Handler<Account> handler =
        (view, event) -> {
          begun.countDown();
          return mayEnd.join();
        };
    var group = new Group("deaf", "g").lease(LONG);
    var worker = db.worker(group, handler).start();
    begun.await();
    assertEquals(false, worker.shutdown(Duration.ZERO));
    worker.ended().get();
    db.worker(group, (view, event) -> List.of(paid("heard", 1))).start();
    assertEquals("Paid", db.follow("heard").iterator().next().type());
    mayEnd.complete(List.of());
  }

  /**
   * Even an empty projection has one batch. The second one's batch ends only once the shutdown has
   * stopped the first.
   */
  @Test
  void aStartedProjectionFinishesItsBatchOrTellsItsFailure() throws Exception {
    var steps = new CopyOnWriteArrayList<String>();
    var begun = new CountDownLatch(1);
    var other = db.project("$ce-none", "0").start(batch -> {});
    db.project("$ce-none", "now")
        .start(batch -> {
          begun.countDown();
          other.ended().get();
          steps.add("applied");
        });
    var failing = db.project("$ce-none", "0").start(batch -> Integer.parseInt("no number"));
    fails("no number", failing.ended()::join);
    begun.await();
    steps.add("shut down: " + db.shutdown(LONG));
    assertEquals(List.of("applied", "shut down: true"), steps);
  }

  @Test
  void repliesOfAnySizeAndDepthArrive() {
    for (int size : new int[] {0, 1, 16_360, 16_370, 16_384, 16_385, 3 << 20}) {
      var bytes = new byte[size];
      for (int at = 0; at < size; at++) {
        bytes[at] = (byte) (at % 251);
      }
      var replies = db.execute(List.of("ECHO", bytes), List.of("PING"), List.of("ECHO", bytes));
      assertArrayEquals(bytes, (byte[]) replies.get(0));
      assertArrayEquals(bytes, (byte[]) replies.get(2));
    }
    var replies = db.execute(List.of("MULTI"), List.of("XLEN", "none"), List.of("EXEC"));
    assertEquals(List.of(0L), replies.get(2));
  }

  @Test
  void oneClauseCatchesARefusalAndAnUnreadableEvent() {
    appendText("unreadable", "Paid", "no JSON");
    assertThrows(SierraRuntimeException.class, db.read("unreadable").toList().getFirst()::data);
    assertThrows(SierraRuntimeException.class, () -> db.execute(List.of("NOSUCH")));
  }

  @Test
  void anApplicationCanMakeTheExceptions() {
    assertEquals(3, new ConflictException("order-1", 3).version().orElseThrow());
    assertEquals("full", new RefusedException("MAXSIZE", "full", "here").text());
    assertTrue(new UnknownOutcomeException("lost", null).retry().isEmpty());
  }

  /**
   * An event's own metadata wins, and an append with a key gets none from hooks. Only the two
   * appends are commits, since a handler without reads and events is acknowledged by XACK.
   */
  @Test
  void callsItsHooks() {
    var handled = new CopyOnWriteArrayList<Object>();
    var commits = new AtomicInteger();
    var hooks =
        new Hooks() {
          @Override
          public Map<String, ?> metadata() {
            return Map.of("trace", "hook");
          }

          @Override
          public <T> T handling(Event<?> event, Callable<T> next) throws Exception {
            handled.add(event.metadata().asMap().get("trace"));
            return next.call();
          }

          @Override
          public void onRequest(String command, String address, Duration time, String errorCode) {
            if (command.equals("ECOMMIT") && errorCode == null && commits.incrementAndGet() == 1) {
              throw new IllegalStateException("a broken hook");
            }
          }
        };
    try (var hooked = builder(NODE.url()).hooks(hooks).build(CODEC)) {
      var event = paid("hooked", 1);
      hooked.append(List.of(event, event.withMetadata(Metadata.of(Map.of("trace", "own")))));
      hooked.append(List.of(event), new AppendOptions().key("k"));
      hooked.worker(new Group("hooked", "g"), (view, one) -> List.of()).follow(false).run();
    }
    assertEquals(Arrays.asList("hook", "own", null), handled);
    assertEquals(2, commits.get());
  }

  /** The first try erases an event that it has read, so it conflicts, and the second sums 1000. */
  @Test
  void guardsAQueryOfManyStreamsAgainstErasures() {
    db.append(IntStream.range(0, 1001).mapToObj(number -> paid(number + "{wide}", 1)).toList());
    var outcome =
        db.decide(view -> {
          int sum = view.fold(Query.of("wide"), BALANCE);
          db.erase("7{wide}", sum == 1001 ? List.of(0L) : List.of());
          return List.of(paid("wide", sum));
        });
    assertEquals(List.of(paid("wide", 1000)), outcome.events());
  }

  /**
   * A Fixture must show a decider the same events as the server. The sizes are those of the read
   * after version 0, and then of each query. The stream "apart" has another partition key.
   */
  @Test
  void decidesWithoutAServerAsWithOne() {
    var history =
        List.of(
            paid("a.1{given}", 1).withTags("x", "y"),
            NewEvent.of("a.1{given}", new Closed()).withTags("x"),
            paid("ab2{given}", 2).dueAfter(LONG),
            paid("apart", 3).withTags("x", "y"));
    var all = Query.of("given");
    var queries =
        List.of(
            all,
            Query.of("given", Filter.ofTags("x", "y")),
            Query.of("given", Filter.ofTypes("Closed"), Filter.ofTags("y")),
            all.matching("a.*"),
            all.matching("a?[^1]*"));
    Decider<Account, RuntimeException> decider =
        view -> {
          var found =
              Stream.concat(Stream.of(view.read("a.1{given}", 0)), queries.stream().map(view::read))
                  .toList();
          assertEquals(List.of(1, 3, 1, 2, 2, 1), found.stream().map(List::size).toList());
          return List.of(
              paid("given", view.fold(all, BALANCE))
                  .withMetadata(Metadata.of(Map.of("seen", found.toString()))));
        };
    var fixture = new Fixture<>(CODEC);
    history.forEach(fixture::given);
    db.append(history);
    assertEquals(db.decide(decider).events(), fixture.when(decider));
  }

  /** Runs work in a thread, which must still be interrupted when it ends. */
  private static final class Call<T> {
    private final FutureTask<T> task;
    private final Thread thread;

    Call(Callable<T> work) {
      task =
          new FutureTask<>(() -> {
            T result = work.call();
            assertTrue(Thread.interrupted());
            return result;
          });
      thread = new Thread(task);
      thread.start();
    }

    T interrupt() throws InterruptedException, ExecutionException {
      thread.interrupt();
      return task.get();
    }
  }
}
