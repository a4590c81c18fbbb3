package io.sierradb.suite;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import io.sierradb.Client;
import io.sierradb.Codec;
import io.sierradb.Group;
import io.sierradb.Handler;
import io.sierradb.NewEvent;
import io.sierradb.Payload;
import io.sierradb.testing.SierraExtension;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfSystemProperty;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;

/**
 * Tests the threads of the Java library: those that call the application, and the one that looks up
 * a host's name.
 */
@Timeout(120)
@EnabledIfSystemProperty(named = "sierradb.program", matches = ".+")
final class ThreadsTest {
  @RegisterExtension static final SierraExtension NODE = new SierraExtension();

  /** Makes one call, in a JVM of its own. Its arguments are the URL and the call's name. */
  static final class Caller {
    public static void main(String[] args) {
      boolean pings = args[1].equals("ping");
      Duration timeout = pings ? Duration.ofHours(1) : Duration.ZERO;
      try (var db = Client.builder(args[0]).timeout(timeout).build(Codec.RAW)) {
        if (pings) {
          db.ping();
        } else {
          db.append(placed("looked-up"));
        }
      }
    }
  }

  private static NewEvent<Payload> placed(String stream) {
    return NewEvent.of(stream, new Payload("Placed", new byte[0]));
  }

  @Test
  void threadsThatHandlersStartAreNoDaemons() throws Exception {
    var ofWorker = new CompletableFuture<Thread>();
    var ofProjection = new CompletableFuture<Thread>();
    try (var db = Client.builder(NODE.url()).build(Codec.RAW)) {
      db.append(placed("inherited"));
      db.worker(
              new Group("inherited", "threads"),
              (view, event) -> {
                ofWorker.complete(new Thread(() -> {}));
                return List.of();
              })
          .start();
      db.project("$all", "0").start(batch -> ofProjection.complete(new Thread(() -> {})));
      assertFalse(ofWorker.get().isDaemon());
      assertFalse(ofProjection.get().isDaemon());
    }
  }

  /** No handler returns before all have begun. */
  @Test
  void handlersWaitTogetherOnVirtualThreads() {
    int count = 100;
    var begun = new CountDownLatch(count);
    try (var db = Client.builder(NODE.url()).build(Codec.RAW)) {
      db.append(Collections.nCopies(count, placed("virtual")));
      Handler<Payload> handler =
          (view, event) -> {
            begun.countDown();
            begun.await();
            return List.of(placed("virtual-" + Thread.currentThread().isVirtual()));
          };
      var worker = db.worker(new Group("virtual", "threads"), handler);
      worker.concurrency(count).virtualThreads(true).follow(false).run();
      assertEquals(count, db.read("virtual-true").toList().size());
    }
  }

  @Test
  void pingWaitsForASlowLookup(@TempDir Path folder) throws Exception {
    callWithSlowLookup("ping", folder);
  }

  @Test
  void aCallWithoutATimeoutWaitsForASlowLookup(@TempDir Path folder) throws Exception {
    callWithSlowLookup("append", folder);
  }

  /** The JVM's hosts file is a named pipe, so its lookup lasts until the test has written that. */
  private static void callWithSlowLookup(String call, Path folder) throws Exception {
    Path hosts = folder.resolve("hosts");
    assertEquals(0, new ProcessBuilder("mkfifo", hosts.toString()).start().waitFor());
    Path log = folder.resolve("log");
    Process caller =
        new ProcessBuilder(
                Path.of(System.getProperty("java.home"), "bin", "java").toString(),
                "-XX:TieredStopAtLevel=1",
                "-Djdk.net.hosts.file=" + hosts,
                "-cp",
                System.getProperty("java.class.path"),
                Caller.class.getName(),
                "redis://store.test:%d?socket_connect_timeout=0.5"
                    .formatted(URI.create(NODE.url()).getPort()),
                call)
            .redirectErrorStream(true)
            .redirectOutput(log.toFile())
            .start();
    try {
      try (var pipe = Files.newOutputStream(hosts)) {
        assertFalse(caller.waitFor(2, TimeUnit.SECONDS), "the call hasn't waited for the lookup");
        pipe.write("127.0.0.1 store.test\n".getBytes(UTF_8));
      }
      assertEquals(0, caller.waitFor(), Files.readString(log));
    } finally {
      caller.destroyForcibly();
    }
  }
}
