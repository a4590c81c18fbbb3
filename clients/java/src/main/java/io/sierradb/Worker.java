package io.sierradb;

import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.function.Supplier;

/**
 * Handles a consumer group's events on threads of its own, through any outage. An event is
 * acknowledged in the commit that stores its handler's new events. Each setter changes this object,
 * and returns it.
 *
 * <p>This class has the settings and the life cycle, and a WorkerRun does the work. If a handler
 * throws, its event is delivered again later, as the group's settings say. {@code runs} stops this
 * worker's runs and waits for them.
 */
public final class Worker<E> implements Runnable, AutoCloseable {
  /** What one run's threads share. */
  record Settings<E>(
      Session session,
      Codec<E> codec,
      Group group,
      Handler<E> handler,
      boolean follows,
      int concurrency,
      boolean isVirtual,
      int batch,
      long handlerTimeoutMs,
      boolean correlates) {}

  private final Supplier<Settings<E>> settings;
  private boolean follows = true;
  private volatile int concurrency = 1;
  private boolean isVirtual;
  private int batch = 20;
  private long handlerTimeoutMs = Time.NEVER;
  private boolean correlates;
  private final Loops runs;
  private final CompletableFuture<Void> ended = new CompletableFuture<>();

  Worker(Session session, Loops runs, Codec<E> codec, Group group, Handler<E> handler) {
    Objects.requireNonNull(handler, "handler");
    this.runs = runs;
    settings =
        () ->
            new Settings<>(
                session,
                codec,
                group,
                handler,
                follows,
                concurrency,
                isVirtual,
                batch,
                handlerTimeoutMs,
                correlates);
  }

  /** If false, the worker ends when no event is ready, and throws in an outage. */
  public Worker<E> follow(boolean follows) {
    this.follows = follows;
    return this;
  }

  /** Sets how many handlers run at a time. The default is one. */
  public Worker<E> concurrency(int threads) {
    concurrency = (int) Checks.atLeast(1, "concurrency", threads);
    return this;
  }

  /**
   * If true, the handlers run on virtual threads, which suits a high concurrency of handlers that
   * mostly wait. A thread that such a handler starts is a daemon, unless it says otherwise.
   */
  public Worker<E> virtualThreads(boolean isVirtual) {
    this.isVirtual = isVirtual;
    return this;
  }

  /** A fetch takes this many events for each idle handler. The default is 20. */
  public Worker<E> batch(int events) {
    if (events < 1 || events > Cursor.PAGE_EVENTS) {
      throw new IllegalArgumentException("expected a batch of 1 to " + Cursor.PAGE_EVENTS);
    }
    batch = events;
    return this;
  }

  /**
   * After this time the event fails, and its handler is interrupted. One that ignores this keeps
   * its thread, but its result is dropped.
   */
  public Worker<E> handlerTimeout(Duration time) {
    handlerTimeoutMs = Checks.millis(1, "handlerTimeout", time);
    return this;
  }

  /** If true, the handler's events name their cause in their metadata, and carry its trace on. */
  public Worker<E> correlate(boolean correlates) {
    this.correlates = correlates;
    return this;
  }

  /**
   * Runs the worker. Returns when it or its client is closed, and the running handlers are done. An
   * interrupt also ends it, and is passed on to those handlers.
   */
  @Override
  public void run() {
    begin().run();
  }

  /** Runs the worker in the background, which keeps the JVM alive. */
  public Worker<E> start() {
    Loop.start("sierradb-worker", begin());
    return this;
  }

  /** Returns a future that completes when the worker has ended, and has its exception. */
  public CompletableFuture<Void> ended() {
    return ended.copy();
  }

  /** Stops this worker alone, and waits for it, as {@link Client#shutdown(Duration)} does. */
  public boolean shutdown(Duration timeout) {
    return runs.shutDown(timeout);
  }

  /**
   * Stops this worker alone, and waits for it, as {@link Client#close} does. From a handler, it
   * doesn't wait.
   */
  @Override
  public void close() {
    runs.close();
  }

  private Runnable begin() {
    Settings<E> own = settings.get();
    Loop loop = own.session.beginLoop(runs, own.follows);
    return () -> loop.run(new WorkerRun<>(own, loop)::run, ended);
  }
}
