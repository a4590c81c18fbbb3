package io.sierradb.suite;

import static io.sierradb.suite.Values.JSON;
import static io.sierradb.suite.Values.duration;
import static io.sierradb.suite.Values.number;
import static io.sierradb.suite.Values.object;

import io.sierradb.Client;
import io.sierradb.Codec;
import io.sierradb.Event;
import io.sierradb.ModelStatus;
import io.sierradb.ModelTimeoutException;
import io.sierradb.Payload;
import io.sierradb.ReadModel;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import tools.jackson.databind.JsonNode;

/**
 * The part of the conformance driver that runs read models (clients/SCENARIOS.md). A model's
 * handlers live in the suite: each announces its call, and takes the steps that come back.
 */
final class Models {
  /** The exchange of lines with the suite that belongs to one call. */
  interface Exchange {
    /** Announces a call of a handler, and returns the suite's answer. */
    JsonNode ask(List<?> arguments) throws InterruptedException;

    CompletableFuture<?> aborted();
  }

  private static final class SampleError extends Exception {
    private static final long serialVersionUID = 1;

    SampleError(String message) {
      super(message);
    }
  }

  /** A codec that fails on a payload that isn't JSON. */
  private static final class JsonPayloads implements Codec<Payload> {
    @Override
    public Payload encode(Payload event) {
      return event;
    }

    @Override
    public Optional<Payload> decode(Payload payload) {
      JSON.readTree(payload.bytes());
      return Optional.of(payload);
    }
  }

  private final Map<JsonNode, JsonNode> definitions = new ConcurrentHashMap<>();

  Object answer(Client<Payload> db, JsonNode request, Exchange exchange) throws Exception {
    try {
      return resultOf(db, request, exchange);
    } catch (IllegalStateException e) {
      throw new IllegalStateException(e); // Values knows a mistake only by this exact class
    }
  }

  private Object resultOf(Client<Payload> db, JsonNode request, Exchange exchange)
      throws Exception {
    JsonNode args = request.get("args");
    String method = request.get("do").asString();
    if (method.equals("query")) {
      return query(args.get(0), args.get(1).asString());
    }
    if (method.equals("model_define")) {
      definitions.put(args.get(0), request);
    }
    JsonNode definition = definitions.get(args.get(0));
    ReadModel<Payload> model = modelOf(db, definition);
    switch (method) {
      case "model_run" -> run(model, definition.get("options"), exchange);
      case "model_skip" -> model.skip(number(args.get(1)));
      case "model_reset" -> model.reset();
      case "model_status" -> {
        return statusOf(model.status());
      }
      case "model_wait_for" -> {
        return waitFor(model, args.path(1), request.at("/options/timeout"));
      }
      default -> {}
    }
    return null;
  }

  private static ReadModel<Payload> modelOf(Client<Payload> db, JsonNode definition) {
    JsonNode options = definition.get("options");
    var model =
        db.withCodec(new JsonPayloads())
            .readModel(
                definition.at("/args/1").asString(), () -> connect(definition.at("/args/2")));
    options.optional("key").map(JsonNode::asString).ifPresent(model::key);
    options.optional("types").map(Values::strings).ifPresent(model::types);
    options.optional("tags").map(Values::strings).ifPresent(model::tags);
    options.optional("match").map(Values::strings).ifPresent(model::match);
    options.optional("stall").map(Values::duration).ifPresent(model::stall);
    return model;
  }

  private static void run(ReadModel<Payload> model, JsonNode options, Exchange suite)
      throws Exception {
    if (options.path("handlers").asBoolean(true)) {
      model
          .setup(sql -> take(suite.ask(List.of("setup")), sql, null))
          .apply((sql, event) -> take(suite.ask(List.of("apply", event)), sql, event))
          .erase((sql, erasure) -> take(suite.ask(List.of("erase", erasure)), sql, null));
    }
    if (options.path("forgets").asBoolean(false)) {
      model.forget((sql, subject) -> take(suite.ask(List.of("forget", subject)), sql, null));
    }
    model.start();
    suite.aborted().thenRunAsync(model::close, task -> new Thread(task).start()); // it waits
    suite.ask(List.of("started"));
    try {
      model.ended().get();
    } catch (ExecutionException e) {
      throw e.getCause() instanceof Exception cause ? cause : e;
    }
  }

  private static void take(JsonNode answer, Connection sql, Event<Payload> event)
      throws SQLException, SampleError {
    for (JsonNode step : answer.get("steps")) {
      switch (step.get(0).asString()) {
        case "sql" -> execute(sql, step.get(1).asString());
        case "swallow" -> swallow(sql, step.get(1).asString());
        case "commit" -> sql.commit();
        case "rollback" -> sql.rollback();
        case "decode" -> event.data().orElseThrow();
        case "throw" -> throw new SampleError(step.get(1).asString());
        case "strange" -> throw new Driver.StrangeError();
        default -> throw new UnsupportedOperationException(step.toString());
      }
    }
  }

  private static Object waitFor(ReadModel<Payload> model, JsonNode position, JsonNode timeout) {
    try {
      if (position.isNull() || position.isMissingNode()) {
        model.waitFor(duration(timeout));
      } else {
        model.waitFor(number(position), duration(timeout));
      }
      return null;
    } catch (ModelTimeoutException e) {
      return e.status().map(Models::statusOf).orElseThrow(() -> e);
    }
  }

  private static Map<String, Object> statusOf(ModelStatus status) {
    return object(
        "state lag position failure failed_at skipped",
        status.state().name().toLowerCase(Locale.ROOT),
        status.lag().map(lag -> lag.toMillis() / 1000.0),
        boxed(status.position()),
        status.failure(),
        boxed(status.failedAt()),
        status.skipped());
  }

  private static Optional<Long> boxed(OptionalLong number) {
    return number.stream().boxed().findFirst();
  }

  private static List<List<String>> query(JsonNode database, String text) throws SQLException {
    try (Connection sql = connect(database)) {
      return execute(sql, text);
    }
  }

  private static Connection connect(JsonNode database) throws SQLException {
    return DriverManager.getConnection(database.get(1).asString());
  }

  private static void swallow(Connection sql, String text) {
    try {
      execute(sql, text);
    } catch (SQLException e) {
      System.err.println("a handler swallows the SQL state " + e.getSQLState());
    }
  }

  /** Returns the statement's rows, if it has any. */
  static List<List<String>> execute(Connection sql, String text) throws SQLException {
    var all = new ArrayList<List<String>>();
    try (var statement = sql.createStatement()) {
      if (statement.execute(text)) {
        try (var rows = statement.getResultSet()) {
          while (rows.next()) {
            var row = new ArrayList<String>();
            while (row.size() < rows.getMetaData().getColumnCount()) {
              row.add(rows.getString(row.size() + 1));
            }
            all.add(row);
          }
        }
      }
    }
    return all;
  }
}
