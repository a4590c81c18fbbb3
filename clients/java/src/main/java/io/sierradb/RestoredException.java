package io.sierradb;

/**
 * The store was restored or replaced, and lacks events that the projection, a reader that resumes
 * from its stored place in the global order, has seen. The server's text begins with a position in
 * that order.
 */
public final class RestoredException extends RefusedException {
  private static final long serialVersionUID = 1;

  public RestoredException(String text, String address) {
    super("RESTORED", text, address);
  }

  /** Returns the position at or before which the read model must be rebuilt. 0 is the start. */
  public long position() {
    return Long.parseLong(text().split(" ")[0]);
  }
}
