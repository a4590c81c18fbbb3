package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.sierradb.Loader.Read;
import io.sierradb.internal.Forms;
import io.sierradb.internal.Readings;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.function.LongFunction;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;

/**
 * Caches the state of a fold over one stream in snapshots, which are events of a second stream, its
 * home.
 *
 * <p>Each snapshot records its schema, the last event that it covers, and the token of its read.
 * The server accepts a token only while nothing of the stream has been erased since that read,
 * which a commit checks by the guard {@code intact}. The newest snapshot is used only if its last
 * event is still the same and its token is accepted; otherwise the fold starts from the first
 * event. The commit that stores a snapshot has the same guard, so no snapshot is stored of content
 * that is already erased.
 *
 * <p>A snapshot is only a cache, so no failure of it reaches the application. One that can't be
 * dumped, stored, read, loaded or folded on is logged and left out, and its requests get only a
 * part of the command's time.
 *
 * <p>A fold computes a state from events. A position is an event's place in the global order. A
 * stream's first version rises when its oldest events are dropped, which also ends a snapshot's
 * use.
 */
record SnapshotCache<S, E>(
    Session session,
    long deadline,
    String stream,
    String home,
    Fold<S, E> fold,
    Snapshots<S> options) {
  private static final String LANGUAGE = "java:";

  /** A state, and the events that were applied to a snapshot or to the initial state for it. */
  record Folded<S, E>(S state, Read<E> applied) {}

  /**
   * Folds on from the newest snapshot, or returns nothing on any failure. If the fault is the
   * stream's or the fold's, the fold from the first event meets it again. {@code readFrom} reads
   * the stream from a version on.
   */
  Optional<Folded<S, E>> resume(LongFunction<Read<E>> readFrom) {
    try {
      return Cursor.lastEvent(session, home, Deadlines.optional(session, deadline))
          .flatMap(newest ->
              readBehind(newest.metadata().asMap(), readFrom)
                  .filter(rest -> !rest.isTrimmed())
                  .flatMap(rest -> foldOn(newest, rest)));
    } catch (Exception | AssertionError | LinkageError | StackOverflowError e) {
      warn("is ignored, because it can't be used", e);
      return Optional.empty();
    }
  }

  /**
   * Stores a snapshot if one is due, unless something that it was made of is erased by now. Returns
   * false if the state can't be trusted any more, because its dump has gone wrong and may have
   * changed it.
   */
  boolean offer(Folded<S, E> folded, boolean hasReadPersonal) {
    if (folded.applied.isSealed()) {
      session.warnOnce(
          unstoredBecause("its events have personal fields, which it would keep plain"));
      return true;
    }
    if (hasReadPersonal) {
      session.warnOnce(
          unstoredBecause("its fold reads personal values, which it would keep plain"));
      return true;
    }
    if (folded.applied.events().size() < options.every()) {
      return true;
    }
    Optional<byte[]> json = checkedPayload(folded.state);
    json.ifPresent(payload -> store(payload, folded.applied));
    return json.isPresent();
  }

  /** Returns the state's JSON. If no fold could go on from that, it warns once for each schema. */
  private Optional<byte[]> checkedPayload(S state) {
    String why = "would come back from JSON as another one";
    try {
      var readings = new Readings();
      Optional<byte[]> json = readings.during(() -> options.dumpChecked(state));
      if (!readings.isEmpty() || json.filter(Forms::hasReservedName).isPresent()) {
        session.warnOnce(
            unstoredBecause("its state has personal fields, which it would keep plain"));
        return Optional.empty();
      }
      if (json.isPresent()) {
        return json;
      }
    } catch (Exception | AssertionError | LinkageError | StackOverflowError e) {
      why = "can't be dumped and loaded (" + causeOf(e) + ")";
    }
    session.warnOnce(
        unstoredBecause("its state " + why)
            + ": make it a record that declares the exact types of its parts");
    return Optional.empty();
  }

  private String unstoredBecause(String reason) {
    return "a snapshot of the schema '%s' isn't stored, because %s"
        .formatted(options.schema(), reason);
  }

  private void store(byte[] json, Read<E> read) {
    try {
      Event<E> last = read.lastEvent().orElseThrow();
      var origin = new HashMap<String, Object>();
      origin.put("schema_version", options.schema());
      origin.put("first", read.firstVersion());
      origin.put("version", last.version());
      origin.put("event_id", last.id());
      origin.put("position", Long.toString(last.position()));
      origin.put("token", read.token());
      identity().ifPresent(own -> origin.put("fold", own));
      var snapshot = NewEvent.of(home, new Payload("Snapshot", json));
      commitIfIntact(read.token(), List.of(snapshot.withMetadata(Metadata.of(origin))));
    } catch (UnavailableException | UnknownOutcomeException e) {
      Session.LOG.debug("a snapshot of {} may not be stored", stream, e);
    } catch (RuntimeException e) {
      warn("isn't stored", e);
    }
  }

  /**
   * Returns nothing unless the events that a snapshot was made of are still the same. A restore
   * reuses versions, so ids are compared. A copy of a store keeps the ids, but the token says
   * nothing about its erasures, so positions are compared too.
   */
  private Optional<Read<E>> readBehind(Map<String, Object> origin, LongFunction<Read<E>> readFrom) {
    if (!options.schema().equals(origin.get("schema_version"))
        || !(origin.get("version") instanceof Long version && version >= 0)
        || !(origin.get("token") instanceof String token)) {
      return Optional.empty();
    }
    Read<E> read = readFrom.apply(version);
    if (read.events().isEmpty()) {
      return Optional.empty();
    }
    Event<E> last = read.events().get(0);
    boolean holds =
        last.id().toString().equals(origin.get("event_id"))
            && Objects.equals(read.firstVersion(), origin.get("first"))
            && Long.toString(last.position()).equals(origin.get("position"))
            && commitIfIntact(token, List.of());
    return holds ? Optional.of(read.withoutFirstEvent()) : Optional.empty();
  }

  /**
   * Returns a hash that identifies the fold if its schema is a number, which another fold may have
   * too.
   */
  private Optional<String> identity() {
    return options.schema() instanceof String
        ? Optional.empty()
        : Optional.of(LANGUAGE + UUID.nameUUIDFromBytes(fold.identity().getBytes(UTF_8)));
  }

  /**
   * Tells whether another fold has stored this snapshot. One from another language is judged only
   * by its shape: it needs the initial state's kind of JSON value, and all its keys.
   */
  private boolean isOfOtherFold(Event<Payload> snapshot, String own) {
    if (snapshot.metadata().asMap().get("fold") instanceof String stated
        && stated.startsWith(LANGUAGE)) {
      return !stated.equals(own);
    }
    S initial = fold.initial().get();
    if (initial == null) {
      return false;
    }
    JsonNode start = JsonMapper.shared().readTree(options.dump().apply(initial));
    JsonNode stored = JsonMapper.shared().readTree(snapshot.payload().bytes());
    if (start.isObject() && stored.isObject()) {
      return !stored.propertyNames().containsAll(start.propertyNames());
    }
    boolean areScalars = start.isValueNode() && stored.isValueNode() && !stored.isNull();
    return !start.isNull() && !areScalars && start.getNodeType() != stored.getNodeType();
  }

  private Optional<Folded<S, E>> foldOn(Event<Payload> snapshot, Read<E> rest) {
    if (identity().filter(own -> isOfOtherFold(snapshot, own)).isPresent()) {
      session.warnOnce(
          "a snapshot is ignored, because another fold has stored it with the same schema number:"
              + " give each state a name as its schema, such as \"balance 1\"");
      return Optional.empty();
    }
    S start = options.load().apply(snapshot.payload().bytes());
    return Optional.of(new Folded<>(fold.apply(start, rest.events()), rest));
  }

  /** Logs a failure, unless the thread is interrupted. That ends the call. */
  private void warn(String what, Throwable why) {
    Time.throwIfInterrupted();
    Session.LOG.warn("the snapshot of {} {}: {}", stream, what, causeOf(why));
  }

  /** Names only the class of a foreign exception, because its text may quote the state. */
  private static String causeOf(Throwable why) {
    return why instanceof SierraException ? why.getMessage() : why.getClass().getName();
  }

  /** Returns false if the server refuses the token. Without events, the commit only checks it. */
  private boolean commitIfIntact(String token, List<NewEvent<Payload>> events) {
    var commit = new Commit<>(Codec.RAW, events, List.of(Guard.intact(stream, token)), Map.of());
    commit.copies.clear(); // a state is no event of the application, and offer has checked it
    commit.retries = events.isEmpty(); // a new snapshot must hold up no command
    try {
      commit.send(session, Deadlines.optional(session, deadline));
      return true;
    } catch (ConflictException e) {
      return false;
    }
  }
}
