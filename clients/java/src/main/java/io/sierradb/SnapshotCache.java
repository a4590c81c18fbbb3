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

  /** A restore reuses versions, so ids are compared. */
  Optional<Start<S, E>> resume(LongFunction<Read<E>> readFrom) {
    Optional<Event<Payload>> newest = Cursor.lastEvent(session, home, deadline);
    Map<String, Object> origin = newest.map(event -> event.metadata().asMap()).orElse(Map.of());
    if (!options.schema().equals(origin.get("schema_version"))) {
      return Optional.empty();
    }
    Read<E> read = readFrom.apply((Long) origin.get("version"));
    boolean holds =
        !read.events().isEmpty()
            && read.events().get(0).id().toString().equals(origin.get("event_id"))
            && Objects.equals(read.firstVersion(), origin.get("first"))
            && commitIfIntact((String) origin.get("token"), List.of());
    return newest
        .filter(event -> holds)
        .map(
            event ->
                new Start<>(
                    options.load().apply(event.payload().bytes()), read.withoutFirstEvent()));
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
            "token",
            read.token());
    var snapshot = NewEvent.of(home, new Payload("Snapshot", json));
    try {
      commitIfIntact(read.token(), List.of(snapshot.withMetadata(Metadata.of(origin))));
    } catch (UnavailableException | UnknownOutcomeException e) {
      Session.LOG.debug("a snapshot of {} may not be stored", stream, e);
    } catch (RefusedException e) {
      e.throwUnless("MAXSIZE");
      Session.LOG.warn("the state of {} is too large for a snapshot", stream);
    }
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
