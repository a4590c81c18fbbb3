package io.sierradb;

import java.util.Comparator;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.function.BooleanSupplier;
import java.util.function.Function;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;

/**
 * Asks the store for what a read model lacks. Each request that has a checkpoint throws a {@link
 * RestoredException} if the store no longer has all that lies before it.
 *
 * <p>The server's rows are events and records of its deletion log. The items are what the model's
 * handlers get of them: erasures, and the events that are neither erased nor skipped. If the
 * model's row has {@code forgets}, the erasures of subjects' keys are found too, whatever the
 * filters.
 */
record ModelFeed<E>(Session session, Codec<E> codec, Selection selection) {
  record Page<E>(
      List<Event<E>> rows,
      List<Batch.Item<E>> items,
      List<Batch.Erasure<E>> forgettings,
      String checkpoint,
      boolean hasMore) {
    boolean hasWork() {
      return !items.isEmpty() || !forgettings.isEmpty();
    }

    /** Counts in the order of the handlers' calls. */
    Batch.Item<E> at(int index) {
      return index < items.size() ? items.get(index) : forgettings.get(index - items.size());
    }

    Optional<Batch.Item<E>> first() {
      return Stream.concat(items.stream(), forgettings.stream())
          .min(Comparator.comparingLong(Batch.Item::position));
    }

    int rowsBefore(Batch.Item<E> item) {
      return (int) rows.stream().filter(row -> row.position() < item.position()).count();
    }

    /** Returns the events that may be skipped if the commit fails. An erasure's page has none. */
    List<Long> suspects() {
      return forgettings.isEmpty() && items.stream().allMatch(Event.class::isInstance)
          ? items.stream().map(Batch.Item::position).toList()
          : List.of();
    }
  }

  /**
   * Reads the next batch, which ends between the store's transactions. A read that blocks goes on
   * for its time while it finds no item, so that a busy store causes no tight loop of writes.
   */
  Page<E> next(String reader, ModelRow row, int count, boolean blocks, BooleanSupplier isStopped) {
    var options = new Words("WHOLE", "READER", reader).addIf(blocks, "BLOCK", Cursor.BLOCK_MS);
    long until = Time.now() + (blocks ? Cursor.BLOCK_MS : 0);
    for (String after = row.checkpoint(); ; ) {
      Request request = scan(after, "+", count, options).pooled(!blocks).unless(isStopped);
      Reply reply = request.by(blocks ? Time.NEVER : session.deadline()).send();
      Page<E> page =
          pageOf(reply, row, after, further -> further.by(session.deadline()).unless(isStopped));
      if (page.hasWork() || page.rows().isEmpty() || Time.now() >= until) {
        Opener.prepare(session, page.items(), isStopped);
        return page;
      }
      after = page.checkpoint();
    }
  }

  /** Returns the first item that the model lacks. With NEVER, each page has its own deadline. */
  Optional<Batch.Item<E>> firstWaiting(ModelRow row, long deadline) {
    String after = row.resumesAfter();
    for (int count = 1; ; count = Math.min(2 * count, Cursor.PAGE_EVENTS)) {
      Request request = scan(after, "+", count, new Words());
      Page<E> page =
          pageOf(
              request.by(Math.min(deadline, session.deadline())).send(),
              row,
              after,
              further -> further.by(Math.min(deadline, session.deadline())));
      if (page.hasWork() || !page.hasMore()) {
        return page.first();
      }
      after = page.checkpoint();
    }
  }

  /** Returns the events of the next transaction, if the model is failing there at no known one. */
  List<Long> suspects(ModelRow row) {
    if (row.failure() == null || row.failedAt() != null || row.isNew() || row.isTorn()) {
      return List.of();
    }
    for (String after = row.checkpoint(); ; ) {
      Request request = scan(after, "+", 1, new Words("WHOLE"));
      Page<E> page =
          pageOf(
              request.by(session.deadline()).send(),
              row,
              after,
              further -> further.by(session.deadline()));
      if (page.hasWork() || !page.hasMore()) {
        return page.suspects();
      }
      after = page.checkpoint();
    }
  }

  /** Has the store check the filters and the checkpoint, by a read of an empty range. */
  void confirm(ModelRow row, long deadline, BooleanSupplier isStopped) {
    scan(row.resumesAfter(), row.position(), 0, new Words()).by(deadline).unless(isStopped).send();
  }

  long newestPosition(long deadline) {
    return session.request("EPOSITION").by(deadline).send().number();
  }

  private Request scan(String after, Object end, int count, Words options) {
    var range = new Words("ESCAN", selection.key(), "-", end, "AFTER", after, "COUNT", count);
    return session.request(range, "DELETIONS", options, selection.words(), Event.ALL_FIELDS);
  }

  /** The function sets the limits of the further requests that the forgettings may need. */
  private Page<E> pageOf(Reply reply, ModelRow row, String after, UnaryOperator<Request> limit) {
    List<Event<E>> rows =
        reply.get("events").list(one -> new Event<>(one, selection.key(), codec, 0));
    Set<Long> skipped = Set.copyOf(row.skippedPositions());
    List<Batch.Item<E>> items = selection.itemsOf(rows);
    items.removeIf(item ->
        item instanceof Event<E> event && (event.isErased() || skipped.contains(event.position())));
    String reached = reply.get("checkpoint").text();
    Function<Words, Reply> ask = scan -> limit.apply(session.request(scan)).send();
    List<Batch.Erasure<E>> forgettings =
        row.forgets() ? Forgettings.between(selection.key(), rows, after, reached, ask) : List.of();
    return new Page<>(rows, items, forgettings, reached, reply.get("has_more").number() != 0);
  }
}
