package io.sierradb;

import io.sierradb.Loader.Read;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.function.LongFunction;

/** A stream's snapshots. One is used only if nothing that it was made of has changed. */
record SnapshotCache<S, E>(
    Session session, long deadline, String stream, String home, Snapshots<S> options) {
  /** A state, and the events behind it. */
  record Start<S, E>(S state, Read<E> rest) {}

  /** A snapshot that can't be checked or loaded is ignored. */
  Optional<Start<S, E>> resume(LongFunction<Read<E>> readFrom) {
    try {
      return Cursor.lastEvent(session, home, deadline)
          .flatMap(
              newest ->
                  readBehind(newest.metadata().asMap(), readFrom)
                      .flatMap(rest -> start(newest.payload(), rest)));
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
    var origin =
        Map.of(
            "schema_version",
            options.schema(),
            "first",
            read.firstVersion(),
            "version",
            last.version(),
            "event_id",
            last.id(),
            "position",
            Long.toString(last.position()),
            "token",
            read.token());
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

  private Optional<Start<S, E>> start(Payload snapshot, Read<E> rest) {
    try {
      return Optional.of(new Start<>(options.load().apply(snapshot.bytes()), rest));
    } catch (RuntimeException e) {
      warn("is ignored, because it can't be loaded", e);
      return Optional.empty();
    }
  }

  private void warn(String what, RuntimeException why) {
    Session.LOG.warn("the snapshot of {} {}: {}", stream, what, why.getMessage());
  }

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
