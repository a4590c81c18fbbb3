package io.sierradb.jackson;

import com.fasterxml.jackson.annotation.JsonFormat;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonIgnoreProperties;
import io.sierradb.internal.Readings;
import java.lang.annotation.Annotation;
import java.lang.reflect.AnnotatedElement;
import java.lang.reflect.Field;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Stream;
import tools.jackson.databind.MapperFeature;
import tools.jackson.databind.annotation.JsonSerialize;

/**
 * The check of {@link JacksonCodec}, which accepts the changes that the application has asked for,
 * such as times in milliseconds. What Jackson would lose unasked is still refused.
 *
 * <p>A change counts as asked for if its field has an annotation that converts or omits it. It also
 * does if a plain mapper, without the application's settings and annotations, would keep the value.
 */
final class LenientRoundTrip extends RoundTrip {
  private static final Json PLAIN =
      new Jackson3(new Jackson3().mapper.rebuild().disable(MapperFeature.USE_ANNOTATIONS).build());

  LenientRoundTrip(Json json, Readings readings) {
    super(json, readings);
  }

  @Override
  void compareSameClass(String path, Object given, Object back) {
    try {
      super.compareSameClass(path, given, back);
    } catch (IllegalArgumentException loss) {
      // If both mappers keep the value by itself, its owner has lost it, as in a hidden field.
      if (keeps(json, given) || !keeps(PLAIN, given)) {
        throw loss;
      }
    }
  }

  @Override
  boolean isLeftOut(Field field, Class<?> owner) {
    var ignored = owner.getAnnotation(JsonIgnoreProperties.class);
    return (ignored != null && List.of(ignored.value()).contains(field.getName()))
        || Stream.concat(Stream.of(field), accessorsOf(field, owner))
            .flatMap(member -> Arrays.stream(member.getAnnotations()))
            .anyMatch(LenientRoundTrip::convertsOrOmits);
  }

  private static boolean convertsOrOmits(Annotation annotation) {
    return annotation instanceof JsonFormat format
        ? !format.pattern().isEmpty() || format.shape().isNumeric()
        : annotation instanceof JsonSerialize || annotation instanceof JsonIgnore;
  }

  private static Stream<? extends AnnotatedElement> accessorsOf(Field field, Class<?> owner) {
    return Arrays.stream(owner.getMethods())
        .filter(method ->
            Stream.of("", "get", "is")
                .anyMatch(verb -> method.getName().equalsIgnoreCase(verb + field.getName())));
  }

  private static boolean keeps(Json json, Object value) {
    var trip = new RoundTrip(json, new Readings());
    try {
      trip.check("", value, trip.write("", value));
      return true;
    } catch (IllegalArgumentException loss) {
      return false;
    }
  }
}
