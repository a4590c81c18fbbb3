package io.sierradb;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.stream.Stream;

/**
 * Keeps track of which events a worker's thread holds: only those that it is about to handle.
 *
 * <ul>
 *   <li>Behind a handler that fails or takes long, it gives the rest of its batch back, and so it
 *       does when it is stopped.
 *   <li>After a lost reply, it gives back what that reply has delivered.
 *   <li>Once its lease may have expired, it renews that before it begins another event.
 * </ul>
 *
 * <p>The server ignores the ticket of a delivery that has ended, so late requests do no harm.
 */
final class Consumer {
  private static final int RENEWALS_PER_LEASE = 3;
  // Giving lost events back only saves the wait for their lease. A bucket that is down must not
  // hold up the others.
  private static final long SEARCH_MS = 2000;
  private static final int REASON_MAX = 255;

  record Delivery(String ticket, int count, Reply row) {}

  private final Session session;
  private final Group group;
  private final BooleanSupplier isStopped;
  private final ScheduledExecutorService timers;
  private final String name =
      "%.100s-%s-%.8s"
          .formatted(
              Objects.toString(System.getenv("HOSTNAME"), "java"),
              ProcessHandle.current().pid(),
              UUID.randomUUID());
  private final long leaseMs;
  private volatile boolean mayHaveLost;

  /** Once it is stopped, each request gets one try. */
  Consumer(
      Session session, Group group, BooleanSupplier isStopped, ScheduledExecutorService timers) {
    this.session = session;
    this.group = group;
    this.isStopped = isStopped;
    this.timers = timers;
    leaseMs = group.setUp(words -> request(words).send());
  }

  /** Returns nothing if no event is ready. */
  Optional<Lease> fetch(int count, boolean blocks) {
    long askedAt = Time.now();
    var words = new Words("XREADGROUP", "GROUP", group.name, name, "COUNT", count);
    Request request =
        request(
            words.addIf(blocks, "BLOCK", Cursor.BLOCK_MS),
            Event.ALL_FIELDS,
            "STREAMS",
            group.key,
            ">");
    Reply entries;
    try {
      entries = request.send().at(0).at(1);
    } finally {
      if (request.hasLostReply()) {
        mayHaveLost = true;
      }
    }
    List<String> own = mayHaveLost ? pending(blocks) : List.of();
    if (own.size() > entries.size()) {
      release("SILENT", own); // all of them, so that they come again in order
      return Optional.of(new Lease(Reply.NULL, askedAt));
    }
    return entries.size() == 0 ? Optional.empty() : Optional.of(new Lease(entries, askedAt));
  }

  /** Renews their lease. Returns false if one of these deliveries has ended. */
  boolean claim(List<String> tickets) {
    return request("XCLAIM", group.key, group.name, name, 0, tickets, "JUSTID").send().size()
        == tickets.size();
  }

  boolean acknowledge(String ticket) {
    return request("XACK", group.key, group.name, ticket).send().number() == 1;
  }

  /** Releases an event as its handler's exception asks. */
  void fail(String ticket, Throwable failure) {
    if (failure instanceof RetryLaterException later) {
      release("SILENT", List.of(ticket), "DELAY", later.delayMs);
    } else {
      boolean parks = failure instanceof ParkException;
      String reason = parks ? failure.getMessage() : failure.toString();
      release(
          parks ? "FATAL" : "FAIL",
          List.of(ticket),
          "REASON",
          reason.substring(0, Math.min(reason.length(), REASON_MAX)));
    }
  }

  private void release(String mode, List<String> tickets, Object... options) {
    if (!tickets.isEmpty()) {
      request(
              "XNACK",
              group.key,
              group.name,
              mode,
              "IDS",
              tickets.size(),
              tickets,
              List.of(options))
          .send();
    }
  }

  /** Returns the events that the server has under this consumer's name. */
  private List<String> pending(boolean isOptional) {
    mayHaveLost = false;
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

  private Request request(Object... words) {
    return session.request(words).pooled(false).unless(isStopped);
  }

  /** One batch, which a timer renews. Its monitor keeps that timer and the worker apart. */
  final class Lease implements AutoCloseable {
    private final long everyMs = Math.max(leaseMs / RENEWALS_PER_LEASE, 1);
    private final Deque<Delivery> waiting;
    private final Future<?> renewals;
    private Delivery current;
    private long begunAt;
    private long until;

    private Lease(Reply entries, long askedAt) {
      waiting =
          new ArrayDeque<>(
              entries.list(
                  one -> new Delivery(one.at(0).text(), (int) one.at(1).number(), one.at(2))));
      until = askedAt + leaseMs;
      renewals = timers.scheduleWithFixedDelay(this::keep, everyMs, everyMs, TimeUnit.MILLISECONDS);
    }

    synchronized Optional<Delivery> next() {
      current = null;
      if (!isStopped.getAsBoolean() && (Time.now() < until || renew())) {
        current = waiting.poll();
        begunAt = Time.now();
      }
      return Optional.ofNullable(current);
    }

    @Override
    public synchronized void close() {
      renewals.cancel(false);
      current = null;
      giveBack();
    }

    private synchronized void keep() {
      try {
        renew();
        if (current != null && Time.now() - begunAt >= everyMs) {
          giveBack();
        }
      } catch (SierraException e) {
        Session.LOG.warn("a lease of {} wasn't renewed: {}", group, e.getMessage());
      }
    }

    private boolean renew() {
      long askedAt = Time.now();
      var tickets =
          Stream.concat(Stream.ofNullable(current), waiting.stream())
              .map(Delivery::ticket)
              .toList();
      boolean hasAll = !tickets.isEmpty() && claim(tickets);
      until = hasAll ? askedAt + leaseMs : 0;
      return hasAll;
    }

    private void giveBack() {
      List<String> tickets = waiting.stream().map(Delivery::ticket).toList();
      waiting.clear();
      release("SILENT", tickets);
    }
  }
}
