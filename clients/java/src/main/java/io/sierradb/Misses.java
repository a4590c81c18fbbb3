package io.sierradb;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/**
 * Remembers the nodes that one call has failed to reach, and so tells how that call goes on. Each
 * address of a URL's host name is a node.
 */
final class Misses {
  private final Map<Node, Failure> failures = new LinkedHashMap<>();

  /** Notes the failure, if the node couldn't be connected to or its certificate was rejected. */
  void add(Node node, Failure failure) {
    if (failure.isUnreached()) {
      failures.put(node, failure);
    } else {
      failures.remove(node);
    }
  }

  /**
   * Tells whether a failed try goes on at {@code next} without a pause, because that is an untried
   * address of the same name. Even a call without retries must get from the ::1 of localhost to its
   * 127.0.0.1.
   */
  boolean leadTo(Node next, Node failed) {
    return next.hasUrlOf(failed) && failures.containsKey(failed) && !failures.containsKey(next);
  }

  /**
   * Returns a rejection of a certificate if retries are pointless: no node was reached, and each
   * URL has had such a rejection. A single node's certificate may just have expired.
   */
  Optional<RefusedException> finalRejection(List<Node> listed) {
    List<Node> rejected =
        failures.keySet().stream().filter(node -> failures.get(node).code.equals("TLS")).toList();
    boolean isHopeless =
        listed.stream()
            .allMatch(
                node -> failures.containsKey(node) && rejected.stream().anyMatch(node::hasUrlOf));
    return rejected.stream()
        .filter(node -> isHopeless)
        .findFirst()
        .map(node -> failures.get(node).asRefusal(node));
  }
}
