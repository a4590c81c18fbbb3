package io.sierradb;

import java.util.List;

/** Returns the events that follow from one. If it throws, that event is retried later. */
@FunctionalInterface
public interface Handler<E> {
  List<? extends NewEvent<? extends E>> handle(View<E> view, Event<E> event) throws Exception;
}
