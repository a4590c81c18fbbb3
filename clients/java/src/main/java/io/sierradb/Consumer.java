package io.sierradb;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import java.util.function.LongConsumer;

/**
 * Sends the requests by which a worker takes, renews and releases a consumer group's events.
 *
 * <p>A delivered event is pending under the consumer's name for a lease. Its ticket identifies that
 * one delivery. The server ignores the ticket of a delivery that has ended, so these requests need
 * no order among themselves.
 *
 * <p>A lost reply or a failed release can leave strays: pending events that the worker doesn't
 * hold. The next fetch searches for them and gives them back, so that they needn't wait for their
 * lease to end.
 *
 * <p>XNACK releases an event. Its mode SILENT gives it back without counting the delivery, FAIL
 * counts it, and FATAL parks the event as a dead letter.
 */
final class Consumer {
  // The time limit of a search for strays, which only saves the wait for their lease. A group may
  // span several buckets (shards), and one that is down must not hold up the others.
  private static final long SEARCH_MS = 2000;
  // These two are the server's limits for XNACK.
  private static final int REASON_MAX = 255;
  private static final long DELAY_MS_MAX = Duration.ofDays(7).toMillis();

  /**
   * An element of XREADGROUP's reply: a ticket {@code ID@...}, the count of deliveries, and the
   * event.
   */
  record Delivery(String ticket, int count, Reply row) {
    /** Returns the event's id in the group. */
    String id() {
      return ticket.substring(0, ticket.indexOf('@'));
    }
  }

  private final Session session;
  private final Group group;
  private final Loop loop;
  private final FilterWatch watch;
  private final String name =
      "%.100s-%s-%.8s"
          .formatted(
              Objects.toString(System.getenv("HOSTNAME"), "java"),
              ProcessHandle.current().pid(),
              UUID.randomUUID());
  // The server may have events under this consumer's name that the worker doesn't hold.
  private volatile boolean mayHaveStrays;

  /**
   * Once the loop is stopped, each request gets one try. The function gets the group's lease
   * whenever a fetch has read it.
   */
  Consumer(Session session, Group group, Loop loop, LongConsumer onLease) {
    this.session = session;
    this.group = group;
    this.loop = loop;
    watch = new FilterWatch(group, onLease);
  }

  Group.Terms setUp() {
    return group.setUp(words -> request(words).send());
  }

  /**
   * Takes up to {@code count} events. {@code held} has the ids that the worker already holds. If
   * there are strays, it gives them back with the new events and returns nothing, so that the
   * caller fetches again.
   */
  Optional<List<Delivery>> fetch(int count, Set<String> held, boolean blocks) {
    var words = new Words("XREADGROUP", "GROUP", group.name, name, "COUNT", count);
    words.addIf(blocks, "BLOCK", Cursor.BLOCK_MS).add(Event.ALL_FIELDS, "STREAMS", group.key, ">");
    Request request = request(words).through(watch);
    Reply entries;
    try {
      entries = request.send().at(0).at(1);
    } finally {
      if (request.hasLostReply()) {
        mayHaveStrays = true;
      }
    }
    List<String> own = strays(blocks).stream().filter(id -> !held.contains(id)).toList();
    // The new entries are pending too, so only a higher count shows strays.
    if (own.size() > entries.size()) {
      giveBack(own); // all of them, so that they come again in order
      return Optional.empty();
    }
    return Optional.of(
        entries.list(one -> new Delivery(one.at(0).text(), (int) one.at(1).number(), one.at(2))));
  }

  /** Renews the leases. Returns the ids of the events that this consumer still has. */
  Set<String> claim(List<String> tickets) {
    if (tickets.isEmpty()) {
      return Set.of();
    }
    Request request = request("XCLAIM", group.key, group.name, name, 0, tickets, "JUSTID");
    return Set.copyOf(request.send().list(Reply::text));
  }

  /** Returns the group's lease, or 0 if it has none of its own. The request gets one try. */
  long readLease() {
    Request request = request("XGROUP", "CONFIG", group.key, group.name);
    return request.unless(() -> true).send().get("lease").number();
  }

  /**
   * Returns false if this delivery has ended. A stop doesn't end the retries, because the work is
   * done.
   */
  boolean acknowledge(String ticket) {
    return session.request("XACK", group.key, group.name, ticket).pooled(false).send().number()
        == 1;
  }

  /**
   * Releases an event as its handler's exception asks. If the handler or its commit has met an
   * outage, the release gets only SEARCH_MS.
   */
  void fail(String ticket, Throwable failure) {
    if (failure instanceof RetryLaterException later) {
      if (later.delayMs > DELAY_MS_MAX) {
        session.warnOnce(group.name + " postpones events by 7 days, the longest delay there is");
      }
      long delayMs = Math.min(later.delayMs, DELAY_MS_MAX);
      release("SILENT", List.of(ticket), Time.NEVER, "DELAY", delayMs);
      return;
    }
    String reason = reasonOf(failure);
    release(
        failure instanceof ParkException ? "FATAL" : "FAIL",
        List.of(ticket),
        Session.isOutage(failure) ? Time.now() + SEARCH_MS : Time.NEVER,
        "REASON",
        reason.substring(0, Math.min(reason.length(), REASON_MAX)));
  }

  /** Releases events without counting their delivery. */
  void giveBack(List<String> tickets) {
    release("SILENT", tickets, Time.NEVER);
  }

  /** Gives these events back, and those that a lost reply or a failed release has left. */
  void resign(List<String> tickets) {
    giveBack(tickets);
    giveBack(strays(true));
  }

  private void release(String mode, List<String> tickets, long deadline, Object... options) {
    if (tickets.isEmpty()) {
      return;
    }
    var words = new Words("XNACK", group.key, group.name, mode, "IDS", tickets.size(), tickets);
    try {
      request(words.add(options)).by(deadline).send();
    } catch (RuntimeException e) {
      mayHaveStrays = true;
      throw e;
    }
  }

  /**
   * Returns the ids of up to a page of the events under this consumer's name, but only if some may
   * be strays. An optional search gets only SEARCH_MS, and finds nothing in an outage.
   */
  private List<String> strays(boolean isOptional) {
    if (!mayHaveStrays) {
      return List.of();
    }
    mayHaveStrays = false;
    Request request =
        request("XPENDING", group.key, group.name, "-", "+", Cursor.PAGE_EVENTS, name);
    try {
      return request
          .by(isOptional ? Time.now() + SEARCH_MS : Time.NEVER)
          .send()
          .list(row -> row.at(0).text());
    } catch (UnavailableException e) {
      if (!isOptional) {
        throw e;
      }
      return List.of();
    }
  }

  /**
   * Makes a request outside the limit of connections, so that no renewal waits behind other calls.
   */
  private Request request(Object... words) {
    return session.request(words).pooled(false).unless(loop::isStopped);
  }

  /** Describes a failure, even if the application's exception fails to describe itself. */
  private String reasonOf(Throwable failure) {
    try {
      return ""
          + (failure instanceof ParkException
              ? failure.getMessage()
              : session.redacted(failure).toString());
    } catch (RuntimeException e) {
      return failure.getClass().getName();
    }
  }
}
