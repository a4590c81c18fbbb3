package io.sierradb;

import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;

/**
 * The life cycle of one running worker or projection, as three futures. Closing completes {@code
 * stop}, and a shutdown whose time has run out also completes {@code cutoff}. {@link #run}
 * completes {@code ended} when the loop's work returns or throws.
 *
 * <p>A worker calls the application's handlers for a consumer group's events, and a projection
 * passes it batches of events.
 */
final class Loop {
  /** Completes when the loop should begin nothing new. */
  final CompletableFuture<Void> stop = new CompletableFuture<>();

  /** Completes when a shutdown stops waiting for the loop's handlers. */
  final CompletableFuture<Void> cutoff = new CompletableFuture<>();

  final CompletableFuture<Void> ended = new CompletableFuture<>();

  /** The threads that call the application, which therefore can't wait for the loop. */
  final Set<Thread> threads = ConcurrentHashMap.newKeySet();

  /** Identifies the client that has started the loop, among those that share a session. */
  final Object client;

  Loop(Object client) {
    this.client = client;
  }

  static Thread daemon(String name, Runnable task) {
    var thread = new Thread(task, name);
    thread.setDaemon(true);
    return thread;
  }

  /**
   * Makes a thread for the application's code. It is no daemon, because the threads that it starts
   * would inherit that, and the JVM would exit in the middle of their work.
   */
  static Thread thread(String name, Runnable task) {
    var thread = new Thread(task, name);
    thread.setDaemon(false);
    return thread;
  }

  /** Starts a thread that keeps the JVM alive. The loop has logged its exception by itself. */
  static void start(String name, Runnable task) {
    Thread thread = thread(name, task);
    thread.setUncaughtExceptionHandler(
        (ended, e) -> Session.LOG.debug("{} has ended by {}", name, e.getClass()));
    thread.start();
  }

  boolean isStopped() {
    return stop.isDone();
  }

  /** Runs the loop's work, and tells its owner how that has ended. */
  void run(Runnable work, CompletableFuture<Void> result) {
    try {
      work.run();
      result.complete(null);
    } catch (RuntimeException | Error e) {
      result.completeExceptionally(e);
      throw e;
    } finally {
      ended.complete(null);
    }
  }
}
