package io.sierradb;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.WeakHashMap;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Chooses the node that gets a request: the leader of its stream's bucket (shard) if that is known,
 * or else a listed node, which is any address of the client's URLs. Any node answers correctly, so
 * the leader only saves a hop, and threads may race here.
 *
 * <p>ELEADER's table, which is fetched again after TABLE_MS, names each bucket's leader and each
 * node's boot id, a number that changes when the node restarts. A leader's announced address may
 * lead elsewhere from here, even to another store. So a node is used as a leader only after it has
 * named the boot id that the listed nodes have for that leader. The search for it avoids a node
 * that has failed, for a time that doubles.
 *
 * <p>The table's {@code leaders} are by bucket, and its {@code boots} by node index. A stream's
 * bucket is its partition, which follows from its name, modulo the number of buckets. A name that
 * begins with $ has no single bucket.
 */
final class Router {
  private static final long TABLE_MS = 5000;
  // A call that can do without a node's table waits at most this long for it.
  private static final long ASK_MS = 1000;
  private static final int KEY_NUMBERS = 1 << 16;
  private static final long AVOID_MS_MIN = 5000;
  private static final long AVOID_MS_MAX = 600_000;

  /** The reply to ELEADER. It is empty if the node doesn't tell. */
  private record Table(long partitions, List<Reply> leaders, List<Long> boots, long ownBoot) {
    static Table of(Reply reply) {
      Reply boots = reply.get("boots");
      return new Table(
          reply.get("partitions").number(),
          reply.get("leaders").list(),
          boots.list(Reply::number),
          boots.at((int) reply.get("node").number()).number());
    }

    boolean has(long boot) {
      return boot != 0 && boots.contains(boot);
    }
  }

  private record Avoidance(long until, long ms) {}

  volatile Node current;
  final boolean routes;
  private final List<Host> hosts;
  private final Map<String, Host> announced = new ConcurrentHashMap<>();
  private final Map<Long, Node> byBoot = new ConcurrentHashMap<>();
  private final Map<Node, Avoidance> avoided = new WeakHashMap<>();
  private volatile Table table = Table.of(Reply.NULL);
  // The newest table that a node has given. Only its numbers of partitions and buckets count.
  private volatile Table layout = table;
  private volatile long tableUntil;
  private volatile boolean isClosed;

  Router(ClientBuilder options) {
    hosts =
        options.urls.stream()
            .map(url -> new Host(Endpoint.parse(url, options), this::isClosed))
            .toList();
    current = listed().get(0);
    routes = options.routes;
  }

  /** Returns the nodes of the client's URLs. A name has one until it has been looked up. */
  List<Node> listed() {
    return hosts.stream().flatMap(host -> host.nodes().stream()).toList();
  }

  Node choose(String stream, long until) {
    if (stream == null || !routes || stream.startsWith("$")) {
      return current;
    }
    if (Time.now() >= tableUntil) {
      tableUntil = Time.now() + TABLE_MS;
      table = fetchTable(until);
    }
    Table known = table;
    if (known.boots.size() < 2) {
      return current;
    }
    Reply leader =
        known.leaders.get(Keys.partitionOf(stream, known.partitions) % known.leaders.size());
    long boot =
        leader
            .get("node")
            .optional()
            .map(index -> known.boots.get((int) index.number()))
            .orElse(0L);
    if (boot != 0 && !byBoot.containsKey(boot)) {
      search(known, leader, boot, until);
    }
    return byBoot.getOrDefault(boot, current);
  }

  boolean hasSeveralBuckets() {
    return layout.leaders.size() > 1;
  }

  /**
   * Returns a number for each partition key of these streams, in ascending order. Few keys have the
   * same number. A name that begins with $ has the number -1.
   */
  static Set<Integer> numbersOf(List<String> streams) {
    var numbers = new TreeSet<Integer>();
    String last = null;
    for (String stream : streams) {
      if (!stream.equals(last)) {
        numbers.add(stream.startsWith("$") ? -1 : Keys.partitionOf(stream, KEY_NUMBERS));
        last = stream;
      }
    }
    return numbers;
  }

  /** Returns -1 unless the keys with these numbers are all in one bucket. */
  int bucketOf(Set<Integer> numbers) {
    Table known = layout;
    int bucket = -1;
    for (int number : numbers) {
      int own = (int) (number % known.partitions) % known.leaders.size();
      if (number < 0 || (bucket >= 0 && own != bucket)) {
        return -1;
      }
      bucket = own;
    }
    return bucket;
  }

  /** Asks for the numbers of partitions and buckets now and then, where requests aren't routed. */
  void learnLayout(Node node, long until) {
    if (Time.now() >= tableUntil) {
      tableUntil = Time.now() + TABLE_MS;
      ask(node, until, Time.NEVER);
    }
  }

  /**
   * Notes that a node has failed, so that the next request goes to another listed node if there is
   * one. The caller's interrupt doesn't count.
   */
  synchronized void onFailure(Node node) {
    if (Time.isInterrupted()) {
      return;
    }
    if (node == current) {
      List<Node> listed = listed();
      int at = listed.indexOf(node);
      // An address that its name has lost is followed by the first that the name has now.
      current =
          at < 0
              ? listed.stream().filter(node::hasUrlOf).findFirst().orElseThrow()
              : listed.get((at + 1) % listed.size());
    }
    byBoot.values().removeIf(node::equals);
    avoid(node);
  }

  boolean isClosed() {
    return isClosed;
  }

  void close() {
    isClosed = true;
    listed().forEach(Node::closeIdle);
    announced.values().forEach(host -> host.nodes().forEach(Node::closeIdle));
  }

  /** Starts a time in which the search skips this node. Returns false if it is avoided already. */
  private synchronized boolean avoid(Node node) {
    Avoidance last = avoided.getOrDefault(node, new Avoidance(0, 0));
    if (Time.now() < last.until) {
      return false;
    }
    long ms = Math.min(Math.max(2 * last.ms, AVOID_MS_MIN), AVOID_MS_MAX);
    avoided.put(node, new Avoidance(Time.now() + ms, ms));
    return true;
  }

  private synchronized void stopAvoiding(Node node) {
    avoided.remove(node);
  }

  /** Asks the current node, and after a failure the other addresses of its name. */
  private Table fetchTable(long until) {
    long limitMs = table.boots.isEmpty() ? Time.NEVER : ASK_MS;
    var asked = new HashSet<Node>();
    Node first = current;
    for (Node node = first; node.hasUrlOf(first) && asked.add(node); node = current) {
      Table told = ask(node, until, limitMs);
      if (!told.boots.isEmpty()) {
        return told;
      }
    }
    return Table.of(Reply.NULL);
  }

  private void search(Table known, Reply leader, long boot, long until) {
    byBoot.keySet().retainAll(known.boots);
    var asked = new HashSet<Node>();
    while (!byBoot.containsKey(boot) && !Time.isInterrupted()) {
      // The candidates are listed anew, because a lookup may have added addresses.
      Optional<Node> next =
          candidatesFor(leader).stream().filter(node -> !asked.contains(node)).findFirst();
      if (next.isEmpty()) {
        return;
      }
      Node node = next.get();
      asked.add(node);
      // It is avoided while it is asked, so that other threads don't wait for it as well.
      if (!byBoot.containsValue(node)
          && avoid(node)
          && known.has(ask(node, until, ASK_MS).ownBoot)) {
        stopAvoiding(node);
      }
    }
  }

  /**
   * Returns the listed nodes, those with the leader's announced address first. If none has it, it
   * comes last.
   */
  private List<Node> candidatesFor(Reply leader) {
    Endpoint place =
        current.endpoint.at(leader.get("host").text(), (int) leader.get("port").number());
    var candidates = new ArrayList<>(listed());
    List<Node> likely = candidates.stream().filter(node -> node.isAt(place)).toList();
    candidates.addAll(0, likely);
    if (likely.isEmpty() && !place.host().isEmpty() && place.port() != 0) {
      candidates.addAll(
          announced
              .computeIfAbsent(place.toString(), address -> new Host(place, this::isClosed))
              .nodes());
    }
    return candidates;
  }

  /**
   * Fetches a node's table, in at most half of the time left: a silent node must leave some for the
   * request itself.
   */
  private Table ask(Node node, long until, long limitMs) {
    try {
      long end = Math.min((Time.now() + until) / 2, Time.now() + limitMs);
      Table told = Table.of(new Reply(node.send(List.of(new Words("ELEADER")), end).get(0)));
      if ((listed().contains(node) ? told : table).has(told.ownBoot)) {
        byBoot.put(told.ownBoot, node);
        layout = told;
      }
      return told;
    } catch (Failure e) {
      if (e.code.equals("CONNECTION")) {
        onFailure(node);
      }
      return Table.of(Reply.NULL);
    }
  }
}
