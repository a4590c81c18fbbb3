package io.sierradb;

import java.util.Set;

/**
 * A failed try of a request. Its code is the server's, or CONNECTION, or TLS.
 *
 * <p>The code tells the retry loop what to do. NOT_DONE and PERHAPS_DONE errors are temporary, and
 * after the latter a request that was sent may have taken effect. A FINAL error ends that doubt.
 */
final class Failure extends Exception {
  private static final long serialVersionUID = 1;
  private static final Set<String> NOT_DONE =
      Set.of("LOADING", "READONLY", "TRYAGAIN", "CLUSTERDOWN", "UPGRADE");
  private static final Set<String> PERHAPS_DONE = Set.of("TIMEOUT", "WRITEERR", "CONNECTION");
  private static final Set<String> FINAL = Set.of("WRONGVER", "INVALIDARG", "MAXSIZE", "EXISTS");
  // These errors tell of a node that is silent, cut off or starting. TRYAGAIN may concern a single
  // stream.
  private static final Set<String> OF_NODE =
      Set.of("CONNECTION", "READONLY", "CLUSTERDOWN", "LOADING", "TIMEOUT", "UPGRADE", "WRITEERR");

  /** How far a try has come. */
  private enum Stage {
    LOOKING_UP,
    CONNECTING,
    UNSENT,
    SENT
  }

  final String code;
  private final Stage stage;

  Failure(String code, String text, boolean wasSent) {
    this(code, text, wasSent ? Stage.SENT : Stage.UNSENT);
  }

  private Failure(String code, String text, Stage stage) {
    super(text, null, false, false);
    this.code = code;
    this.stage = stage;
  }

  static Failure slowLookup(String host) {
    return new Failure("CONNECTION", "the lookup of " + host + " takes too long", Stage.LOOKING_UP);
  }

  /** The address can't be connected to, but another address of the same name may serve the try. */
  static Failure unreached(String code, String text) {
    return new Failure(code, text, Stage.CONNECTING);
  }

  boolean isSlowLookup() {
    return stage == Stage.LOOKING_UP;
  }

  boolean isUnreached() {
    return stage == Stage.CONNECTING;
  }

  boolean isOfNode() {
    return OF_NODE.contains(code);
  }

  boolean isTemporary() {
    return NOT_DONE.contains(code) || PERHAPS_DONE.contains(code);
  }

  /**
   * Tells whether the request may have taken effect. A full disk says that nothing was stored. That
   * holds for one command, not for the rest of a raw pipeline, which the application has written.
   */
  boolean mayBeDone(boolean isRaw) {
    boolean isUnstored =
        code.equals("WRITEERR") && getMessage().contains("nothing was stored") && !isRaw;
    return stage == Stage.SENT && PERHAPS_DONE.contains(code) && !isUnstored;
  }

  /** Tells whether an earlier copy of the request must have got this error, too. */
  boolean isFinal() {
    return FINAL.contains(code);
  }

  /**
   * Converts the failure. RESTORED means that the store lacks events that a projection has seen.
   */
  RefusedException asRefusal(Node node) {
    return code.equals("RESTORED")
        ? new RestoredException(getMessage(), node.address)
        : new RefusedException(code, getMessage(), node.address);
  }
}
