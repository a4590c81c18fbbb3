package io.sierradb;

import io.sierradb.internal.Forms;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Function;

/**
 * Finds the subjects that are forgotten within a page of the global order, from the server's
 * deletion log. A forgetting is the erasure of version 0 of a key's stream.
 *
 * <p>A scan with DELETIONS has all records of that log, whatever its filters. Only that of a
 * category lacks those of other categories, so the keys' category is then scanned too.
 */
final class Forgettings {
  private static final Selection KEYS = Selection.of("$ce-sealkey");

  private Forgettings() {}

  /** Tells whether the page's own rows show them, if it was read with DELETIONS. */
  static boolean areIn(String key) {
    return !key.startsWith("$ce-");
  }

  /**
   * Returns the forgettings between two checkpoints, which are the bounds of these rows of the key.
   * The function sends a scan.
   */
  static <E> List<Batch.Erasure<E>> between(
      String key, List<Event<E>> rows, String after, String through, Function<Words, Reply> ask) {
    var found = new ArrayList<Batch.Erasure<E>>();
    for (Batch.Item<E> item : KEYS.itemsOf(areIn(key) ? rows : scan(after, through, ask))) {
      if (item instanceof Batch.Erasure<E> erasure
          && erasure.stream().startsWith(SubjectKey.PREFIX)
          && Forms.isSubject(subjectOf(erasure))
          && (erasure.below() > 0 || erasure.versions().contains(0L))) {
        found.add(erasure);
      }
    }
    return found;
  }

  static String subjectOf(Batch.Erasure<?> forgetting) {
    return forgetting.stream().substring(SubjectKey.PREFIX.length());
  }

  /** The filter passes no key event, so the rows are only the deletion log's. */
  private static <E> List<Event<E>> scan(String after, String through, Function<Words, Reply> ask) {
    var rows = new ArrayList<Event<E>>();
    long end = Reply.leadingNumber(through);
    for (String from = after; Reply.leadingNumber(from) < end; ) {
      var range = new Words("ESCAN", KEYS.key(), "-", end, "AFTER", from, "DELETIONS");
      range.add("COUNT", Cursor.PAGE_EVENTS, KEYS.withTypes("Erased").words(), Event.ALL_FIELDS);
      Reply page = ask.apply(range);
      rows.addAll(page.get("events").list(row -> new Event<>(row, KEYS.key(), null, 0)));
      from = page.get("has_more").number() == 0 ? through : page.get("checkpoint").text();
    }
    return rows;
  }
}
