package io.sierradb;

import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Tracks the running workers and projections of a client, or the runs of one of them, so that they
 * can be stopped.
 *
 * <p>Both {@link #close} and {@link #shutDown} tell each loop to stop, and wait for it to end. Only
 * a shutdown cuts a loop off when the time has run out, which interrupts its handlers. A thread
 * that belongs to a loop never waits for that loop, since it would wait for itself.
 *
 * <p>A Loop has three futures. Its worker or projection obeys {@code stop} and {@code cutoff}, and
 * completes {@code ended}. To give an event back is to release it for another worker.
 */
final class Loops {
  static final Duration TIMEOUT = Duration.ofSeconds(10);

  /** A shutdown waits this much longer, while the events of unfinished handlers are given back. */
  static final long GIVE_BACK_MS = 2000;

  /** Identifies the client that starts these loops. It is null for all loops of a session. */
  final Object client;

  private final Set<Loop> running = ConcurrentHashMap.newKeySet();
  private volatile boolean isClosed;

  Loops(Object client) {
    this.client = client;
  }

  /** Counts the loops that still go on, and that this client hasn't started. */
  long countOthers(Object starter) {
    return running.stream().filter(loop -> loop.client != starter && !loop.isStopped()).count();
  }

  boolean isClosed() {
    return isClosed;
  }

  void add(Loop loop) {
    running.add(loop);
    loop.ended.thenRun(() -> running.remove(loop));
  }

  /**
   * Stops the loops, and waits up to TIMEOUT for them, unless the caller belongs to one. Handlers
   * that take longer go on.
   */
  void close() {
    long until = Time.now() + TIMEOUT.toMillis();
    List<Loop> loops = stop();
    if (loops.stream().noneMatch(Loops::isOwn) && !haveEnded(loops, until)) {
      Session.LOG.warn(
          "close() stops waiting for running handlers: shutdown(timeout) gives their events back");
    }
  }

  /** Returns false if a loop has been cut off, or can't be waited for. */
  boolean shutDown(Duration timeout) {
    long cutoff = Time.now() + Checks.millis(0, "timeout", timeout);
    List<Loop> loops = stop();
    List<Loop> others = loops.stream().filter(loop -> !isOwn(loop)).toList();
    if (haveEnded(others, cutoff)) {
      return others.size() == loops.size();
    }
    if (!Time.isInterrupted()) {
      others.forEach(loop -> loop.cutoff.complete(null));
      haveEnded(others, cutoff + GIVE_BACK_MS);
    }
    return false;
  }

  private List<Loop> stop() {
    isClosed = true;
    List<Loop> loops = List.copyOf(running);
    loops.forEach(loop -> loop.stop.complete(null));
    return loops;
  }

  private static boolean isOwn(Loop loop) {
    return loop.threads.contains(Thread.currentThread());
  }

  private static boolean haveEnded(List<Loop> loops, long until) {
    return loops.stream().allMatch(loop -> Time.await(loop.ended, until));
  }
}
