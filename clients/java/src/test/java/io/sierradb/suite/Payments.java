package io.sierradb.suite;

import io.sierradb.Client;
import io.sierradb.Event;
import io.sierradb.Fold;
import io.sierradb.Metadata;
import io.sierradb.NewEvent;
import io.sierradb.jackson.JsonCodec;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Implements three releases of a payment service, with which the conformance suite tests a rolling
 * change of schema.
 *
 * <p>Release 0 reads and writes Payment in euros. Releases 1 and 2 read that as Paid in cents,
 * through an upcaster. Release 1 still writes the old form, and release 2 writes Paid in schema
 * version 2. {@code storeIncomplete} appends events that the library must refuse.
 */
record Payments(Client<Payments.Any> db, JsonCodec<Payments.Any> codec, int release) {
  interface Any {
    default long cents() {
      return 0;
    }
  }

  sealed interface Older extends Any {}

  sealed interface Newer extends Any {}

  record Payment(long euros) implements Older {
    @Override
    public long cents() {
      return 100 * euros;
    }
  }

  record Paid(long cents, String note) implements Newer {}

  /** A type of the application's own, with the name of the library's. */
  record Snapshot(String photo) implements Older, Newer {}

  record Wrapped(Gift amount) implements Older, Newer {}

  /** Jackson doesn't see an accessor without "get". */
  static final class Gift {
    private String giver = "";

    Gift from(String name) {
      giver = name;
      return this;
    }

    String giver() {
      return giver;
    }
  }

  private static final Fold<Long, Any> TOTAL = Fold.of(() -> 0L, (sum, it) -> sum + it.cents());

  @SuppressWarnings("unchecked")
  static Payments of(Client<?> db, int release) {
    var codec = (JsonCodec<Any>) (release == 0 ? JsonCodec.of(Older.class) : newer(release));
    return new Payments(db.withCodec(codec), codec, release);
  }

  private static JsonCodec<? extends Any> newer(int release) {
    var reader =
        JsonCodec.of(Newer.class)
            .withAlias(Paid.class, "Payment")
            .withUpcaster(
                Paid.class,
                1,
                old ->
                    Map.of(
                        "cents",
                        100 * ((Number) old.get("euros")).longValue(),
                        "note",
                        old.getOrDefault("note", "")));
    if (release == 2) {
      return reader.writing(Paid.class, 2);
    }
    return reader
        .writingAs(Paid.class, "Payment")
        .writing(
            Paid.class,
            1,
            paid ->
                Map.of(
                    "euros",
                    ((Number) paid.get("cents")).longValue() / 100,
                    "note",
                    paid.get("note")));
  }

  /** Appends a payment, and returns the stream's total in cents before it. */
  long pay(String stream, long cents) {
    var before = new AtomicLong();
    Any paid = release == 0 ? new Payment(cents / 100) : new Paid(cents, "tea");
    db.decide(view -> {
      before.set(view.fold(stream, TOTAL, codec.snapshots(Long.class, "cents 1").every(5)));
      return List.of(NewEvent.of(stream, paid));
    });
    return before.get();
  }

  /**
   * Sums the payments of a key such as $all, in the streams whose names contain the prefix. Asking
   * for a Snapshot shows that the library's own snapshots aren't decoded as one.
   */
  long tally(String key, String prefix) {
    long sum = 0;
    for (var batch : db.project(key, "0").follow(false).erasures(false)) {
      for (var item : batch.items()) {
        if (item instanceof Event<Any> event && event.stream().contains(prefix)) {
          sum += event.data(Snapshot.class).map(Any::cents).orElse(0L);
          sum += event.data(Payment.class).map(Any::cents).orElse(0L);
          sum += event.data(Paid.class).map(Any::cents).orElse(0L);
        }
      }
    }
    return sum;
  }

  /** Appends an event with a field that JSON loses, or else with a schema version that it lacks. */
  boolean storeIncomplete(String stream, String how) {
    var stated = Metadata.of(Map.of("schema_version", 7));
    NewEvent<? extends Any> event =
        how.equals("field")
            ? NewEvent.of(stream, new Wrapped(new Gift().from("ann")))
            : NewEvent.of(stream, new Snapshot("")).withMetadata(stated);
    return db.append(event).isRepeat();
  }
}
