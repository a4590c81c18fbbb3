package io.sierradb;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.function.Function;
import java.util.stream.Collectors;

/**
 * A consumer group, which its workers create. Its filter, its order and its start count only at
 * that time. Each setter changes this object, and returns it.
 *
 * <p>The server shares the group's events among its workers. A group on many streams keeps the
 * order of each partition key, which is common to the streams that are stored together.
 *
 * <p>A worker never changes a group's filter, because the group's other workers would acknowledge
 * events that they don't know. So it refuses to start if that filter skips events that it asks for.
 */
public final class Group {
  final String key;
  final String name;
  private long leaseMs = 30_000;
  private long backoffMs = 1000;
  private long backoffMaxMs = 300_000;
  private long maxDeliveries = 20;
  private boolean appliesSettings = true;
  private boolean ordersByStream;
  private boolean skipsHistory;
  private Words filter = new Words();

  /**
   * Takes a key such as {@code $et-OrderPlaced}, which has all events of that type and keeps each
   * stream in order. A single stream is a queue without order.
   */
  public Group(String key, String name) {
    this.key = Objects.requireNonNull(key);
    this.name = Objects.requireNonNull(name);
  }

  /**
   * Sets how long a delivered event stays with a worker that doesn't renew it. The default is 30 s.
   */
  public Group lease(Duration time) {
    leaseMs = Checks.millis(1, "lease", time);
    return this;
  }

  /** The pause after an event's failures doubles, by default from 1 s up to 5 minutes. */
  public Group backoff(Duration first, Duration max) {
    backoffMs = Checks.millis(0, "backoff", first);
    backoffMaxMs = Checks.millis(backoffMs, "the longest backoff", max);
    return this;
  }

  /** An event is parked as a dead letter after this many deliveries. The default is 20. */
  public Group maxDeliveries(int count) {
    maxDeliveries = count;
    return this;
  }

  /** If false, an existing group keeps its settings, as an operator may have changed them. */
  public Group appliesSettings(boolean applies) {
    appliesSettings = applies;
    return this;
  }

  /** If true, the group keeps the order of each stream, and not that of each partition key. */
  public Group orderByStream(boolean byStream) {
    ordersByStream = byStream;
    return this;
  }

  /** If true, a new group gets only the events that are appended after its creation. */
  public Group skipsHistory(boolean skips) {
    skipsHistory = skips;
    return this;
  }

  /** Limits the group to matching events. The patterns are for the names of streams. */
  public Group filter(Filter filter, String... patterns) {
    this.filter = Query.of(key, filter).matching(patterns).words();
    return this;
  }

  @Override
  public String toString() {
    return name + " on " + key;
  }

  /** What a worker must know of its group as the server has it. */
  record Terms(long leaseMs, boolean isByStream) {}

  /**
   * Creates the group. For an existing one, it checks the filter, and logs a different order. Only
   * with {@code appliesSettings} does it also apply the settings, and log their changes.
   */
  Terms setUp(Function<Words, Reply> ask) {
    var settings =
        new Words(
            "LEASE", leaseMs, "MAXDELIVERIES", maxDeliveries, "BACKOFF", backoffMs, backoffMaxMs);
    try {
      var create = new Words("XGROUP", "CREATE", key, name, skipsHistory ? "$" : 0, "MKSTREAM");
      ask.apply(create.addIf(ordersByStream, "ORDER", "STREAM").add(settings, filter));
      if (skipsHistory) {
        Session.LOG.warn("{} is created, and skips all earlier events", this);
      }
    } catch (RefusedException e) {
      e.throwUnless("BUSYGROUP");
    }
    // A new group is checked too: CREATE also succeeds if it only completes one that some buckets
    // (shards) have.
    Reply found = ask.apply(new Words("XGROUP", "CONFIG", key, name));
    checkFilter(found.get("filter").list(Reply::text));
    boolean isByStream = found.get("order").text().equals("stream");
    if (isByStream != ordersByStream) {
      Session.LOG.warn("{} keeps its order: another one needs a new group", this);
    }
    if (!appliesSettings) {
      // The server reports 0 for a group without a lease of its own. The worker then assumes this
      // object's.
      long ownMs = found.get("lease").number();
      return new Terms(ownMs > 0 ? ownMs : leaseMs, isByStream);
    }
    // The settings are sent even if nothing differs, because that reply describes only one bucket
    // of the group.
    ask.apply(new Words("XGROUP", "CONFIG", key, name, settings));
    logChange(found, "lease", leaseMs);
    logChange(found, "max-deliveries", maxDeliveries);
    logChange(found, "backoff-first", backoffMs);
    logChange(found, "backoff-max", backoffMaxMs);
    return new Terms(leaseMs, isByStream);
  }

  /** Throws if the stored filter skips events that the worker asks for, and logs a wider one. */
  private void checkFilter(List<String> stored) {
    requireCover(stored);
    if (!Set.copyOf(stored).equals(filter.texts().collect(Collectors.toSet()))) {
      Session.LOG.warn("{} keeps its filter, so this worker may get further events", this);
    }
  }

  /** Throws if the stored filter skips wanted events, with the command that widens it. */
  void requireCover(List<String> stored) {
    Covering present = Covering.of(stored);
    Covering wanted = Covering.of(filter.texts().toList());
    if (present.covers(wanted)) {
      return;
    }
    Words both = present.widened(wanted);
    var command =
        new Words("XGROUP", "CONFIG", key, name, both.bytes.isEmpty() ? "NOFILTER" : both);
    throw new IllegalArgumentException(
        "the filter of "
            + this
            + " skips events that this worker asks for. Another name makes a separate group. To"
            + " keep this one, its workers must handle the events of both filters. Stop the"
            + " group's older workers, and then widen it: sierradb run "
            + command.texts().map(Group::forShell).collect(Collectors.joining(" ")));
  }

  private static String forShell(String word) {
    return word.matches("[\\w@%+=:,./-]+") ? word : "'" + word.replace("'", "'\"'\"'") + "'";
  }

  private void logChange(Reply found, String setting, long value) {
    long before = found.get(setting).number();
    if (before != value) {
      Session.LOG.warn("{} changes {} from {} to {}", this, setting, before, value);
    }
  }
}
