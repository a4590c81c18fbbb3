package io.sierradb;

import java.util.List;

/**
 * An application's function for {@code Client.decide}. It reads streams or queries through the
 * view, which records those reads, and returns the events to append. It refuses by throwing, and is
 * called again if what it has read has changed before the commit.
 */
@FunctionalInterface
public interface Decider<E, X extends Exception> {
  List<? extends NewEvent<? extends E>> decide(View<E> view) throws X;
}
