package io.sierradb;

import java.util.Deque;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.function.BooleanSupplier;

/** One server, and the pool of connections to it. */
final class Node {
  final Endpoint endpoint;
  final String address;

  /** Limits the connections of the requests that don't block. */
  final Places places;

  private final Deque<Connection> idle = new ConcurrentLinkedDeque<>();
  private final BooleanSupplier isClosed;

  Node(Endpoint endpoint, BooleanSupplier isClosed) {
    this.endpoint = endpoint;
    this.isClosed = isClosed;
    address = endpoint.toString();
    places = new Places(endpoint.maxConnections());
  }

  /** Makes one try, which ends by that time. */
  List<Object> send(List<Words> commands, long until) throws Failure {
    Connection connection = take();
    try {
      return connection.send(commands, until);
    } catch (Failure e) {
      // A firewall may have forgotten the others too, and each would cost a timeout.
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
      }
    }
  }

  void closeIdle() {
    for (Connection connection = idle.poll(); connection != null; connection = idle.poll()) {
      connection.close();
    }
  }

  private Connection take() {
    for (Connection connection = idle.poll(); connection != null; connection = idle.poll()) {
      if (connection.isQuiet()) {
        return connection;
      }
      connection.close();
    }
    return new Connection(endpoint);
  }
}
