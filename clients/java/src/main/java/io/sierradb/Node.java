package io.sierradb;

import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;

/**
 * Keeps the pool of connections to one server, and sends each try of a request on one of them.
 *
 * <p>A connection serves one try at a time, and then waits in the idle list, from which a timer
 * removes the unused ones. A place is one of the {@code maxConnections} slots, and a bucket is a
 * shard of the store. Callers take their places themselves, from the semaphores {@code places} and
 * {@link #shareOf}, before they call {@link #send}.
 */
final class Node {
  // Once this share of the places is taken, further requests count against their bucket's share.
  // Requests without a single bucket have such a share, too. So a stopped bucket and the requests
  // that span it leave some places free.
  private static final double BUSY_SHARE = 0.5;
  private static final double BUCKET_SHARE = 0.2;
  private static final int SWEEPS_PER_IDLE_TIME = 4;

  final Endpoint endpoint;
  final String address;

  /** Limits the connections of the requests that don't block. */
  final Places places;

  private final Deque<Connection> idle = new ConcurrentLinkedDeque<>();
  private final Map<Integer, Places> shares = new ConcurrentHashMap<>();
  private final AtomicBoolean hasTimer = new AtomicBoolean();
  private final Addresses addresses;
  private final BooleanSupplier isClosed;

  Node(Endpoint endpoint, BooleanSupplier isClosed) {
    this.endpoint = endpoint;
    this.isClosed = isClosed;
    address = endpoint.toString();
    places = new Places(endpoint.maxConnections());
    addresses = new Addresses(endpoint.host());
  }

  boolean isBusy() {
    return places.taken() >= BUSY_SHARE * endpoint.maxConnections();
  }

  /** Returns the semaphore that a request of this bucket must pass while the node is busy. */
  Places shareOf(int bucket) {
    long count = (long) Math.ceil(BUCKET_SHARE * endpoint.maxConnections());
    return shares.computeIfAbsent(bucket, key -> new Places(count));
  }

  /** Makes one try, which ends by that time. */
  List<Object> send(List<Words> commands, long until) throws Failure {
    Connection connection = take();
    try {
      return connection.send(commands, until);
    } catch (Failure e) {
      // A firewall may have dropped the idle connections too, and each would cost a timeout.
      if (e.code.equals("CONNECTION") && !Time.isInterrupted()) {
        closeIdle();
      }
      throw e;
    } finally {
      if (connection.isOpen()) {
        idle.push(connection);
      } else {
        connection.close();
      }
      if (isClosed.getAsBoolean()) {
        closeIdle();
      } else {
        setTimer();
      }
    }
  }

  void closeIdle() {
    for (Connection connection = idle.poll(); connection != null; connection = idle.poll()) {
      connection.close();
    }
  }

  private void setTimer() {
    if (!hasTimer.get() && hasTimer.compareAndSet(false, true)) {
      long ms = endpoint.idleTimeoutMs() / SWEEPS_PER_IDLE_TIME + 1;
      CompletableFuture.delayedExecutor(ms, TimeUnit.MILLISECONDS, Runnable::run)
          .execute(this::closeUnused);
    }
  }

  private void closeUnused() {
    for (Connection connection : idle) {
      if (connection.isUnusedFor(endpoint.idleTimeoutMs()) && idle.remove(connection)) {
        connection.close();
      }
    }
    hasTimer.set(false);
    if (!idle.isEmpty()) {
      setTimer();
    }
  }

  private Connection take() {
    for (Connection connection = idle.poll(); connection != null; connection = idle.poll()) {
      if (connection.isQuiet()) {
        return connection;
      }
      connection.close();
    }
    return new Connection(endpoint, addresses);
  }
}
