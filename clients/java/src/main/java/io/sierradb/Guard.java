package io.sierradb;

import java.util.List;
import java.util.UUID;

/** A clause that a commit checks. Only EXPECT has a version. */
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

  /** With a token, nothing of the query's partition key may have been erased either. */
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

  /** A query sees one partition key, so a forgotten hash tag would switch its rule off. */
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
