package io.sierradb;

import java.util.Optional;
import java.util.function.BiFunction;
import java.util.function.Supplier;
import java.util.stream.Stream;
import org.jspecify.annotations.Nullable;

/**
 * Says how a state follows from events: an initial state, and a function that applies one event.
 *
 * <p>A fold remembers where in the application's code it was made. That place and the state's class
 * are its identity, by which a snapshot, a cached state, is told from those of other folds.
 */
public record Fold<S extends @Nullable Object, E>(
    Supplier<S> initial, BiFunction<S, Event<E>, S> evolve) {
  /** An {@code evolve} with the place in the application's code that has made its fold. */
  private record Placed<S extends @Nullable Object, E>(
      BiFunction<S, Event<E>, S> evolve, String place) implements BiFunction<S, Event<E>, S> {
    @Override
    public S apply(S state, Event<E> event) {
      return evolve.apply(state, event);
    }
  }

  public Fold {
    if (!(evolve instanceof Placed)) {
      evolve = new Placed<>(evolve, StackWalker.getInstance().walk(Fold::callerIn));
    }
  }

  /**
   * Makes a fold over the events' decoded data. It skips erased events, which have lost their
   * content. The codec decides whether an unknown type is skipped or fails.
   */
  public static <S extends @Nullable Object, E> Fold<S, E> of(
      Supplier<S> initial, BiFunction<S, E, S> evolve) {
    return new Fold<>(
        initial,
        (state, event) -> {
          Optional<E> data = event.isErased() ? Optional.empty() : event.data();
          if (data.isEmpty()) {
            event.skip();
            return state;
          }
          return evolve.apply(state, data.get());
        });
  }

  public S apply(S start, Iterable<Event<E>> events) {
    S state = start;
    for (Event<E> event : events) {
      state = evolve.apply(state, event);
    }
    return state;
  }

  /** Returns a text that tells this fold from others, and is the same in each run of a build. */
  String identity() {
    S start = initial.get();
    return ((Placed<S, E>) evolve).place + " " + (start == null ? "" : start.getClass().getName());
  }

  private static String callerIn(Stream<StackWalker.StackFrame> frames) {
    return frames
        .filter(frame -> !frame.getClassName().equals(Fold.class.getName()))
        .map(frame -> frame.getClassName() + frame.getMethodName() + frame.getByteCodeIndex())
        .findFirst()
        .orElse("");
  }
}
