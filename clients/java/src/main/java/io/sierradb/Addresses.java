package io.sierradb;

import java.io.IOException;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;

/**
 * Looks up the IP addresses of a node's host name, for new connections. A lookup can't be given a
 * time limit, so it runs in a thread that callers may stop waiting for. The JVM caches its result
 * for their next try.
 */
final class Addresses {
  private final String host;
  private final Map<InetAddress, Long> failedAt = new HashMap<>();
  private FutureTask<List<InetAddress>> lookup;

  Addresses(String host) {
    this.host = host;
  }

  /**
   * Returns the addresses in the order in which to try them: the one that has failed last comes at
   * the end. It waits for the lookup until the given time, in the monotonic milliseconds of {@code
   * Time.now}.
   */
  List<InetAddress> inOrder(long until) throws IOException {
    try {
      return sorted(lookUp().get(until - Time.now(), TimeUnit.MILLISECONDS));
    } catch (ExecutionException e) {
      throw new IOException(e.getCause());
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new IOException(e);
    } catch (TimeoutException e) {
      throw new UnknownHostException("the lookup of " + host + " takes too long");
    }
  }

  /** Records a failure, so that the next connection tries the other addresses first. */
  synchronized void onFailure(InetAddress address) {
    failedAt.put(address, Time.now());
  }

  /** Concurrent callers share one lookup. */
  private synchronized FutureTask<List<InetAddress>> lookUp() {
    if (lookup == null || lookup.isDone()) {
      lookup = new FutureTask<>(() -> List.of(InetAddress.getAllByName(host)));
      Loop.daemon("sierradb-lookup", lookup).start();
    }
    return lookup;
  }

  private synchronized List<InetAddress> sorted(List<InetAddress> found) {
    failedAt.keySet().retainAll(found);
    return found.stream()
        .sorted(Comparator.comparing(address -> failedAt.getOrDefault(address, -1L)))
        .toList();
  }
}
