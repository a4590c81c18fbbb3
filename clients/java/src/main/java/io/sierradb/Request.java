package io.sierradb;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/**
 * Sends one pipeline of commands, to one node after another, until its outcome is known or its time
 * is over.
 *
 * <p>After a temporary error, the commands are sent again after a growing, random pause. If a try
 * may have taken effect, a write is in doubt. From then on, only a success or an error that the
 * earlier copy must also have got settles it. Any other end throws an UnknownOutcomeException, so
 * an UnavailableException means that the write has had no effect.
 *
 * <p>Each try first takes a place: one of its node's limited connections. If no common place is
 * free, it must also pass the smaller shares of its partition keys and of its bucket, a shard of
 * the store, so that a locked stream or a stopped bucket can't take all places.
 *
 * <p>A Failure classes an error by its code. Those of an absent leader, a timeout or a broken
 * connection are temporary. A final one, such as a failed condition, is one that the earlier copy
 * must also have got. {@code until} ends a try, and {@code deadline} the retries.
 */
final class Request {
  private static final long PAUSE_MS_MIN = 10;
  private static final long PAUSE_MS_MAX = 500;
  // No retry begins after a deadline. A try that is under way gets this share of the timeout more,
  // to learn its outcome.
  private static final long GRACE_PERCENT = 5;
  private static final long GRACE_MS_MAX = 1000;
  // A request whose tries have no deadline waits at least this long for a connection.
  private static final long QUEUE_MS_MIN = 5000;
  // A client that doesn't route asks for the buckets once more than this many places of a node are
  // taken.
  private static final long BUSY_PLACES_MIN = 3;

  private final Session session;
  private final Router router;
  private final List<Words> commands;
  private final Misses misses = new Misses();
  private String stream;
  private Supplier<List<String>> streams = () -> stream == null ? List.of() : List.of(stream);
  private boolean writes;
  private boolean isPooled = true;
  private boolean isRaw;
  private Node.Gate gate = Node.Gate.OPEN;
  private BooleanSupplier isStopped = () -> false;
  private long deadline;
  private long until = Time.NEVER;
  private Node node;
  private final List<Places> taken = new ArrayList<>(2);
  // The numbers of the partition keys whose shares this try has asked for.
  private Set<Integer> keys = Set.of();
  private boolean hasLostReply;

  Request(Session session, List<Words> commands) {
    this.session = session;
    this.commands = commands;
    router = session.router;
    deadline = session.deadline();
  }

  /** Sends the request to the leader of this stream's bucket, if that is known. */
  Request about(String stream) {
    this.stream = stream;
    return this;
  }

  /** Names all streams of a request that has several. They are asked for only for its shares. */
  Request involves(Supplier<List<String>> streams) {
    this.streams = streams;
    return this;
  }

  Request writes(boolean writes) {
    this.writes = writes;
    return this;
  }

  /**
   * Sets a deadline, which also ends a try that is under way. With NEVER, the timeout ends only the
   * retries.
   */
  Request by(long time) {
    if (time != Time.NEVER && session.timeoutMs > 0) {
      deadline = time;
      until = time + Math.min(session.timeoutMs * GRACE_PERCENT / 100, GRACE_MS_MAX);
    }
    return this;
  }

  /** A request that blocks, or renews a lease, takes none of a node's places. */
  Request pooled(boolean isPooled) {
    this.isPooled = isPooled;
    return this;
  }

  /** The application has written the commands, so a part of them may take effect. */
  Request raw() {
    isRaw = true;
    return this;
  }

  Request through(Node.Gate gate) {
    this.gate = gate;
    return this;
  }

  /** A request that repeats one whose outcome is unknown begins in doubt. */
  Request inDoubt(boolean isInDoubt) {
    hasLostReply = isInDoubt;
    return this;
  }

  /** Ends the retries, but no try that is under way. */
  Request unless(BooleanSupplier isStopped) {
    this.isStopped = isStopped;
    return this;
  }

  /** Tells whether a copy of the request is unanswered, and may still arrive. */
  boolean hasLostReply() {
    return hasLostReply;
  }

  Reply send() {
    return new Reply(sendAll().get(0));
  }

  List<Object> sendAll() {
    for (long pauseMs = PAUSE_MS_MIN; ; pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX)) {
      try {
        return tryOnce();
      } catch (Failure failure) {
        hasLostReply |= failure.mayBeDone(isRaw);
        misses.add(node, failure);
        RefusedException refusal = throwUnlessTemporary(failure);
        router.onFailure(node);
        // The only try of a call without a timeout may take any time, and so may its lookup.
        boolean awaitsLookup = failure.isSlowLookup() && session.timeoutMs == 0;
        if ((awaitsLookup || misses.leadTo(router.current, node)) && !isEnded()) {
          continue;
        }
        Time.sleep(ThreadLocalRandom.current().nextLong(pauseMs / 2, pauseMs), deadline);
        if (Time.now() >= deadline || isEnded()) {
          throw giveUp(refusal);
        }
      }
    }
  }

  private boolean isEnded() {
    return Time.isInterrupted() || isStopped.getAsBoolean();
  }

  private List<Object> tryOnce() throws Failure {
    takePlace();
    long begun = System.nanoTime();
    String error = null;
    try {
      if (Time.now() >= until || Time.isInterrupted()) {
        throw new Failure("CONNECTION", "the call had used up its time before this request", false);
      }
      return node.send(commands, until, gate);
    } catch (Failure failure) {
      error = failure.code;
      if (error.equals("CONNECTION")) {
        router.onFailure(node); // before a waiting call gets its place
      }
      throw failure;
    } finally {
      leave();
      report(Duration.ofNanos(System.nanoTime() - begun), error);
    }
  }

  private void takePlace() throws Failure {
    node = router.choose(stream, until);
    while (isPooled && takePlacesOf(node)) {
      // The calls before it may have found that node silent.
      Node chosen = router.choose(stream, until);
      if (chosen == node) {
        return;
      }
      leave();
      node = chosen;
    }
  }

  /** Returns true if it had to wait. */
  private boolean takePlacesOf(Node target) throws Failure {
    boolean hasWaited = !tryCommon(target) && passSharesOf(target);
    hasWaited |= take(target.places);
    if (!router.routes && target.places.taken() > BUSY_PLACES_MIN) {
      router.learnLayout(target, until);
    }
    return hasWaited;
  }

  /**
   * Returns true if it had to wait. All requests pass their shares in one order, so no two wait for
   * each other. A common place that has come free replaces the shares, or a busy key's waiters
   * would pass only a few at a time.
   */
  private boolean passSharesOf(Node target) throws Failure {
    boolean hasWaited = false;
    keys = Router.numbersOf(streams.get());
    for (int number : keys) {
      hasWaited |= number >= 0 && take(target.keyShareOf(number));
      if (hasWaited && tryCommon(target)) {
        return true;
      }
    }
    if (router.hasSeveralBuckets() && take(target.shareOf(router.bucketOf(keys)))) {
      tryCommon(target);
      return true;
    }
    return hasWaited;
  }

  /** Takes a common place if one is free, and then needs its shares no longer. */
  private boolean tryCommon(Node target) {
    boolean isFree = target.common.tryAcquire();
    if (isFree) {
      leave();
      taken.add(target.common);
    }
    return isFree;
  }

  /** Returns true if it had to wait. */
  private boolean take(Places places) throws Failure {
    boolean waits = !places.tryAcquire();
    if (waits) {
      long end = until < Time.NEVER ? deadline : Math.max(deadline, Time.now() + QUEUE_MS_MIN);
      if (!places.acquire(() -> end)) {
        leave();
        throw new Failure("CONNECTION", "all of maxConnections are in use", false);
      }
    }
    taken.add(places);
    return waits;
  }

  private void leave() {
    taken.forEach(Places::release);
    taken.clear();
    keys.forEach(node::forgetKeyShare);
    keys = Set.of();
  }

  /** Calls the hook, whose own exception must not hide that the request is stored. */
  private void report(Duration time, String error) {
    try {
      session.hooks.onRequest(commands.get(0).name(), node.address, time, error);
    } catch (RuntimeException e) {
      Session.LOG.error("the hook onRequest has failed", session.redacted(e));
    }
  }

  /** Returns the refusal if the request should be sent again. */
  private RefusedException throwUnlessTemporary(Failure failure) {
    Optional<RefusedException> rejection = misses.finalRejection(router.listed());
    RefusedException refusal = rejection.orElseGet(() -> failure.asRefusal(node));
    if (rejection.isEmpty() && (failure.isTemporary() || failure.isUnreached())) {
      return refusal;
    }
    throw isInDoubt() && !failure.isFinal() ? giveUp(refusal) : refusal;
  }

  private boolean isInDoubt() {
    return writes && hasLostReply;
  }

  private SierraException giveUp(RefusedException refusal) {
    String last =
        Time.isInterrupted()
            ? "The thread was interrupted"
            : "The last error, from " + refusal.address() + ": " + refusal.text();
    if (isInDoubt()) {
      return new UnknownOutcomeException(
          "The request may have taken effect. " + last, refusal, null);
    }
    Time.throwIfInterrupted();
    return new UnavailableException(
        "SierraDB was unavailable for " + session.timeoutMs + " ms. " + last, refusal);
  }
}
