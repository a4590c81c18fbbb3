package io.sierradb.jackson;

import java.util.Locale;
import org.jspecify.annotations.Nullable;
import tools.jackson.databind.BeanDescription;
import tools.jackson.databind.cfg.MapperConfig;
import tools.jackson.databind.introspect.AccessorNamingStrategy;
import tools.jackson.databind.introspect.AnnotatedClass;
import tools.jackson.databind.introspect.AnnotatedMethod;
import tools.jackson.databind.introspect.DefaultAccessorNamingStrategy;

/**
 * Names a bean's properties as Jackson 2 did: {@code getURL} is "url", {@code getEMail} is "email",
 * and {@code getxPos}, which is no getter to Jackson 3, is "xPos".
 */
final class OlderNames extends DefaultAccessorNamingStrategy.Provider {
  private static final long serialVersionUID = 1;

  @Override
  public AccessorNamingStrategy forPOJO(MapperConfig<?> config, AnnotatedClass bean) {
    return new Strategy(config, bean);
  }

  @Override
  public AccessorNamingStrategy forBuilder(
      MapperConfig<?> config, AnnotatedClass builder, BeanDescription built) {
    AccessorNamingStrategy newer = super.forBuilder(config, builder, built);
    return new Strategy(config, builder) {
      @Override
      public @Nullable String findNameForMutator(AnnotatedMethod method, String name) {
        String found = newer.findNameForMutator(method, name);
        return found == null ? null : of(found);
      }
    };
  }

  /** Puts all leading capitals in lower case. */
  static String of(String name) {
    int capitals = (int) name.chars().takeWhile(Character::isUpperCase).count();
    return name.substring(0, capitals).toLowerCase(Locale.ROOT) + name.substring(capitals);
  }

  private static class Strategy extends DefaultAccessorNamingStrategy {
    Strategy(MapperConfig<?> config, AnnotatedClass bean) {
      super(config, bean, "set", "get", "is", null);
    }

    @Override
    protected @Nullable String stdManglePropertyName(String method, int prefix) {
      String name = method.substring(prefix);
      return !of(name).equals(name) || isState(name) ? of(name) : null;
    }

    /** A method such as {@code issue()} must not be called as the getter of "sue". */
    private boolean isState(String name) {
      boolean isState = false;
      for (var field : _forClass.fields()) {
        isState |= field.getName().equals(name);
      }
      for (var method : _forClass.memberMethods()) {
        isState |= !name.isEmpty() && method.getName().equalsIgnoreCase("set" + name);
      }
      return isState;
    }
  }
}
