package io.sierradb;

import io.sierradb.internal.Readings;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Function;
import org.jspecify.annotations.Nullable;

/**
 * Says how the state that a fold computes from a stream's events is cached in snapshots. The state
 * needs {@code equals}, as a record has, because each snapshot is loaded again and compared before
 * it is stored.
 *
 * @param schema names the state, as in "balance 1". It must change with the state or its fold
 * @param every after how many events a snapshot is stored
 * @param dump turns the state into JSON
 */
public record Snapshots<S extends @Nullable Object>(
    Object schema, int every, Function<S, byte[]> dump, Function<byte[], S> load) {
  public Snapshots {
    Checks.atLeast(1, "every", every);
    schema =
        schema instanceof Integer || schema instanceof Long
            ? (Object) ((Number) schema).longValue()
            : schema.toString();
  }

  public Snapshots<S> every(int events) {
    return new Snapshots<>(schema, events, dump, load);
  }

  /** Returns the state's JSON, or nothing if it would come back as another state. */
  Optional<byte[]> dumpChecked(S state) {
    return Optional.of(dump.apply(state))
        .filter(json -> States.isFaithful(state, load.apply(json)));
  }

  /** Shows a test a state that JSON would change. With a store, such a state gets no snapshot. */
  void check(String stream, S state) {
    byte[] json = new Readings().during(() -> dump.apply(state));
    if (!Objects.deepEquals(load.apply(json), state)) {
      throw new IllegalArgumentException(
          "the state of " + stream + " would come back from JSON as another one: make it a record");
    }
  }
}
