package io.sierradb.jackson;

import io.sierradb.internal.Refusal;
import java.lang.annotation.Annotation;
import java.util.List;
import org.jspecify.annotations.Nullable;
import tools.jackson.databind.cfg.MapperConfig;
import tools.jackson.databind.introspect.Annotated;
import tools.jackson.databind.introspect.NopAnnotationIntrospector;
import tools.jackson.databind.module.SimpleModule;

/**
 * Refuses a class or a property with an annotation of Jackson 2's databind, unless it has Jackson
 * 3's of the same name too. Jackson 3 would ignore it, and store other names or values than the
 * application means.
 */
final class IgnoredAnnotations extends SimpleModule {
  private static final long serialVersionUID = 1;
  private static final String IGNORED = "com.fasterxml.jackson.databind.";
  private static final String HEEDED = "tools.jackson.databind.";

  @Override
  public void setupModule(SetupContext context) {
    context.insertAnnotationIntrospector(new Check());
  }

  /** Jackson asks for the serialiser or deserialiser of each class and property that it meets. */
  private static final class Check extends NopAnnotationIntrospector {
    private static final long serialVersionUID = 1;

    @Override
    public @Nullable Object findSerializer(MapperConfig<?> config, Annotated annotated) {
      return findDeserializer(config, annotated);
    }

    @Override
    public @Nullable Object findDeserializer(MapperConfig<?> config, Annotated annotated) {
      List<String> names =
          annotated.annotations().map(Annotation::annotationType).map(Class::getName).toList();
      for (String name : names) {
        String twin = name.replace(IGNORED, HEEDED);
        if (!names.contains(twin)) {
          throw new Refusal(
              "%s has @%s, which Jackson 3 ignores: use @%s"
                  .formatted(annotated.getName(), name, twin));
        }
      }
      return null;
    }
  }
}
