package io.sierradb.internal;

import java.util.Set;

/**
 * Stands for an exception in the logs and traces of a client that has a secret. It has the classes
 * and the stack frames of that exception and its causes. It has only the library's own messages,
 * because those of an application or its SQL driver may quote a personal value.
 */
public final class Redaction extends Exception {
  /** Is bound while such a client calls a hook that encloses the application's code. */
  public static final ScopedValue<Boolean> IN_HOOK = ScopedValue.newInstance();

  private static final long serialVersionUID = 1;
  private static final int CAUSES_MAX = 16;
  private static final Set<String> OWN_PACKAGES =
      Set.of("io.sierradb", "io.sierradb.internal", "io.sierradb.jackson");

  private Redaction(Throwable original, int causesLeft) {
    super(
        isOwn(original) ? original.toString() : original.getClass().getName(),
        causesLeft == 0 || original.getCause() == null
            ? null
            : new Redaction(original.getCause(), causesLeft - 1));
    setStackTrace(original.getStackTrace());
  }

  public static Redaction of(Throwable original) {
    return new Redaction(original, CAUSES_MAX);
  }

  @Override
  public String toString() {
    return getMessage();
  }

  /** Tells whether the class is the library's, or the library has made the exception. */
  private static boolean isOwn(Throwable thrown) {
    StackTraceElement[] frames = thrown.getStackTrace();
    boolean isWrapper = thrown.getCause() != null; // its message may be that of its cause
    return isOwn(thrown.getClass().getName())
        || (frames.length > 0 && isOwn(frames[0].getClassName()) && !isWrapper);
  }

  private static boolean isOwn(String className) {
    return OWN_PACKAGES.contains(className.substring(0, Math.max(className.lastIndexOf('.'), 0)));
  }
}
