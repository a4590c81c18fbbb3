package io.sierradb;

import io.sierradb.Consumer.Delivery;
import io.sierradb.Consumer.Lease;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CancellationException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/**
 * Handles one event at a time, as a consumer of its own. Only its handler is ever interrupted, so
 * it can always commit finished work, and give the other events back.
 */
final class WorkerThread<E> extends Thread {
  private static final Set<String> INHERITED =
      Set.of("correlation_id", "traceparent", "tracestate");

  private final Worker.Settings<E> settings;
  private final Session session;
  private final BooleanSupplier isStopped;
  // One thread for renewals, and one for the handler's timeout.
  private final ScheduledThreadPoolExecutor timers =
      new ScheduledThreadPoolExecutor(2, task -> new Thread(task, getName() + "-timer"));
  private final Object interrupts = new Object();
  private boolean isHandling;
  private boolean isCancelled;
  private Consumer consumer;

  WorkerThread(Worker.Settings<E> settings, BooleanSupplier isStopped) {
    super("sierradb-" + settings.group().name);
    this.settings = settings;
    this.isStopped = isStopped;
    session = settings.session();
    timers.setRemoveOnCancelPolicy(true);
  }

  @Override
  public void run() {
    try {
      for (boolean goesOn = true; goesOn && !isStopped.getAsBoolean(); ) {
        try {
          goesOn = handleBatch() || settings.follows();
        } catch (UnavailableException | UnknownOutcomeException e) {
          waitOut(e);
        } catch (RefusedException e) {
          // A group at its limit of pending events goes on when others have acknowledged some.
          e.throwUnless("MAXSIZE");
          waitOut(e);
        }
      }
    } finally {
      timers.shutdown();
    }
  }

  void interruptHandler() {
    synchronized (interrupts) {
      isCancelled = true;
      if (isHandling) {
        interrupt();
      }
    }
  }

  private void setHandling(boolean begins) {
    synchronized (interrupts) {
      isHandling = begins;
      if (!begins) {
        Thread.interrupted(); // clears it
      } else if (isCancelled) {
        interrupt();
      }
    }
  }

  private void waitOut(SierraException outage) {
    if (!isStopped.getAsBoolean()) {
      if (!settings.follows()) {
        throw outage;
      }
      Session.LOG.warn("the worker of {} waits: {}", settings.group(), outage.getMessage());
      Time.sleep(Cursor.BLOCK_MS, Time.NEVER);
    }
  }

  /** After a failure, the rest is given back: later events of that stream must wait for it. */
  private boolean handleBatch() {
    if (consumer == null) {
      consumer = new Consumer(session, settings.group(), isStopped, timers);
    }
    try (var lease = consumer.fetch(settings.batch(), settings.follows()).orElse(null)) {
      for (boolean goesOn = lease != null; goesOn; ) {
        goesOn = lease.next().map(delivery -> settle(lease, delivery)).orElse(false);
      }
      return lease != null;
    }
  }

  /** Acknowledges or releases the event. Returns true if this delivery has acknowledged it. */
  private boolean settle(Lease lease, Delivery delivery) {
    var event =
        new Event<>(delivery.row(), settings.group().key, settings.codec(), delivery.count());
    Throwable failure;
    try {
      return session.hooks.handling(event, () -> handle(lease, delivery, event));
    } catch (UnavailableException | UnknownOutcomeException e) {
      throw e;
    } catch (Exception | AssertionError | LinkageError | StackOverflowError e) {
      failure = e;
    }
    if (!(failure instanceof RetryLaterException)) {
      Session.LOG.error("{} has failed on {}", settings.group().name, event, failure);
    }
    consumer.fail(delivery.ticket(), failure);
    return false;
  }

  private boolean handle(Lease lease, Delivery delivery, Event<E> event) throws Exception {
    long deadline = session.deadline();
    var loader = new StoreLoader<>(session, settings.codec(), Time.NEVER, null);
    while (true) {
      var view = new View<>(loader);
      List<? extends NewEvent<? extends E>> events;
      try {
        setHandling(true);
        events = inTime(lease, delivery, () -> settings.handler().handle(view, event));
      } finally {
        setHandling(false);
      }
      boolean writes = !Objects.requireNonNull(events, "for no events, return List.of()").isEmpty();
      List<Guard> guards = view.guards();
      if (!writes && (guards.isEmpty() || !loader.confirms())) {
        return consumer.acknowledge(delivery.ticket());
      }
      guards.add(Guard.ack(settings.group(), delivery.ticket()));
      try {
        new Commit<>(settings.codec(), events, guards, metadataAfter(event))
            .send(session, Time.NEVER);
        return true;
      } catch (ConflictException conflict) {
        // Another guard's conflict can hide that the event has gone to another worker.
        if (conflict.kind() == ConflictException.Kind.TICKET
            || !consumer.claim(List.of(delivery.ticket()))) {
          return false;
        }
        if (writes && Time.now() >= deadline) {
          throw conflict;
        }
        loader.retry(conflict);
      }
    }
  }

  /** The timer releases the batch by itself, since the handler may ignore its interrupt. */
  private <T> T inTime(Lease lease, Delivery delivery, Callable<T> handler) throws Exception {
    long limitMs = settings.handlerTimeoutMs();
    if (limitMs == Time.NEVER) {
      return handler.call();
    }
    var call = new FutureTask<>(handler);
    Supplier<Exception> late =
        () -> new TimeoutException("the handler took over " + limitMs + " ms");
    Runnable expire =
        () -> {
          if (call.cancel(true)) {
            consumer.fail(delivery.ticket(), late.get());
            lease.close();
          }
        };
    Future<?> timer = timers.schedule(expire, limitMs, TimeUnit.MILLISECONDS);
    call.run();
    timer.cancel(false);
    try {
      return call.get();
    } catch (CancellationException e) {
      throw late.get();
    } catch (ExecutionException e) {
      throw e.getCause() instanceof Exception own ? own : e;
    }
  }

  private Map<String, Object> metadataAfter(Event<E> cause) {
    var added = new HashMap<String, Object>();
    if (settings.correlates()) {
      added.putAll(cause.metadata().asMap());
      added.keySet().retainAll(INHERITED);
      added.putIfAbsent("correlation_id", cause.id());
      added.put("causation_id", cause.id());
    }
    added.putAll(session.hooks.metadata());
    return added;
  }
}
