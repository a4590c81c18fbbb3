package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.UncheckedIOException;
import java.net.Socket;
import java.security.GeneralSecurityException;
import java.security.cert.CertificateException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.Properties;
import java.util.stream.Stream;
import redis.clients.jedis.Protocol;
import redis.clients.jedis.exceptions.JedisException;

/**
 * The only class that knows Jedis, of which it uses neither the pool nor the reconnects. It serves
 * one caller at a time. After a timeout or an interrupt it is closed, so nobody gets another's
 * reply.
 */
final class Connection {
  private static final String VERSION = "0.1.0";
  private static final int[] JEDIS_MIN = {7, 5};
  // A connection that has just answered isn't checked, which saves a system call.
  private static final long FRESH_NS = 500_000;

  private final Endpoint endpoint;
  private DeadlineSocket socket;
  private redis.clients.jedis.Connection jedis;
  private boolean isOpen;
  private long answeredAt;

  Connection(Endpoint endpoint) {
    this.endpoint = endpoint;
  }

  /** A shaded Jedis may not tell its version. */
  static void checkJedis() {
    var properties = new Properties();
    try (InputStream file =
        Protocol.class.getResourceAsStream("/META-INF/maven/redis.clients/jedis/pom.properties")) {
      if (file == null) {
        return;
      }
      properties.load(file);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
    String version = properties.getProperty("version");
    int[] numbers = Stream.of(version.split("\\D+")).limit(2).mapToInt(Integer::parseInt).toArray();
    if (Arrays.compare(numbers, JEDIS_MIN) < 0) {
      throw new IllegalStateException(
          "SierraDB's client needs Jedis 7.5 or newer, but has got "
              + version
              + ". With Spring Boot, set the property jedis.version");
    }
  }

  boolean isOpen() {
    return isOpen;
  }

  boolean isQuiet() {
    return System.nanoTime() - answeredAt < FRESH_NS || socket.isQuiet();
  }

  /** Connects if need be. Throws the first error among the replies. */
  List<Object> send(List<Words> commands, long until) throws Failure {
    boolean wasSent = false;
    try {
      if (!isOpen) {
        open(until);
      }
      isOpen = false;
      wasSent = true;
      List<Object> replies = exchange(commands, until);
      answeredAt = System.nanoTime();
      // The watches and other state of a failed pipeline must not reach the next caller.
      isOpen = commands.size() == 1;
      check(replies, true);
      isOpen = true;
      return replies;
    } catch (IOException | GeneralSecurityException | JedisException e) {
      if (!wasSent
          && (e instanceof GeneralSecurityException
              || e.getCause() instanceof CertificateException)) {
        throw new Failure(
            "TLS",
            e.getMessage() + ". Check the host's name, and ssl_ca_certs or the SSLContext",
            false);
      }
      throw new Failure(
          "CONNECTION", Objects.requireNonNullElse(e.getCause(), e).toString(), wasSent);
    }
  }

  void close() {
    if (socket != null) {
      socket.close();
    }
  }

  private void open(long until) throws IOException, GeneralSecurityException, Failure {
    socket = new DeadlineSocket();
    socket.limit(until, endpoint.connectTimeoutMs());
    socket.open(endpoint.host(), endpoint.port());
    socket.limit(until, endpoint.socketTimeoutMs());
    Socket top =
        endpoint.tls() == null
            ? socket
            : endpoint.tls().handshake(socket, endpoint.host(), endpoint.port());
    jedis = new redis.clients.jedis.Connection(() -> top);
    var greetings = new ArrayList<Words>();
    if (!endpoint.login().isEmpty()) {
      greetings.add(new Words("AUTH", endpoint.login()));
    }
    // A read must see every earlier append, also one that went through another node.
    greetings.add(new Words("ECONSISTENCY", "LINEARIZABLE"));
    if (endpoint.clientName() != null) {
      greetings.add(new Words("CLIENT", "SETNAME", endpoint.clientName()));
    }
    int required = greetings.size();
    greetings.add(new Words("CLIENT", "SETINFO", "LIB-NAME", "sierradb-java"));
    greetings.add(new Words("CLIENT", "SETINFO", "LIB-VER", VERSION));
    check(exchange(greetings, until).subList(0, required), false);
  }

  private List<Object> exchange(List<Words> commands, long until) {
    socket.limit(until, endpoint.socketTimeoutMs());
    for (Words command : commands) {
      List<byte[]> words = command.bytes;
      jedis.sendCommand(() -> words.get(0), words.subList(1, words.size()).toArray(new byte[0][]));
    }
    return jedis.getMany(commands.size());
  }

  /** Jedis makes a character of each byte of an error, which the server sends in UTF-8. */
  private static String textOf(JedisException error) {
    var bytes = new ByteArrayOutputStream();
    error.getMessage().chars().forEach(bytes::write);
    return bytes.toString(UTF_8);
  }

  private static void check(List<Object> replies, boolean wasSent) throws Failure {
    for (Object reply : replies) {
      if (reply instanceof JedisException error) {
        String[] parts = textOf(error).split(" ", 2);
        throw new Failure(parts[0], parts[parts.length - 1], wasSent);
      }
    }
  }
}
