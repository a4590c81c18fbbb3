package io.sierradb;

import java.net.InetAddress;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BooleanSupplier;

/**
 * Keeps the pool of connections to one IP address, and sends each try of a request on one of them.
 *
 * <p>A connection serves one try at a time, and then waits in the idle list, from which a timer
 * removes the unused ones. A place is one of the {@code maxConnections} slots, and a bucket is a
 * shard of the store. Callers take their places themselves, from the semaphores {@code places},
 * {@link #shareOf} and {@link #keyShareOf}, before they call {@link #send}.
 *
 * <p>After a failure of the node, its connections are retired. A firewall may have dropped them
 * all, and each would time out. And if the address is a load balancer's, only a new connection can
 * reach another server.
 */
final class Node {
  // This share of the places is common: any request may have one. Further requests count against
  // their bucket's share. Requests without a single bucket have such a share, too. So a stopped
  // bucket and the requests that span it leave some places free.
  private static final double COMMON_SHARE = 0.5;
  private static final double BUCKET_SHARE = 0.2;
  // The requests of one partition key get only a part of their bucket's share, so a locked stream
  // leaves places, too.
  private static final double KEY_SHARE = 0.05;
  // Error replies retire the connections at most this often, or the retries of many calls would use
  // up the local ports.
  private static final long RETIREMENT_MS = 250;
  private static final int SWEEPS_PER_IDLE_TIME = 4;

  /** Finds a node's IP address for a new connection, by that time. */
  interface Locator {
    InetAddress locate(Node node, long until) throws Failure;
  }

  /** Runs before each try of a request, on that try's connection. What it throws ends the try. */
  interface Gate {
    Gate OPEN = (connection, until) -> {};

    void pass(Connection connection, long until) throws Failure;
  }

  final Endpoint endpoint;

  /** The URL's host and port, for errors and hooks. */
  final String address;

  /** The address is null until the host's name has been looked up. */
  volatile InetAddress ip;

  /** Limits the connections of the requests that don't block. */
  final Places places;

  /** A request that gets one of these needn't pass any share. */
  final Places common;

  private final Set<Connection> open = ConcurrentHashMap.newKeySet();
  private final Deque<Connection> idle = new ConcurrentLinkedDeque<>();
  private final Map<Integer, Places> shares = new ConcurrentHashMap<>();
  private final Map<Integer, Places> keyShares = new ConcurrentHashMap<>();
  private final AtomicBoolean hasTimer = new AtomicBoolean();
  private final BooleanSupplier isClosed;
  private final Locator locator;
  private volatile long retiredAt = -RETIREMENT_MS;

  Node(Endpoint endpoint, BooleanSupplier isClosed, Locator locator) {
    this.endpoint = endpoint;
    this.isClosed = isClosed;
    this.locator = locator;
    address = endpoint.toString();
    places = new Places(endpoint.maxConnections());
    common = newShare(COMMON_SHARE);
  }

  /** Tells whether both nodes are addresses of the same URL's host. */
  boolean hasUrlOf(Node other) {
    return endpoint.equals(other.endpoint);
  }

  /** Tells whether this node has that port, and that host as its name or as its IP address. */
  boolean isAt(Endpoint place) {
    return endpoint.port() == place.port()
        && (endpoint.host().equals(place.host())
            || (ip != null && ip.getHostAddress().equals(place.host())));
  }

  boolean isConnected() {
    return !open.isEmpty();
  }

  /** Returns the semaphore that a request of this bucket must pass if no common place is free. */
  Places shareOf(int bucket) {
    return shares.computeIfAbsent(bucket, key -> newShare(BUCKET_SHARE));
  }

  /**
   * Returns the same for a partition key's number. A caller that is done with it must call {@link
   * #forgetKeyShare}. If that races with this method, the key has two shares for one try.
   */
  Places keyShareOf(int number) {
    return keyShares.computeIfAbsent(number, key -> newShare(KEY_SHARE));
  }

  void forgetKeyShare(int number) {
    keyShares.computeIfPresent(number, (key, share) -> share.taken() == 0 ? null : share);
  }

  /** Makes one try, which ends by that time. */
  List<Object> send(List<Words> commands, long until) throws Failure {
    return send(commands, until, Gate.OPEN);
  }

  List<Object> send(List<Words> commands, long until, Gate gate) throws Failure {
    Connection connection = take();
    try {
      if (!connection.isOpen()) {
        long lookupEnd = Math.min(until, Time.now() + endpoint.connectTimeoutMs());
        connection.open(locator.locate(this, lookupEnd), until);
        open.add(connection);
      }
      gate.pass(connection, until);
      return connection.send(commands, until);
    } catch (Failure e) {
      onFailure(e);
      throw e;
    } finally {
      if (connection.isOpen() && !connection.isRetired) {
        idle.push(connection);
      } else {
        close(connection);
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
      close(connection);
    }
  }

  private Places newShare(double share) {
    return new Places((long) Math.ceil(share * endpoint.maxConnections()));
  }

  private void close(Connection connection) {
    open.remove(connection);
    connection.close();
  }

  private void onFailure(Failure failure) {
    boolean isDue = failure.code.equals("CONNECTION") || Time.now() >= retiredAt + RETIREMENT_MS;
    if (failure.isOfNode() && isDue && !Time.isInterrupted()) {
      retiredAt = Time.now();
      open.forEach(connection -> connection.isRetired = true);
      closeIdle();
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
        close(connection);
      }
    }
    hasTimer.set(false);
    if (!idle.isEmpty()) {
      setTimer();
    }
  }

  private Connection take() {
    for (Connection connection = idle.poll(); connection != null; connection = idle.poll()) {
      if (!connection.isRetired && connection.isQuiet()) {
        return connection;
      }
      close(connection);
    }
    return new Connection(endpoint);
  }
}
