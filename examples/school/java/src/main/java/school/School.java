package school;

import io.sierradb.Client;
import io.sierradb.Decider;
import io.sierradb.Event;
import io.sierradb.Filter;
import io.sierradb.Fold;
import io.sierradb.Handler;
import io.sierradb.NewEvent;
import io.sierradb.Query;
import io.sierradb.View;
import java.time.Duration;
import java.util.List;
import java.util.function.BiFunction;
import school.SchoolEvent.Enrolled;
import school.SchoolEvent.Expired;
import school.SchoolEvent.FeeOverdue;
import school.SchoolEvent.FeePaid;
import school.SchoolEvent.ForgetRequested;
import school.SchoolEvent.Forgotten;
import school.SchoolEvent.Paid;
import school.SchoolEvent.Received;

/**
 * The school example's rules. A wallet can't be overdrawn, and a course has PLACES places. An
 * enrolment schedules FeeOverdue, at which the worker's handler {@code freePlace} frees the place,
 * unless the fee is paid first. A student's email is personal, so it is encrypted under a key of
 * that student, which {@code forgetStudent} erases.
 *
 * <p>Each rule reads through a view and returns events, which the client stores only if what was
 * read hasn't changed. So a Fixture can test a rule without a server.
 */
final class School {
  static final Fold<Integer, SchoolEvent> BALANCE =
      Fold.of(() -> 0, (sum, event) -> sum + event.change());
  private static final Fold<Integer, SchoolEvent> TAKEN =
      Fold.of(() -> 0, (count, event) -> count + (event instanceof Enrolled ? 1 : -1));
  private static final int PLACES = 2;
  private static final int FEE = 20;

  static final class Refused extends Exception {
    Refused(String reason) {
      super(reason);
    }
  }

  private School() {}

  static NewEvent<SchoolEvent> pay(View<SchoolEvent> view, String student, int amount)
      throws Refused {
    if (view.fold("wallet-" + student, BALANCE) < amount) {
      throw new Refused(student + " can't pay " + amount);
    }
    return NewEvent.of("wallet-" + student, new Paid(amount));
  }

  static Decider<SchoolEvent, Refused> transfer(String source, String target, int amount) {
    return view ->
        List.of(pay(view, source, amount), NewEvent.of("wallet-" + target, new Received(amount)));
  }

  static Decider<SchoolEvent, Refused> enrol(String student, String course, Duration payWithin) {
    return view -> {
      if (view.fold(Query.of("school", Filter.ofTags("course:" + course)), TAKEN) >= PLACES) {
        throw new Refused(course + " is full");
      }
      var overdue = NewEvent.of(deadlineOf(student, course), new FeeOverdue(student, course));
      return List.of(placeEvent(student, course, Enrolled::new), overdue.dueAfter(payWithin));
    };
  }

  /**
   * A schedule has the type $scheduled, and waits only while it is its stream's last event. So
   * FeePaid cancels it.
   */
  static Decider<SchoolEvent, Refused> payFee(String student, String course) {
    String stream = deadlineOf(student, course);
    return view -> {
      var events = view.read(stream);
      if (events.isEmpty() || !events.get(events.size() - 1).type().equals("$scheduled")) {
        throw new Refused("it is paid, or too late");
      }
      return List.of(pay(view, student, FEE), NewEvent.of(stream, new FeePaid()));
    };
  }

  static List<NewEvent<SchoolEvent>> freePlace(View<SchoolEvent> view, Event<SchoolEvent> event) {
    return event.data(FeeOverdue.class).stream()
        .map(fee -> placeEvent(fee.student(), fee.course(), Expired::new))
        .toList();
  }

  static Handler<SchoolEvent> forgetStudent(Client<SchoolEvent> db) {
    return (view, event) -> {
      String student = event.data(ForgetRequested.class).orElseThrow().student();
      db.forget(student);
      return List.of(NewEvent.of(event.stream(), new Forgotten(student)));
    };
  }

  /**
   * The hash tag in braces gives all places the partition key "school", whose streams the query
   * reads. It selects a course's Enrolled and Expired by their tag.
   */
  private static NewEvent<SchoolEvent> placeEvent(
      String student, String course, BiFunction<String, String, SchoolEvent> kind) {
    String stream = "place-" + student + "-" + course + "{school}";
    return NewEvent.of(stream, kind.apply(student, course)).withTags("course:" + course);
  }

  private static String deadlineOf(String student, String course) {
    return "deadline-" + student + "-" + course;
  }
}
