package io.sierradb;

import io.sierradb.internal.Forms;
import io.sierradb.internal.Forms.Form;
import io.sierradb.internal.Refusal;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/**
 * Turns the sealed fields of one page's events into the open forms that their codec reads. It has
 * the keys as they were after that page was read, so an event's values never change.
 */
final class Opener {
  /** Serves the events of a test's history, and those whose data the library doesn't need. */
  static final Opener NONE = new Opener(null, Map.of(), Map.of(), text -> {});

  private final boolean hasSecrets;
  private final boolean leavesSealed;
  private final Map<String, SubjectKey> keys;
  // The forms that were found to fetch the keys, by the identity of their payload's bytes.
  private final Map<byte[], Forms> scans;
  private final Consumer<String> warn;
  private final Boxes cipher = new Boxes();

  private Opener(
      List<byte[]> secrets,
      Map<String, SubjectKey> keys,
      Map<byte[], Forms> scans,
      Consumer<String> warn) {
    hasSecrets = secrets != null;
    leavesSealed = hasSecrets && secrets.isEmpty();
    this.keys = keys;
    this.scans = scans;
    this.warn = warn;
  }

  static <T extends Batch.Item<?>> List<T> prepare(Session session, List<T> page, long deadline) {
    prepare(new SubjectKeys(session), page, deadline);
    return page;
  }

  /** Prepares the page of a loop, whose stop ends the retries. */
  static void prepare(
      Session session, List<? extends Batch.Item<?>> page, BooleanSupplier isStopped) {
    prepare(new SubjectKeys(session, isStopped), page, Time.NEVER);
  }

  /** Fetches the keys that a page's events need, if any, and gives the events their opener. */
  private static void prepare(
      SubjectKeys store, List<? extends Batch.Item<?>> page, long deadline) {
    Session session = store.session();
    var subjects = new LinkedHashSet<String>();
    var scans = new HashMap<byte[], Forms>();
    if (session.hasSecret()) {
      for (var item : page) {
        if (item instanceof Event<?> event && !event.isRaw() && event.isSealed()) {
          Forms found = scans.computeIfAbsent(event.storedBytes(), Forms::in);
          found.boxes().forEach(form -> subjects.add(form.subject()));
        }
      }
    }
    Map<String, SubjectKey> keys = subjects.isEmpty() ? Map.of() : store.fetch(subjects, deadline);
    var opener = new Opener(session.secrets, keys, scans, session::warnOnce);
    for (var item : page) {
      if (item instanceof Event<?> event) {
        event.opener = opener;
      }
    }
  }

  /** Tells whether the client has a secret. */
  boolean opens() {
    return hasSecrets && !leavesSealed;
  }

  /** Returns the payload of an event that has {@code sealed_version}, as its codec gets it. */
  Forms.Opened open(Payload stored) {
    Forms found = scans.get(stored.bytes());
    found = found == null ? Forms.in(stored.bytes()) : found;
    if (found.hasStrayName() || found.hasNested()) {
      throw new Refusal(
          "one of its personal fields is malformed: write such events only with a library");
    }
    warnOfValues(stored, found);
    List<Form> boxes = found.boxes();
    if (boxes.isEmpty() || leavesSealed) {
      return new Forms.Opened(stored.bytes(), found.all().size());
    }
    if (!hasSecrets) {
      throw new Refusal(
          "it has personal fields: give the client secrets, or an empty list to leave them sealed");
    }
    byte[] open =
        Forms.replace(
            stored.bytes(),
            boxes,
            form -> Forms.open(form.subject(), keys.get(form.subject()).open(cipher, form.box())));
    return new Forms.Opened(open, found.all().size());
  }

  /** Looks at the payload of any other event. */
  void notice(Payload stored) {
    if (Forms.mayBeIn(stored.bytes())) {
      warnOfValues(stored, Forms.in(stored.bytes()));
    }
  }

  private void warnOfValues(Payload stored, Forms found) {
    if (found.hasOpenValue()) {
      warn.accept(
          "an event of the type %s is stored with a plain personal value, which forget won't remove:"
                  .formatted(stored.type())
              + " erase it, and write such events with this library");
    }
  }
}
