package io.sierradb;

import java.util.Optional;
import java.util.function.BiFunction;
import java.util.function.Supplier;

/** How a state follows from events. */
public record Fold<S, E>(Supplier<S> initial, BiFunction<S, Event<E>, S> evolve) {
  /**
   * Evolves by each event's data. It skips erased events, and types that the codec doesn't know.
   */
  public static <S, E> Fold<S, E> of(Supplier<S> initial, BiFunction<S, E, S> evolve) {
    return new Fold<>(
        initial,
        (state, event) -> {
          Optional<E> data = event.isErased() ? Optional.empty() : event.data();
          return data.isPresent() ? evolve.apply(state, data.get()) : state;
        });
  }

  public S apply(S start, Iterable<Event<E>> events) {
    S state = start;
    for (Event<E> event : events) {
      state = evolve.apply(state, event);
    }
    return state;
  }
}
