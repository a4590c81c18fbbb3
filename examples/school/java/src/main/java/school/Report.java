package school;

import io.sierradb.Batch;
import io.sierradb.Client;
import io.sierradb.Event;
import io.sierradb.Projection;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Component;
import org.springframework.transaction.support.TransactionTemplate;

/**
 * The school example's read model: each student's email and balance, in the tables of schema.sql. A
 * projection reads all events in batches from the stored checkpoint. The checkpoint says how far it
 * has read, and {@code batch.after()} is the one that a batch follows. A batch also has erasures,
 * which say that events have lost their content. One in a student's stream clears the email.
 */
@Component
record Report(Client<SchoolEvent> db, JdbcTemplate sql, TransactionTemplate transactions) {
  private static final Pattern STREAM = Pattern.compile("(student|wallet)-(.+)");

  /** Keeps the tables up to date in the background, until the client is shut down. */
  Projection<SchoolEvent> follow() {
    return projection().start(this::store);
  }

  /** Catches up, and returns the rows as text. */
  String update() {
    projection().follow(false).forEach(this::store);
    String rows =
        "SELECT name || ' ' || COALESCE(email, '-') || ' ' || balance FROM students ORDER BY name";
    return String.join(", ", sql.queryForList(rows, String.class));
  }

  private Projection<SchoolEvent> projection() {
    String stored = "SELECT checkpoint FROM checkpoints WHERE name = 'report'";
    return db.project("$all", sql.queryForObject(stored, String.class)).name("report");
  }

  /** The rows and the checkpoint change in one transaction, so each event counts once. */
  private void store(Batch<SchoolEvent> batch) {
    String move = "UPDATE checkpoints SET checkpoint = ? WHERE name = 'report' AND checkpoint = ?";
    transactions.executeWithoutResult(
        transaction -> {
          if (sql.update(move, batch.checkpoint(), batch.after()) == 0) {
            throw new IllegalStateException("another instance is ahead");
          }
          batch.items().forEach(this::apply);
        });
  }

  private void apply(Batch.Item<SchoolEvent> item) {
    Matcher stream = STREAM.matcher(item.stream());
    if (!stream.matches()) {
      return;
    }
    String student = stream.group(2);
    SchoolEvent data = item instanceof Event<SchoolEvent> event ? event.data().orElse(null) : null;
    sql.update("INSERT INTO students (name) VALUES (?) ON CONFLICT DO NOTHING", student);
    if (stream.group(1).equals("student")) {
      String email = data instanceof SchoolEvent.Registered known ? known.email() : null;
      sql.update("UPDATE students SET email = ? WHERE name = ?", email, student);
    } else if (data != null) {
      String add = "UPDATE students SET balance = balance + ? WHERE name = ?";
      sql.update(add, data.change(), student);
    }
  }
}
