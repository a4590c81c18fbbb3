package school;

import io.sierradb.Batch;
import io.sierradb.Client;
import io.sierradb.Event;
import io.sierradb.ReadModel;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import javax.sql.DataSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;
import org.springframework.stereotype.Component;

/**
 * The school example's read model: each student's email and balance, in the table {@code students}.
 * The library keeps it up to date in the background, until Spring closes this bean. An erasure says
 * that events have lost their content. One in a student's stream clears the email, and so does
 * forgetting the student.
 */
@Component
final class Report implements AutoCloseable {
  final Client<SchoolEvent> db;
  private final JdbcTemplate queries;
  private final ReadModel<SchoolEvent> model;

  Report(Client<SchoolEvent> db, DataSource pool) throws SQLException {
    this.db = db;
    queries = new JdbcTemplate(pool);
    model =
        db.readModel("report-2", pool::getConnection)
            .match("student-*", "wallet-*")
            .setup(Report::setup)
            .apply(Report::apply)
            .erase(Report::erase)
            .forget(Report::forget)
            .start();
  }

  /** Waits until the table has all that is stored now, and returns its rows as text. */
  String text() {
    model.waitFor(Duration.ofMinutes(1));
    String rows =
        "SELECT name || ' ' || COALESCE(email, '-') || ' ' || balance FROM students ORDER BY name";
    return String.join(", ", queries.queryForList(rows, String.class));
  }

  CompletableFuture<Void> ended() {
    return model.ended();
  }

  @Override
  public void close() {
    model.close();
  }

  private static void setup(Connection sql) {
    update(sql, "DROP TABLE IF EXISTS students");
    update(sql, "CREATE TABLE students (name varchar PRIMARY KEY, email varchar, balance integer)");
  }

  private static void apply(Connection sql, Event<SchoolEvent> event) {
    String name = event.stream().split("-", 2)[1];
    update(sql, "INSERT INTO students VALUES (?, NULL, 0) ON CONFLICT DO NOTHING", name);
    SchoolEvent data = event.data().orElse(null);
    if (data instanceof SchoolEvent.Registered registered) {
      String email = registered.email().value(); // null if the student is forgotten
      update(sql, "UPDATE students SET email = ? WHERE name = ?", email, name);
    } else if (data != null) {
      update(sql, "UPDATE students SET balance = balance + ? WHERE name = ?", data.change(), name);
    }
  }

  private static void erase(Connection sql, Batch.Erasure<SchoolEvent> erasure) {
    update(sql, "UPDATE students SET email = NULL WHERE 'student-' || name = ?", erasure.stream());
  }

  private static void forget(Connection sql, String student) {
    update(sql, "UPDATE students SET email = NULL WHERE name = ?", student);
  }

  /** A handler must use the connection that it gets, which has the model's transaction. */
  private static void update(Connection sql, String statement, Object... values) {
    new JdbcTemplate(new SingleConnectionDataSource(sql, true)).update(statement, values);
  }
}
