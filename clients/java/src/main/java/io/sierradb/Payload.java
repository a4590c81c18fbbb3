package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Arrays;
import java.util.Objects;
import org.jspecify.annotations.Nullable;

/** An event's content as it is stored. The first schema version is 1. */
public record Payload(String type, int schemaVersion, byte[] bytes) {
  public Payload(String type, byte[] bytes) {
    this(type, 1, bytes);
  }

  public String text() {
    return new String(bytes, UTF_8);
  }

  @Override
  public boolean equals(@Nullable Object other) {
    return other instanceof Payload that
        && type.equals(that.type)
        && schemaVersion == that.schemaVersion
        && Arrays.equals(bytes, that.bytes);
  }

  @Override
  public int hashCode() {
    return Objects.hash(type, schemaVersion, Arrays.hashCode(bytes));
  }
}
