package school;

import io.sierradb.AppendOptions;
import io.sierradb.Client;
import io.sierradb.CommandId;
import io.sierradb.Decider;
import io.sierradb.NewEvent;
import io.sierradb.Personal;
import java.time.Duration;
import java.util.List;
import school.School.Refused;

/**
 * Runs the tutorial's steps against an empty store, and prints their results: a payment that is
 * submitted twice but made once, a transfer, enrolments, and a request to be forgotten. A course
 * has two places, so Eve is refused until Bob's expires: his fee is overdue after a second, and the
 * caller's worker then frees his place.
 *
 * <p>{@code decide} stores the events that a rule returns, and only once for a CommandId. Ann keeps
 * 90 after her coffee, and Bob can't pass on 31 of his 30. Forgetting Bob removes his email from
 * the report, and leaves his balance. {@code waitUntilGone} waits until no disk has his key.
 */
final class Tour {
  private Tour() {}

  static void run(Client<SchoolEvent> db, Report report) throws Refused {
    payments(db);
    enrolments(db);
    forgetting(db, report);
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
    for (var event : db.follow("place-bob-maths{school}")) {
      if (event.data(SchoolEvent.Expired.class).isPresent()) {
        System.out.println(event.stream());
        break;
      }
    }
    submit(db, School.enrol("eve", "maths", Duration.ofDays(3)));
  }

  private static void forgetting(Client<SchoolEvent> db, Report report) {
    // The subject "bob" stays visible, as the names of streams do. So a real school would use
    // random ids for both.
    var email = Personal.of("bob", "bob@example.org");
    db.append(NewEvent.of("student-bob", new SchoolEvent.Registered(email)));
    System.out.println(report.text());
    db.append(NewEvent.of("student-bob", new SchoolEvent.ForgetRequested("bob")));
    for (var event : db.follow("student-bob")) {
      if (event.type().equals("Forgotten")) {
        break;
      }
    }
    var receipt = db.forget("bob"); // a repeat, which gets a receipt
    System.out.println(db.waitUntilGone(List.of(receipt), Duration.ofHours(1)));
    System.out.println(report.text());
  }

  private static void submit(Client<SchoolEvent> db, Decider<SchoolEvent, Refused> command) {
    try {
      db.decide(command);
    } catch (Refused e) {
      System.out.println(e.getMessage());
    }
  }
}
