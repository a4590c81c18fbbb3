package io.sierradb;

import java.util.Optional;
import java.util.OptionalLong;

/** A stream isn't at the expected version, or a condition has a match. Nothing was stored. */
public final class ConflictException extends SierraException {
  private static final long serialVersionUID = 1;

  /**
   * Why a guard, a condition of the commit, has failed: a stream has another VERSION, a query has a
   * match at a POSITION of the global order, something that was read is ERASED, or a worker's
   * TICKET for its delivery is no longer valid. OTHER means that the server's message names no
   * guard.
   */
  public enum Kind {
    VERSION,
    POSITION,
    ERASED,
    TICKET,
    OTHER
  }

  private final Kind kind;
  private final transient Source source;
  private final long number;
  private final boolean isFinal;

  /**
   * Makes a conflict for an application's tests: the stream is at this version, or empty if that is
   * -1.
   */
  public ConflictException(String stream, long version) {
    this("version " + version, Kind.VERSION, Source.of(stream), version, true);
  }

  ConflictException(String text, Kind kind, Source source, long number, boolean isFinal) {
    super(source == null ? text : source + ", " + text, null);
    this.kind = kind;
    this.source = source;
    this.number = number;
    this.isFinal = isFinal;
  }

  public Kind kind() {
    return kind;
  }

  /** Returns the guard's stream, or the stream by which its query names a partition key. */
  public Optional<String> source() {
    return Optional.ofNullable(source).map(Source::key);
  }

  public Optional<Query> query() {
    return Optional.ofNullable(source).map(Source::query);
  }

  /** Returns the stream's last version, unless it is empty. */
  public OptionalLong version() {
    return kind == Kind.VERSION && number >= 0 ? OptionalLong.of(number) : OptionalLong.empty();
  }

  /** Returns the position of an event that matches the query. */
  public OptionalLong position() {
    return kind == Kind.POSITION && number >= 0 ? OptionalLong.of(number) : OptionalLong.empty();
  }

  /**
   * Returns false if a copy of the request is unanswered, and will be stored if its guards hold
   * when it arrives.
   */
  public boolean isFinal() {
    return isFinal;
  }
}
