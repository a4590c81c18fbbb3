package io.sierradb;

import io.sierradb.Backlog.Held;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/**
 * One run of a consumer group's worker. It is one consumer, whose threads share a backlog of
 * fetched events: whichever finds nothing to begin fetches for all.
 *
 * <p>The server leases each delivered event to the worker, with a ticket that identifies the
 * delivery, and a task renews the leases. Events with the same ordering key run one at a time. To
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
 *
 * <p>This object's monitor guards all state, and each wait is for a condition on that state. Each
 * task has a virtual thread of its own, so a request that hangs delays no other task.
 */
final class WorkerRun<E> {
  private static final int RENEWALS_PER_LEASE = 3;
  // A wait for another thread lasts only a little longer than a fetch blocks.
  private static final long FETCH_MS_MAX = Cursor.BLOCK_MS + Cursor.BLOCK_MS / 5;

  final Worker.Settings<E> settings;
  final Loop loop;
  final Consumer consumer;
  final Backlog backlog = new Backlog();

  private final List<WorkerThread<E>> threads;
  private final Set<Thread> tasks = new HashSet<>();
  private Group.Terms terms;
  private Throwable failure;
  private int serving; // the threads that haven't ended
  private int handling;
  private int releasing; // the calls of `asRelease`
  private long changes; // counts what may give a thread something to begin or fetch
  private boolean isFetching;
  private boolean isDrained;
  private boolean isOver;

  WorkerRun(Worker.Settings<E> settings, Loop loop) {
    this.settings = settings;
    this.loop = loop;
    consumer = new Consumer(settings.session(), settings.group(), loop, this::onLease);
    threads =
        Stream.generate(() -> new WorkerThread<>(this)).limit(settings.concurrency()).toList();
    threads.forEach(one -> loop.threads.add(one.thread));
    serving = threads.size();
  }

  /** Returns when the threads have ended or are cut off, and the events are given back. */
  void run() {
    threads.forEach(one -> one.thread.start());
    loop.stop.thenRun(this::onStop);
    loop.cutoff.thenRun(this::announce);
    boolean wasInterrupted = false;
    while (!await(() -> serving == 0 || loop.cutoff.isDone(), Time.NEVER)) {
      wasInterrupted |= Thread.interrupted();
      loop.stop.complete(null);
      threads.forEach(WorkerThread::cancelHandlers);
    }
    loop.stop.complete(null);
    finish();
    if (wasInterrupted) {
      Thread.currentThread().interrupt();
    }
    throwFailure();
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
          handling += held.isPresent() ? 1 : 0;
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
  synchronized void onHandled() {
    handling--;
    if (isFetching && !settings.follows()) {
      announce();
    }
  }

  synchronized void onThreadEnded() {
    serving--;
    notifyAll();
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
    long until = askedAt + terms().leaseMs();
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
    synchronized (this) {
      releasing++;
    }
    try {
      task.run();
    } finally {
      synchronized (this) {
        releasing--;
      }
    }
  }

  /** Starts a task, for which the worker's end waits a little. */
  synchronized void spawn(Runnable task) {
    Runnable counted =
        () -> {
          try {
            logFailure(task);
          } finally {
            synchronized (this) {
              tasks.remove(Thread.currentThread());
              notifyAll();
            }
          }
        };
    tasks.add(Thread.ofVirtual().name("sierradb-leases-" + settings.group().name).start(counted));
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
      synchronized (this) {
        failure = failure == null ? e : failure;
      }
      loop.stop.complete(null);
    }
  }

  /**
   * Fetches into the backlog, and first creates the group if need be. An empty Optional from the
   * consumer means that the fetch must be repeated, and so doesn't show that the group is drained.
   */
  private void fetch(long seenChanges) {
    if (terms() == null) {
      begin(consumer.setUp());
    }
    int busy;
    Set<String> held;
    boolean wasIdle;
    synchronized (this) {
      busy = handling;
      held = backlog.all().stream().map(one -> one.delivery.id()).collect(Collectors.toSet());
      wasIdle = busy == 0 && held.isEmpty() && releasing == 0;
    }
    long askedAt = Time.now();
    long count = (long) settings.batch() * (settings.concurrency() - busy);
    var fetched =
        consumer.fetch((int) Math.min(count, Cursor.PAGE_EVENTS), held, settings.follows());
    long until = askedAt + terms().leaseMs();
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

  private synchronized void begin(Group.Terms first) {
    terms = first;
    spawn(this::keepLeases);
    spawn(this::watchLease);
  }

  /**
   * Renews the leases several times in each lease, and at once when that gets shorter. It gives the
   * waiting events back if no handler has begun between two renewals.
   */
  private void keepLeases() {
    while (!isOver()) {
      long leaseMs = terms().leaseMs();
      long everyMs = Math.max(leaseMs / RENEWALS_PER_LEASE, 1);
      long next = Time.now() + everyMs;
      logFailure(() -> {
        renew();
        if (backlog.standsStillFor(everyMs)) {
          giveBackWaiting();
        }
      });
      await(() -> isOver || terms.leaseMs() < leaseMs, next);
    }
  }

  /** Reads the group's lease while handlers run, because a busy worker has no fetch that would. */
  private void watchLease() {
    long pauseMs = FilterWatch.CHECK_MS;
    while (!await(() -> isOver, Time.now() + pauseMs)) {
      try {
        if (isHandling()) {
          onLease(consumer.readLease());
        }
        pauseMs = FilterWatch.CHECK_MS;
      } catch (SierraException _) {
        // A bucket may be down. The next fetch reports what is worse.
        pauseMs = FilterWatch.PAUSE_MS;
      }
    }
  }

  /** Adopts a shorter lease, also for the held events. Under a longer one, renewals are in time. */
  private synchronized void onLease(long leaseMs) {
    if (leaseMs > 0 && leaseMs < terms.leaseMs()) {
      terms = new Group.Terms(leaseMs, terms.isByStream());
      backlog.all().forEach(held -> held.leasedUntil = 0);
      notifyAll();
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
    return terms().isByStream() ? stream : Keys.keyOf(stream).toString();
  }

  private void onStop() {
    announce();
    spawn(this::giveBackWaiting);
  }

  /**
   * Gives back all events that are left, and ends the threads. After a cutoff, a thread may still
   * be in a handler, in a fetch or in a request that hangs.
   */
  private synchronized void finish() {
    await(() -> !isFetching, Time.now() + FETCH_MS_MAX);
    List<String> left = ticketsOf(backlog.takeAll());
    if (handling > 0) {
      Session.LOG.warn("{} gives back the events of unfinished handlers", settings.group());
    }
    isOver = true;
    notifyAll();
    threads.forEach(one -> one.thread.interrupt());
    spawn(() -> resign(left));
    if (await(() -> tasks.isEmpty() || loop.cutoff.isDone(), Time.NEVER)) {
      await(tasks::isEmpty, Time.now() + Loops.GIVE_BACK_MS / 2);
    }
  }

  /** Gives the events back, and ends the other tasks once they have had time for their releases. */
  private void resign(List<String> tickets) {
    logFailure(() -> consumer.resign(tickets));
    synchronized (this) {
      await(() -> tasks.size() == 1, Time.now() + Loops.GIVE_BACK_MS);
      tasks.forEach(Thread::interrupt);
    }
  }

  private synchronized void throwFailure() {
    if (failure instanceof Error error) {
      throw error;
    }
    if (failure != null) {
      throw (RuntimeException) failure;
    }
  }

  private void logFailure(Runnable request) {
    try {
      request.run();
    } catch (RuntimeException e) {
      Session.LOG.warn("{} can't keep its leases: {}", settings.group(), e.getMessage());
    }
  }

  private synchronized Group.Terms terms() {
    return terms;
  }

  private synchronized boolean isHandling() {
    return handling > 0;
  }

  private synchronized boolean isOver() {
    return isOver;
  }

  private boolean goesOn() {
    return !loop.isStopped() && !isDrained;
  }

  private synchronized void announce() {
    changes++;
    notifyAll();
  }

  private void awaitChange(long seen) {
    await(() -> changes != seen, Time.now() + FETCH_MS_MAX);
  }

  /** Returns false if the condition doesn't hold by that time, or after an interrupt. */
  private synchronized boolean await(BooleanSupplier condition, long until) {
    try {
      for (long left = until - Time.now();
          left > 0 && !condition.getAsBoolean();
          left = until - Time.now()) {
        wait(left);
      }
    } catch (InterruptedException _) {
      Thread.currentThread().interrupt();
    }
    return condition.getAsBoolean();
  }

  private static List<String> ticketsOf(List<Held> held) {
    return held.stream().map(one -> one.delivery.ticket()).toList();
  }
}
