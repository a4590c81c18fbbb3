package io.sierradb;

import io.sierradb.Backlog.Held;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * One run of a consumer group's worker. It is one consumer, whose threads share a backlog of
 * fetched events: whichever finds nothing to begin fetches for all.
 *
 * <p>The server leases each delivered event to the worker, with a ticket that identifies the
 * delivery, and a timer renews the leases. Events with the same ordering key run one at a time. To
 * give an event back is to release it without counting a failure. The loop's {@code stop} ends the
 * fetching, and its {@code cutoff} the wait for running handlers. The worker holds an event only
 * while it is about to handle it:
 *
 * <ul>
 *   <li>It gives back the later events of a key whose handler has failed.
 *   <li>It gives back all waiting events when no handler has begun for a third of the lease, and
 *       when it is stopped.
 *   <li>Once an event's lease may have expired, it renews that before it begins the event.
 * </ul>
 */
final class WorkerRun<E> {
  private static final int RENEWALS_PER_LEASE = 3;

  final Worker.Settings<E> settings;
  final Loop loop;
  final Consumer consumer;
  final Backlog backlog = new Backlog();

  // The timer only starts tasks, so a request that hangs delays no time limit.
  private final ScheduledThreadPoolExecutor timer;
  private final ExecutorService tasks;
  private final List<WorkerThread<E>> threads;
  private final AtomicReference<Throwable> failure = new AtomicReference<>();
  private final AtomicInteger handling = new AtomicInteger();
  private final AtomicInteger releasing = new AtomicInteger(); // the tasks in `asRelease`
  private final AtomicBoolean isRenewing = new AtomicBoolean();
  private volatile Group.Terms terms;

  // The monitor guards these. `changes` counts what may give a thread something to begin or fetch.
  private long changes;
  private boolean isFetching;
  private boolean isDrained;
  private Future<?> renewals = CompletableFuture.completedFuture(null);

  WorkerRun(Worker.Settings<E> settings, Loop loop) {
    this.settings = settings;
    this.loop = loop;
    consumer = new Consumer(settings.session(), settings.group(), loop, this::onLease);
    String name = "sierradb-" + settings.group().name;
    timer = new ScheduledThreadPoolExecutor(1, task -> Loop.daemon(name + "-timer", task));
    timer.setRemoveOnCancelPolicy(true);
    tasks = Executors.newCachedThreadPool(task -> Loop.daemon(name + "-leases", task));
    threads =
        Stream.generate(() -> new WorkerThread<>(this)).limit(settings.concurrency()).toList();
    loop.threads.addAll(threads);
  }

  /** Returns when the threads have ended or are cut off, and the events are given back. */
  void run() {
    threads.forEach(Thread::start);
    loop.stop.thenRunAsync(this::onStop, tasks);
    var served =
        CompletableFuture.allOf(
            threads.stream().map(thread -> thread.ended).toArray(CompletableFuture<?>[]::new));
    var over = CompletableFuture.anyOf(served, loop.cutoff);
    boolean wasInterrupted = !Time.await(over, Time.NEVER) && Thread.interrupted();
    if (wasInterrupted) {
      loop.stop.complete(null);
      threads.forEach(WorkerThread::cancelHandlers);
      over.join();
    }
    loop.stop.complete(null);
    finish();
    if (wasInterrupted) {
      Thread.currentThread().interrupt();
    }
    if (failure.get() instanceof Error error) {
      throw error;
    }
    if (failure.get() != null) {
      throw (RuntimeException) failure.get();
    }
  }

  /** Returns the next event for a thread, which must pass it to {@link #release}, or nothing. */
  Optional<Held> next() {
    while (true) {
      long seen;
      synchronized (this) {
        Optional<Held> held = Optional.empty();
        while (goesOn() && (held = backlog.begin()).isEmpty() && isFetching) {
          awaitChange(changes);
        }
        if (held.isPresent() || !goesOn()) {
          held.ifPresent(begun -> handling.incrementAndGet());
          return held;
        }
        isFetching = true;
        seen = changes;
      }
      try {
        throughOutage(() -> fetch(seen));
      } finally {
        synchronized (this) {
          isFetching = false;
          announce();
        }
      }
    }
  }

  /** A thread calls this when it has done all for the event that {@link #next} gave it. */
  void onHandled() {
    handling.decrementAndGet();
    if (!settings.follows()) {
      announce();
    }
  }

  /**
   * Removes a running event, unless that has been done, and gives back the events that must wait
   * for it. The failure is null if the handler hasn't failed. An event that has neither failed nor
   * been acknowledged was lost to another worker.
   */
  void release(Held held, boolean isAcknowledged, Throwable failure) {
    Optional<List<Held>> later = backlog.remove(held, isAcknowledged);
    if (later.isEmpty() || isAcknowledged) {
      return;
    }
    if (failure != null) {
      consumer.fail(held.delivery.ticket(), failure);
    } else {
      backlog.all().forEach(other -> other.leasedUntil = 0); // it may have lost more
    }
    consumer.giveBack(ticketsOf(later.get()));
  }

  /** Renews all leases, and forgets the waiting events that have gone to other workers. */
  void renew() {
    List<Held> all = backlog.all();
    long askedAt = Time.now();
    Set<String> own = consumer.claim(ticketsOf(all));
    long until = askedAt + terms.leaseMs();
    for (Held held : all) {
      held.leasedUntil = until;
      held.isLost = !own.contains(held.delivery.id());
    }
    backlog.takeWaiting(held -> held.isLost);
  }

  void giveBackWaiting() {
    asRelease(() -> consumer.giveBack(ticketsOf(backlog.takeWaiting(held -> true))));
  }

  /** Runs a task that releases events. A fetch may overtake it, so the worker isn't idle. */
  void asRelease(Runnable task) {
    releasing.incrementAndGet();
    try {
      task.run();
    } finally {
      releasing.decrementAndGet();
    }
  }

  /** Runs the first task on time, and then the second, which may take long. */
  Future<?> after(long ms, Runnable prompt, Runnable slow) {
    Runnable both =
        () -> {
          prompt.run();
          tasks.execute(() -> logFailure(slow));
        };
    return timer.schedule(both, ms, TimeUnit.MILLISECONDS);
  }

  /**
   * Runs the work, and pauses after an outage. Any other exception ends the worker, and so does an
   * outage if the worker doesn't follow, that is, if it ends when no event is ready.
   */
  void throughOutage(Runnable work) {
    try {
      work.run();
    } catch (RuntimeException | Error e) {
      // A group at its limit of pending events goes on when others have acknowledged some.
      boolean isTemporary =
          Session.isOutage(e)
              || (e instanceof RefusedException refusal && refusal.code().equals("MAXSIZE"));
      if (loop.cutoff.isDone() || (isTemporary && loop.isStopped())) {
        return;
      }
      if (isTemporary && settings.follows()) {
        Session.LOG.warn("the worker of {} waits: {}", settings.group(), e.getMessage());
        Time.await(loop.stop, Time.now() + Cursor.BLOCK_MS);
        return;
      }
      Session.LOG.error(
          "the worker of {} has ended", settings.group(), settings.session().redacted(e));
      failure.compareAndSet(null, e);
      loop.stop.complete(null);
    }
  }

  /**
   * Fetches into the backlog, and first creates the group if need be. An empty Optional from the
   * consumer means that the fetch must be repeated, and so doesn't show that the group is drained.
   */
  private void fetch(long seenChanges) {
    if (terms == null) {
      terms = consumer.setUp();
      scheduleRenewals();
      scheduleWatch(FilterWatch.CHECK_MS);
    }
    int busy = handling.get();
    Set<String> held =
        backlog.all().stream().map(one -> one.delivery.id()).collect(Collectors.toSet());
    // A release is counted before its events leave the backlog, so the count is read last.
    boolean wasIdle = busy == 0 && held.isEmpty() && releasing.get() == 0;
    long askedAt = Time.now();
    long count = (long) settings.batch() * (settings.concurrency() - busy);
    var fetched =
        consumer.fetch((int) Math.min(count, Cursor.PAGE_EVENTS), held, settings.follows());
    long until = askedAt + terms.leaseMs();
    backlog.add(
        fetched.orElse(List.of()).stream().map(one -> new Held(one, keyOf(one), until)).toList());
    if (!settings.follows() && fetched.filter(List::isEmpty).isPresent()) {
      synchronized (this) {
        isDrained = wasIdle;
        if (!isDrained) {
          awaitChange(seenChanges); // a running handler may make further events ready
        }
      }
    }
  }

  /** Renews the leases now, and then several times in each lease. */
  private synchronized void scheduleRenewals() {
    long everyMs = Math.max(terms.leaseMs() / RENEWALS_PER_LEASE, 1);
    Runnable keep = () -> tasks.execute(() -> logFailure(() -> keep(everyMs)));
    renewals.cancel(false);
    if (!timer.isShutdown()) {
      renewals = timer.scheduleWithFixedDelay(keep, 0, everyMs, TimeUnit.MILLISECONDS);
    }
  }

  private synchronized void scheduleWatch(long ms) {
    if (!timer.isShutdown()) {
      timer.schedule(() -> tasks.execute(this::watch), ms, TimeUnit.MILLISECONDS);
    }
  }

  /** Reads the group's lease while handlers run, because a busy worker has no fetch that would. */
  private void watch() {
    try {
      if (handling.get() > 0) {
        onLease(consumer.readLease());
      }
      scheduleWatch(FilterWatch.CHECK_MS);
    } catch (SierraException e) {
      // A bucket may be down. The next fetch reports what is worse.
      scheduleWatch(FilterWatch.PAUSE_MS);
    }
  }

  /** Adopts a shorter lease, also for the held events. Under a longer one, renewals are in time. */
  private synchronized void onLease(long leaseMs) {
    if (leaseMs > 0 && leaseMs < terms.leaseMs()) {
      terms = new Group.Terms(leaseMs, terms.isByStream());
      backlog.all().forEach(held -> held.leasedUntil = 0);
      scheduleRenewals();
      Session.LOG.warn(
          "the worker of {} adopts the group's shorter lease of {} ms", settings.group(), leaseMs);
    }
  }

  /**
   * Returns the event's ordering key. A group on a single stream has no order, so each event is its
   * own key. A group whose key begins with $ spans streams. It orders each stream or each partition
   * key, which is common to the streams that are stored together.
   */
  private String keyOf(Consumer.Delivery delivery) {
    String key = settings.group().key;
    if (!key.startsWith("$")) {
      return delivery.ticket();
    }
    String stream = new Event<>(delivery.row(), key, Codec.RAW, 0).stream();
    return terms.isByStream() ? stream : Keys.keyOf(stream).toString();
  }

  /** Renews the leases, and gives the waiting events back if no handler has begun for this long. */
  private void keep(long patienceMs) {
    if (isRenewing.compareAndSet(false, true)) {
      try {
        renew();
        if (backlog.standsStillFor(patienceMs)) {
          giveBackWaiting();
        }
      } finally {
        isRenewing.set(false);
      }
    }
  }

  private void onStop() {
    announce();
    logFailure(this::giveBackWaiting);
  }

  /**
   * Gives back all events that are left, and ends the threads. After a cutoff, a thread may still
   * be in a handler, in a fetch or in a request that hangs.
   */
  private void finish() {
    synchronized (this) {
      if (isFetching) {
        awaitChange(changes);
      }
    }
    List<String> left = ticketsOf(backlog.takeAll());
    if (handling.get() > 0) {
      Session.LOG.warn("{} gives back the events of unfinished handlers", settings.group());
    }
    synchronized (this) {
      timer.shutdownNow();
    }
    tasks.shutdown();
    threads.forEach(Thread::interrupt);
    var givenBack = new CompletableFuture<Void>();
    Loop.daemon("sierradb-shutdown", () -> resign(left, givenBack)).start();
    if (Time.await(CompletableFuture.anyOf(givenBack, loop.cutoff), Time.NEVER)) {
      Time.await(givenBack, Time.now() + Loops.GIVE_BACK_MS / 2);
    }
  }

  /** Gives the events back, and waits for the releases that other tasks have begun. */
  private void resign(List<String> tickets, CompletableFuture<Void> done) {
    try {
      logFailure(() -> consumer.resign(tickets));
      if (!tasks.awaitTermination(Loops.GIVE_BACK_MS, TimeUnit.MILLISECONDS)) {
        tasks.shutdownNow();
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    } finally {
      done.complete(null);
    }
  }

  private void logFailure(Runnable request) {
    try {
      request.run();
    } catch (SierraException e) {
      Session.LOG.warn("{} can't keep its leases: {}", settings.group(), e.getMessage());
    }
  }

  private boolean goesOn() {
    return !loop.isStopped() && !isDrained;
  }

  private synchronized void announce() {
    changes++;
    notifyAll();
  }

  /** Waits until {@code changes} moves on, but only a little longer than a fetch blocks. */
  private synchronized void awaitChange(long seen) {
    long until = Time.now() + Cursor.BLOCK_MS + Cursor.BLOCK_MS / 5;
    try {
      for (long left = until - Time.now(); changes == seen && left > 0; left = until - Time.now()) {
        wait(left);
      }
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    }
  }

  private static List<String> ticketsOf(List<Held> held) {
    return held.stream().map(one -> one.delivery.ticket()).toList();
  }
}
