package io.sierradb;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.LongSupplier;

/**
 * The commands of one client take turns on a stream or a query that has made one of them fail. This
 * is one command's part in that.
 *
 * <ol>
 *   <li>A command that is tried again finds out what has changed: a source has other events than in
 *       its last try.
 *   <li>It marks that source as contended, waits for its turn there, and keeps both until it ends.
 *   <li>While a source is marked, new commands wait for their turn too, before they read it.
 * </ol>
 *
 * <p>Turns only save tries, since the server checks each commit. A command therefore takes at most
 * one, and stops waiting if its queue stands still, as it does for a command within a command.
 */
final class Contention implements AutoCloseable {
  /** A client's contended sources. A queue exists while it has users. */
  record Turns(long timeoutMs, Map<Source, Queue> queues) {
    Turns(long timeoutMs) {
      this(timeoutMs, new ConcurrentHashMap<>());
    }
  }

  private record Queue(int users, int marks, Places turn) {
    Queue plus(Queue other) {
      return users + other.users == 0
          ? null
          : new Queue(users + other.users, marks + other.marks, turn);
    }
  }

  private final Turns turns;
  private final Map<Source, Long> seen = new HashMap<>();
  private final List<Runnable> cleanups = new ArrayList<>();
  private volatile boolean hasMarked;
  private volatile boolean hasQueued;
  private boolean hasEnded;

  Contention(Turns turns) {
    this.turns = turns;
  }

  /** Takes the position of the last event of each read. */
  void note(Source source, long position) {
    if (seen.computeIfAbsent(source, first -> position) != position && !hasMarked) {
      hasMarked = true;
      join(source, 1);
    }
  }

  /** Another command of this client has just appended, perhaps through another node. */
  boolean hasQueued() {
    return hasQueued;
  }

  /** Returns true if it had to wait, so that what it has read of the source is outdated. */
  boolean takeTurnIfContended(Source source, long deadline) {
    Queue queue = turns.queues.get(source);
    if (hasQueued || queue == null || queue.marks == 0) {
      return false;
    }
    hasQueued = true;
    Places turn = join(source, 0).turn;
    long begun = Time.now();
    LongSupplier until =
        () -> Math.min(Math.max(begun, turn.movedAt()) + turns.timeoutMs, deadline);
    boolean wasFree = turn.tryAcquire();
    if (wasFree || turn.acquire(until)) {
      atEnd(turn::release);
    }
    return !wasFree;
  }

  @Override
  public synchronized void close() {
    hasEnded = true;
    cleanups.forEach(Runnable::run);
    cleanups.clear();
  }

  private Queue join(Source source, int marks) {
    Queue queue = turns.queues.merge(source, new Queue(1, marks, new Places(1)), Queue::plus);
    atEnd(() -> turns.queues.merge(source, new Queue(-1, -marks, queue.turn), Queue::plus));
    return queue;
  }

  /** A view may outlive its command. */
  private synchronized void atEnd(Runnable cleanup) {
    cleanups.add(cleanup);
    if (hasEnded) {
      close();
    }
  }
}
