package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.sierradb.internal.Forms;
import io.sierradb.internal.Refusal;
import java.nio.ByteBuffer;
import java.time.Instant;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.UUID;
import org.jspecify.annotations.Nullable;

/**
 * A stored event. It wraps the row in which the server has returned it, whose columns are those of
 * FIELDS in that order, and decodes a field when it is asked for. The position is the event's place
 * in the global order. An erased event has lost its content for good. A schedule is an event that
 * waits until it is due.
 */
public final class Event<E> implements Batch.Item<E> {
  static final List<String> FIELDS =
      List.of(
          "stream_version position event_name payload metadata tags event_id timestamp due"
              .split(" "));
  static final Words STREAM_FIELDS = new Words("FIELDS", FIELDS.size(), FIELDS);
  static final Words ALL_FIELDS = new Words("FIELDS", FIELDS.size() + 1, FIELDS, "stream_name");

  // The libraries append events of these types. The server's own types begin with $.
  private static final Set<String> LIBRARY_TYPES = Set.of("ScheduleCancelled", "CommandHandled");

  private final Reply row;
  private final String source;
  private final Codec<E> codec;
  private final int deliveries;

  /**
   * Whoever returns the event to the application sets this first, by {@link Opener#prepare}. It
   * isn't volatile, since that would cost two memory fences for each event.
   */
  transient Opener opener = Opener.NONE;

  /** The source names the stream if the row doesn't, as in a read of a single stream. */
  Event(Reply row, String source, Codec<E> codec, int deliveries) {
    this.row = row;
    this.source = source;
    this.codec = codec;
    this.deliveries = deliveries;
  }

  @Override
  public String stream() {
    return row.size() > FIELDS.size() ? row.at(FIELDS.size()).text() : source;
  }

  /** Counts the events of its stream from 0. */
  public long version() {
    return row.at(0).number();
  }

  @Override
  public long position() {
    return row.at(1).number();
  }

  /**
   * Returns the event type. It is {@code $erased} for an erased event, and {@code $scheduled} for a
   * schedule.
   */
  public String type() {
    return row.at(2).text();
  }

  /**
   * Decodes the payload. The result is empty if the codec doesn't know the type. Throws a {@link
   * DecodingException} if the codec fails. A fold's snapshot is decoded only by a codec of raw
   * payloads. The codec gets personal fields in their open form, as they were when the event was
   * read.
   */
  public Optional<E> data() {
    String type = type();
    if (isSnapshot(type) && !codec.mayDecodeAs(type, Payload.class)) {
      return Optional.empty(); // the application may have a type of that name
    }
    if (isRaw()) {
      return codec.decode(payload());
    }
    Metadata metadata = metadata();
    String sealed = metadata.sealedVersion().orElse(null);
    if (sealed != null) {
      return codec.mayDecodeAs(type, Object.class) ? decodeSealed(sealed) : Optional.empty();
    }
    try {
      var payload = new Payload(type, metadata.schemaVersion(), storedBytes());
      opener.notice(payload);
      return codec.decode(payload);
    } catch (RuntimeException e) {
      throw opener.opens() ? discreetly(e) : new DecodingException(stream(), version(), type(), e);
    }
  }

  /** Returns the data if it is of this class. */
  public <T extends E> Optional<T> data(Class<T> kind) {
    return codec.mayDecodeAs(type(), kind)
        ? data().filter(kind::isInstance).map(kind::cast)
        : Optional.empty();
  }

  /** Returns the content as it is stored, where personal fields are sealed. */
  public Payload payload() {
    return new Payload(type(), metadata().schemaVersion(), storedBytes());
  }

  public Metadata metadata() {
    return Metadata.ofEvent(row.at(4).bytes());
  }

  public List<String> tags() {
    String joined = row.at(5).text();
    return joined.isEmpty() ? List.of() : List.of(joined.split(","));
  }

  public UUID id() {
    return UUID.fromString(row.at(6).text());
  }

  public Instant timestamp() {
    return Instant.ofEpochMilli(row.at(7).number());
  }

  /** Returns a schedule's time. */
  public Optional<Instant> due() {
    return row.at(8).optional().map(time -> Instant.ofEpochMilli(time.number()));
  }

  /** Returns how often a group has delivered it, this time included. Outside a handler, 0. */
  public int deliveries() {
    return deliveries;
  }

  public boolean isErased() {
    return type().equals("$erased");
  }

  /** Returns the fields of an {@code $entry}, which a Redis client has appended without a type. */
  public Map<String, byte[]> fields() {
    var fields = new LinkedHashMap<String, byte[]>();
    if (type().equals("$entry")) {
      // Its payload is a RESP array of names and values.
      var resp = ByteBuffer.wrap(storedBytes());
      for (int left = nextLength(resp); left > 0; left -= 2) {
        fields.put(new String(nextString(resp), UTF_8), nextString(resp));
      }
    }
    return fields;
  }

  /**
   * Tells the codec that a fold skips this event, unless it is one of the server's or the
   * libraries' own. The codec may throw, so that no renamed type silently drops out of a state.
   */
  void skip() {
    try {
      if (!type().startsWith("$") && !LIBRARY_TYPES.contains(type()) && !isSnapshot(type())) {
        codec.onSkipped(type());
      }
    } catch (RuntimeException e) {
      throw new DecodingException(stream(), version(), type(), e);
    }
  }

  /** Tells whether the metadata says that it has personal fields. */
  boolean isSealed() {
    return metadata().sealedVersion().isPresent();
  }

  /** Tells whether its data is the stored payload, which needs no keys. */
  boolean isRaw() {
    return Codec.RAW.equals(codec);
  }

  byte[] storedBytes() {
    return row.at(3).bytes();
  }

  /** A codec's exception may quote a personal value, so only its class is passed on. */
  private Optional<E> decodeSealed(String sealedVersion) {
    try {
      if (!sealedVersion.equals(Metadata.SEALED_VERSION)) {
        throw new Refusal("it has an unknown sealed_version: upgrade this reader");
      }
      Payload stored = payload();
      Forms.Opened opened = opener.open(stored);
      var open = new Payload(stored.type(), stored.schemaVersion(), opened.payload());
      return ScopedValue.where(Forms.OF_SEALED_EVENT, opened).call(() -> codec.decode(open));
    } catch (RuntimeException e) {
      throw discreetly(e);
    }
  }

  /** The message of a codec's or an upcaster's exception may quote a personal value. */
  private DecodingException discreetly(RuntimeException e) {
    String problem = e instanceof Refusal ? e.getMessage() : e.getClass().getName();
    return new DecodingException(stream(), version(), type(), problem, null);
  }

  /** Tells whether this is a fold's cached state, which the libraries store in such streams. */
  private boolean isSnapshot(String type) {
    return type.equals("Snapshot") && Keys.bareName(stream()).startsWith("folded-");
  }

  private static byte[] nextString(ByteBuffer resp) {
    var bytes = new byte[Math.min(nextLength(resp), resp.remaining())];
    resp.get(bytes).position(resp.position() + "\r\n".length());
    return bytes;
  }

  private static int nextLength(ByteBuffer resp) {
    int length = 0;
    for (byte next = resp.get(); next != '\n'; next = resp.get()) {
      length = Character.isDigit(next) ? 10 * length + next - '0' : length;
    }
    return length;
  }

  @Override
  public boolean equals(@Nullable Object other) {
    return other instanceof Event<?> that
        && id().equals(that.id())
        && payload().equals(that.payload());
  }

  @Override
  public int hashCode() {
    return id().hashCode();
  }

  @Override
  public String toString() {
    return type() + " at version " + version() + " of " + stream();
  }
}
