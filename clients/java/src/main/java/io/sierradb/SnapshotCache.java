package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonElement;
import com.google.gson.JsonParser;
import io.sierradb.Loader.Read;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.function.LongFunction;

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

  /** A state, and the events after it. */
  record Start<S, E>(S state, Read<E> rest) {}

  /**
   * Returns the newest snapshot's state and the events after it, or nothing if that snapshot can't
   * be checked or loaded. {@code readFrom} reads the stream from a version on.
   */
  Optional<Start<S, E>> resume(LongFunction<Read<E>> readFrom) {
    try {
      return Cursor.lastEvent(session, home, deadline)
          .flatMap(
              newest ->
                  readBehind(newest.metadata().asMap(), readFrom)
                      .flatMap(rest -> start(newest, rest)));
    } catch (RefusedException e) {
      warn("is ignored, because it can't be checked", e);
      return Optional.empty();
    }
  }

  /** Stores a snapshot if one is due, unless something that it was made of is erased by now. */
  void offer(S state, Read<E> read) {
    if (read.events().size() < options.every()) {
      return;
    }
    byte[] json = options.dumpChecked(stream, state);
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
    try {
      commitIfIntact(read.token(), List.of(snapshot.withMetadata(Metadata.of(origin))));
    } catch (UnavailableException | UnknownOutcomeException e) {
      Session.LOG.debug("a snapshot of {} may not be stored", stream, e);
    } catch (RefusedException e) {
      warn("isn't stored", e);
    }
  }

  /**
   * Returns nothing unless the events that a snapshot was made of are still the same. A restore
   * reuses versions, so ids are compared. A copy of a store keeps the ids, but the token says
   * nothing about its erasures, so positions are compared too. The snapshots of 0.5.0 have none.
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
    String position = Long.toString(last.position());
    boolean holds =
        last.id().toString().equals(origin.get("event_id"))
            && Objects.equals(read.firstVersion(), origin.get("first"))
            && position.equals(origin.getOrDefault("position", position))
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
   * Tells whether another fold has stored this snapshot. One from another language or an older
   * library is judged only by its shape: it needs the initial state's kind of JSON value, and all
   * its keys.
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
    JsonElement start = JsonParser.parseString(new String(options.dump().apply(initial), UTF_8));
    JsonElement stored = JsonParser.parseString(snapshot.payload().text());
    if (start.isJsonObject() && stored.isJsonObject()) {
      return !stored.getAsJsonObject().keySet().containsAll(start.getAsJsonObject().keySet());
    }
    return !start.isJsonNull() && start.getClass() != stored.getClass();
  }

  private Optional<Start<S, E>> start(Event<Payload> snapshot, Read<E> rest) {
    try {
      if (identity().filter(own -> isOfOtherFold(snapshot, own)).isPresent()) {
        session.warnOnce(
            "a snapshot is ignored, because another fold has stored it with the same schema number:"
                + " give each state a name as its schema, such as \"balance 1\"");
        return Optional.empty();
      }
      return Optional.of(new Start<>(options.load().apply(snapshot.payload().bytes()), rest));
    } catch (RuntimeException e) {
      warn("is ignored, because it can't be loaded", e);
      return Optional.empty();
    }
  }

  private void warn(String what, RuntimeException why) {
    Session.LOG.warn("the snapshot of {} {}: {}", stream, what, why.getMessage(), why);
  }

  /** Returns false if the server refuses the token. Without events, the commit only checks it. */
  private boolean commitIfIntact(String token, List<NewEvent<Payload>> events) {
    var commit = new Commit<>(Codec.RAW, events, List.of(Guard.intact(stream, token)), Map.of());
    commit.retries = events.isEmpty(); // a new snapshot must hold up no command
    try {
      commit.send(session, deadline);
      return true;
    } catch (ConflictException e) {
      return false;
    }
  }
}
