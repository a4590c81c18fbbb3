package io.sierradb;

import java.util.List;

/** Reads through the view, and returns the events to append. It refuses by throwing. */
@FunctionalInterface
public interface Decider<E, X extends Exception> {
  List<? extends NewEvent<? extends E>> decide(View<E> view) throws X;
}
