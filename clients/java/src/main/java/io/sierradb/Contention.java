package io.sierradb;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.LongSupplier;

/**
 * Makes the commands of one client take turns on a stream or a query that has caused a conflict. A
 * command is one call of {@code decide}: it reads sources (streams or queries), commits, and is
 * retried after a conflict. Each command has one instance of this class.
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

  /**
   * Merging adds the counts, and removes the entry at 0 users. The turn is a fair semaphore. Its
   * {@code movedAt} is when a waiter last got the turn.
   */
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

  /**
   * Records the position of a read's last event, and marks the source if an earlier read saw
   * another one.
   */
  void note(Source source, long position) {
    if (seen.computeIfAbsent(source, first -> position) != position && !hasMarked) {
      hasMarked = true;
      join(source, 1);
    }
  }

  /**
   * Tells whether this command has asked for a turn. Another one may then have just appended,
   * perhaps through another node.
   */
  boolean hasQueued() {
    return hasQueued;
  }

  /**
   * Waits for a turn if the source is marked. Returns true if the command had to wait, so that what
   * it has read of the source is outdated.
   */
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

  /** Registers a cleanup, or runs it if the command has ended: its view may be used afterwards. */
  private synchronized void atEnd(Runnable cleanup) {
    cleanups.add(cleanup);
    if (hasEnded) {
      close();
    }
  }
}
