package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.sierradb.internal.Forms;
import io.sierradb.internal.JsonScanner;
import io.sierradb.internal.JsonScanner.Member;
import io.sierradb.internal.Refusal;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.StringJoiner;
import org.jspecify.annotations.Nullable;

/**
 * An event's metadata: usually a JSON object, but any bytes can be stored. It is immutable.
 *
 * <p>The library adds the entries of hooks, and the entry {@code schema_version}, which is 1 if
 * absent. Both depend on the origin: hooks add nothing to an application's raw bytes, and the
 * schema version of a stored event's metadata may be replaced. The entry {@code sealed_version}
 * marks exactly the events that have personal fields. Metadata can't have such fields.
 */
public final class Metadata {
  private enum Origin {
    VALUES,
    BYTES,
    EVENT
  }

  public static final Metadata NONE = new Metadata(new byte[0], Origin.VALUES);

  static final String SEALED_VERSION = "1";

  private static final String SEALED = "sealed_version";
  // Most events with personal fields have just this metadata, which then needs no scan.
  private static final byte[] ONLY_SEALED =
      ("{\"" + SEALED + "\":" + SEALED_VERSION + "}").getBytes(UTF_8);
  private static final byte[][] SEALED_NAME = {SEALED.getBytes(UTF_8)};
  private static final byte[][] SCHEMA_NAME = {"schema_version".getBytes(UTF_8)};

  private final byte[] bytes;
  private final Origin origin;

  private Metadata(byte[] bytes, Origin origin) {
    this.bytes = bytes;
    this.origin = origin;
  }

  static Metadata ofEvent(byte[] bytes) {
    return new Metadata(bytes, Origin.EVENT);
  }

  /** Takes strings, numbers, booleans, UUIDs, times, enums, and lists and maps of them. */
  public static Metadata of(Map<String, ?> values) {
    return values.isEmpty() ? NONE : new Metadata(MetadataJson.write(values), Origin.VALUES);
  }

  /** Makes metadata of raw bytes, to which hooks add nothing. */
  public static Metadata ofBytes(byte[] bytes) {
    return new Metadata(bytes.clone(), Origin.BYTES);
  }

  public byte[] bytes() {
    return bytes.clone();
  }

  /**
   * Parses the bytes. The map is empty unless they are a JSON object. Numbers are longs and
   * doubles.
   */
  public Map<String, @Nullable Object> asMap() {
    return parse(false).orElse(Map.of());
  }

  /** Adds entries, unless this is raw bytes or no JSON object. The own entries win. */
  Metadata withDefaults(Map<String, ?> added) {
    if (added.isEmpty() || origin == Origin.BYTES) {
      return this;
    }
    var merged = new HashMap<String, Object>(added);
    Optional<Map<String, Object>> own = parse(true);
    own.ifPresent(merged::putAll);
    return own.isPresent() ? of(merged) : this;
  }

  /** Returns the stated schema version: 1 if there is none, and 0 if it isn't a number. */
  int schemaVersion() {
    if (bytes.length == 0
        || Arrays.equals(bytes, ONLY_SEALED)
        || !JsonScanner.mayHaveName(bytes, SCHEMA_NAME)) {
      return 1;
    }
    return asMap().getOrDefault("schema_version", 1) instanceof Number number
        ? number.intValue()
        : 0;
  }

  /**
   * Throws if this states a schema version above 1 of the caller's own, which the payload's would
   * overwrite. One that is from a stored event, or that the codec has, is taken for a copy and may
   * be replaced.
   */
  void refuseOwnVersion(Payload payload, Codec<?> codec) {
    int stated = origin == Origin.EVENT ? 1 : schemaVersion();
    if (stated > 1 && stated != payload.schemaVersion() && stated > codec.newestSchemaVersion()) {
      throw new IllegalArgumentException(
          "%s is stored in schema version %s, but its metadata's schema_version is %s"
                  .formatted(payload.type(), payload.schemaVersion(), stated)
              + ": leave that out, and give the codec an upcaster for each older version");
    }
  }

  Metadata withSchemaVersion(int version) {
    if (version == schemaVersion()) {
      return this;
    }
    var values =
        new HashMap<>(
            parse(true)
                .orElseThrow(() ->
                    new IllegalArgumentException(
                        "an event with a schema version needs a JSON object as its metadata")));
    values.put("schema_version", version);
    return of(values);
  }

  /** Returns the JSON of the entry {@code sealed_version}. */
  Optional<String> sealedVersion() {
    if (Arrays.equals(bytes, ONLY_SEALED)) {
      return Optional.of(SEALED_VERSION);
    }
    if (bytes.length == 0 || !JsonScanner.mayHaveName(bytes, SEALED_NAME)) {
      return Optional.empty();
    }
    String stated = null;
    for (Member member : JsonScanner.membersOf(bytes).orElse(List.of())) {
      stated = member.name().equals(SEALED) ? textOf(member.valueStart(), member.end()) : stated;
    }
    return Optional.ofNullable(stated);
  }

  /** Adds or removes the entry {@code sealed_version}, and keeps the bytes of all others. */
  Metadata withSealedVersion(boolean isSealed) {
    if (bytes.length > 0 && Forms.hasReservedName(bytes)) {
      throw personalRefusal();
    }
    if (!isSealed && sealedVersion().isEmpty()) {
      return this;
    }
    Optional<List<Member>> own =
        bytes.length == 0 ? Optional.of(List.of()) : JsonScanner.membersOf(bytes);
    if (own.isEmpty()) {
      throw new Refusal("an event with personal fields needs a JSON object as its metadata");
    }
    var entries = new StringJoiner(",", "{", "}");
    own.get().stream()
        .filter(member -> !member.name().equals(SEALED))
        .forEach(member -> entries.add(textOf(member.start(), member.end())));
    if (isSealed) {
      entries.add('"' + SEALED + "\":" + SEALED_VERSION);
    }
    return new Metadata(entries.toString().getBytes(UTF_8), origin);
  }

  private String textOf(int start, int end) {
    return new String(bytes, start, end - start, UTF_8);
  }

  static Refusal personalRefusal() {
    return new Refusal(
        "metadata is stored plain, so it can't have a Personal, or the name $personal or $sealed: put personal fields into the payload, and reject those names in a user's input");
  }

  private Optional<Map<String, Object>> parse(boolean keepsDigits) {
    return bytes.length == 0 ? Optional.of(Map.of()) : MetadataJson.read(toString(), keepsDigits);
  }

  @Override
  public boolean equals(@Nullable Object other) {
    return other instanceof Metadata that && Arrays.equals(bytes, that.bytes);
  }

  @Override
  public int hashCode() {
    return Arrays.hashCode(bytes);
  }

  @Override
  public String toString() {
    return new String(bytes, UTF_8);
  }
}
