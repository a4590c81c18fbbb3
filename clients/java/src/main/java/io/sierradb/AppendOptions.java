package io.sierradb;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/**
 * The conditions and the idempotency key of one append. Each setter changes this object, and
 * returns it.
 */
public final class AppendOptions {
  final Map<String, Long> expected = new LinkedHashMap<>();
  final List<Query> unless = new ArrayList<>();

  /** The metadata that hooks added to the first try of an append that is now repeated. */
  Map<String, ?> added = Map.of();

  /** An earlier call with the key may be stored, so a failure stays unknown. */
  boolean isInDoubt;

  private String key;

  public AppendOptions() {}

  /** Requires that the stream's last event has this version. Versions count from 0. */
  public AppendOptions expect(String stream, long lastVersion) {
    expected.put(stream, Checks.atLeast(0, "a version", lastVersion));
    return this;
  }

  public AppendOptions expectEmpty(String stream) {
    expected.put(stream, Guard.EMPTY);
    return this;
  }

  /** Requires that no stored event matches the query. */
  public AppendOptions unless(Query query) {
    unless.add(query);
    return this;
  }

  /** With the same key, the same append is stored once, whoever repeats it. */
  public AppendOptions key(String key) {
    Checks.atLeast(1, "a key's length", key.length());
    isInDoubt = isInDoubt && key.equals(this.key);
    this.key = key;
    return this;
  }

  public Optional<String> key() {
    return Optional.ofNullable(key);
  }

  /**
   * Returns the options that repeat an append whose outcome is unknown: the same conditions, the
   * key that was used, and the metadata that hooks added, since a repeat must have the same bytes.
   */
  AppendOptions forRetry(String usedKey, Map<String, ?> metadata) {
    var retry = new AppendOptions().key(usedKey);
    retry.expected.putAll(expected);
    retry.unless.addAll(unless);
    retry.added = new HashMap<>(metadata);
    retry.isInDoubt = true;
    return retry;
  }
}
