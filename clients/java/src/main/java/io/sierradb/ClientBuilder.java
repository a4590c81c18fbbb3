package io.sierradb;

import io.sierradb.internal.JacksonCheck;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import javax.net.ssl.SSLContext;

/**
 * Collects a client's settings, and builds it. In a URL's query, the parameters socket_timeout,
 * socket_connect_timeout, max_connections, client_name and ssl_ca_certs override the corresponding
 * settings for that node.
 *
 * <p>The first argument of each check is the least value that is allowed. A smaller one throws an
 * IllegalArgumentException.
 */
public final class ClientBuilder {
  final List<String> urls;
  long timeoutMs = 30_000;
  long socketTimeoutMs = 5000;
  long connectTimeoutMs = 2000;
  long idleTimeoutMs = 30_000;
  long maxConnections = 64;
  boolean routes = true;
  String clientName;
  SSLContext sslContext;
  Hooks hooks = new Hooks() {};
  transient List<byte[]> secrets;
  private long turnTimeoutMs = 1000;

  ClientBuilder(String... urls) {
    this.urls = List.of(String.join(" ", urls).strip().split("\\s+"));
  }

  /**
   * Bounds the retries of a request. It also bounds, as a whole, an append, a call of {@code
   * decide} with all its tries, and each page of up to 1000 events of a read. The default is 30 s.
   * Zero allows one try.
   */
  public ClientBuilder timeout(Duration time) {
    timeoutMs = Checks.millis(0, "timeout", time);
    return this;
  }

  /** After this much silence, a request goes to the next node. The default is 5 s. */
  public ClientBuilder socketTimeout(Duration time) {
    socketTimeoutMs = Checks.millis(1, "socketTimeout", time);
    return this;
  }

  /** Bounds a name lookup, and the connecting to each address. The default is 2 s. */
  public ClientBuilder connectTimeout(Duration time) {
    connectTimeoutMs = Checks.millis(1, "connectTimeout", time);
    return this;
  }

  /** A connection is closed after this long without use. The default is 30 s. */
  public ClientBuilder idleTimeout(Duration time) {
    idleTimeoutMs = Checks.millis(1, "idleTimeout", time);
    return this;
  }

  /**
   * A call of {@code decide} reads, appends, and starts again if what it has read has changed. This
   * client's calls that conflict on a stream or a query then queue up, and run one at a time. A
   * call stops waiting, and runs anyway, if that queue stands still for this long. The default is 1
   * s. With zero, no call waits.
   */
  public ClientBuilder turnTimeout(Duration time) {
    turnTimeoutMs = Checks.millis(0, "turnTimeout", time);
    return this;
  }

  /**
   * Limits the connections to each node. The default is 64. Blocking reads and the requests of a
   * consumer group's workers use further connections, which don't count.
   */
  public ClientBuilder maxConnections(int count) {
    maxConnections = Checks.atLeast(1, "maxConnections", count);
    return this;
  }

  /**
   * By default, a request goes straight to the Raft leader of its stream's shard. If false, it goes
   * to a node of the client's URLs, which forwards it if need be.
   */
  public ClientBuilder routes(boolean routes) {
    this.routes = routes;
    return this;
  }

  /** Sets the name that is shown by {@code CLIENT LIST}. */
  public ClientBuilder clientName(String name) {
    clientName = name;
    return this;
  }

  /** Sets the context for {@code rediss://} URLs. The host's name is checked, too. */
  public ClientBuilder sslContext(SSLContext context) {
    sslContext = context;
    return this;
  }

  /**
   * Sets the callbacks that trace calls and add metadata to new events. The default does nothing.
   */
  public ClientBuilder hooks(Hooks hooks) {
    this.hooks = Objects.requireNonNull(hooks);
    return this;
  }

  /** Calls {@link #secrets(List)}. */
  public ClientBuilder secrets(byte[]... secrets) {
    return secrets(Arrays.asList(secrets));
  }

  /**
   * Sets the secrets under which the keys of {@link Personal} fields are stored. Each has 32 random
   * bytes. The first encrypts new keys, and all are tried on stored ones. With an empty list,
   * events are read with their personal fields sealed.
   *
   * <p>A client with a secret logs and traces only the class and the stack of the application's
   * exceptions, because their messages may quote a value.
   */
  public ClientBuilder secrets(List<byte[]> secrets) {
    if (secrets.stream().anyMatch(secret -> secret == null || secret.length != Boxes.KEY_BYTES)) {
      throw new IllegalArgumentException(
          "a secret has exactly 32 random bytes: decode its base64 or hex, and use no password");
    }
    if (secrets.stream().anyMatch(ClientBuilder::hasEqualBytes)) {
      throw new IllegalArgumentException(
          "a secret of 32 equal bytes is a placeholder: make one by `openssl rand -hex 32`");
    }
    this.secrets = secrets.stream().map(byte[]::clone).toList();
    return this;
  }

  private static boolean hasEqualBytes(byte[] secret) {
    return Arrays.equals(secret, 1, secret.length, secret, 0, secret.length - 1);
  }

  /**
   * Builds the client, which connects when it is first used. The codec converts between the
   * application's events and stored bytes.
   */
  public <E> Client<E> build(Codec<E> codec) {
    JacksonCheck.run();
    return new Client<>(new Session(this), new Contention.Turns(turnTimeoutMs), codec);
  }
}
