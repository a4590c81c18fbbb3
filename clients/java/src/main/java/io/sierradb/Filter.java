package io.sierradb;

import java.util.List;

/** Matches the events that have one of the types, if there are any, and all of the tags. */
public record Filter(List<String> types, List<String> tags) {
  public static final Filter ALL = new Filter(List.of(), List.of());

  public Filter {
    types = List.copyOf(types);
    tags = checkTags(tags);
  }

  public static Filter ofTypes(String... types) {
    return new Filter(List.of(types), List.of());
  }

  public static Filter ofTags(String... tags) {
    return ALL.withTags(tags);
  }

  public Filter withTags(String... tags) {
    return new Filter(types, List.of(tags));
  }

  static List<String> checkTags(List<String> tags) {
    for (String tag : tags) {
      if (tag.isEmpty() || tag.contains(",")) {
        throw new IllegalArgumentException(
            "a tag must not be empty or have a comma, so encode '" + tag + "'");
      }
    }
    return List.copyOf(tags);
  }
}
