package io.sierradb;

import io.sierradb.internal.Refusal;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.UUID;
import java.util.concurrent.CancellationException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * Builds and sends one ECOMMIT, which stores events atomically if all its guards hold. A guard is a
 * condition such as a stream's expected version. Without events, a commit only checks its guards.
 * Appends, decisions and workers commit through here.
 *
 * <p>Every copy of a commit carries the same request key, by which the server knows a repeat. A
 * commit whose reply is lost is therefore simply sent again. With a command id, the server also
 * records that id, and reports a later commit with it as a repeat. If the application chose the
 * key, the option COMPAT makes the server also look for events that were stored with it by the
 * older append commands.
 *
 * <p>Personal values are sealed before the first copy is sent, when the request key is known. All
 * later copies have the same bytes, even if a subject is forgotten meanwhile.
 */
final class Commit<E> {
  // At a command with more arguments, the server closes the connection, which would look like a
  // lost reply.
  private static final int WORDS_MAX = 1 << 20;
  private static final Pattern CONFLICT =
      Pattern.compile("guard (\\d+) (version|position|erased|ticket) ?(\\d+)?");

  String key = UUID.randomUUID().toString();
  CommandId command;
  boolean retries = true;

  /** The events that haven't been searched for copies of personal fields yet. */
  final List<Copies> copies = new ArrayList<>();

  private final List<NewEvent<? extends E>> events;
  private final List<Guard> guards;
  private final Words clauses = new Words();
  // The payloads whose values aren't sealed yet, by their places in the clauses.
  private final Map<Integer, Encoded> unsealed = new TreeMap<>();
  // The subjects whose values are stored plain, until they are known not to be forgotten.
  private final Set<String> unwrapped = new LinkedHashSet<>();
  private boolean isCallersKey;
  private boolean repeatsDoubtfulCall;

  /**
   * Encodes the guards and the events. {@code added} is metadata for each event. It throws if a
   * query's guard could never see the new events, or if an event's metadata has a schema version of
   * the caller's own.
   */
  Commit(
      Codec<E> codec,
      List<? extends NewEvent<? extends E>> events,
      List<Guard> guards,
      Map<String, ?> added) {
    this.events = List.copyOf(events);
    this.guards = guards;
    for (Guard guard : guards) {
      guard.checkSees(events);
      clauses.add(guard.clause());
    }
    for (NewEvent<? extends E> event : events) {
      Encoded encoded = Encoded.of(codec, event.data());
      Payload payload = encoded.payload();
      event.metadata().refuseOwnVersion(payload, codec);
      Metadata metadata = event.metadata().withDefaults(added);
      // The user of raw payloads may state the schema version in the metadata.
      if (!(event.data() instanceof Payload) || payload.schemaVersion() > 1) {
        metadata = metadata.withSchemaVersion(payload.schemaVersion());
      }
      metadata = encoded.marking(metadata);
      copies.add(new Copies(event, encoded, metadata));
      unwrapped.addAll(encoded.unwrapped());
      clauses.add("EVENT", event.stream(), payload.type(), payload.bytes());
      if (!encoded.values().isEmpty()) {
        unsealed.put(clauses.bytes.size() - 1, encoded);
      }
      if (!metadata.equals(Metadata.NONE)) {
        clauses.add("METADATA", metadata.bytes());
      }
      if (!event.tags().isEmpty()) {
        clauses.add("TAGS", String.join(",", event.tags()));
      }
      Instant due = event.due();
      if (due != null) {
        clauses.add("DUE", due.toEpochMilli());
      }
      Duration delay = event.delay();
      if (delay != null) {
        clauses.add("DELAY", delay.toMillis());
      }
    }
  }

  /**
   * Implements {@code Client.append}. An unknown outcome is thrown with the options that repeat it.
   */
  static <E> Outcome<E> append(
      Session session,
      Codec<E> codec,
      List<? extends NewEvent<? extends E>> events,
      AppendOptions options) {
    Checks.atLeast(1, "the number of events", events.size());
    var guards = new ArrayList<Guard>();
    options.expected.forEach((stream, version) -> guards.add(Guard.expect(stream, version)));
    options.unless.forEach(query -> guards.add(Guard.unless(query, 0, null)));
    Map<String, ?> added = options.key().isPresent() ? options.added : session.hooks.metadata();
    var commit = new Commit<>(codec, events, guards, added);
    commit.isCallersKey = options.key().isPresent();
    commit.repeatsDoubtfulCall = options.isInDoubt;
    commit.key = options.key().orElse(commit.key);
    try {
      return commit.send(session, session.deadline());
    } catch (UnknownOutcomeException e) {
      throw new UnknownOutcomeException(
          e.getMessage(), e.getCause(), options.forRetry(commit.key, added));
    }
  }

  /**
   * Cancels a stream's scheduled event, or returns false if there is none. A schedule waits only
   * while it is its stream's last event, so any append ends it, and the expected version decides
   * between this append and the scheduled event.
   */
  static boolean cancel(Session session, String stream) {
    var cancelled = NewEvent.of(stream, new Payload("ScheduleCancelled", new byte[0]));
    while (true) {
      var last = Cursor.lastEvent(session, stream, Time.NEVER).orElse(null);
      if (last == null || !last.type().equals("$scheduled")) {
        return false;
      }
      var guard = new AppendOptions().expect(stream, last.version());
      try {
        append(session, Codec.RAW, List.of(cancelled), guard);
        return true;
      } catch (ConflictException e) {
        Session.LOG.debug("{} has gone on before its schedule was cancelled", stream);
      }
    }
  }

  /**
   * Sends the commit, unless it has nothing to store or check. A failed guard, which the server
   * calls WRONGVER, is thrown as a conflict. The streams only choose the node and the connection.
   */
  Outcome<E> send(Session session, long deadline) {
    if (clauses.bytes.isEmpty() && command == null) {
      return new Outcome<>(events, List.of(), 0, false);
    }
    var head = new Words("ECOMMIT", "REQUEST", key).addIf(isCallersKey, "COMPAT");
    if (command != null) {
      head.add("COMMAND", command.scope(), command.id());
    }
    if (head.bytes.size() + clauses.bytes.size() > WORDS_MAX) {
      throw new IllegalArgumentException(
          events.size() + " events are too many for one transaction");
    }
    if (session.hasSecret()) {
      Copies.check(copies, session::warnOnce);
    }
    copies.clear();
    if (!unsealed.isEmpty() || !unwrapped.isEmpty()) {
      seal(session, deadline);
    }
    boolean writes = !events.isEmpty();
    String near =
        writes ? events.get(0).stream() : guards.isEmpty() ? null : guards.get(0).source().key();
    Request request =
        session
            .request(head, clauses)
            .about(near)
            .involves(this::streams)
            .writes(writes)
            .inDoubt(repeatsDoubtfulCall)
            .by(deadline)
            .unless(() -> !retries);
    try {
      Reply reply = request.send();
      boolean isRepeat = reply.get("outcome").text().equals("repeat");
      List<Long> versions = reply.get("versions").list(Reply::number);
      return new Outcome<>(
          isRepeat ? List.of() : events, versions, reply.get("position").number(), isRepeat);
    } catch (RefusedException e) {
      e.throwUnless("WRONGVER");
      throw conflictOf(e.text(), writes && request.hasLostReply());
    }
  }

  private void seal(Session session, long deadline) {
    if (!unsealed.isEmpty() && !session.hasSecret()) {
      throw new Refusal("an event has a personal value, so the client needs a secret in secrets");
    }
    Map<String, SubjectKey> keys = fetchKeys(session, deadline);
    var boxes = new AtomicInteger();
    unsealed.forEach((place, encoded) ->
        clauses.bytes.set(
            place,
            encoded.seal(
                (subject, json) -> keys.get(subject).seal(key, boxes.getAndIncrement(), json))));
    unsealed.clear();
    unwrapped.clear();
  }

  private Map<String, SubjectKey> fetchKeys(Session session, long deadline) {
    var subjects = new LinkedHashSet<String>();
    unsealed.values().forEach(one -> one.values().forEach(form -> subjects.add(form.subject())));
    try {
      var store = new SubjectKeys(session);
      store.fetch(unwrapped, deadline).values().forEach(SubjectKey::checkRemembered);
      return store.fetchOrCreate(subjects, deadline);
    } catch (SierraException | CancellationException e) {
      if (!repeatsDoubtfulCall) {
        throw e;
      }
      throw new UnknownOutcomeException(
          "The earlier try may have taken effect. This one lacks a key: " + e.getMessage(),
          e,
          null);
    }
  }

  private List<String> streams() {
    var streams = new ArrayList<String>();
    events.forEach(event -> streams.add(event.stream()));
    guards.forEach(guard -> streams.add(guard.source().key()));
    return streams;
  }

  /**
   * Parses the server's message, which names the failed guard by its index. The number is the
   * stream's version or a match's position. Only the guard of an expected version has a version
   * other than EMPTY.
   */
  private ConflictException conflictOf(String text, boolean isInDoubt) {
    Matcher found = CONFLICT.matcher(text);
    if (!found.lookingAt()) {
      return new ConflictException(text, ConflictException.Kind.OTHER, null, -1, !isInDoubt);
    }
    Guard guard = guards.get(Integer.parseInt(found.group(1)));
    var kind = ConflictException.Kind.valueOf(found.group(2).toUpperCase(Locale.ROOT));
    long number = found.group(3) == null ? -1 : Long.parseLong(found.group(3));
    // A copy whose reply was lost may still arrive. It must fail too only if the stream has passed
    // the expected version, because versions only rise. Other conflicts can go away: a deletion can
    // empty a stream or a query.
    boolean lasts = guard.version() != Guard.EMPTY && number > guard.version();
    return new ConflictException(text, kind, guard.source(), number, lasts || !isInDoubt);
  }
}
