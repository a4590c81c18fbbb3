package io.sierradb.suite;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.sierradb.Client;
import io.sierradb.Event;
import io.sierradb.NewEvent;
import io.sierradb.jackson.JsonCodec;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.lang.management.ManagementFactory;
import java.net.URI;
import java.util.List;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import redis.clients.jedis.CommandArguments;
import redis.clients.jedis.Connection;
import redis.clients.jedis.exceptions.JedisDataException;
import tools.jackson.databind.json.JsonMapper;

/**
 * Measures this library against plain Jedis, for tests/bench/library. The arguments are a URL, the
 * number of streams {@code order-N} that the store has, and the number of cycles. A cycle reads a
 * random stream and appends to it. Each input line is "library|plain WORK NUMBER", and is answered
 * by one number. WORK is:
 *
 * <ul>
 *   <li>cycles: cycles a second, with NUMBER concurrent callers.
 *   <li>replay: events a second, in a read of {@code $all}.
 *   <li>memory: the library's live bytes after NUMBER events of such a read.
 *   <li>encode: microseconds for each of NUMBER events; "plain" skips the codec's checks.
 * </ul>
 */
public final class Bench {
  record Added(String text) {}

  // The JSON has 200 bytes.
  private static final Added ADDED = new Added("x".repeat(189));
  private static final JsonCodec<Added> CODEC = JsonCodec.of(Added.class);
  private static final List<String> FIELDS =
      List.of(
          "stream_version position event_name payload metadata tags event_id timestamp due"
              .split(" "));

  private final Client<Added> db;
  // Each plain caller has a connection of its own, and so doesn't even pay for a pool.
  private final List<Connection> connections;
  private final JsonMapper json = new JsonMapper();
  private final ExecutorService threads = Executors.newCachedThreadPool();
  private final int streams;
  private final int cycles;

  private Bench(String[] arguments) {
    var url = URI.create(arguments[0]);
    db = Client.builder(arguments[0]).build(CODEC);
    connections =
        Stream.generate(() -> new Connection(url.getHost(), url.getPort())).limit(64).toList();
    streams = Integer.parseInt(arguments[1]);
    cycles = Integer.parseInt(arguments[2]);
  }

  public static void main(String[] arguments) throws IOException {
    var bench = new Bench(arguments);
    try (var input = new BufferedReader(new InputStreamReader(System.in, UTF_8))) {
      input.lines().map(line -> bench.measure(line.split(" "))).forEach(System.out::println);
    } finally {
      bench.threads.shutdown();
    }
  }

  private double measure(String[] words) {
    boolean isPlain = words[0].equals("plain");
    int number = Integer.parseInt(words[2]);
    if (words[1].equals("memory")) {
      return db.read("$all").stream()
          .skip(number - 1L)
          .mapToLong(event -> liveBytes())
          .findFirst()
          .orElseThrow();
    }
    long begun = System.nanoTime();
    if (words[1].equals("encode")) {
      var codec = isPlain ? CODEC.unchecked() : CODEC;
      long count = Stream.generate(() -> codec.encode(ADDED)).limit(number).toList().size();
      return (System.nanoTime() - begun) / 1e3 / count;
    }
    if (words[1].equals("replay")) {
      long size = isPlain ? plainReplay(connections.get(0)) : sizeOf(db.read("$all"));
      return 1e9 * size / ADDED.text.length() / (System.nanoTime() - begun);
    }
    var left = new AtomicInteger(cycles);
    connections.stream()
        .limit(number)
        .map(own -> CompletableFuture.runAsync(() -> call(isPlain ? own : null, left), threads))
        .toList()
        .forEach(CompletableFuture::join);
    return 1e9 * cycles / (System.nanoTime() - begun);
  }

  private static long liveBytes() {
    ManagementFactory.getMemoryMXBean().gc();
    return ManagementFactory.getMemoryMXBean().getHeapMemoryUsage().getUsed();
  }

  private void call(Connection plain, AtomicInteger left) {
    while (left.getAndDecrement() > 0) {
      String stream = "order-" + ThreadLocalRandom.current().nextInt(streams);
      if (plain == null) {
        db.decide(view -> List.of(NewEvent.of(stream, decide(sizeOf(view.read(stream))))));
      } else {
        plainCycle(plain, stream);
      }
    }
  }

  private static Added decide(long size) {
    return Objects.requireNonNull(size > 0 ? ADDED : null, "the stream is empty");
  }

  private static long sizeOf(Iterable<Event<Added>> events) {
    long size = 0;
    for (Event<Added> event : events) {
      size += event.data().orElseThrow().text.length();
    }
    return size;
  }

  /**
   * Sends the library's two commands. ESCAN's reply is a flat map, with the token against erasures
   * at index 9 and the events at 11. ECOMMIT fails with WRONGVER if the stream has changed.
   */
  private void plainCycle(Connection plain, String stream) {
    List<?> page =
        ask(
            plain,
            "ESCAN",
            stream,
            "-",
            "+",
            "STATE",
            "CONSISTENCY",
            "NODE",
            "COUNT",
            1000,
            "FIELDS",
            9,
            FIELDS);
    var rows = (List<?>) page.get(11);
    byte[] payload = json.writeValueAsBytes(decide(plainSizeOf(rows)));
    try {
      ask(
          plain,
          "ECOMMIT",
          "REQUEST",
          UUID.randomUUID(),
          "EXPECT",
          stream,
          rows.size() - 1,
          "INTACT",
          stream,
          page.get(9),
          "EVENT",
          stream,
          "Added",
          payload);
    } catch (JedisDataException e) {
      if (!e.getMessage().startsWith("WRONGVER")) {
        throw e;
      }
      plainCycle(plain, stream);
    }
  }

  /** Reads all pages. Each reply is a flat map of has_more, next and events. */
  private long plainReplay(Connection plain) {
    long size = 0;
    for (Object start = "-"; start != null; ) {
      List<?> page =
          ask(
              plain,
              "ESCAN",
              "$all",
              start,
              "+",
              "COUNT",
              1000,
              "FIELDS",
              10,
              FIELDS,
              "stream_name");
      start = page.get(1).equals(1L) ? page.get(3) : null;
      size += plainSizeOf((List<?>) page.get(5));
    }
    return size;
  }

  private long plainSizeOf(List<?> rows) {
    long size = 0;
    for (Object item : rows) {
      var row = (List<?>) item;
      // A row has the columns of FIELDS.
      if (new String((byte[]) row.get(2), UTF_8).equals("Added")) {
        size += json.readValue((byte[]) row.get(3), Added.class).text.length();
      }
    }
    return size;
  }

  private static List<?> ask(Connection plain, String name, Object... words) {
    var command = new CommandArguments(() -> name.getBytes(UTF_8));
    for (Object word : words) {
      if (word instanceof List<?> list) {
        command.addObjects(list);
      } else {
        command.add(word);
      }
    }
    return (List<?>) plain.executeCommand(command);
  }
}
