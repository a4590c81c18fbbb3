package io.sierradb;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URLDecoder;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The settings for the connections to one node, parsed from its URL. The URL's query overrides the
 * client's defaults. {@code login} has the arguments of AUTH. {@code clientName} and {@code tls}
 * may be null.
 */
record Endpoint(
    String host,
    int port,
    List<String> login,
    long socketTimeoutMs,
    long connectTimeoutMs,
    long idleTimeoutMs,
    long maxConnections,
    String clientName,
    Tls tls) {
  // java.net.URI refuses hosts with an underscore, and its errors would show the password.
  private static final Pattern URL =
      Pattern.compile(
          "redis(?<tls>s)?://(?:(?<user>[^:/?#]*)(?::(?<password>[^/?#]*))?@)?"
              + "(?<host>[\\w.-]+|\\[[\\w:.]+])(?::(?<port>\\d{1,5}))?(?:/0?)?(?:\\?(?<query>.+))?");
  // All SierraDB libraries take these parameters, so services can share a URL. Times are in
  // seconds.
  private static final List<String> PARAMETERS =
      List.of(
          "ssl_ca_certs",
          "socket_timeout",
          "socket_connect_timeout",
          "max_connections",
          "client_name");

  static Endpoint parse(String text, ClientBuilder defaults) {
    Matcher url = URL.matcher(text);
    // Each percent sign must begin an escape.
    require(url.matches() && !text.matches(".*%(?!\\p{XDigit}{2}).*"));
    Map<String, String> query = parseQuery(url.group("query"));
    var tls = new Tls(defaults.sslContext, query.get("ssl_ca_certs"));
    if (url.group("tls") == null && (tls.context() != null || tls.caFile() != null)) {
      throw new IllegalArgumentException("for TLS, begin the URL with rediss://");
    }
    int port = Integer.parseInt(Objects.toString(url.group("port"), "9090"));
    require(port <= 0xffff);
    String user = decode(url.group("user"));
    String password = decode(url.group("password"));
    return new Endpoint(
        url.group("host").replaceAll("[\\[\\]]", ""),
        port,
        !user.isEmpty()
            ? List.of(user, password)
            : password.isEmpty() ? List.of() : List.of(password),
        number(query, "socket_timeout", 1000, defaults.socketTimeoutMs),
        number(query, "socket_connect_timeout", 1000, defaults.connectTimeoutMs),
        defaults.idleTimeoutMs,
        number(query, "max_connections", 1, defaults.maxConnections),
        query.getOrDefault("client_name", defaults.clientName),
        url.group("tls") == null ? null : tls);
  }

  /** Returns these settings for another address, such as one that a node announces for a leader. */
  Endpoint at(String host, int port) {
    return new Endpoint(
        host,
        port,
        login,
        socketTimeoutMs,
        connectTimeoutMs,
        idleTimeoutMs,
        maxConnections,
        clientName,
        tls);
  }

  @Override
  public String toString() {
    return host + ":" + port;
  }

  private static Map<String, String> parseQuery(String text) {
    var query = new HashMap<String, String>();
    for (String pair : text == null ? new String[0] : text.split("&")) {
      String[] parts = pair.split("=", 2);
      require(parts.length == 2 && PARAMETERS.contains(parts[0]));
      query.put(parts[0], decode(parts[1]));
    }
    return query;
  }

  private static long number(Map<String, String> query, String name, int unit, long otherwise) {
    String text = query.get(name);
    if (text != null && !text.matches("\\d{1,9}(\\.\\d+)?")) {
      throw new IllegalArgumentException(name + " in a URL must be a plain number");
    }
    return text == null
        ? otherwise
        : Checks.atLeast(1, name, Math.round(unit * Double.parseDouble(text)));
  }

  private static String decode(String text) {
    return text == null ? "" : URLDecoder.decode(text.replace("+", "%2B"), UTF_8);
  }

  private static void require(boolean isWellFormed) {
    if (!isWellFormed) {
      throw new IllegalArgumentException(
          "a URL must look like redis://user:password@host:9090, or rediss://... for TLS."
              + " Percent-encode special characters in the password. The query may have "
              + PARAMETERS);
    }
  }
}
