package io.sierradb.suite;

import static io.sierradb.suite.Values.JSON;
import static io.sierradb.suite.Values.duration;
import static io.sierradb.suite.Values.list;
import static io.sierradb.suite.Values.number;
import static io.sierradb.suite.Values.object;
import static io.sierradb.suite.Values.query;
import static io.sierradb.suite.Values.versionsOf;
import static java.nio.charset.StandardCharsets.UTF_8;

import io.opentelemetry.sdk.OpenTelemetrySdk;
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import io.sierradb.AppendOptions;
import io.sierradb.Client;
import io.sierradb.CommandId;
import io.sierradb.Decider;
import io.sierradb.Erased;
import io.sierradb.Fold;
import io.sierradb.NewEvent;
import io.sierradb.Outcome;
import io.sierradb.ParkException;
import io.sierradb.Payload;
import io.sierradb.RetryLaterException;
import io.sierradb.Snapshots;
import io.sierradb.UnavailableException;
import io.sierradb.UnknownOutcomeException;
import io.sierradb.View;
import io.sierradb.opentelemetry.TracingHooks;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.stream.Stream;
import tools.jackson.databind.JsonNode;

/**
 * Lets the conformance suite (clients/SCENARIOS.md) drive this library. It asserts nothing.
 *
 * <p>Both sides write lines of JSON with an "id". A line with "do" starts a call of a client's
 * method in a thread, and a line with "ok" or "error" ends it. Further lines with that id abort the
 * call, or ask an iterator for its "next" items. When the library calls a decider or a handler, the
 * driver announces a "call" under a new id. The suite then tells it what to read, and what to
 * return or throw. Values that JSON lacks are objects with a "$" tag.
 */
public final class Driver {
  private final Map<JsonNode, Client<Payload>> clients = new ConcurrentHashMap<>();
  private final Map<JsonNode, Call> calls = new ConcurrentHashMap<>();
  // The outcomes of repeated commands, by client and position, for "events_of".
  private final Map<String, Outcome<?>> repeats = new ConcurrentHashMap<>();
  // The options that repeat the appends whose outcome is unknown, by their keys.
  private final Map<String, AppendOptions> doubts = new ConcurrentHashMap<>();
  private final Map<JsonNode, Payments> services = new ConcurrentHashMap<>();
  private final Map<JsonNode, InMemorySpanExporter> exporters = new ConcurrentHashMap<>();
  private final Models models = new Models();

  /** What a handler throws as "strange": an Error that can't describe itself. */
  static final class StrangeError extends Error {
    private static final long serialVersionUID = 1;

    @Override
    public String getMessage() {
      throw new UnsupportedOperationException();
    }
  }

  private Driver() {}

  public static void main(String[] arguments) throws IOException {
    try (var input = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
      var driver = new Driver();
      ExecutorService threads = Executors.newCachedThreadPool();
      input.lines().forEach(line -> driver.take(JSON.readTree(line), threads));
    }
    System.exit(0);
  }

  private void take(JsonNode line, ExecutorService threads) {
    Call call = line.has("do") ? new Call(line) : calls.get(line.get("id"));
    if (line.has("do")) {
      threads.execute(call::run);
    } else if (call != null) {
      if (line.has("abort")) {
        call.aborted.complete(true);
      }
      call.inbox.add(line);
    }
  }

  /** The exchange of lines with one id. */
  private final class Call implements Models.Exchange {
    final BlockingQueue<JsonNode> inbox = new LinkedBlockingQueue<>();
    final CompletableFuture<Boolean> aborted = new CompletableFuture<>();
    final JsonNode request;
    final JsonNode args;

    Call(JsonNode request) {
      this.request = request;
      args = request.path("args");
      calls.put(request.get("id"), this);
    }

    void run() {
      answer(() -> dispatch(clients.get(request.get("client"))));
      calls.remove(request.get("id"));
    }

    @Override
    public JsonNode ask(List<?> arguments) throws InterruptedException {
      Call own = announce(arguments);
      try {
        return own.inbox.take();
      } finally {
        calls.remove(own.request.get("id"));
      }
    }

    @Override
    public CompletableFuture<?> aborted() {
      return aborted;
    }

    /** Tells the suite that the library has called a function, and returns that call's exchange. */
    Call announce(List<?> arguments) {
      var own = new Call(JSON.createObjectNode().put("id", UUID.randomUUID().toString()));
      say(object("call args", own.request.get("id"), arguments));
      return own;
    }

    void say(Map<String, Object> line) {
      line.put("id", request.get("id"));
      System.out.println(JSON.writeValueAsString(line));
    }

    /** Returns the work's exception, or null. */
    Exception answer(Callable<Object> work) {
      try {
        say(object("ok", work.call()));
        return null;
      } catch (Exception e) {
        Map<String, Object> line = Values.errorOf(e);
        line.put("message", e + " " + Arrays.toString(e.getStackTrace()));
        say(line);
        return e;
      }
    }

    Optional<JsonNode> option(String name) {
      return request.get("options").optional(name);
    }

    Optional<Boolean> flag(String name) {
      return option(name).map(JsonNode::asBoolean);
    }

    Optional<JsonNode> second() {
      return args.optional(1).filter(json -> !json.isNull());
    }

    String first() {
      return args.get(0).asString();
    }

    Object dispatch(Client<Payload> db) throws Exception {
      String method = request.get("do").asString();
      switch (method) {
        case "connect" -> connect();
        case "read" -> read(db);
        case "project" -> project(db);
        case "work" -> work(db);
        case "follow" -> follow(db);
        case "shut_down_on_sigterm" ->
            Runtime.getRuntime().addShutdownHook(new Thread(() -> shutDown(db)));
        case "ping" -> db.ping();
        case "close" -> db.close();
        default -> {
          return resultOf(method, db);
        }
      }
      return null;
    }

    Object resultOf(String method, Client<Payload> db) throws Exception {
      return switch (method) {
        case "append" -> append(db);
        case "decide" -> decide(db);
        case "shutdown" -> shutDown(db);
        case "events_of" ->
            db.eventsOf(
                repeats.getOrDefault(
                    request.get("client") + " " + number(args.get(0)),
                    new Outcome<>(List.of(), List.of(), number(args.get(0)), true)),
                args.get(1).asString());
        case "pay" -> service().pay(first(), number(args.get(1)));
        case "tally" -> service().tally(first(), args.get(1).asString());
        case "store_incomplete" -> service().storeIncomplete(first(), args.get(1).asString());
        case "spans" ->
            exporters.get(request.get("client")).getFinishedSpanItems().stream()
                .map(Values::spanOf)
                .toList();
        case "cancel" -> db.cancel(first());
        case "forget" -> db.forget(first());
        case "erase" ->
            second()
                .map(versions -> db.erase(first(), list(versions, Values::number)))
                .orElseGet(() -> db.erase(first()));
        // A wait would skip a stream without a receipt, so that doesn't count.
        case "erase_tag" ->
            db.eraseTag(first()).stream()
                .filter(one -> one.receipt() > 0)
                .map(Erased::stream)
                .toList();
        case "wait_until_gone" -> args.valueStream().allMatch(erased -> isGone(db, erased));
        case "execute" ->
            db.execute(list(args, words -> list(words, Values::bytes)).toArray(List<?>[]::new));
        case "model_define",
            "model_run",
            "model_wait_for",
            "model_status",
            "model_skip",
            "model_reset",
            "query" ->
            models.answer(db, request, this);
        default -> throw new UnsupportedOperationException(method);
      };
    }

    /** Makes a client. With "release", it also gets that release of the test service Payments. */
    void connect() {
      var builder = Client.builder(Values.strings(args));
      option("timeout").map(Values::duration).ifPresent(builder::timeout);
      option("socket_timeout").map(Values::duration).ifPresent(builder::socketTimeout);
      option("turn_timeout").map(Values::duration).ifPresent(builder::turnTimeout);
      option("max_connections").map(JsonNode::asInt).ifPresent(builder::maxConnections);
      option("client_name").map(JsonNode::asString).ifPresent(builder::clientName);
      flag("routes").ifPresent(builder::routes);
      option("idle_timeout").map(Values::duration).ifPresent(builder::idleTimeout);
      flag("tracing").ifPresent(traces -> builder.hooks(tracing()));
      option("secrets").map(secrets -> list(secrets, Values::bytes)).ifPresent(builder::secrets);
      var db = builder.build(new Drafts());
      clients.put(request.get("client"), db);
      option("release")
          .ifPresent(
              release -> services.put(request.get("client"), Payments.of(db, release.asInt())));
    }

    Payments service() {
      return services.get(request.get("client"));
    }

    TracingHooks tracing() {
      var exporter = InMemorySpanExporter.create();
      exporters.put(request.get("client"), exporter);
      var spans =
          SdkTracerProvider.builder().addSpanProcessor(SimpleSpanProcessor.create(exporter));
      return new TracingHooks(OpenTelemetrySdk.builder().setTracerProvider(spans.build()).build());
    }

    boolean shutDown(Client<Payload> db) {
      return db.shutdown(duration(request.at("/options/timeout")));
    }

    void follow(Client<Payload> db) throws InterruptedException {
      var events =
          second().map(after -> db.follow(first(), number(after))).orElse(db.follow(first()));
      aborted.thenRun(events::close);
      iterate(events.iterator(), event -> event);
    }

    void read(Client<Payload> db) throws InterruptedException {
      var reader = args.get(0).isString() ? db.read(first()) : db.read(query(args.get(0)));
      second().map(Values::number).ifPresent(reader::after);
      option("limit").map(Values::number).ifPresent(reader::limit);
      option("types").map(Values::strings).ifPresent(reader::types);
      option("tags").map(Values::strings).ifPresent(reader::tags);
      option("match").map(Values::strings).ifPresent(reader::match);
      flag("linearizable").ifPresent(reader::linearizable);
      iterate(
          (flag("backwards").orElse(false) ? reader.backwards() : reader).iterator(),
          event -> event);
    }

    Object append(Client<Payload> db) {
      var options = new AppendOptions();
      for (var last : request.at("/options/expected").properties()) {
        if (last.getValue().isNull()) {
          options.expectEmpty(last.getKey());
        } else {
          options.expect(last.getKey(), number(last.getValue()));
        }
      }
      option("unless").map(Values::query).ifPresent(options::unless);
      option("key").map(JsonNode::asString).ifPresent(options::key);
      // The suite's option "retry" names the key of an unknown outcome, which is then repeated.
      AppendOptions chosen = option("retry").map(key -> doubts.get(key.asString())).orElse(options);
      try {
        return versionsOf(db.append(list(args, Values::newEvent), chosen));
      } catch (UnknownOutcomeException e) {
        e.retry().ifPresent(retry -> doubts.put(retry.key().orElseThrow(), retry));
        throw e;
      }
    }

    Object decide(Client<Payload> db) throws Exception {
      var command =
          second()
              .or(() -> option("command_id"))
              .map(id -> new CommandId(request.at("/options/scope").asString(""), id.asString()));
      Decider<Payload, Exception> decider = view -> callBack(view, List.of());
      var outcome = command.isPresent() ? db.decide(command.get(), decider) : db.decide(decider);
      if (outcome.isRepeat()) {
        repeats.put(request.get("client") + " " + outcome.position(), outcome);
      }
      return object(
          "$ events versions is_repeat",
          "Outcome",
          outcome.events(),
          versionsOf(outcome),
          outcome.isRepeat());
    }

    void project(Client<Payload> db) throws InterruptedException {
      var projection =
          db.project(first(), second().map(after -> Values.untagged(after).asString()).orElse("0"));
      flag("follow").ifPresent(projection::follow);
      option("types").map(Values::strings).ifPresent(projection::types);
      option("tags").map(Values::strings).ifPresent(projection::tags);
      option("match").map(Values::strings).ifPresent(projection::match);
      flag("erasures").ifPresent(projection::erasures);
      flag("whole_transactions").ifPresent(projection::wholeTransactions);
      option("name").map(JsonNode::asString).ifPresent(projection::name);
      aborted.thenRun(projection::close);
      iterate(
          projection.iterator(),
          batch ->
              object(
                  "$ items after checkpoint full_checkpoint is_caught_up forgotten",
                  "Batch",
                  batch.items(),
                  args.path(1).isString()
                      ? batch.after()
                      : Long.valueOf(batch.after().split("@")[0]),
                  batch.position(),
                  batch.checkpoint(),
                  batch.isCaughtUp(),
                  batch.forgotten()));
    }

    void work(Client<Payload> db) {
      var worker =
          db.worker(Values.group(args.get(0)), (view, event) -> callBack(view, List.of(event)));
      flag("follow").ifPresent(worker::follow);
      flag("correlate").ifPresent(worker::correlate);
      option("batch").map(JsonNode::asInt).ifPresent(worker::batch);
      option("concurrency").map(JsonNode::asInt).ifPresent(worker::concurrency);
      option("handler_timeout").map(Values::duration).ifPresent(worker::handlerTimeout);
      aborted.thenRunAsync(worker::close, task -> new Thread(task).start()); // it waits
      worker.run();
    }

    boolean isGone(Client<Payload> db, JsonNode erased) {
      Duration timeout = duration(request.at("/options/timeout"));
      return erased.isString()
          ? db.waitUntilGone(erased.asString(), timeout)
          : db.waitUntilGone(List.of(JSON.treeToValue(erased, Erased.class)), timeout);
    }

    <T> void iterate(Iterator<T> iterator, Function<T, Object> convert)
        throws InterruptedException {
      while (true) {
        var items = new ArrayList<Object>();
        for (int count = inbox.take().path("next").asInt(0);
            items.size() < count && iterator.hasNext(); ) {
          items.add(convert.apply(iterator.next()));
        }
        if (items.isEmpty()) {
          return;
        }
        say(object("items", items));
      }
    }

    /**
     * Stands for the application's function. It serves the suite's "read", "fold" and "stopping",
     * until a line has the "decided" events or an exception to "fail" with. "again" throws the last
     * read's.
     */
    List<NewEvent<Payload>> callBack(View<Payload> view, List<?> arguments) throws Exception {
      Call own = announce(arguments);
      Exception lastError = null;
      JsonNode line = own.inbox.take();
      for (;
          line.has("read") || line.has("fold") || line.has("stopping");
          line = own.inbox.take()) {
        JsonNode asked = line;
        lastError =
            own.answer(() ->
                asked.has("stopping")
                    ? view.isStopping()
                    : asked.has("read")
                        ? readView(view, asked.get("read"))
                        : fold(view, asked.get("fold")));
      }
      calls.remove(own.request.get("id"));
      if (line.has("decided")) {
        return list(line.get("decided"), Values::newEvent);
      }
      if (line.get("fail").asString().equals("strange")) {
        throw new StrangeError();
      }
      throw switch (line.get("fail").asString()) {
        case "again" -> Objects.requireNonNull(lastError);
        case "later" -> new RetryLaterException(duration(line.get("with")));
        case "unavailable" -> new UnavailableException(line.get("with").asString(), null);
        case "park" -> new ParkException(line.get("with").asString());
        default -> new IOException(line.get("with").asString());
      };
    }
  }

  private static Object readView(View<Payload> view, JsonNode args) {
    JsonNode source = args.get(0);
    if (args.get(1).isNull()) {
      return source.isString() ? view.read(source.asString()) : view.read(query(source));
    }
    long after = number(args.get(1));
    return source.isString()
        ? view.read(source.asString(), after)
        : view.read(query(source), after);
  }

  /**
   * Folds a stream's payloads into a list, and also returns how many events were applied, which
   * shows whether a snapshot was used. The arguments are the stream, the snapshots' interval and
   * schema, and whether to use a second fold, which reverses the list.
   */
  private static Object fold(View<Payload> view, JsonNode args) {
    var count = new AtomicInteger();
    var fold =
        new Fold<List<String>, Payload>(
            List::of,
            (state, event) -> {
              count.incrementAndGet();
              var next = new ArrayList<>(state);
              next.add(event.payload().text());
              return next;
            });
    var reversed =
        new Fold<List<String>, Payload>(
            List::of,
            (state, event) ->
                Stream.concat(fold.evolve().apply(List.of(), event).stream(), state.stream())
                    .toList());
    var snapshots =
        new Snapshots<List<String>>(
            JSON.treeToValue(args.get(2), Object.class),
            args.get(1).asInt(),
            JSON::writeValueAsBytes,
            json -> List.of(JSON.readValue(json, String[].class)));
    return List.of(
        view.fold(
            args.get(0).asString(),
            args.get(3).asBoolean() ? reversed : fold,
            Faulty.orElse(snapshots)),
        count.get());
  }
}
