import io.sierradb.*;
import io.sierradb.jackson.JacksonCodec;
import io.sierradb.jackson.JsonCodec;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.stream.Collectors;
import tools.jackson.databind.node.JsonNodeFactory;

/**
 * An application as it was written for the Java library of 0.6.0. It uses each method and each
 * option. Never adapt it: if it fails, so do the programs of users. Its argument is the URL of an
 * empty store.
 */
public class Program {
  sealed interface Shop {}

  record Opened(String owner) implements Shop {}

  record Paid(int amount) implements Shop {}

  record Taken() implements Shop {}

  record Expired() implements Shop {}

  record Job(String kind) implements Shop {}

  record Done(int deliveries) implements Shop {}

  sealed interface Shelf {}

  record Counted(int amount) implements Shelf {}

  record Summed(int total) implements Shelf {}

  static final Duration LONG = Duration.ofMinutes(2);
  static final JacksonCodec<Shop> CODEC =
      JacksonCodec.of(Shop.class)
          .withUpcaster(
              Opened.class,
              1,
              old -> JsonNodeFactory.instance.objectNode().set("owner", old.get("name")));

  static class Tracing implements Hooks {
    final List<String> handled = new CopyOnWriteArrayList<>();
    final Set<String> commands = ConcurrentHashMap.newKeySet();

    @Override
    public Map<String, ?> metadata() {
      return Map.of("traceparent", "00-1");
    }

    @Override
    public <T> T handling(Event<?> event, Callable<T> next) throws Exception {
      handled.add(event.payload().text());
      return next.call();
    }

    @Override
    public void onRequest(String command, String address, Duration time, String errorCode) {
      commands.add(command);
    }
  }

  public static void main(String[] args) {
    var hooks = new Tracing();
    ClientBuilder builder = Client.builder(args[0]).timeout(LONG).socketTimeout(LONG);
    builder.connectTimeout(LONG).turnTimeout(Duration.ofSeconds(1)).maxConnections(4);
    builder.idleTimeout(LONG);
    try (Client<Shop> db = builder.routes(true).clientName("shop").hooks(hooks).build(CODEC)) {
      db.ping();
      appends(db);
      reads(db);
      decisions(db);
      workers(db);
      erasures(db);
      schemas(db);
      service(db);
    }
    print("hooks", hooks.handled.stream().sorted().toList(), hooks.commands.contains("ECOMMIT"));
  }

  static void appends(Client<Shop> db) {
    var opened = NewEvent.of("account-1", new Opened("ann")).withTags("person:ann");
    var once = new AppendOptions().expectEmpty("account-1").key("open-1");
    print("append", told(db.append(List.of(opened), once)), told(db.append(List.of(opened), once)));
    var paid = NewEvent.of("account-1", new Paid(5)).withMetadata(Metadata.of(Map.of("by", "ann")));
    print("two keys", told(db.append(List.of(paid, NewEvent.of("account-2", new Paid(7))))));
    attempt("stale", () -> db.append(List.of(paid), new AppendOptions().expect("account-1", 0)));
    attempt("another append", () -> db.append(List.of(paid), new AppendOptions().key("open-1")));
    var seat = NewEvent.of("{show}seat-1", new Taken()).withTags("seat:1");
    var taken = Query.of("{show}", Filter.ofTypes("Taken").withTags("seat:1"), Filter.ofTags("no"));
    var unless = new AppendOptions().unless(taken);
    attempt("unless", () -> db.append(List.of(seat), unless));
    attempt("unless", () -> db.append(List.of(seat), unless));
    attempt("another key", () -> db.append(List.of(paid), unless));
    var far = new AppendOptions().unless(Query.of("{show}", Filter.ofTags("no")).elsewhere());
    attempt("elsewhere", () -> db.append(List.of(NewEvent.of("note-1", new Taken())), far));
    show("query", db.read(taken.matching("*seat-*")).toList());
  }

  static void reads(Client<Shop> db) {
    var old = new Payload("Opened", "{\"name\":\"cy\"}".getBytes());
    db.withCodec(Codec.RAW).append(NewEvent.of("old-1", old));
    db.execute(List.of("XADD", "old-1", "*", "colour", "red"));
    db.append(NewEvent.of("old-1", new Expired()).dueAt(Instant.now().plus(Duration.ofDays(1))));
    for (Event<Shop> event : db.read("old-1").linearizable(true)) {
      print(event.type(), event.data(Opened.class), event.due().isPresent(), event.fields().keySet());
      print("  has", event.id() != null, event.timestamp() != null, event.position() > 0);
    }
    print("cancel", db.cancel("old-1"), db.cancel("old-1"));
    show("after", db.read("account-1").after(0).toList());
    show("last", db.read("account-1").backwards().limit(1).stream().toList());
    show("tag", db.read("$tag-person:ann").toList());
  }

  static void decisions(Client<Shop> db) {
    List<Shop> evolved = new ArrayList<>();
    Fold<Integer, Shop> total =
        Fold.of(
            () -> 0,
            (sum, event) -> {
              evolved.add(event);
              return sum + (event instanceof Paid paid ? paid.amount() : 0);
            });
    Snapshots<Integer> snapshots = CODEC.snapshots(Integer.class, "a").every(2);
    Decider<Shop, RuntimeException> pay =
        view -> List.of(NewEvent.of("account-1", new Paid(view.fold("account-1", total, snapshots))));
    for (String id : List.of("a", "b", "b")) {
      print("decide", told(db.decide(new CommandId("account-1", id), pay)));
    }
    print("evolved", evolved);
    db.decide(
        view -> {
          var query = Query.of("account-1", Filter.ALL);
          print("view", view.read("account-1").size(), view.read("account-1", 1).size());
          print("fold", view.fold("account-1", total), view.read(query, 0).equals(view.read(query)));
          return List.of();
        });
    attempt("no such version", () -> db.decide(view -> nothing(view.read("account-1", 99))));
    var fixture = new Fixture<>(CODEC).given(NewEvent.of("account-1", new Paid(3)));
    print("given", fixture.events().size(), fixture.when(pay).get(0).data());
  }

  static void workers(Client<Shop> db) {
    for (String kind : List.of("broken", "early", "fine")) {
      db.append(NewEvent.of("job-" + kind, new Job(kind)).withTags("job"));
    }
    db.append(NewEvent.of("job-skipped", new Job("skipped")));
    Handler<Shop> handle =
        (view, event) ->
            switch (event.data(Job.class).orElseThrow().kind()) {
              case "broken" -> throw new ParkException("it is broken");
              case "early" -> throw new RetryLaterException(Duration.ofDays(1));
              default -> List.of(NewEvent.of("results", new Done(event.deliveries())));
            };
    var group = new Group("$all", "g").lease(LONG).backoff(LONG, LONG).maxDeliveries(3);
    group = group.appliesSettings(true).filter(Filter.ofTags("job"), "job*");
    var late = new Group("$et-Paid", "late").skipsHistory(true).orderByStream(true);
    for (Group each : List.of(group, group, late)) {
      try (Worker<Shop> worker = db.worker(each, handle)) {
        worker.follow(false).concurrency(1).batch(5).handlerTimeout(LONG).correlate(true).run();
      }
    }
    show("results", db.read("results").toList());
    db.append(NewEvent.of("deadline-1", new Expired()).dueAfter(Duration.ZERO));
    try (Projection<Shop> fired = db.project("$et-Expired", "0").erasures(false)) {
      for (Batch<Shop> batch : fired) {
        if (!batch.items().isEmpty()) {
          show("fired", batch.items());
          break;
        }
      }
    }
  }

  static void erasures(Client<Shop> db) {
    List<Batch<Shop>> batches = new ArrayList<>();
    var accounts = db.project("$ce-account", "0").follow(false).name("accounts");
    accounts.wholeTransactions(true).forEach(batches::add);
    Batch<Shop> last = batches.get(batches.size() - 1);
    int count = batches.stream().mapToInt(batch -> batch.items().size()).sum();
    print("project", count, batches.get(0).after(), last.position() > 0, last.isCaughtUp());
    var erased = new ArrayList<>(List.of(db.erase("account-1", List.of(1L)), db.erase("account-2")));
    erased.addAll(db.eraseTag("person:ann"));
    erased.forEach(one -> print("erased", one.stream(), one.count(), one.receipt() > 0));
    List<Batch.Item<Shop>> since = new ArrayList<>();
    db.project("$ce-account", last.checkpoint()).follow(false).forEach(b -> since.addAll(b.items()));
    show("since", since);
    print("gone", db.waitUntilGone(erased, LONG), db.waitUntilGone("account-2", LONG));
    show("left", db.read("account-1").toList());
  }

  static void schemas(Client<Shop> db) {
    JsonCodec<Shelf> reads =
        JsonCodec.of(Shelf.class)
            .withUpcaster(Counted.class, 1, old -> Map.of("amount", old.get("count")))
            .withAlias(Counted.class, "Tally");
    var first = reads.writing(Counted.class, 1, now -> Map.of("count", now.get("amount")));
    Client<Shelf> older = db.withCodec(first.writingAs(Counted.class, "Tally").unchecked());
    Client<Shelf> newer = db.withCodec(reads.writing(Counted.class, 2).ignoring("Noted"));
    older.append(NewEvent.of("shelf-1", new Counted(2)));
    db.execute(List.of("EAPPEND", "shelf-1", "Noted"));
    newer.append(NewEvent.of("shelf-1", new Counted(3)));
    for (Event<Shelf> event : newer.read("shelf-1")) {
      print("schemas", event.type(), event.payload().text(), event.data(Counted.class));
    }
    Fold<Integer, Shelf> total =
        Fold.of(() -> 0, (sum, event) -> sum + (event instanceof Counted it ? it.amount() : 0));
    Decider<Shelf, RuntimeException> count =
        view -> List.of(NewEvent.of("shelf-1", new Summed(view.fold("shelf-1", total))));
    for (int round = 0; round < 2; round++) {
      var outcome = newer.decide(new CommandId("shelf-1", "sum-1"), count);
      print("eventsOf", newer.eventsOf(outcome, "shelf-1").stream().map(Event::data).toList());
    }
    try {
      older.decide(count);
    } catch (DecodingException e) {
      print("unknown type", e.stream(), e.version(), e.type());
    }
  }

  static void service(Client<Shop> db) {
    db.append(List.of(NewEvent.of("outbox", new Taken()), NewEvent.of("letters", new Job("mail"))));
    var fromNow = db.project("$all", "now").follow(false);
    List<Batch.Item<Shop>> items = new CopyOnWriteArrayList<>();
    fromNow.start(batch -> items.addAll(batch.items())).ended().join();
    print("from now", items, fromNow.shutdown(LONG));
    Handler<Shop> send =
        (view, event) -> List.of(NewEvent.of("outbox", new Done(view.isStopping() ? 1 : 0)));
    Worker<Shop> worker = db.worker(new Group("letters", "senders"), send).start();
    try (Subscription<Shop> outbox = db.follow("outbox", 0)) {
      show("follow", List.of(outbox.iterator().next()));
    }
    print("shutdown", worker.shutdown(LONG), worker.ended().join(), db.shutdown(LONG));
  }

  static List<NewEvent<Shop>> nothing(Object read) {
    return List.of();
  }

  static String told(Outcome<Shop> outcome) {
    var events = outcome.events().stream().map(NewEvent::data).toList();
    return List.of(events, outcome.versions(), outcome.position() > 0, outcome.isRepeat()).toString();
  }

  static void attempt(String what, Runnable call) {
    try {
      call.run();
      print(what, "stored");
    } catch (ConflictException e) {
      print(what, e.kind(), e.source(), e.query().isPresent(), e.version(), e.isFinal());
    } catch (RestoredException e) {
      print(what, e.position());
    } catch (RefusedException e) {
      print(what, e.code(), !e.text().isEmpty(), !e.address().isEmpty());
    } catch (UnknownOutcomeException e) {
      print(what, e.retry().flatMap(AppendOptions::key));
    } catch (UnavailableException | MissingEventsException | IllegalArgumentException e) {
      print(what, e.getClass().getSimpleName());
    }
  }

  /** Leaves out ids, times and positions, which differ from run to run. */
  static void show(String what, List<? extends Batch.Item<Shop>> items) {
    print(what);
    for (Batch.Item<Shop> item : items) {
      if (item instanceof Batch.Erasure<Shop> erasure) {
        print("  erasure", erasure.stream(), erasure.below(), erasure.versions());
      } else if (item instanceof Event<Shop> e) {
        var names = new TreeSet<>(e.metadata().asMap().keySet());
        print("  " + e.type(), e.stream(), e.version(), e.data(), names, e.tags(), e.isErased());
      }
    }
  }

  static void print(String what, Object... values) {
    String words = Arrays.stream(values).map(value -> " " + value).collect(Collectors.joining());
    System.out.println(what + ":" + words);
  }
}
