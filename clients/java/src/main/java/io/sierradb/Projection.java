package io.sierradb;

import java.time.Duration;
import java.util.Iterator;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.BooleanSupplier;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * Reads the events of {@code $all} or a key like it in their global order, in batches, for a read
 * model. An iteration is for one thread, and follows the key through any outage. It throws a {@link
 * RestoredException} if the store no longer has all that lies before its checkpoint. Each setter
 * changes this object, and returns it.
 *
 * <p>A checkpoint is a position in the global order, and the id of the store's history. Each
 * request scans from the last reply's checkpoint, so a failed one is repeated without skipping an
 * event. Once the projection has caught up, the server blocks until there are new events. Records
 * of the server's deletion log become erasures in the batch, which tell the read model that events
 * have lost their content. Each restore begins a new history.
 *
 * <p>A started projection is a Loop: closing stops it, and a shutdown whose time has run out
 * completes its {@code cutoff}.
 */
public final class Projection<E> implements Iterable<Batch<E>>, AutoCloseable {
  /** Applies one batch to a read model. */
  @FunctionalInterface
  public interface BatchHandler<E> {
    void handle(Batch<E> batch) throws Exception;
  }

  private static final String NOW = "now";

  private final Session session;
  private final Codec<E> codec;
  private final String key;
  private final String start;
  private Selection selection;
  private boolean follows = true;
  private boolean hasErasures = true;
  private boolean isWhole;
  private String name;
  private final Loops runs;
  private final CompletableFuture<Void> ended = new CompletableFuture<>();

  Projection(Session session, Loops runs, Codec<E> codec, String key, String checkpoint) {
    Source.checkOrdered("a projection", key);
    if (checkpoint == null || !checkpoint.matches("now|\\d+(@.+)?")) {
      throw new IllegalArgumentException(
          "expected a batch's checkpoint, \"0\" for the start, or \"now\", not " + checkpoint);
    }
    this.session = session;
    this.runs = runs;
    this.codec = codec;
    this.key = key;
    start = checkpoint;
    selection = Selection.of(key);
  }

  /** Takes only the events that have one of these types. Erasures come for all types. */
  public Projection<E> types(String... types) {
    selection = selection.withTypes(types);
    return this;
  }

  /** Takes only the events that have all of these tags. Erasures come for all tags. */
  public Projection<E> tags(String... tags) {
    selection = selection.withTags(tags);
    return this;
  }

  /** Takes only the streams whose names match one of these patterns, such as {@code person-*}. */
  public Projection<E> match(String... patterns) {
    selection = selection.matching(patterns);
    return this;
  }

  /** If false, the projection ends once it has caught up, and throws in an outage. */
  public Projection<E> follow(boolean follows) {
    this.follows = follows;
    return this;
  }

  /** If false, erasures are left out. */
  public Projection<E> erasures(boolean hasErasures) {
    this.hasErasures = hasErasures;
    return this;
  }

  /**
   * If true, batches end between transactions, unless that takes the server over 1000 further
   * events or a second of waiting.
   */
  public Projection<E> wholeTransactions(boolean isWhole) {
    this.isWhole = isWhole;
    return this;
  }

  /** Operators see the projection's lag under this name. */
  public Projection<E> name(String name) {
    this.name = name;
    return this;
  }

  @Override
  public Iterator<Batch<E>> iterator() {
    return new Pages<>(new Run()::next);
  }

  /**
   * Passes each batch to the handler, in the background, which keeps the JVM alive. If the handler
   * throws, the projection ends: start it again from its stored checkpoint.
   */
  public Projection<E> start(BatchHandler<E> handler) {
    Iterator<Batch<E>> batches = iterator();
    Loop loop = session.beginLoop(runs, follows);
    var applied = new CompletableFuture<Void>();
    Thread thread = Loop.thread("sierradb-" + key, () -> apply(batches, handler, loop, applied));
    loop.threads.add(thread);
    loop.cutoff.thenRun(thread::interrupt);
    thread.start();
    Runnable untilOver = () -> CompletableFuture.anyOf(applied, loop.cutoff).join();
    Loop.start("sierradb-projection", () -> loop.run(untilOver, ended));
    return this;
  }

  /** Returns a future that completes when a started projection has ended, and has its exception. */
  public CompletableFuture<Void> ended() {
    return ended.copy();
  }

  /** Stops this projection alone, and waits for it, as {@link Client#shutdown(Duration)} does. */
  public boolean shutdown(Duration timeout) {
    return runs.shutDown(timeout);
  }

  /** Ends the iteration, from any thread. It waits for a started projection's current batch. */
  @Override
  public void close() {
    runs.close();
  }

  private void apply(
      Iterator<Batch<E>> batches, BatchHandler<E> handler, Loop loop, CompletableFuture<Void> end) {
    try {
      while (batches.hasNext()) {
        handler.handle(batches.next());
      }
      end.complete(null);
    } catch (Throwable e) {
      if (!loop.cutoff.isDone()) {
        end.completeExceptionally(e);
        Session.LOG.error("the projection of {} has ended", key, session.redacted(e));
      }
    }
  }

  private final class Run {
    private final BooleanSupplier isClientClosed = session.beginIteration(follows);
    private Batch<E> last = new Batch<>(List.of(), start, start, false);
    private String checkpoint = start;

    /** Returns the next batch, an empty list if nothing has changed, or nothing at the end. */
    Optional<List<Batch<E>>> next() {
      if (isStopped()) {
        return Optional.empty();
      }
      if (!follows && last.isCaughtUp()) {
        if (name != null) {
          throughOutage(() -> scan(0, false)); // tells the server that the last batch is done
        }
        return Optional.empty();
      }
      return Optional.of(
          throughOutage(() -> newsOf(scan(Cursor.PAGE_EVENTS, last.isCaughtUp())))
              .orElse(List.of()));
    }

    private boolean isStopped() {
      return runs.isClosed() || isClientClosed.getAsBoolean();
    }

    private Reply scan(int count, boolean blocks) {
      if (checkpoint.equals(NOW)) {
        checkpoint = session.request("EPOSITION").unless(this::isStopped).send().text();
      }
      boolean needsDeletions = hasErasures || (session.secrets != null && Forgettings.areIn(key));
      var words = new Words("ESCAN", key, "-", "+", "AFTER", checkpoint, "COUNT", count);
      words.addIf(blocks, "BLOCK", Cursor.BLOCK_MS).add(Event.ALL_FIELDS);
      words.addIf(needsDeletions, "DELETIONS").addIf(isWhole, "WHOLE");
      words.addIf(name != null, "READER", name).add(selection.words());
      Request request = session.request(words).pooled(!blocks).unless(this::isStopped);
      return request.by(blocks ? Time.NEVER : session.deadline()).send();
    }

    /** Returns nothing in an outage. */
    private <T> Optional<T> throughOutage(Supplier<T> requests) {
      try {
        return Optional.of(requests.get());
      } catch (UnavailableException e) {
        if (!isStopped()) {
          if (!follows) {
            throw e;
          }
          Session.LOG.warn("the projection of {} waits: {}", key, e.getMessage());
          Time.sleep(Cursor.BLOCK_MS, Time.NEVER);
        }
        return Optional.empty();
      }
    }

    /** The checkpoint moves only after the page's further requests, so an outage loses nothing. */
    private List<Batch<E>> newsOf(Reply page) {
      List<Event<E>> rows = page.get("events").list(row -> new Event<>(row, key, codec, 0));
      List<Batch.Item<E>> items = selection.itemsOf(rows);
      if (!hasErasures) {
        items.removeIf(Batch.Erasure.class::isInstance);
      }
      String reached = page.get("checkpoint").text();
      List<String> forgotten = session.secrets == null ? List.of() : forgottenIn(rows, reached);
      Opener.prepare(session, items, this::isStopped);
      checkpoint = reached;
      var batch =
          new Batch<>(items, last.checkpoint(), checkpoint, page.get("has_more").number() == 0);
      if (!last.checkpoint().equals(NOW)
          && batch.position() == last.position()
          && batch.isCaughtUp() == last.isCaughtUp()) {
        return List.of();
      }
      last = batch;
      return List.of(forgotten.isEmpty() ? batch : batch.withForgotten(forgotten));
    }

    private List<String> forgottenIn(List<Event<E>> rows, String reached) {
      Function<Words, Reply> ask =
          scan -> session.request(scan).unless(this::isStopped).by(session.deadline()).send();
      return Forgettings.between(key, rows, checkpoint, reached, ask).stream()
          .map(Forgettings::subjectOf)
          .distinct()
          .toList();
    }
  }
}
