package io.sierradb;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Holds what all calls of one client share: the router that chooses a node, the hooks, the timeout,
 * and the loops, which are its running workers and projections. Each call makes its requests from
 * here.
 */
final class Session {
  static final Logger LOG = LoggerFactory.getLogger("io.sierradb");

  final Router router;
  final Hooks hooks;
  final long timeoutMs;
  final Loops loops = new Loops();

  /** The JDBC connections that the client's read models are using. No two may share one. */
  final Set<Object> sqlConnections = ConcurrentHashMap.newKeySet();

  private final Set<String> warnings = ConcurrentHashMap.newKeySet();

  Session(ClientBuilder options) {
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

  static boolean isOutage(Throwable thrown) {
    return thrown instanceof UnavailableException || thrown instanceof UnknownOutcomeException;
  }

  /** Logs advice that would otherwise come with each call. */
  void warnOnce(String text) {
    if (warnings.add(text)) {
      LOG.warn("{}", text);
    }
  }

  /**
   * Returns a function that tells whether the client has been closed since. An iteration that waits
   * for new events is refused on a closed client, because nothing would end it.
   */
  BooleanSupplier beginIteration(boolean follows) {
    boolean wasClosed = loops.isClosed();
    if (wasClosed && follows) {
      throw new IllegalStateException("the client is closed: use a new one, or follow(false)");
    }
    return () -> !wasClosed && loops.isClosed();
  }

  /** Returns a loop that both the client and its owner can stop. */
  Loop beginLoop(Loops owner, boolean follows) {
    BooleanSupplier isClientClosed = beginIteration(follows);
    var loop = new Loop();
    loops.add(loop);
    owner.add(loop);
    if (owner.isClosed() || isClientClosed.getAsBoolean()) {
      loop.stop.complete(null);
    }
    return loop;
  }

  /**
   * Pings the nodes of the client's URLs in turn. The first that replies gets the next requests.
   */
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
