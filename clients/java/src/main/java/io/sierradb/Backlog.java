package io.sierradb;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Predicate;

/**
 * Tracks the events that a consumer group's worker holds, and chooses which of them may begin. An
 * event waits, then runs, and is then removed. Events with the same ordering key, such as their
 * stream, run one at a time in order of delivery. The backlog does no I/O, and is thread-safe.
 *
 * <p>The server delivers an event only if the earlier ones of its ordering key are acknowledged, or
 * in the same reply. So the backlog has to keep the order only among the events that it holds.
 */
final class Backlog {
  /**
   * One delivery. Events with the same key run one after the other. Until {@code leasedUntil}, the
   * server gives the event to no other worker.
   */
  static final class Held {
    final Consumer.Delivery delivery;
    final String key;
    volatile long leasedUntil;

    /** The server has given it to another worker. */
    volatile boolean isLost;

    Held(Consumer.Delivery delivery, String key, long leasedUntil) {
      this.delivery = delivery;
      this.key = key;
      this.leasedUntil = leasedUntil;
    }
  }

  private final List<Held> waiting = new LinkedList<>();
  private final Map<String, Held> running = new HashMap<>();
  private long movedAt;

  synchronized void add(List<Held> fetched) {
    waiting.addAll(fetched);
  }

  synchronized List<Held> all() {
    var all = new ArrayList<>(running.values());
    all.addAll(waiting);
    return all;
  }

  /** Begins the oldest event whose key has no running one. */
  synchronized Optional<Held> begin() {
    Optional<Held> next = waiting.stream().filter(one -> !running.containsKey(one.key)).findFirst();
    if (next.isPresent()) {
      waiting.remove(next.get());
      running.put(next.get().key, next.get());
      movedAt = Time.now();
    }
    return next;
  }

  /** Tells whether events are running, but none has begun for this long. */
  synchronized boolean standsStillFor(long ms) {
    return !running.isEmpty() && Time.now() - movedAt >= ms;
  }

  /** Returns false once the event has been removed, as after its handler's time limit. */
  synchronized boolean isRunning(Held held) {
    return running.get(held.key) == held;
  }

  /**
   * Removes a running event, or returns nothing if it has been removed before. Unless it is
   * acknowledged, the later events of its key must not run: they are removed too, and returned.
   */
  synchronized Optional<List<Held>> remove(Held held, boolean isAcknowledged) {
    if (!running.remove(held.key, held)) {
      return Optional.empty();
    }
    return Optional.of(isAcknowledged ? List.of() : takeWaiting(one -> one.key.equals(held.key)));
  }

  synchronized List<Held> takeWaiting(Predicate<Held> isChosen) {
    List<Held> taken = waiting.stream().filter(isChosen).toList();
    waiting.removeIf(isChosen);
    return taken;
  }

  synchronized List<Held> takeAll() {
    List<Held> all = all();
    waiting.clear();
    running.clear();
    return all;
  }
}
