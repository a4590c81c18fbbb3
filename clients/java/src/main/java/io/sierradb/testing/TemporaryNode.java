package io.sierradb.testing;

import io.sierradb.Client;
import io.sierradb.Codec;
import io.sierradb.RefusedException;
import io.sierradb.UnavailableException;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.function.BooleanSupplier;

/**
 * Runs an empty node for an application's tests, on a free port and in a temporary folder. It has
 * one bucket (shard), no web console, and allows the erasure of any stream. Its program is the
 * system property {@code sierradb.program}, or else {@code sierradb} in the PATH.
 */
public final class TemporaryNode implements AutoCloseable {
  private static final Duration START_MAX = Duration.ofMinutes(2);
  private static final Map<String, ?> DEFAULTS =
      Map.of(
          "bucket.count",
          1,
          "deletion.streams",
          "*",
          "segment.size_bytes",
          8 << 20,
          "http.address",
          "");
  // This script runs the node until its own standard input closes, as it does at close() or when
  // the JVM is killed. It then removes the folder. The file "ended" tells that the node has exited.
  private static final String KEEPER =
      """
      trap '' HUP INT; exec 3<&0
      "$1" --dir "$2/data" --client-address "$3" >"$2/log" 2>&1 & node=$!
      (read -r _ <&3; kill $node) 2>/dev/null &
      wait $node; touch "$2/ended"; wait; rm -r "$2"
      """;

  private final Process keeper;
  private final String url;

  private TemporaryNode(Process keeper, String url) {
    this.keeper = keeper;
    this.url = url;
  }

  /**
   * Takes configuration keys, such as {@code deletion.within_ms}. Pass your real node's {@code
   * deletion.streams} to test with its limits on erasure: "", a real node's default, allows none.
   */
  public static TemporaryNode start(Map<String, ?> settings)
      throws IOException, InterruptedException {
    String address;
    try (var free = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
      address = "127.0.0.1:" + free.getLocalPort();
    }
    Path folder = Files.createTempDirectory("sierradb-");
    String program = System.getProperty("sierradb.program", "sierradb");
    var builder =
        new ProcessBuilder("/bin/sh", "-c", KEEPER, "keeper", program, folder.toString(), address);
    Map<String, String> variables = builder.environment();
    variables.keySet().removeIf(name -> name.startsWith("SIERRADB_"));
    variables.putAll(variablesOf(settings));
    var node = new TemporaryNode(builder.start(), "redis://" + address);
    try {
      node.awaitStart(folder);
      return node;
    } catch (IOException | InterruptedException | RuntimeException e) {
      node.close();
      throw e;
    }
  }

  public String url() {
    return url;
  }

  /** Stops the node and removes its data. The end of the JVM does both, too. */
  @Override
  public void close() throws IOException {
    keeper.getOutputStream().close();
    keeper.onExit().join();
  }

  /** Returns the environment of a node for tests. */
  static Map<String, String> variablesOf(Map<String, ?> settings) {
    var variables = new HashMap<String, String>();
    for (Map<String, ?> layer : List.of(DEFAULTS, settings)) {
      layer.forEach((key, value) ->
          variables.put(
              "SIERRADB_" + key.replace('.', '_').toUpperCase(Locale.ROOT), value.toString()));
    }
    return variables;
  }

  /** Waits until the node replies. Returns false if it doesn't start. */
  static boolean awaitAnswer(String url, BooleanSupplier hasEnded) throws InterruptedException {
    long begun = System.nanoTime();
    try (var db = Client.builder(url).build(Codec.RAW)) {
      while (System.nanoTime() - begun < START_MAX.toNanos() && !hasEnded.getAsBoolean()) {
        try {
          db.ping();
          return true;
        } catch (RefusedException e) {
          return true; // the settings ask for a login
        } catch (UnavailableException e) {
          Thread.sleep(10);
        }
      }
    }
    return false;
  }

  private void awaitStart(Path folder) throws IOException, InterruptedException {
    if (!awaitAnswer(url, () -> Files.exists(folder.resolve("ended")))) {
      throw new IOException(
          "The node didn't start. Check sierradb.program and the settings: "
              + Files.readString(folder.resolve("log")));
    }
  }
}
