package io.sierradb;

import java.util.Optional;

/**
 * Converts between an application's events and their stored payloads. {@link
 * io.sierradb.jackson.JsonCodec} does it by JSON.
 */
public interface Codec<E> {
  /** Passes types and bytes through. */
  Codec<Payload> RAW =
      new Codec<>() {
        @Override
        public Payload encode(Payload event) {
          return event;
        }

        @Override
        public Optional<Payload> decode(Payload payload) {
          return Optional.of(payload);
        }
      };

  Payload encode(E event);

  /** Returns nothing for a type that it doesn't know, such as {@code $erased}. */
  Optional<E> decode(Payload payload);

  /**
   * Returns false if no event of this type is of this class. Such an event isn't decoded for it.
   */
  default boolean mayDecodeAs(String type, Class<?> kind) {
    return true;
  }

  /** Is called when {@link Fold#of} skips an event of this unknown type. It may throw. */
  default void onSkipped(String type) {}

  /**
   * Returns the highest schema version among its types. Metadata with a higher one can't be a copy
   * of an event's, so it is refused instead of replaced.
   */
  default int newestSchemaVersion() {
    return Integer.MAX_VALUE;
  }
}
