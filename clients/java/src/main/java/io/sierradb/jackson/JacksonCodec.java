package io.sierradb.jackson;

import io.sierradb.Codec;
import io.sierradb.Payload;
import io.sierradb.Snapshots;
import io.sierradb.internal.Forms;
import java.util.Optional;
import java.util.function.UnaryOperator;
import tools.jackson.databind.DeserializationFeature;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.ObjectMapper;

/**
 * Stores the records of a sealed interface as JSON, by delegating to {@link JsonCodec}, which new
 * programs should use directly. This codec needs Jackson 3, always writes the newest schema
 * version, and only warns of renamed fields and types.
 *
 * <p>It refuses a new event that wouldn't be read back without loss. Of a change that the
 * application's annotations or mapper ask for, such as a rounded time, it only warns. An upcaster
 * turns the JSON of one schema version into that of the next.
 */
public final class JacksonCodec<E> implements Codec<E> {
  private final ObjectMapper mapper;
  private final JsonCodec<E> codec;

  private JacksonCodec(ObjectMapper mapper, JsonCodec<E> codec) {
    this.mapper = mapper;
    this.codec = codec;
  }

  /**
   * Makes a codec with the default mapper, which sorts maps and stores a BigDecimal as a string.
   */
  public static <E> JacksonCodec<E> of(Class<E> sealed) {
    return of(sealed, new Jackson3().mapper);
  }

  public static <E> JacksonCodec<E> of(Class<E> sealed, ObjectMapper mapper) {
    var json = new Jackson3(mapper);
    return new JacksonCodec<>(json.mapper, new JsonCodec<>(sealed, json, false));
  }

  /** Returns a codec that also turns the JSON of this schema version, from 1, into the next. */
  public JacksonCodec<E> withUpcaster(
      Class<? extends E> kind, int from, UnaryOperator<JsonNode> upcaster) {
    var reader = mapper.reader(DeserializationFeature.USE_BIG_DECIMAL_FOR_FLOATS);
    var guarded = reader.with(new FormNodes());
    UnaryOperator<byte[]> onJson =
        json ->
            mapper.writeValueAsBytes(
                upcaster.apply((Forms.mayBeIn(json) ? guarded : reader).readTree(json)));
    return new JacksonCodec<>(mapper, codec.withJsonUpcaster(kind, from, onJson));
  }

  /** Returns a codec that doesn't read each new event back, and so may store incomplete ones. */
  public JacksonCodec<E> unchecked() {
    return new JacksonCodec<>(mapper, codec.unchecked());
  }

  /**
   * Returns options that cache a stream's computed state after every 100 events. The schema names
   * that state, as in "balance 1", and must change with it.
   */
  public <S> Snapshots<S> snapshots(Class<S> state, Object schema) {
    return codec.snapshots(state, schema);
  }

  @Override
  public Payload encode(E event) {
    return codec.encode(event);
  }

  @Override
  public Optional<E> decode(Payload payload) {
    return codec.decode(payload);
  }

  @Override
  public boolean mayDecodeAs(String type, Class<?> kind) {
    return codec.mayDecodeAs(type, kind);
  }

  @Override
  public void onSkipped(String type) {
    codec.onSkipped(type);
  }

  @Override
  public int newestSchemaVersion() {
    return codec.newestSchemaVersion();
  }
}
