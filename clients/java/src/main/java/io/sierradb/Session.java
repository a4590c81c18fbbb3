package io.sierradb;

import java.util.ArrayList;
import java.util.List;
import java.util.function.BooleanSupplier;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** What all calls of one client share. */
final class Session {
  static final Logger LOG = LoggerFactory.getLogger("io.sierradb");

  final Router router;
  final Hooks hooks;
  final long timeoutMs;

  Session(ClientBuilder options) {
    Connection.checkJedis();
    router = new Router(options);
    hooks = options.hooks;
    timeoutMs = options.timeoutMs;
  }

  /** Returns the deadline of a call that begins now. */
  long deadline() {
    return Time.now() + timeoutMs;
  }

  Request request(Object... words) {
    return new Request(this, List.of(new Words(words)));
  }

  /** The result tells whether the client has been closed since. */
  BooleanSupplier beginLoop(boolean follows) {
    boolean wasClosed = router.isClosed();
    if (wasClosed && follows) {
      throw new IllegalStateException("the client is closed: use a new one, or follow(false)");
    }
    return () -> !wasClosed && router.isClosed();
  }

  /** The first listed node that replies gets the next requests. */
  void ping() {
    var refusals = new ArrayList<RefusedException>();
    for (Node node : router.listed) {
      try {
        node.send(List.of(new Words("PING")), Time.NEVER);
        router.current = node;
        return;
      } catch (Failure e) {
        Time.throwIfInterrupted();
        if (!e.isTemporary()) {
          e.asRefusal(node).throwUnless("TLS");
        }
        refusals.add(e.asRefusal(node));
      }
    }
    if (refusals.stream().allMatch(refusal -> refusal.code().equals("TLS"))) {
      throw refusals.get(0);
    }
    var places = refusals.stream().map(each -> each.address() + " (" + each.text() + ")").toList();
    throw new UnavailableException("Can't reach SierraDB at " + String.join(" or ", places), null);
  }
}
