package io.sierradb;

import java.util.List;
import java.util.UUID;

/**
 * A condition that the server checks before it stores a commit, as a clause of ECOMMIT. The source
 * is what a conflict is reported about. Only EXPECT has a version.
 *
 * <ul>
 *   <li>EXPECT: a stream has this last version.
 *   <li>INTACT: nothing of a stream has been erased since the read that returned this token.
 *   <li>UNLESS: no event after this position in the global order matches a query.
 *   <li>ACK: a worker's delivery, named by its ticket, still has the event that the commit
 *       acknowledges.
 * </ul>
 */
record Guard(Source source, Words clause, long version) {
  static final long EMPTY = -1;

  static Guard expect(String stream, long version) {
    return new Guard(
        Source.of(stream),
        new Words("EXPECT", stream, version == EMPTY ? "empty" : version),
        version);
  }

  static Guard intact(String stream, String token) {
    return new Guard(Source.of(stream), new Words("INTACT", stream, token), EMPTY);
  }

  /**
   * With a token, nothing of the query's partition key, the set of streams that it searches, may
   * have been erased either.
   */
  static Guard unless(Query query, long after, String token) {
    var words = new Words(Keys.keyOf(query.key()), "AFTER", after, query.words());
    return new Guard(
        Source.of(query),
        new Words("UNLESS", words.bytes.size(), words).addIf(token != null, "TOKEN", token),
        EMPTY);
  }

  static Guard ack(Group group, String ticket) {
    return new Guard(Source.of(group.key), new Words("ACK", group.key, group.name, ticket), EMPTY);
  }

  /**
   * Refuses a query whose partition key none of the events has, as when a hash tag was forgotten.
   * That is the part of a stream's name in braces, from which the key is derived; without one, it
   * is derived from the whole name. A query sees only one partition key, so its condition would
   * then never notice such events.
   */
  void checkSees(List<? extends NewEvent<?>> events) {
    if (!source.isQuery() || source.query().isElsewhere() || events.isEmpty()) {
      return;
    }
    UUID key = Keys.keyOf(source.key());
    if (events.stream().noneMatch(event -> Keys.keyOf(event.stream()).equals(key))) {
      throw new IllegalArgumentException(
          "the query on '%s' would never see an event of '%s':"
                  .formatted(source.key(), events.get(0).stream())
              + " give both the same hash tag, as in 'name{tag}', or call elsewhere()");
    }
  }
}
