package io.sierradb;

import java.util.Optional;

/**
 * Converts between an application's events and their stored payloads. {@link
 * io.sierradb.jackson.JsonCodec} does it by JSON. A Payload has an event's type, its bytes, and
 * their schema version, which counts from 1.
 */
public interface Codec<E> {
  /**
   * Passes types and bytes through. It reads them as they are stored, so personal fields stay
   * sealed.
   */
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

  /**
   * Returns nothing for a type that it doesn't know, such as {@code $erased}, the placeholder of an
   * erased event.
   */
  Optional<E> decode(Payload payload);

  /**
   * Returns false if no event of this type is of this class. Such an event isn't decoded for it.
   */
  default boolean mayDecodeAs(String type, Class<?> kind) {
    return true;
  }

  /**
   * Is called when a fold of {@link Fold#of}, which computes a state from events, skips one of this
   * unknown type. It may throw to fail that fold.
   */
  default void onSkipped(String type) {}

  /**
   * Returns the highest schema version among its types. An append overwrites the {@code
   * schema_version} in a new event's metadata, which may be copied from a stored event. A higher
   * one can't be such a copy, so the append is refused instead.
   */
  default int newestSchemaVersion() {
    return Integer.MAX_VALUE;
  }
}
