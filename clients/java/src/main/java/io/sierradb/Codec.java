package io.sierradb;

import java.util.Optional;

/** Converts an application's events. {@link io.sierradb.jackson.JacksonCodec} does it by JSON. */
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

  /** Is false if no event of this type is of this class. Such an event isn't decoded for it. */
  default boolean mayDecodeAs(String type, Class<?> kind) {
    return true;
  }
}
