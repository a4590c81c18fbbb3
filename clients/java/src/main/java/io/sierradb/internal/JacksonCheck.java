package io.sierradb.internal;

import com.fasterxml.jackson.annotation.JsonProperty;
import tools.jackson.databind.json.JsonMapper;

/**
 * Finds a build that has forced Jackson's annotations down to the release of its Jackson 2, as
 * Spring Boot 3 does. Jackson 3 shares them, and would fail only in the middle of some later call.
 */
public final class JacksonCheck {
  private record Probe(int number) {}

  private JacksonCheck() {}

  public static void run() {
    try {
      JsonMapper.shared().writeValueAsString(new Probe(1));
    } catch (LinkageError e) {
      throw new IllegalStateException(
          "Jackson 3 needs a newer jackson-annotations than %s: raise its version, in Spring Boot"
                  .formatted(JsonProperty.class.getPackage().getImplementationVersion())
              + " by the property jackson-bom.version",
          e);
    }
  }
}
