package io.sierradb;

import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.locks.LockSupport;
import java.util.function.LongSupplier;

/**
 * A fair semaphore whose waiters can extend their time without losing their place in the queue.
 *
 * <p>It limits the connections to a node, and lets conflicting calls of {@code decide} run one at a
 * time. A place is a permit, and times are monotonic milliseconds. A released place goes straight
 * to the first waiter: removal from {@code waiters} is the grant. So {@code free} is above 0 only
 * while nobody waits.
 */
final class Places {
  private final Set<Thread> waiters = new LinkedHashSet<>();
  private final long count;
  private long free;
  private long movedAt;

  Places(long count) {
    this.count = count;
    free = count;
  }

  synchronized long taken() {
    return count - free;
  }

  synchronized boolean tryAcquire() {
    if (free == 0) {
      return false;
    }
    free--;
    return true;
  }

  /**
   * Waits for a place, and asks for {@code until} again at each wake-up. Returns false if the time
   * has run out, or after an interrupt.
   */
  boolean acquire(LongSupplier until) {
    Thread own = Thread.currentThread();
    synchronized (this) {
      if (tryAcquire()) {
        return true;
      }
      waiters.add(own);
    }
    while (true) {
      boolean mayWait = Time.parkUntil(until.getAsLong());
      synchronized (this) {
        if (!mayWait || !waiters.contains(own)) {
          return !waiters.remove(own);
        }
      }
    }
  }

  synchronized void release() {
    if (waiters.isEmpty()) {
      free++;
    } else {
      Thread first = waiters.iterator().next();
      waiters.remove(first);
      movedAt = Time.now();
      LockSupport.unpark(first);
    }
  }

  /** Returns when a waiter last got a place. */
  synchronized long movedAt() {
    return movedAt;
  }
}
