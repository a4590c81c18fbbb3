package io.sierradb;

import java.util.List;
import java.util.Map;
import java.util.WeakHashMap;
import java.util.function.LongConsumer;

/**
 * Checks a running worker's group again, since a restore or an operator can narrow its filter or
 * shorten its lease. A worker has one fetch at a time, so its watch needs no lock.
 *
 * <p>The watch is the gate of each fetch. It reads both on the fetch's own connection: before the
 * first fetch there, and whenever the last check is CHECK_MS old. So no fetch reaches a restored
 * store unchecked, not even a retry.
 *
 * <p>A check needs all buckets (shards), but a group must go on while one is down. After a check
 * without an answer, fetches therefore pass unchecked for PAUSE_MS, but only to the servers that
 * were running at the last good check. ELEADER tells them by their boot ids, which change at each
 * start. A restore always starts a new server.
 */
final class FilterWatch implements Node.Gate {
  static final long CHECK_MS = 2000;
  static final long PAUSE_MS = 20_000;
  // The server says this while a change of the filter is under way, and after one that has failed.
  private static final String MIXED_FILTERS = "hasn't reached all buckets";

  /** The other end of one connection, with the boot ids of its whole cluster. 0 is unknown. */
  private record Server(long boot, List<Long> boots, boolean isChecked) {}

  private final Group group;
  private final LongConsumer onLease;
  private final Map<Connection, Server> servers = new WeakHashMap<>();
  private List<Long> checkedBoots = List.of();
  private long dueAt = Long.MIN_VALUE;
  private long pausedUntil = Long.MIN_VALUE;

  /** The function gets each lease that is read, in milliseconds. */
  FilterWatch(Group group, LongConsumer onLease) {
    this.group = group;
    this.onLease = onLease;
  }

  @Override
  public void pass(Connection connection, long until) throws Failure {
    if (!servers.containsKey(connection)) {
      servers.put(connection, serverOf(connection, until));
    }
    Server server = servers.get(connection);
    boolean isKnown = server.isChecked || (server.boot != 0 && checkedBoots.contains(server.boot));
    if ((server.isChecked && Time.now() < dueAt) || (isKnown && Time.now() < pausedUntil)) {
      return;
    }
    Reply found = readSettings(connection, until);
    group.requireCover(found.get("filter").list(Reply::text));
    onLease.accept(found.get("lease").number());
    servers.put(connection, new Server(server.boot, server.boots, true));
    checkedBoots = server.boots;
    dueAt = Time.now() + CHECK_MS;
  }

  /** Begins a pause, which an answer ends. */
  private Reply readSettings(Connection connection, long until) throws Failure {
    pausedUntil = Time.now() + PAUSE_MS;
    try {
      Reply found = ask(connection, until, "XGROUP", "CONFIG", group.key, group.name);
      pausedUntil = Long.MIN_VALUE;
      return found;
    } catch (Failure e) {
      if (!e.getMessage().contains(MIXED_FILTERS)) {
        throw e;
      }
      dueAt = Long.MIN_VALUE;
      pausedUntil = Long.MIN_VALUE;
      throw new Failure("TRYAGAIN", e.getMessage(), false);
    }
  }

  private static Server serverOf(Connection connection, long until) throws Failure {
    try {
      Reply found = ask(connection, until, "ELEADER");
      Reply boots = found.get("boots");
      long own = boots.at((int) found.get("node").number()).number();
      return new Server(own, boots.list(Reply::number), false);
    } catch (Failure e) {
      if (e.code.equals("CONNECTION")) {
        throw e;
      }
      return new Server(0, List.of(), false);
    }
  }

  private static Reply ask(Connection connection, long until, Object... words) throws Failure {
    return new Reply(connection.send(List.of(new Words(words)), until).get(0));
  }
}
