package io.sierradb;

import java.util.List;

/**
 * An application's function for a consumer group's worker. It returns the events that follow from
 * the given one, which are stored together with its acknowledgement. If it throws, that event is
 * retried later.
 */
@FunctionalInterface
public interface Handler<E> {
  List<? extends NewEvent<? extends E>> handle(View<E> view, Event<E> event) throws Exception;
}
