package school;

import io.sierradb.AppendOptions;
import io.sierradb.Client;
import io.sierradb.CommandId;
import io.sierradb.Decider;
import io.sierradb.Group;
import io.sierradb.NewEvent;
import io.sierradb.jackson.JacksonCodec;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import school.School.Refused;

/** The steps of the tutorial. With the argument "report", it only prints the read model. */
public final class Main {
  private Main() {}

  public static void main(String[] args) throws IOException, Refused {
    String urls = System.getenv().getOrDefault("SIERRADB_URL", "redis://localhost:9090");
    try (var db = Client.builder(urls).build(JacksonCodec.of(SchoolEvent.class))) {
      db.ping();
      if (!List.of(args).contains("report")) {
        payments(db);
        enrolments(db);
        db.append(NewEvent.of("student-bob", new SchoolEvent.Registered("bob@example.org")));
        System.out.println(Report.update(db));
        System.out.println(db.waitUntilGone(List.of(db.erase("student-bob")), Duration.ofHours(1)));
      }
      System.out.println(Report.update(db));
    }
  }

  private static void payments(Client<SchoolEvent> db) throws Refused {
    var deposit = NewEvent.of("wallet-ann", new SchoolEvent.Deposited(100));
    db.append(List.of(deposit), new AppendOptions().expectEmpty("wallet-ann"));
    var coffee = new CommandId("wallet-ann", "coffee 1");
    for (int attempt = 1; attempt <= 2; attempt++) {
      var outcome = db.decide(coffee, view -> List.of(School.pay(view, "ann", 10)));
      System.out.println(outcome.isRepeat() + " " + School.BALANCE.apply(0, db.read("wallet-ann")));
    }
    submit(db, School.transfer("ann", "bob", 30));
    submit(db, School.transfer("bob", "eve", 31));
  }

  private static void enrolments(Client<SchoolEvent> db) {
    submit(db, School.enrol("ann", "maths", Duration.ofDays(3)));
    submit(db, School.enrol("bob", "maths", Duration.ofSeconds(1)));
    submit(db, School.enrol("eve", "maths", Duration.ofDays(3)));
    submit(db, School.payFee("ann", "maths"));
    try (var worker = db.worker(new Group("$et-FeeOverdue", "places"), School::freePlace)) {
      new Thread(worker).start();
      for (var batch : db.project("$et-Expired", "0").erasures(false)) {
        if (!batch.items().isEmpty()) {
          System.out.println(batch.items().get(0).stream());
          break;
        }
      }
    }
    submit(db, School.enrol("eve", "maths", Duration.ofDays(3)));
  }

  private static void submit(Client<SchoolEvent> db, Decider<SchoolEvent, Refused> command) {
    try {
      db.decide(command);
    } catch (Refused e) {
      System.out.println(e.getMessage());
    }
  }
}
