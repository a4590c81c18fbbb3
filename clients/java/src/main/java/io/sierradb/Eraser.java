package io.sierradb;

import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.function.LongFunction;
import java.util.stream.Collectors;

/**
 * Erases events, together with the snapshots that were folded from them, and waits until their
 * content has left all disks. A stream's snapshots are cached states in a second stream of the same
 * partition.
 *
 * <p>An erasure hides content at once, and returns a receipt: the number of its entry in the
 * server's log. EERASED reports the entry up to which erased content is gone, so waiting means
 * polling until that entry reaches the receipt. A partition is a fixed part of one log. Its
 * deletion log records each erasure, with the receipt as {@code entry}, and each trim, which only
 * drops a stream's oldest events.
 */
record Eraser(Session session) {
  /** The event types of the server's deletion log that erase content. A trim doesn't. */
  static final Set<String> ERASURES = Set.of("Erased", "Deleted");

  /**
   * Stands for a receipt that the user may not look up. It is above all others, so it outlasts any
   * sum of erasures, and it stays exact in JSON.
   */
  private static final long UNKNOWN_RECEIPT = (1L << 53) - 1;

  private static final long POLL_MS_MIN = 50;
  private static final long POLL_MS_MAX = 10_000;
  private static final String PERMISSION_ADVICE =
      "beside each pattern NAME, deletion.streams needs folded-NAME, and the user needs ~folded-NAME";

  /**
   * How far an erasure by tag has come in one stream. Until the snapshots are erased too, {@code
   * unfinished} has the versions that a request was to erase.
   */
  record Progress(Erased erased, List<Long> unfinished) {
    Progress then(Progress next) {
      return new Progress(erased.plus(next.erased.count(), next.erased.receipt()), next.unfinished);
    }

    /** Joins the progress of two calls that have run at the same time. */
    Progress beside(Progress other) {
      return unfinished.isEmpty() ? then(other) : other.then(this);
    }
  }

  Erased erase(String stream) {
    return withSnapshots(stream, end -> eraseBelow(stream, end));
  }

  /** Erases a stream that has no snapshots. */
  Erased eraseEvents(String stream) {
    return eraseBelow(stream, nextVersion(stream));
  }

  Erased erase(String stream, Collection<Long> versions) {
    return withSnapshots(
        stream, end -> eraseEach(stream, List.copyOf(new TreeSet<>(versions).headSet(end))));
  }

  /**
   * Erased events have no tags, so a repeat wouldn't find their streams again. A call that fails
   * therefore leaves its progress in the session, and the next call for the tag goes on from there.
   */
  List<Erased> eraseTag(String tag) {
    Map<String, Progress> earlier = session.tagErasures.remove(tag);
    var progress = new TreeMap<String, Progress>(earlier == null ? Map.of() : earlier);
    try {
      eraseTagged(tag, progress);
    } catch (RuntimeException e) {
      String streams = String.join(", ", unfinishedOf(progress));
      if (!progress.isEmpty()) {
        session.tagErasures.merge(tag, progress, Eraser::joined);
      }
      if (e instanceof SierraException own && !streams.isEmpty()) {
        throw own.explained(
            "The erasure by tag is unfinished at "
                + streams
                + ": repeat it with this client. After a repeat with another client, also call"
                + " erase(stream, List.of()) there");
      }
      throw e;
    }
    return progress.values().stream().map(Progress::erased).toList();
  }

  /** Erases what the tag still finds, and then finishes what an earlier call has begun. */
  private void eraseTagged(String tag, Map<String, Progress> progress) {
    for (var cursor = new Cursor<>(session, Source.of("$tag-" + tag), Codec.RAW);
        cursor.hasMore(); ) {
      for (var events :
          cursor.page().stream().collect(Collectors.groupingBy(Event::stream)).values()) {
        String stream = events.get(0).stream();
        List<Long> versions = events.stream().map(Event::version).toList();
        progress.merge(stream, new Progress(new Erased(stream, 0, 0), versions), Progress::then);
        finish(progress, stream, versions);
      }
    }
    for (String stream : unfinishedOf(progress)) {
      // The same request yields the lost receipt. But after a restore, a version may be another
      // event's.
      List<Long> versions = progress.get(stream).unfinished();
      finish(progress, stream, versions.stream().filter(one -> !hasContent(stream, one)).toList());
    }
  }

  private void finish(Map<String, Progress> progress, String stream, List<Long> versions) {
    var finished = new Progress(erase(stream, versions), List.of());
    progress.merge(stream, finished, Progress::then);
  }

  private static List<String> unfinishedOf(Map<String, Progress> progress) {
    return progress.keySet().stream()
        .filter(stream -> !progress.get(stream).unfinished().isEmpty())
        .toList();
  }

  private static Map<String, Progress> joined(
      Map<String, Progress> one, Map<String, Progress> other) {
    var both = new TreeMap<>(one);
    other.forEach((stream, progress) -> both.merge(stream, progress, Progress::beside));
    return both;
  }

  /** Tells whether the stream has an event with this version that is neither erased nor trimmed. */
  private boolean hasContent(String stream, long version) {
    var cursor = new Cursor<>(session, Source.of(stream), Codec.RAW);
    cursor.last = version - 1;
    cursor.left = 1;
    return cursor.rest().stream().anyMatch(one -> one.version() == version && !one.isErased());
  }

  boolean waitUntilGone(Collection<Erased> erased, Duration timeout) {
    long until = Time.now() + Checks.millis(0, "timeout", timeout);
    long pauseMs = POLL_MS_MIN;
    for (Erased given : erased) {
      Erased one = given.receipt() == UNKNOWN_RECEIPT ? lastErasureNear(given.stream()) : given;
      while (session.request("EERASED", one.stream()).send().get("entry").number()
          < one.receipt()) {
        if (Time.now() >= until) {
          return false;
        }
        Time.sleep(pauseMs, until);
        pauseMs = Math.min(pauseMs * 3 / 2, POLL_MS_MAX);
      }
    }
    return true;
  }

  /** Finds the last erasure of the stream's partition in its deletion log. */
  Erased lastErasureNear(String stream) {
    String log =
        "$deletions-" + session.request("EERASED", stream).send().get("partition").number();
    String end = "+";
    List<Reply> entries;
    do {
      entries = session.request("XREVRANGE", log, end, "-", "COUNT", 100).send().list();
      for (Reply entry : entries) {
        if (ERASURES.contains(entry.at(1).get("event_name").text())) {
          Object receipt =
              Metadata.ofBytes(entry.at(1).get("metadata").bytes()).asMap().get("entry");
          return new Erased(stream, 0, Long.parseLong(receipt.toString()));
        }
        end = "(" + entry.at(0).text();
      }
    } while (!entries.isEmpty());
    return new Erased(stream, 0, 0);
  }

  /**
   * Erases only below the stream's present end, so that a late copy of a request takes no newer
   * event. The snapshots go first, so that no event is erased if the server refuses to erase them.
   * They also go last, when no new one can have the erased content.
   */
  private Erased withSnapshots(String stream, LongFunction<Erased> eraseEvents) {
    long end = nextVersion(stream);
    try {
      eraseSnapshots(stream);
    } catch (RefusedException e) {
      e.throwUnless("NOPERM");
      throw e.explained(
          "No event of %s was erased, because its snapshots must go too: %s"
              .formatted(stream, PERMISSION_ADVICE));
    }
    Erased erased = eraseEvents.apply(end);
    try {
      return erased.plus(0, eraseSnapshots(stream));
    } catch (SierraException e) {
      throw e.explained(
          "The events of %s are erased, but its snapshots may still have their content"
              .formatted(stream));
    }
  }

  /** Erases a stream's snapshots, and returns the receipt, or 0 if there are none. */
  private long eraseSnapshots(String stream) {
    return Keys.snapshotStreamOf(stream)
        .map(home -> eraseBelow(home, nextVersion(home)).receipt())
        .orElse(0L);
  }

  private Erased eraseEach(String stream, List<Long> versions) {
    var done = new Erased(stream, 0, 0);
    for (int at = 0; at < versions.size(); at += Cursor.PAGE_EVENTS) {
      int end = Math.min(at + Cursor.PAGE_EVENTS, versions.size());
      done = send(done, "VERSIONS", versions.subList(at, end));
    }
    return done;
  }

  private Erased eraseBelow(String stream, long end) {
    var nothing = new Erased(stream, 0, 0);
    return end == 0 ? nothing : send(nothing, "THROUGH", end - 1);
  }

  private Erased send(Erased done, String form, Object versions) {
    Request request = session.request("EERASE", done.stream(), form, versions);
    Reply reply = request.about(done.stream()).writes(true).send();
    long receipt = reply.get("receipt").numberOr(0);
    return done.plus(
        reply.get("erased").number(), receipt > 0 ? receipt : earlierReceipt(done.stream()));
  }

  /**
   * Returns a receipt that covers events which another request has erased. The server gives none
   * for those.
   */
  private long earlierReceipt(String stream) {
    try {
      return lastErasureNear(stream).receipt();
    } catch (RefusedException e) {
      e.throwUnless("NOPERM");
      return UNKNOWN_RECEIPT;
    }
  }

  /**
   * Returns the version of the stream's next event, counting trimmed ones. The option STATE adds
   * the stream's first and last version. Without events, {@code last} is null and {@code first} is
   * the next version.
   */
  private long nextVersion(String stream) {
    if (!Source.of(stream).isStream()) {
      throw new IllegalArgumentException("only a stream can be erased, not " + stream);
    }
    Reply state =
        session.request("ESCAN", stream, "+", "-", "STATE", "COUNT", 0).about(stream).send();
    return state.get("last").numberOr(state.get("first").number() - 1) + 1;
  }
}
