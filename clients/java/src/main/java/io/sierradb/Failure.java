package io.sierradb;

import java.util.Set;
import java.util.regex.Pattern;

/**
 * A failed try of a request. Its code is the server's, or CONNECTION, or TLS.
 *
 * <p>The code tells the retry loop what to do. NOT_DONE and PERHAPS_DONE errors are temporary, and
 * after the latter a request that was sent may have taken effect. A FINAL error ends that doubt.
 * OLDER_SERVER matches how a server before 0.5.0 refuses this library's commands.
 */
final class Failure extends Exception {
  private static final long serialVersionUID = 1;
  private static final Set<String> NOT_DONE =
      Set.of("LOADING", "READONLY", "TRYAGAIN", "CLUSTERDOWN", "UPGRADE");
  private static final Set<String> PERHAPS_DONE = Set.of("TIMEOUT", "WRITEERR", "CONNECTION");
  private static final Set<String> FINAL = Set.of("WRONGVER", "INVALIDARG", "MAXSIZE", "EXISTS");
  private static final Pattern OLDER_SERVER =
      Pattern.compile(
          "unknown command|unexpected string '(STATE|AFTER|stream_name)'|syntax error$");

  final String code;
  private final boolean wasSent;

  Failure(String code, String text, boolean wasSent) {
    super(text, null, false, false);
    this.code = code;
    this.wasSent = wasSent;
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
    return wasSent && PERHAPS_DONE.contains(code) && !isUnstored;
  }

  /** Tells whether an earlier copy of the request must have got this error, too. */
  boolean isFinal() {
    return FINAL.contains(code) && !isOfOlderServer();
  }

  boolean isOfOlderServer() {
    return OLDER_SERVER.matcher(getMessage()).lookingAt();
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
