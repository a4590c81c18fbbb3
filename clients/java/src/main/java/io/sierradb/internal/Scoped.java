package io.sierradb.internal;

/** A value that is bound to the current thread for the time of a call. Bindings may be nested. */
public final class Scoped<V> {
  /** The call for which a value is bound. */
  @FunctionalInterface
  public interface Work<T, X extends Exception> {
    T call() throws X;
  }

  private final ThreadLocal<V> current = new ThreadLocal<>();

  /** Returns null outside a binding. */
  public V get() {
    return current.get();
  }

  public <T, X extends Exception> T with(V value, Work<T, X> work) throws X {
    V outer = current.get();
    current.set(value);
    try {
      return work.call();
    } finally {
      current.set(outer);
    }
  }
}
