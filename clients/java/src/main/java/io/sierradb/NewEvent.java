package io.sierradb;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Objects;
import org.jspecify.annotations.Nullable;

/**
 * An event to append. With a time or a delay, which are otherwise null, it is a schedule: the
 * server appends it then, unless its stream gets another event first.
 */
public record NewEvent<E>(
    String stream,
    E data,
    Metadata metadata,
    List<String> tags,
    @Nullable Instant due,
    @Nullable Duration delay) {
  public NewEvent {
    Objects.requireNonNull(stream, "stream");
    Objects.requireNonNull(data, "data");
    Objects.requireNonNull(metadata, "metadata");
    tags = Filter.checkTags(tags);
  }

  public static <E> NewEvent<E> of(String stream, E data) {
    return new NewEvent<>(stream, data, Metadata.NONE, List.of(), null, null);
  }

  public NewEvent<E> withMetadata(Metadata metadata) {
    return new NewEvent<>(stream, data, metadata, tags, due, delay);
  }

  public NewEvent<E> withTags(String... tags) {
    return new NewEvent<>(stream, data, metadata, List.of(tags), due, delay);
  }

  public NewEvent<E> dueAt(Instant time) {
    return new NewEvent<>(stream, data, metadata, tags, Objects.requireNonNull(time), null);
  }

  public NewEvent<E> dueAfter(Duration delay) {
    return new NewEvent<>(stream, data, metadata, tags, null, Objects.requireNonNull(delay));
  }
}
