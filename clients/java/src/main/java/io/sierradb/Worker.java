package io.sierradb;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import java.util.stream.Stream;

/**
 * Handles a group's events on threads of its own, through any outage. An event is acknowledged in
 * the commit that appends what follows from it. Each setter changes this object, and returns it.
 */
public final class Worker<E> implements Runnable, AutoCloseable {
  /** What one run's threads share. */
  record Settings<E>(
      Session session,
      Codec<E> codec,
      Group group,
      Handler<E> handler,
      boolean follows,
      int batch,
      long handlerTimeoutMs,
      boolean correlates) {}

  private final Supplier<Settings<E>> settings;
  private boolean follows = true;
  private volatile int concurrency = 1;
  private int batch = 20;
  private long handlerTimeoutMs = Time.NEVER;
  private boolean correlates;
  private volatile boolean isClosed;

  Worker(Session session, Codec<E> codec, Group group, Handler<E> handler) {
    Objects.requireNonNull(handler, "handler");
    settings =
        () ->
            new Settings<>(
                session, codec, group, handler, follows, batch, handlerTimeoutMs, correlates);
  }

  /** If false, it ends when no event is ready, and throws in an outage. */
  public Worker<E> follow(boolean follows) {
    this.follows = follows;
    return this;
  }

  /** The default is one thread. */
  public Worker<E> concurrency(int threads) {
    concurrency = (int) Checks.atLeast(1, "concurrency", threads);
    return this;
  }

  /** Each thread takes so many events at a time. The default is 20. */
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
   * Returns when it or its client is closed, and the running handlers are done. An interrupt also
   * ends it, and is passed on to those handlers.
   */
  @Override
  public void run() {
    Settings<E> own = settings.get();
    BooleanSupplier isClientClosed = own.session.beginLoop(own.follows);
    var failure = new AtomicReference<Throwable>();
    BooleanSupplier isStopped =
        () -> isClosed || isClientClosed.getAsBoolean() || failure.get() != null;
    var threads =
        Stream.generate(() -> new WorkerThread<>(own, isStopped)).limit(concurrency).toList();
    for (Thread thread : threads) {
      thread.setUncaughtExceptionHandler((ended, thrown) -> failure.compareAndSet(null, thrown));
      thread.start();
    }
    join(threads);
    if (failure.get() instanceof Error error) {
      throw error;
    }
    if (failure.get() != null) {
      throw (RuntimeException) failure.get();
    }
  }

  /** Ends {@link #run}, from any thread, without waiting for it. */
  @Override
  public void close() {
    isClosed = true;
  }

  private void join(List<WorkerThread<E>> threads) {
    try {
      for (Thread thread : threads) {
        thread.join();
      }
    } catch (InterruptedException e) {
      close();
      threads.forEach(WorkerThread::interruptHandler);
      join(threads);
      Thread.currentThread().interrupt();
    }
  }
}
