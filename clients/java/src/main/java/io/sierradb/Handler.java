package io.sierradb;

import java.util.List;

/**
 * An application's function for a consumer group's worker. It returns the events that follow from
 * the given one, which are stored together with its acknowledgement. It may read through the view,
 * and is called again if what it has read changes before the commit. If it throws, the event is
 * retried later, or becomes a dead letter after the group's last delivery or a {@link
 * ParkException}.
 */
@FunctionalInterface
public interface Handler<E> {
  List<? extends NewEvent<? extends E>> handle(View<E> view, Event<E> event) throws Exception;
}
