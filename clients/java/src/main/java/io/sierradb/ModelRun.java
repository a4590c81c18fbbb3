package io.sierradb;

import io.sierradb.ModelFeed.Page;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;

/**
 * One running instance of a read model. Each step reads the model's row, fetches a page of the
 * store from that row's checkpoint, and applies the page in one SQL transaction:
 *
 * <ol>
 *   <li>It replaces the checkpoint by a random mark. That locks the row, and fails if another
 *       instance has been faster. The loser stands by until the row rests.
 *   <li>It calls the handlers: those of the items, and then {@code forget}.
 *   <li>It replaces the mark by the new checkpoint, and commits. That fails if a handler has rolled
 *       back or, in PostgreSQL, swallowed an error. A mark that remains shows that a handler has
 *       committed a part of the page.
 * </ol>
 *
 * <p>The row is the only state. So after any error the instance connects again and takes an
 * ordinary step, which also settles a commit that got no answer. Only the store's refusal or the
 * application's misuse ends it.
 */
final class ModelRun<E> {
  /** What the application has said about the model. {@code forget} may be null. */
  record Settings<E>(
      ModelFeed<E> feed,
      ModelTable.Address address,
      ReadModel.Setup setup,
      ReadModel.ItemHandler<Event<E>> apply,
      ReadModel.ItemHandler<Batch.Erasure<E>> erase,
      ReadModel.ItemHandler<String> forget) {
    boolean forgets() {
      return forget != null;
    }
  }

  /** Carries whatever has made a transaction fail, and says where that was. */
  private static final class BatchFailure extends Exception {
    private static final long serialVersionUID = 1;

    BatchFailure(String message, Throwable cause) {
      super(message, cause, false, false);
    }
  }

  private static final int FIRST_COUNT = 100;
  private static final long PAUSE_MS_MIN = 100;
  private static final long PAUSE_MS_MAX = 5000;
  private static final long STANDBY_MS = 1000;
  private static final long ROLLBACK_MS = 1000;
  private static final int CAUSES_MAX = 16;
  private static final String ABORTED = "25P02";

  private final Settings<E> model;
  private final String name;
  private final Loop loop;
  private final ModelTears tears;
  private final CompletableFuture<Void> done = new CompletableFuture<>();
  private final Object interrupts = new Object();
  private volatile ModelTable table;
  private HandlerConnection guard;
  private boolean isInHandlers;
  private int count = FIRST_COUNT;
  private long pauseMs = PAUSE_MS_MIN;
  private boolean isCaughtUp;

  /** Takes ownership of the table, which {@link #connect} has returned. */
  ModelRun(Settings<E> model, Loop loop, ModelTable table) {
    this.model = model;
    name = model.address.name();
    this.loop = loop;
    tears = new ModelTears(model.feed.session(), model.address);
    this.table = table;
  }

  /**
   * Opens the table, and checks the model's filter, its handlers and the connection's transactions.
   */
  static ModelTable connect(Settings<?> model) throws SQLException {
    ModelTable opened = model.address.open();
    try {
      Optional<ModelRow> row = opened.read();
      opened.checkTransactions();
      row.ifPresent(found -> checkForgets(model, found));
      return opened;
    } catch (SQLException | RuntimeException | Error e) {
      opened.close();
      throw e;
    }
  }

  /**
   * Refuses an instance unless it has the handler {@code forget} exactly if the one that ran {@code
   * setup} had it. Tables that were filled without it may have the values of forgotten subjects. A
   * torn row may be that of a running {@code setup}, and admits no batch anyway.
   */
  private static void checkForgets(Settings<?> model, ModelRow row) {
    if (!row.isNew() && !row.isTorn() && row.forgets() != model.forgets()) {
      throw new ModelTable.Misuse(
          ("%s was built %s the handler forget, unlike this instance: give the model a new name,"
                  + " or stop the other instances and call reset")
              .formatted(model.address.name(), row.forgets() ? "with" : "without"));
    }
  }

  /**
   * Returns when the loop has stopped, or is cut off. The steps have a thread of their own, so that
   * a handler that hangs keeps neither a shutdown waiting nor the JVM alive.
   */
  void run() {
    Thread thread = Loop.daemon("sierradb-" + name, this::follow);
    loop.threads.add(thread);
    thread.start();
    // An exception comes wrapped in a CompletionException, which the owner's future unwraps.
    CompletableFuture.anyOf(done, loop.cutoff).join();
    if (done.isDone()) {
      return;
    }
    table.abort();
    synchronized (interrupts) {
      if (isInHandlers) { // elsewhere, an interrupt could close the file of an embedded database
        thread.interrupt();
      }
    }
    Time.await(done, Time.now() + ROLLBACK_MS);
  }

  private void follow() {
    try {
      guard = new HandlerConnection(tears::tear);
      boolean isConnected = true;
      do {
        stepUntilError(isConnected);
        isConnected = false;
      } while (!loop.isStopped());
      done.complete(null);
    } catch (RuntimeException | Error e) {
      Session.LOG.error("the read model {} has ended", name, model.feed.session().redacted(e));
      done.completeExceptionally(e);
    }
  }

  private void stepUntilError(boolean isConnected) {
    try (ModelTable opened = isConnected ? table : connect(model)) {
      table = opened;
      while (!loop.isStopped()) {
        tears.write(opened);
        step();
      }
      tears.write(opened);
    } catch (RestoredException e) {
      waitOut("the store was restored or replaced, and lacks events of its tables: call reset", e);
    } catch (RefusedException | ModelTable.Misuse e) {
      throw e;
    } catch (BatchFailure e) {
      waitOut(e.getMessage(), e.getCause());
    } catch (SQLException | RuntimeException e) {
      waitOut("a database has failed", e);
    }
  }

  private void waitOut(String reason, Throwable cause) {
    if (loop.isStopped()) {
      return;
    }
    try {
      Session.LOG.warn(
          "the read model {} waits, because {}",
          name,
          reason,
          model.feed.session().redacted(cause));
    } catch (RuntimeException | StackOverflowError e) { // the exception can't describe itself
      Session.LOG.warn("the read model {} waits, because {}", name, reason);
    }
    count = Math.max(count / 2, 1); // a shorter transaction may get through
    sleep(pauseMs);
    pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX);
  }

  private void step() throws SQLException, BatchFailure {
    ModelRow row = table.read().orElse(null);
    if (row == null) {
      model.feed.confirm(ModelRow.NEW, Time.NEVER, loop::isStopped); // a refusal leaves no row
      table.create();
      return;
    }
    checkForgets(model, row);
    if (row.isTorn()) {
      throw new BatchFailure(
          "a handler has committed, or has used sql too late: call reset, unless another instance is"
              + " running setup",
          null);
    }
    Page<E> page =
        row.isNew()
            ? new Page<>(List.of(), List.of(), List.of(), ModelRow.START, true)
            : model.feed.next(name, row, count, isCaughtUp, loop::isStopped);
    isCaughtUp = !page.hasMore();
    boolean isNews = row.isNew() || Reply.leadingNumber(page.checkpoint()) != row.position();
    if (!isNews) {
      pauseMs = PAUSE_MS_MIN;
    } else if (!loop.isStopped()) {
      ModelRow marked = row.marked();
      if (fence(row, marked)) {
        store(row, marked, page);
      } else {
        standBy();
      }
    }
  }

  private boolean fence(ModelRow row, ModelRow marked) throws SQLException {
    try {
      return table.lock(row, marked);
    } catch (SQLException e) {
      if (!ModelTable.isContended(e)) {
        throw e;
      }
      return false;
    }
  }

  private void standBy() throws SQLException {
    table.sql.rollback();
    Optional<ModelRow> last;
    Optional<ModelRow> seen = table.read();
    do {
      last = seen;
      sleep(STANDBY_MS);
      seen = table.read();
    } while (!seen.equals(last) && !loop.isStopped());
  }

  private void store(ModelRow row, ModelRow marked, Page<E> page)
      throws SQLException, BatchFailure {
    HandlerConnection.Transaction transaction = guard.begin(table, marked);
    Batch.Item<E> current = null;
    try {
      setInHandlers(true);
      try {
        if (row.isNew()) {
          transaction.lend(-1, model.setup);
        }
        int index = 0;
        for (Batch.Item<E> item : page.items()) {
          current = item;
          transaction.lend(index++, sql -> handle(sql, item));
        }
        for (Batch.Erasure<E> forgetting : page.forgettings()) {
          current = forgetting;
          transaction.lend(index++, sql -> forget(sql, forgetting));
        }
        current = null;
      } finally {
        setInHandlers(false);
      }
      throwIfCutOff();
      if (!table.replace(marked, row.movedTo(page.checkpoint(), model.forgets()))) {
        throw new IllegalStateException(HandlerConnection.MISUSE);
      }
      tears.throwIfDue();
      transaction.seal();
      table.sql.commit();
    } catch (Throwable thrown) {
      int late = transaction.abandon();
      Batch.Item<E> item = late >= 0 ? page.at(late) : wasAborted(thrown) ? null : current;
      onFailure(row, marked, page, item, thrown);
      return;
    }
    count = Math.min(row.isNew() ? count : 2 * count, Cursor.PAGE_EVENTS);
    pauseMs = PAUSE_MS_MIN;
  }

  /** Tells whether PostgreSQL has refused a statement for an error that any handler has caught. */
  private static boolean wasAborted(Throwable thrown) {
    return Stream.iterate(thrown, Objects::nonNull, Throwable::getCause)
        .limit(CAUSES_MAX)
        .anyMatch(one -> one instanceof SQLException e && ABORTED.equals(e.getSQLState()));
  }

  private void handle(Connection sql, Batch.Item<E> item) throws Exception {
    throwIfCutOff();
    if (item instanceof Event<E> event) {
      model.apply.handle(sql, event);
    } else {
      model.erase.handle(sql, (Batch.Erasure<E>) item);
    }
  }

  private void forget(Connection sql, Batch.Erasure<E> forgetting) throws Exception {
    throwIfCutOff();
    model.forget.handle(sql, Forgettings.subjectOf(forgetting));
  }

  /**
   * Rolls back. If the page has earlier transactions of the store than the item's, the next step
   * takes only those. An error after the handlers, as of a deferred constraint, names no item, so
   * the page is halved until it is one transaction. Then the failure is recorded, unless the
   * connection is lost, which is no item's fault.
   */
  private void onFailure(
      ModelRow row, ModelRow marked, Page<E> page, Batch.Item<E> item, Throwable thrown)
      throws SQLException, BatchFailure {
    var failure = new BatchFailure(describe(row, page, item), thrown);
    table.rollBackAfter(failure);
    int before = item == null ? Math.min(count, page.rows().size()) / 2 : page.rowsBefore(item);
    if (before > 0 && before < count) {
      count = before;
      isCaughtUp = false;
      return;
    }
    Batch.Item<E> culprit = item == null && page.suspects().size() == 1 ? page.at(0) : item;
    Long position = culprit instanceof Event ? culprit.position() : null;
    ModelRow failing = loop.cutoff.isDone() ? row : row.failing(thrown, position);
    if (row.isNew() && table.sql.getMetaData().dataDefinitionCausesTransactionCommit()) {
      // This setup has committed its mark, and has run without the lock. It may even have dropped
      // tables that another instance was filling after a reset, so all must begin anew.
      table.overwrite(failing);
    } else if (!table.lock(row, failing) && row.isNew()) {
      table.replace(marked, failing); // a setup may run again, even if it has committed
    }
    table.sql.commit();
    throw failure;
  }

  private static String describe(ModelRow row, Page<?> page, Batch.Item<?> item) {
    if (item == null) {
      return row.isNew()
          ? "setup has failed"
          : "its transaction has failed after the handlers, with the events " + page.suspects();
    }
    boolean isForgetting = page.forgettings().stream().anyMatch(one -> one == item);
    String handler = item instanceof Event ? "apply" : isForgetting ? "forget" : "erase";
    return "%s has failed in %s, at the position %d"
        .formatted(handler, item.stream(), item.position());
  }

  /** An interrupt is meant only for the handlers, and must not keep the rollback from working. */
  private void setInHandlers(boolean isInside) {
    synchronized (interrupts) {
      isInHandlers = isInside;
      Thread.interrupted(); // clears it
    }
  }

  private void throwIfCutOff() {
    if (loop.cutoff.isDone()) {
      throw new CancellationException("the shutdown's time is over");
    }
  }

  private void sleep(long ms) {
    Time.await(loop.stop, Time.now() + ms);
  }
}
