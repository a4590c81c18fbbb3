package io.sierradb;

import java.sql.SQLException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicReference;

/**
 * Records in a read model's row that it is torn, because a handler has used {@code sql} after its
 * batch was committed.
 *
 * <p>The instance may be waiting for the store, or may have ended, so a thread of its own writes
 * the tear at once, on a second connection. A pool may have none, so the instance writes a tear
 * that is still due before its next step, and commits no batch until then.
 */
final class ModelTears {
  private static final long WRITE_MS = 1000;
  private static final long RETRY_MS = 10;

  private final Session session;
  private final ModelTable.Address address;
  private final AtomicReference<IllegalStateException> due = new AtomicReference<>();

  ModelTears(Session session, ModelTable.Address address) {
    this.session = session;
    this.address = address;
  }

  /** Waits only briefly for the write, since a batch may have the row, and wait for the caller. */
  void tear(IllegalStateException error) {
    if (due.getAndSet(error) != null) {
      return;
    }
    Session.LOG.error(
        "the read model {} is torn: correct its handler, and call reset", address.name(), error);
    var written = new CompletableFuture<Void>();
    Loop.start(
        "sierradb-tear",
        () -> {
          writeAside();
          written.complete(null);
        });
    Time.await(written, Time.now() + WRITE_MS);
  }

  void throwIfDue() {
    IllegalStateException error = due.get();
    if (error != null) {
      throw error;
    }
  }

  /** Writes the tear that is due, if there is one. The table must be outside a transaction. */
  void write(ModelTable table) throws SQLException {
    for (var error = due.get(); error != null; error = due.get()) {
      table.tear(error);
      due.compareAndSet(error, null);
    }
  }

  /** Outlasts the lock timeouts of a batch, for up to a stall. */
  private void writeAside() {
    long until = Time.now() + address.stallMs();
    try (ModelTable table = address.open()) {
      while (due.get() != null) {
        try {
          write(table);
        } catch (SQLException e) {
          if (!ModelTable.isContended(e) || Time.now() >= until) {
            throw e;
          }
          table.sql.rollback();
          Time.sleep(RETRY_MS, until);
        }
      }
    } catch (SQLException | RuntimeException e) {
      if (due.get() != null) {
        Session.LOG.error(
            "the status of {} doesn't show yet that it is torn",
            address.name(),
            session.redacted(e));
      }
    }
  }
}
