package io.sierradb.suite;

import com.zaxxer.hikari.HikariDataSource;
import io.sierradb.Batch;
import io.sierradb.Client;
import io.sierradb.Event;
import io.sierradb.NewEvent;
import io.sierradb.jackson.JsonCodec;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Arrays;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;

/**
 * This library's side of tests/bench/read_models. The arguments are SIDE WORK NUMBER STORE-URL
 * DATABASE-URL, which tests/bench/read_models_program.py describes. The program prints one number,
 * and exits when its input ends.
 */
public final class ReadModelsBench {
  record EmailAdded(String address) {}

  private interface Wait {
    void until(long position) throws SQLException, InterruptedException;
  }

  private static final long PAUSE_MS = 20;

  private final Client<EmailAdded> db;
  private final HikariDataSource pool = new HikariDataSource();

  private ReadModelsBench(String storeUrl, String databaseUrl) {
    db = Client.builder(storeUrl).build(JsonCodec.of(EmailAdded.class));
    pool.setJdbcUrl(databaseUrl);
    pool.setMaximumPoolSize(2);
  }

  public static void main(String[] arguments) throws Exception {
    var bench = new ReadModelsBench(arguments[3], arguments[4]);
    System.out.println(bench.measure(arguments[0], arguments[1], Integer.parseInt(arguments[2])));
    System.in.readAllBytes();
    System.exit(0);
  }

  private double measure(String side, String work, int appends) throws Exception {
    long last = 0;
    for (var event : db.read("$all").backwards().limit(1)) {
      last = event.position();
    }
    long begun = System.nanoTime();
    var wait = side.equals("hand") ? startByHand() : startModel();
    if (work.equals("rebuild")) {
      wait.until(last);
      return (System.nanoTime() - begun) / 1e9;
    }
    var nanos = new long[2 * appends];
    for (int i = 0; i < nanos.length; i++) {
      Thread.sleep(PAUSE_MS);
      begun = System.nanoTime();
      wait.until(db.append(NewEvent.of("person-0", new EmailAdded("ann@example.org"))).position());
      nanos[i] = System.nanoTime() - begun;
    }
    Arrays.sort(nanos, appends, nanos.length);
    return nanos[appends + appends / 2] / 1e6;
  }

  private Wait startModel() throws SQLException {
    var model =
        db.readModel("emails-1", pool::getConnection)
            .setup(sql -> update(sql, "TRUNCATE emails"))
            .apply(ReadModelsBench::apply)
            .erase(ReadModelsBench::erase)
            .start();
    return position -> model.waitFor(position, Duration.ofHours(1));
  }

  private Wait startByHand() {
    var committed = new LinkedBlockingQueue<Long>();
    new Thread(() -> loopByHand(committed)).start();
    return position -> {
      long reached = 0;
      while (reached < position) {
        reached = committed.take();
      }
    };
  }

  private void loopByHand(BlockingQueue<Long> committed) {
    try (var sql = pool.getConnection()) {
      sql.setAutoCommit(false);
      for (var batch : db.project("$all", "0").name("emails")) {
        var move = "UPDATE progress SET checkpoint = ? WHERE checkpoint = ?";
        if (update(sql, move, batch.checkpoint(), batch.after()) == 0) {
          throw new SQLException("another instance is ahead");
        }
        for (var item : batch.items()) {
          if (item instanceof Batch.Erasure<EmailAdded> erasure) {
            erase(sql, erasure);
          } else if (item instanceof Event<EmailAdded> event) {
            apply(sql, event);
          }
        }
        sql.commit();
        committed.add(batch.position());
      }
    } catch (SQLException error) {
      throw new IllegalStateException(error);
    }
  }

  private static void apply(Connection sql, Event<EmailAdded> event) throws SQLException {
    var address = event.data().orElseThrow().address();
    update(sql, "INSERT INTO emails VALUES (?, ?, ?)", event.stream(), event.version(), address);
  }

  private static void erase(Connection sql, Batch.Erasure<EmailAdded> erasure) throws SQLException {
    var text = "DELETE FROM emails WHERE stream = ? AND (version < ? OR version = ANY(?))";
    update(sql, text, erasure.stream(), erasure.below(), erasure.versions().toArray(Long[]::new));
  }

  private static int update(Connection sql, String text, Object... values) throws SQLException {
    try (var statement = sql.prepareStatement(text)) {
      for (int i = 0; i < values.length; i++) {
        statement.setObject(i + 1, values[i]);
      }
      return statement.executeUpdate();
    }
  }
}
