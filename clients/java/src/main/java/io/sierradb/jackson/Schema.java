package io.sierradb.jackson;

import java.util.List;
import java.util.function.UnaryOperator;
import java.util.stream.Stream;

/**
 * Says how JsonCodec reads and writes the events of one class. Schema versions count from 1. Each
 * upcaster turns the JSON of one version into that of the next, and the downcaster turns the newest
 * into the written one.
 *
 * @param writtenVersion 0 if the application hasn't chosen one
 * @param downcaster null if the written version is the newest
 */
record Schema<E>(
    Class<? extends E> kind,
    List<UnaryOperator<byte[]>> upcasters,
    String writtenType,
    int writtenVersion,
    UnaryOperator<byte[]> downcaster) {

  int newest() {
    return upcasters.size() + 1;
  }

  Schema<E> withUpcaster(int from, UnaryOperator<byte[]> upcaster) {
    if (from != newest() || writtenVersion != 0) {
      throw new IllegalArgumentException(
          "expected the upcaster of %s from version %s, before writing()"
              .formatted(kind.getSimpleName(), newest()));
    }
    var all = Stream.concat(upcasters.stream(), Stream.of(upcaster)).toList();
    return new Schema<>(kind, all, writtenType, 0, null);
  }

  Schema<E> writing(int version, UnaryOperator<byte[]> down) {
    if (version < 1 || version > newest() || (down == null) != (version == newest())) {
      throw new IllegalArgumentException(
          "%s can be written in version %s, or in an older one with a downcaster"
              .formatted(kind.getSimpleName(), newest()));
    }
    return new Schema<>(kind, upcasters, writtenType, version, down);
  }

  Schema<E> writingAs(String type) {
    return new Schema<>(kind, upcasters, type, writtenVersion, downcaster);
  }

  /** Returns the JSON of the newest version. */
  byte[] upcast(byte[] json, int version) {
    if (version < 1 || version > newest()) {
      throw new IllegalStateException(
          "it has the schema version " + version + ": upgrade this reader");
    }
    byte[] newer = json;
    for (int from = version; from < newest(); from++) {
      newer = upcasters.get(from - 1).apply(newer);
    }
    return newer;
  }
}
