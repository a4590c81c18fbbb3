package io.sierradb;

import io.sierradb.Backlog.Held;
import io.sierradb.Consumer.Delivery;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeoutException;

/**
 * A thread of a consumer group's worker. It takes one event at a time, calls the application's
 * handler, and commits the handler's new events together with the acknowledgement.
 *
 * <p>The handler reads through a view, which turns its reads into guards that the commit must pass.
 * The acknowledgement is one more guard: its ticket is valid only while this delivery has the
 * event. After a conflict on a read, the handler is called again. A handler without new events
 * needs only the acknowledgement if it has read nothing, or once the loader no longer {@code
 * confirms}, which is after five conflicts.
 *
 * <p>Before a shutdown's time is over, the thread is interrupted only while {@code call} is set,
 * and the flag is cleared afterwards. So only the handler is interrupted, and finished work can
 * always be committed.
 */
final class WorkerThread<E> {
  private static final Set<String> INHERITED =
      Set.of("correlation_id", "traceparent", "tracestate");

  final Thread thread;
  private final WorkerRun<E> worker;
  private final Worker.Settings<E> settings;
  private final Session session;
  // The monitor guards these. The handler's running call completes with whether it is late.
  private CompletableFuture<Boolean> call;
  private boolean isCancelled;

  WorkerThread(WorkerRun<E> worker) {
    this.worker = worker;
    settings = worker.settings;
    session = settings.session();
    String name = "sierradb-" + settings.group().name;
    thread =
        settings.isVirtual()
            ? Thread.ofVirtual().name(name).unstarted(this::serve)
            : Loop.thread(name, this::serve);
  }

  /** Interrupts the running handler, and any later one. */
  synchronized void cancelHandlers() {
    isCancelled = true;
    if (call != null) {
      thread.interrupt();
    }
  }

  private void serve() {
    try {
      for (Optional<Held> next = worker.next(); next.isPresent(); next = worker.next()) {
        Held held = next.get();
        worker.throughOutage(() -> settle(held));
        worker.onHandled();
      }
    } finally {
      worker.onThreadEnded();
    }
  }

  /**
   * Calls the handler, and acknowledges or releases its event. The event is skipped if the renewal
   * of its expired lease shows that another worker has it.
   */
  private void settle(Held held) {
    var event =
        new Event<>(
            held.delivery.row(), settings.group().key, settings.codec(), held.delivery.count());
    boolean isAcknowledged;
    try {
      fetchKeys(held, event);
      if (Time.now() >= held.leasedUntil) {
        worker.renew();
      }
      isAcknowledged =
          !held.isLost
              && session.inHook(() -> session.hooks.handling(event, () -> handle(held, event)));
    } catch (Throwable failure) {
      boolean isOutage = Session.isOutage(failure);
      if (!isOutage && !(failure instanceof RetryLaterException) && !worker.loop.cutoff.isDone()) {
        log(event, failure);
      }
      worker.release(held, false, failure);
      if (isOutage) {
        throw (SierraException) failure;
      }
      return;
    }
    worker.release(held, isAcknowledged, null);
  }

  /** Precedes each call of the handler. An outage here doesn't count as a failed delivery. */
  private void fetchKeys(Held held, Event<E> event) {
    try {
      Opener.prepare(session, List.of(event), worker.loop::isStopped);
    } catch (UnavailableException e) {
      worker.release(held, false, new RetryLaterException(Duration.ZERO));
      throw e;
    }
  }

  /** Logs a failure, even if the application's exception fails to describe itself. */
  private void log(Event<E> event, Throwable failure) {
    try {
      Session.LOG.error(
          "{} has failed on {}", settings.group().name, event, session.redacted(failure));
    } catch (RuntimeException e) {
      Session.LOG.error("{} has failed on {}: {}", settings.group(), event, failure.getClass());
    }
  }

  /** Returns true if this delivery has acknowledged the event. */
  private boolean handle(Held held, Event<E> event) throws Exception {
    Delivery delivery = held.delivery;
    long deadline = session.deadline();
    var loader = new StoreLoader<>(session, settings.codec(), Time.NEVER, null);
    while (true) {
      var view = new View<>(loader, worker.loop::isStopped);
      List<? extends NewEvent<? extends E>> events =
          inTime(held, () -> settings.handler().handle(view, event));
      if (!worker.backlog.isRunning(held)) {
        return false;
      }
      boolean writes = !Objects.requireNonNull(events, "for no events, return List.of()").isEmpty();
      List<Guard> guards = view.guards();
      if (!writes && (guards.isEmpty() || !loader.confirms())) {
        return worker.consumer.acknowledge(delivery.ticket());
      }
      guards.add(Guard.ack(settings.group(), delivery.ticket()));
      try {
        new Commit<>(settings.codec(), events, guards, metadataAfter(event))
            .send(session, Time.NEVER);
        return true;
      } catch (ConflictException conflict) {
        // Another guard's conflict can hide that the event has gone to another worker.
        if (conflict.kind() == ConflictException.Kind.TICKET
            || worker.consumer.claim(List.of(delivery.ticket())).isEmpty()) {
          return false;
        }
        if (writes && Time.now() >= deadline) {
          throw conflict;
        }
        loader.retry(conflict);
        fetchKeys(held, event);
      }
    }
  }

  /**
   * Calls the handler under its time limit. A timer releases a late event by itself, since the
   * handler may ignore its interrupt.
   */
  private <T> T inTime(Held held, Callable<T> handler) throws Exception {
    CompletableFuture<Boolean> isLate = beginCall();
    if (settings.handlerTimeoutMs() != Time.NEVER) {
      long until = Time.now() + settings.handlerTimeoutMs();
      Thread.startVirtualThread(() -> {
        if (!Time.await(isLate, until) && expire(isLate)) {
          worker.spawn(() -> failLate(held));
        }
      });
    }
    T result = null;
    try {
      result = handler.call();
    } catch (Exception e) {
      if (!isLate.getNow(false)) {
        throw e;
      }
    } finally {
      endCall();
    }
    if (isLate.join()) {
      throw lateness();
    }
    return result;
  }

  private synchronized CompletableFuture<Boolean> beginCall() {
    if (isCancelled) {
      thread.interrupt();
    }
    call = new CompletableFuture<>();
    return call;
  }

  private synchronized void endCall() {
    call.complete(false);
    call = null;
    Thread.interrupted(); // clears it
  }

  /** Returns false if the call has ended in time after all. */
  private synchronized boolean expire(CompletableFuture<Boolean> isLate) {
    boolean isRunning = isLate.complete(true);
    if (isRunning) {
      thread.interrupt();
    }
    return isRunning;
  }

  private void failLate(Held held) {
    worker.asRelease(() -> worker.release(held, false, lateness()));
    worker.giveBackWaiting();
  }

  private TimeoutException lateness() {
    return new TimeoutException("the handler took over " + settings.handlerTimeoutMs() + " ms");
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
