package io.sierradb;

import java.time.Duration;
import java.util.List;
import java.util.Objects;
import javax.net.ssl.SSLContext;

/** Collects a client's settings, and builds it. A URL's query overrides them for its node. */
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
  private long turnTimeoutMs = 1000;

  ClientBuilder(String... urls) {
    this.urls = List.of(String.join(" ", urls).strip().split("\\s+"));
  }

  /**
   * Bounds the retries of a request, and an append, a decision and each page as a whole. The
   * default is 30 s. Zero allows one try.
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
   * Calls of {@code decide} that conflict take turns, unless their queue stands still for this
   * long. The default is 1 s.
   */
  public ClientBuilder turnTimeout(Duration time) {
    turnTimeoutMs = Checks.millis(0, "turnTimeout", time);
    return this;
  }

  /**
   * Limits the connections to each node. The default is 64. Projections and workers add their own.
   */
  public ClientBuilder maxConnections(int count) {
    maxConnections = Checks.atLeast(1, "maxConnections", count);
    return this;
  }

  /**
   * If false, requests go to a node of the client's URLs, and not straight to their bucket's
   * leader.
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

  public ClientBuilder hooks(Hooks hooks) {
    this.hooks = Objects.requireNonNull(hooks);
    return this;
  }

  /** Builds the client, which connects when it is first used. */
  public <E> Client<E> build(Codec<E> codec) {
    return new Client<>(new Session(this), new Contention.Turns(turnTimeoutMs), codec);
  }
}
