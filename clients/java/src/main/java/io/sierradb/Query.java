package io.sierradb;

import java.util.List;
import java.util.Objects;

/**
 * The events of one partition key that match any of the filters, or all its events if there is no
 * filter. The key is any stream with that partition key.
 *
 * <p>Streams share a partition key if their names have the same part in braces, as in {@code
 * seat-1{show}}. A filter needs one of its types, if it has any, and all of its tags.
 */
public record Query(String key, List<Filter> filters, List<String> patterns, boolean isElsewhere) {
  public Query {
    Objects.requireNonNull(key, "key");
    filters = filters.contains(Filter.ALL) ? List.of() : List.copyOf(filters);
    patterns = List.copyOf(patterns);
  }

  public static Query of(String key, Filter... filters) {
    return new Query(key, List.of(filters), List.of(), false);
  }

  /** Narrows the query to the streams whose names match one of these patterns. */
  public Query matching(String... patterns) {
    return new Query(key, filters, List.of(patterns), isElsewhere);
  }

  /**
   * Allows a key that none of the appended events has, although the query then never sees them.
   * Otherwise an append that is conditional on such a query is refused as a mistake.
   */
  public Query elsewhere() {
    return new Query(key, filters, patterns, true);
  }

  /** Returns the patterns and filters as arguments of a read or of a commit's condition. */
  Words words() {
    var words = new Words();
    patterns.forEach(pattern -> words.add("MATCH", pattern));
    for (int at = 0; at < filters.size(); at++) {
      Filter filter = filters.get(at);
      words.addIf(at > 0, "OR");
      words.addIf(!filter.types().isEmpty(), "EVENT", filter.types().size(), filter.types());
      words.addIf(!filter.tags().isEmpty(), "TAGS", String.join(",", filter.tags()));
    }
    return words;
  }
}
