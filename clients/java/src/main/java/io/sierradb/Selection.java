package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.stream.Collectors.joining;

import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;

/**
 * The events of a key such as {@code $all} that pass the server's filters. An event must have one
 * of the types and all of the tags, and its stream must match one of the patterns. An empty list
 * rules nothing out.
 *
 * <p>An erasure tells a reader that events have lost their content. Nothing tells the type or the
 * tags that those events had, so only the name of their stream can rule an erasure out.
 */
record Selection(String key, Filter filter, List<String> patterns) {
  static Selection of(String key) {
    return new Selection(key, Filter.ALL, List.of());
  }

  Selection withKey(String other) {
    return new Selection(other, filter, patterns);
  }

  Selection withTypes(String... types) {
    return new Selection(key, new Filter(checkNames("a type", types), filter.tags()), patterns);
  }

  Selection withTags(String... tags) {
    return new Selection(key, filter.withTags(tags), patterns);
  }

  Selection matching(String... others) {
    return new Selection(key, filter, checkNames("a pattern", others));
  }

  /** Returns the filters as arguments of ESCAN. */
  Words words() {
    return new Query(key, List.of(filter), patterns, false).words();
  }

  /** Returns a hash that is the same in each language's library, whatever the lists' order. */
  String fingerprint() {
    Comparator<String> byBytes =
        Comparator.comparing(text -> text.getBytes(UTF_8), Arrays::compareUnsigned);
    String text =
        Stream.of(List.of(key), filter.types(), filter.tags(), patterns)
            .map(part -> part.stream().distinct().sorted(byBytes).collect(joining("\n")))
            .collect(joining("\n\n"));
    try {
      var sha256 = MessageDigest.getInstance("SHA-256");
      return HexFormat.of().formatHex(sha256.digest(text.getBytes(UTF_8)));
    } catch (NoSuchAlgorithmException e) {
      throw new AssertionError("every Java platform has SHA-256", e);
    }
  }

  /** Replaces the records of the server's deletion log by the erasures that may concern these. */
  <E> List<Batch.Item<E>> itemsOf(List<Event<E>> rows) {
    var items = new ArrayList<Batch.Item<E>>(rows.size());
    for (Event<E> row : rows) {
      if (!row.stream().equals("$deletions")) {
        items.add(row);
      } else if (Eraser.ERASURES.contains(row.type())) {
        items.addAll(erasuresIn(row));
      }
    }
    return items;
  }

  /**
   * Converts a record of the deletion log. For each stream, it has the {@code erased} versions, or
   * {@code erased_below} if all below that version are erased.
   */
  private <E> List<Batch.Erasure<E>> erasuresIn(Event<E> deletion) {
    var erasures = new ArrayList<Batch.Erasure<E>>();
    for (Object entry : (List<?>) deletion.metadata().asMap().get("streams")) {
      var done = (Map<?, ?>) entry;
      var stream = (String) done.get("stream");
      long below = done.get("erased_below") instanceof Long number ? number : 0;
      List<Long> versions =
          done.get("erased") instanceof List<?> list
              ? list.stream().map(Long.class::cast).toList()
              : List.of();
      if ((below > 0 || !versions.isEmpty()) && mayHave(Keys.bareName(stream))) {
        erasures.add(new Batch.Erasure<>(stream, below, versions, deletion.position()));
      }
    }
    return erasures;
  }

  /**
   * Tells whether events of this stream may have been selected. The category {@code $ce-NAME} has
   * the streams that begin with NAME and a dash or a colon. Of a pattern, only the literal
   * beginning counts, so that no difference from the server's matching can hide an erasure.
   */
  private boolean mayHave(String name) {
    String named = "$ce-" + name;
    return (!key.startsWith("$ce-") || named.startsWith(key + "-") || named.startsWith(key + ":"))
        && (patterns.isEmpty()
            || patterns.stream().anyMatch(one -> name.startsWith(one.split("[*?\\[\\\\]", 2)[0])));
  }

  private static List<String> checkNames(String kind, String... names) {
    if (List.of(names).contains("")) {
      throw new IllegalArgumentException(kind + " must not be empty, since no event would match");
    }
    return List.of(names);
  }
}
