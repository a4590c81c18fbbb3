package school;

import static java.nio.file.StandardCopyOption.ATOMIC_MOVE;
import static java.nio.file.StandardOpenOption.CREATE;
import static java.nio.file.StandardOpenOption.SYNC;
import static java.nio.file.StandardOpenOption.TRUNCATE_EXISTING;

import io.sierradb.Batch;
import io.sierradb.Client;
import io.sierradb.Event;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Objects;
import java.util.TreeMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import tools.jackson.databind.json.JsonMapper;

/** A read model. Its file is replaced as a whole, so the rows always fit the checkpoint. */
record Report(String checkpoint, TreeMap<String, Row> rows) {
  private static final Path FILE = Path.of("report.json");
  private static final Pattern STREAM = Pattern.compile("(student|wallet)-(.+)");
  private static final JsonMapper JSON = new JsonMapper();

  record Row(String email, int balance) {
    @Override
    public String toString() {
      return Objects.toString(email, "-") + " " + balance;
    }
  }

  static Report update(Client<SchoolEvent> db) throws IOException {
    var report =
        Files.exists(FILE) ? JSON.readValue(FILE, Report.class) : new Report("0", new TreeMap<>());
    for (var batch : db.project("$all", report.checkpoint).follow(false).name("report")) {
      report = new Report(batch.checkpoint(), report.rows);
      batch.items().forEach(report::apply);
      Path next = Path.of(FILE + ".new");
      Files.write(next, JSON.writeValueAsBytes(report), CREATE, TRUNCATE_EXISTING, SYNC);
      Files.move(next, FILE, ATOMIC_MOVE);
    }
    return report;
  }

  private void apply(Batch.Item<SchoolEvent> item) {
    Matcher stream = STREAM.matcher(item.stream());
    if (!stream.matches()) {
      return;
    }
    Row row = rows.getOrDefault(stream.group(2), new Row(null, 0));
    SchoolEvent data = item instanceof Event<SchoolEvent> event ? event.data().orElse(null) : null;
    if (stream.group(1).equals("student")) {
      row =
          new Row(data instanceof SchoolEvent.Registered known ? known.email() : null, row.balance);
    } else if (data != null) {
      row = new Row(row.email, row.balance + data.change());
    }
    rows.put(stream.group(2), row);
  }

  @Override
  public String toString() {
    return String.join(", ", rows.keySet().stream().map(id -> id + " " + rows.get(id)).toList());
  }
}
