package school;

import io.sierradb.Personal;

/**
 * The school example's events: movements in a wallet, the life of a place in a course, and a
 * student's registration and request to be forgotten. Each record is stored as JSON, with its name
 * as the event type.
 */
sealed interface SchoolEvent {
  /** Returns what the event adds to a wallet. */
  default int change() {
    return 0;
  }

  record Deposited(int amount) implements SchoolEvent {
    @Override
    public int change() {
      return amount;
    }
  }

  record Received(int amount) implements SchoolEvent {
    @Override
    public int change() {
      return amount;
    }
  }

  record Paid(int amount) implements SchoolEvent {
    @Override
    public int change() {
      return -amount;
    }
  }

  record Enrolled(String student, String course) implements SchoolEvent {}

  record Expired(String student, String course) implements SchoolEvent {}

  record FeeOverdue(String student, String course) implements SchoolEvent {}

  record FeePaid() implements SchoolEvent {}

  record Registered(Personal<String> email) implements SchoolEvent {}

  record ForgetRequested(String student) implements SchoolEvent {}

  record Forgotten(String student) implements SchoolEvent {}
}
