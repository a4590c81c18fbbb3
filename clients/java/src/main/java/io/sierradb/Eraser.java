package io.sierradb;

import java.time.Duration;
import java.util.Collection;
import java.util.List;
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

  private static final long POLL_MS_MIN = 50;
  private static final long POLL_MS_MAX = 10_000;

  Erased erase(String stream) {
    return withSnapshots(stream, end -> eraseBelow(stream, end));
  }

  Erased erase(String stream, Collection<Long> versions) {
    return withSnapshots(
        stream, end -> eraseEach(stream, List.copyOf(new TreeSet<>(versions).headSet(end))));
  }

  List<Erased> eraseTag(String tag) {
    var done = new TreeMap<String, Erased>();
    for (var cursor = new Cursor<>(session, Source.of("$tag-" + tag), Codec.RAW);
        cursor.hasMore(); ) {
      for (var events :
          cursor.page().stream().collect(Collectors.groupingBy(Event::stream)).values()) {
        Erased more = erase(events.get(0).stream(), events.stream().map(Event::version).toList());
        done.merge(more.stream(), more, (one, other) -> one.plus(other.count(), other.receipt()));
      }
    }
    return List.copyOf(done.values());
  }

  boolean waitUntilGone(Collection<Erased> erased, Duration timeout) {
    long until = Time.now() + Checks.millis(0, "timeout", timeout);
    long pauseMs = POLL_MS_MIN;
    for (Erased one : erased) {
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
   * event. The snapshots go first, since a repeat by tag wouldn't find the stream again. They also
   * go last, when no new one can have the erased content.
   */
  private Erased withSnapshots(String stream, LongFunction<Erased> eraseEvents) {
    long end = nextVersion(stream);
    eraseSnapshots(stream);
    return eraseEvents.apply(end).plus(0, eraseSnapshots(stream));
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
    return done.plus(reply.get("erased").number(), reply.get("receipt").number());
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
