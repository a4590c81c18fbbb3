package io.sierradb;

import io.sierradb.SubjectKey.State;
import io.sierradb.internal.JsonScanner;
import java.security.SecureRandom;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.BooleanSupplier;
import java.util.function.Function;

/**
 * Reads, creates and erases the keys of subjects. A stored key is in a box under one of the
 * client's secrets. Every read is linearizable, and nothing is cached, so no later read has a key
 * that {@code forget} has erased.
 *
 * <p>Only version 0 of a key's stream counts, and XADD with the id 0-1 can write nothing else. So
 * of all who create a key or forget its subject at once, one wins, and a late copy changes nothing.
 *
 * @param isStopped ends the retries of a loop's requests
 */
record SubjectKeys(Session session, BooleanSupplier isStopped) {
  private static final SecureRandom RANDOM = new SecureRandom();
  private static final Words VERSION_0 =
      new Words(0, 0, "STATE", "FIELDS", 2, "event_name", "payload");
  private static final String NO_KEY = "{}";

  SubjectKeys(Session session) {
    this(session, () -> false);
  }

  Map<String, SubjectKey> fetch(Collection<String> subjects, long deadline) {
    List<String> asked = List.copyOf(subjects);
    List<Object> replies =
        sendEach(
            asked,
            subject -> read(subject).tolerating(refusal -> refusal.code().equals("NOPERM")),
            deadline);
    var keys = new HashMap<String, SubjectKey>();
    var boxes = new Boxes();
    for (int at = 0; at < asked.size(); at++) {
      keys.put(asked.get(at), keyOf(asked.get(at), replies.get(at), boxes));
    }
    return keys;
  }

  /** A key that nothing uses does no harm, so its creation leaves no call in doubt. */
  Map<String, SubjectKey> fetchOrCreate(Collection<String> subjects, long deadline) {
    Map<String, SubjectKey> keys = fetch(subjects, deadline);
    List<String> missing =
        subjects.stream().filter(subject -> keys.get(subject).state == State.MISSING).toList();
    sendEach(missing, subject -> create(subject, newKey(subject)), deadline);
    keys.putAll(fetch(missing, deadline));
    return keys;
  }

  /** Fills version 0 first, so that no key can be created after the erasure. */
  Erased forget(String subject) {
    String stream = SubjectKey.PREFIX + Personal.checkSubject(subject);
    if (isMissing(session.request(read(subject)).about(stream).send())) {
      new Request(session, List.of(create(subject, NO_KEY))).about(stream).writes(true).send();
    }
    return new Eraser(session).eraseEvents(stream);
  }

  private static Words read(String subject) {
    return new Words("ESCAN", SubjectKey.PREFIX + subject, VERSION_0);
  }

  private static Words create(String subject, String payload) {
    return new Words("XADD", SubjectKey.PREFIX + subject, "0-1", "event_name", SubjectKey.TYPE)
        .add("payload", payload)
        .tolerating(refusal -> refusal.text().contains("is equal or smaller than"));
  }

  private String newKey(String subject) {
    byte[] nonce = random(Boxes.NONCE_BYTES);
    String box = Boxes.seal(session.secrets.get(0), subject, nonce, random(SubjectKey.BYTES));
    return "{\"key\":\"" + box + "\"}";
  }

  private static byte[] random(int count) {
    var bytes = new byte[count];
    RANDOM.nextBytes(bytes);
    return bytes;
  }

  /** Sends a command for each subject, in pipelines of a page's length. */
  private List<Object> sendEach(
      List<String> subjects, Function<String, Words> command, long deadline) {
    var replies = new ArrayList<Object>();
    for (int at = 0; at < subjects.size(); at += Cursor.PAGE_EVENTS) {
      List<String> part = subjects.subList(at, Math.min(at + Cursor.PAGE_EVENTS, subjects.size()));
      replies.addAll(
          new Request(session, part.stream().map(command).toList())
              .about(SubjectKey.PREFIX + part.get(0))
              .involves(() -> part.stream().map(SubjectKey.PREFIX::concat).toList())
              .by(Math.min(deadline, session.deadline()))
              .unless(isStopped)
              .sendAll());
    }
    return replies;
  }

  private static boolean isMissing(Reply state) {
    return state.get("events").size() == 0 && state.get("start").text().equals("whole");
  }

  private SubjectKey keyOf(String subject, Object reply, Boxes boxes) {
    if (reply instanceof RefusedException) {
      return SubjectKey.lacking(subject, State.UNUSABLE, "gets NOPERM: the user needs ~sealkey-*");
    }
    var state = new Reply(reply);
    Reply event = state.get("events").at(0);
    if (isMissing(state)) {
      return SubjectKey.lacking(subject, State.MISSING, "is missing: copy it with the events");
    }
    if (event.size() == 0 && !state.get("start").text().equals("deleted")) {
      return SubjectKey.lacking(subject, State.UNUSABLE, "is trimmed: restore it from a backup");
    }
    byte[] payload = event.at(1).bytes();
    Optional<List<JsonScanner.Member>> members = JsonScanner.membersOf(payload);
    String type = event.at(0).text();
    boolean isMade = type.equals(SubjectKey.TYPE);
    if (event.size() == 0
        || type.equals("$erased")
        || (isMade && members.filter(List::isEmpty).isPresent())) {
      return SubjectKey.lacking(subject, State.FORGOTTEN, "is erased");
    }
    return members
        .filter(all -> isMade && all.size() == 1 && all.get(0).name().equals("key"))
        .flatMap(all -> all.get(0).text(payload))
        .map(box -> unwrap(boxes, subject, box))
        .orElseGet(() ->
            SubjectKey.lacking(subject, State.UNUSABLE, "is malformed: restore it from a backup"));
  }

  private SubjectKey unwrap(Boxes boxes, String subject, String box) {
    if (!session.hasSecret()) {
      return SubjectKey.lacking(subject, State.UNDER_OTHER_SECRET, "needs its secret in secrets");
    }
    for (byte[] secret : session.secrets) {
      Optional<byte[]> key = boxes.open(secret, subject, box);
      if (key.isPresent() && key.get().length == SubjectKey.BYTES) {
        return SubjectKey.usable(subject, key.get());
      }
    }
    return SubjectKey.lacking(
        subject,
        State.UNDER_OTHER_SECRET,
        "is under none of the client's secrets: add the one that made it");
  }
}
