package io.sierradb;

import com.fasterxml.jackson.annotation.JsonValue;
import io.sierradb.internal.Forms;
import io.sierradb.internal.Readings;
import io.sierradb.internal.Refusal;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalDouble;
import java.util.OptionalInt;
import java.util.OptionalLong;
import java.util.function.Supplier;
import org.jspecify.annotations.Nullable;

/**
 * A field of an event that belongs to one person, its subject. The client stores the value
 * encrypted with that subject's key, so {@link Client#forget} removes it from all events at once.
 * Printing hides the value, and a serialiser that doesn't know this class throws or omits it.
 *
 * <p>{@link io.sierradb.jackson.JsonCodec} handles these fields. Another codec must write UTF-8
 * JSON, and each field as {@code {"$personal":subject,"value":value}}, with exactly one call of
 * {@link #value} in the encoding thread. Otherwise the client refuses the event. The codec gets
 * that form back, with null for a forgotten value. From a client with an empty list of secrets, it
 * gets {@code {"$sealed":text}}, for {@link #sealed}.
 */
public final class Personal<T> {
  /** The subject. The client refuses an event in which a serialiser has written only this field. */
  public final String $personal;

  // Serialisers skip transient fields, and also the synthetic one in which a closure has the value.
  private final transient Supplier<@Nullable T> closure;
  private final transient @Nullable String sealedText;

  private Personal(String subject, @Nullable T value, @Nullable String sealedText) {
    $personal = subject;
    this.sealedText = sealedText;
    closure =
        new Supplier<>() {
          @Override
          public @Nullable T get() {
            return value;
          }
        };
  }

  /**
   * Marks a value, or with null a forgotten one. The subject stays visible, so use a random id. It
   * has 1 to 128 letters, digits or characters of <code>_.-{}</code>. An empty Optional is refused.
   */
  public static <T> Personal<T> of(String subject, @Nullable T value) {
    if (isEmptyOptional(value)) {
      throw new Refusal(
          "an empty Optional would be stored as null, which means forgotten: leave the field out,"
              + " or declare it as Optional<Personal<T>>");
    }
    return new Personal<>(checkSubject(subject), value, null);
  }

  /** Lets a codec decode the text of a member {@code $sealed}. */
  public static <T> Personal<T> sealed(String text) {
    return new Personal<>(checkSubject(text.split(":", 2)[0]), null, text);
  }

  public String subject() {
    return $personal;
  }

  /**
   * Returns null if the subject is forgotten. Throws a {@link DecodingException} if the field is
   * sealed.
   */
  public @Nullable T value() {
    Readings.note($personal, isSealed() || content() != null);
    return isForgotten() ? null : content();
  }

  /** Throws a {@link DecodingException} if the field is sealed. */
  public boolean isForgotten() {
    if (isSealed()) {
      String problem = "a field of " + $personal + " is sealed: read it with the secret";
      throw Readings.isCounting() ? new Refusal(problem) : SubjectKey.unusable($personal, problem);
    }
    return content() == null;
  }

  /** Tells whether a client with an empty list of secrets has read it. Its value is unknown. */
  public boolean isSealed() {
    return sealedText != null;
  }

  @Override
  public boolean equals(@Nullable Object other) {
    return other instanceof Personal<?> that
        && Objects.equals($personal, that.$personal)
        && Objects.equals(sealedText, that.sealedText)
        && Objects.deepEquals(content(), that.content());
  }

  @Override
  public int hashCode() {
    return Objects.hashCode($personal);
  }

  @Override
  public String toString() {
    String text = Forms.printed($personal);
    Readings.notePrinted(text);
    return text;
  }

  private static boolean isEmptyOptional(@Nullable Object value) {
    return Optional.empty().equals(value)
        || OptionalInt.empty().equals(value)
        || OptionalLong.empty().equals(value)
        || OptionalDouble.empty().equals(value);
  }

  private @Nullable T content() {
    if (closure == null) {
      throw new Refusal(
          "this Personal has lost its value, because a serialiser such as Gson has built it by"
              + " reflection: use JsonCodec, or an adapter that calls Personal.of");
    }
    return closure.get();
  }

  /**
   * The message doesn't quote the subject, which may be a value that has changed places with it.
   */
  static String checkSubject(String subject) {
    if (subject == null || !Forms.isSubject(subject)) {
      throw new Refusal(
          "a subject has 1 to 128 letters, digits or characters of _.-{}: use a random id");
    }
    return subject;
  }

  /** Jackson calls this for a map's key, and in any mapper but a codec's. */
  @JsonValue
  Object refuseSerialiser() {
    throw new Refusal(
        "a Personal can be written only by a codec, and not as a map's key: elsewhere, use value()");
  }
}
