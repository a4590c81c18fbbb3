package io.sierradb;

import io.sierradb.internal.Redaction;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;
import java.util.stream.Stream;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/**
 * Holds what all calls of one client share: the router that chooses a node, the hooks, the timeout,
 * and the loops, which are its running workers and projections. Each call makes its requests from
 * here.
 */
final class Session {
  static final Logger LOG = LoggerFactory.getLogger("io.sierradb");
  // Once a node has answered a ping, each further one gets only this long.
  private static final long FURTHER_PING_MS = 2000;

  final Router router;
  final Hooks hooks;
  final long timeoutMs;
  final Loops loops = new Loops(null);

  /** It is null unless the application has set it, if only to an empty list. */
  final transient List<byte[]> secrets;

  /** The JDBC connections that the client's read models are using. No two may share one. */
  final Set<Object> sqlConnections = ConcurrentHashMap.newKeySet();

  /** By tag, the progress in each stream of an {@code eraseTag} that has failed. */
  final Map<String, Map<String, Eraser.Progress>> tagErasures = new ConcurrentHashMap<>();

  private final Set<String> warnings = ConcurrentHashMap.newKeySet();

  Session(ClientBuilder options) {
    router = new Router(options);
    hooks = options.hooks;
    timeoutMs = options.timeoutMs;
    secrets = options.secrets;
  }

  boolean hasSecret() {
    return secrets != null && !secrets.isEmpty();
  }

  /** Returns what may be logged or stored of an exception. */
  Throwable redacted(Throwable thrown) {
    return hasSecret() && thrown != null ? Redaction.of(thrown) : thrown;
  }

  /** Calls a hook that sees the application's exceptions, and tells it whether to redact them. */
  <T> T inHook(Callable<T> hook) throws Exception {
    return hasSecret() ? ScopedValue.where(Redaction.IN_HOOK, true).call(hook::call) : hook.call();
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
    var loop = new Loop(owner.client);
    loops.add(loop);
    owner.add(loop);
    if (owner.isClosed() || isClientClosed.getAsBoolean()) {
      loop.stop.complete(null);
    }
    return loop;
  }

  /**
   * Pings the nodes of the client's URLs in turn. The first that replies gets the next requests,
   * and failures are then logged. If none has, a slow lookup is awaited, at most for the client's
   * timeout if it has one.
   */
  void ping() {
    long deadline = timeoutMs == 0 ? Time.NEVER : deadline();
    var failures = new LinkedHashMap<Node, Failure>();
    var misses = new Misses();
    for (Optional<Node> next = nextToPing(failures, deadline);
        next.isPresent();
        next = nextToPing(failures, deadline)) {
      Node node = next.get();
      try {
        node.send(List.of(new Words("PING")), Time.NEVER);
        router.current = node;
        pingOthers(node, failures);
        return;
      } catch (Failure e) {
        Time.throwIfInterrupted();
        if (!e.isTemporary()) {
          e.asRefusal(node).throwUnless("TLS");
        }
        failures.remove(node); // the slow lookups take turns
        failures.put(node, e);
        misses.add(node, e);
      }
    }
    var places = new ArrayList<String>();
    failures.forEach((node, e) -> places.add(node.address + " (" + e.getMessage() + ")"));
    Optional<RefusedException> rejection = misses.finalRejection(router.listed());
    throw rejection.isPresent()
        ? rejection.get()
        : new UnavailableException("Can't reach SierraDB at " + String.join(" or ", places), null);
  }

  /** Pings the nodes that are still untried after one has replied, and logs each failure. */
  private void pingOthers(Node reached, Map<Node, Failure> failures) {
    var tried = new HashSet<>(failures.keySet());
    tried.add(reached);
    failures.remove(reached); // its lookup was slow at first
    while (true) {
      Node node =
          router.listed().stream().filter(one -> !tried.contains(one)).findFirst().orElse(null);
      if (node == null) {
        break;
      }
      tried.add(node);
      try {
        node.send(List.of(new Words("PING")), Time.now() + FURTHER_PING_MS);
      } catch (Failure e) {
        Time.throwIfInterrupted();
        failures.put(node, e);
      }
    }
    failures.forEach((node, e) -> {
      String ip = node.ip == null ? "no address" : node.ip.getHostAddress();
      LOG.warn("ping has failed at {} ({}): {}", node.address, ip, e.getMessage());
    });
  }

  /** A name's further addresses are known only after its first try. */
  private Optional<Node> nextToPing(Map<Node, Failure> failures, long deadline) {
    Stream<Node> untried = router.listed().stream().filter(node -> !failures.containsKey(node));
    Stream<Node> slow =
        failures.keySet().stream().filter(node -> failures.get(node).isSlowLookup());
    return (Time.now() < deadline ? Stream.concat(untried, slow) : untried).findFirst();
  }
}
