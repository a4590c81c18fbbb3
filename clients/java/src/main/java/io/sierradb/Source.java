package io.sierradb;

/**
 * What is read: a stream, a key such as {@code $all} that has many streams in their global order,
 * or a query on the streams that are stored under the same partition key as the stream {@code key}.
 * The keys {@code $ce-}, {@code $et-} and {@code $tag-} have the events of one category of streams,
 * type or tag.
 */
record Source(String key, Query query) {
  static Source of(String key) {
    return new Source(key, null);
  }

  static Source of(Query query) {
    return new Source(query.key(), query);
  }

  boolean isQuery() {
    return query != null;
  }

  boolean isStream() {
    return query == null && !key.startsWith("$");
  }

  boolean isOrdered() {
    return query == null && key.matches("(?s)\\$(all|(ce|et|tag)-.*)");
  }

  /** Refuses a key that doesn't span streams. {@code reader} says who has asked for it. */
  static void checkOrdered(String reader, String key) {
    if (key.matches("\\$(ce|et|tag)-")) {
      throw new IllegalArgumentException(
          "the key " + key + " lacks a name after its hyphen. To read all events, use $all");
    }
    if (!of(key).isOrdered()) {
      throw new IllegalArgumentException(
          reader + " reads $all, $ce-NAME, $et-TYPE or $tag-TAG, not " + key);
    }
  }

  @Override
  public String toString() {
    return isQuery() ? query.toString() : key;
  }
}
