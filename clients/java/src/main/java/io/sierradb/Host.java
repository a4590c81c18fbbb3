package io.sierradb;

import java.io.IOException;
import java.net.InetAddress;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.BooleanSupplier;

/**
 * Turns the host of a URL into nodes, one for each IP address of its name.
 *
 * <p>The name is looked up whenever one of its nodes opens a connection. A lookup can't be given a
 * time limit, so it runs in a thread that concurrent callers share, and may stop waiting for. Until
 * the first result, a host has one node without an address. An address that the name has lost stays
 * a node while it has an open connection, because some name servers give another selection each
 * time.
 */
final class Host {
  // A lookup's result is kept for this long, so that it serves the retry of a call that has stopped
  // waiting for it.
  private static final long RESULT_MS = 1000;

  private final Endpoint endpoint;
  private final BooleanSupplier isClosed;
  private volatile List<Node> nodes;
  private volatile long expiresAt;
  private FutureTask<Void> lookup;

  Host(Endpoint endpoint, BooleanSupplier isClosed) {
    this.endpoint = endpoint;
    this.isClosed = isClosed;
    nodes = List.of(new Node(endpoint, isClosed, this::locate));
  }

  List<Node> nodes() {
    return nodes;
  }

  /** Returns the node's address, if that still belongs to this host. */
  private InetAddress locate(Node node, long until) throws Failure {
    try {
      lookUp().get(until - Time.now(), TimeUnit.MILLISECONDS);
    } catch (ExecutionException e) {
      throw new Failure("CONNECTION", e.getCause().toString(), false);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw new Failure("CONNECTION", e.toString(), false);
    } catch (TimeoutException e) {
      throw Failure.slowLookup(endpoint.host());
    }
    if (!nodes.contains(node)) {
      throw Failure.unreached(
          "CONNECTION",
          node.ip.getHostAddress() + " is no longer an address of " + endpoint.host());
    }
    return node.ip;
  }

  private synchronized FutureTask<Void> lookUp() {
    if (lookup == null || (lookup.isDone() && Time.now() >= expiresAt)) {
      lookup = new FutureTask<>(this::update);
      Loop.daemon("sierradb-lookup", lookup).start();
    }
    return lookup;
  }

  /** The known nodes keep their order, so that a client which tries them in turn reaches each. */
  private Void update() throws IOException {
    var found = new LinkedHashSet<>(List.of(InetAddress.getAllByName(endpoint.host())));
    var updated = new ArrayList<Node>();
    for (Node node : nodes) {
      if (node.ip == null) {
        node.ip = found.iterator().next();
      }
      if (found.remove(node.ip) || node.isConnected()) {
        updated.add(node);
      }
    }
    for (InetAddress ip : found) {
      var node = new Node(endpoint, isClosed, this::locate);
      node.ip = ip;
      updated.add(node);
    }
    nodes = List.copyOf(updated);
    expiresAt = Time.now() + RESULT_MS;
    return null;
  }
}
