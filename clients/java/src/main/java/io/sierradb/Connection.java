package io.sierradb;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.security.GeneralSecurityException;
import java.security.cert.CertificateException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;

/**
 * A connection to a node, which serves one caller at a time. Opening it connects, sets up TLS, logs
 * in and selects linearizable reads.
 *
 * <p>The connection counts as open only after an exchange whose replies were all read. After a
 * timeout, an interrupt or a pipeline with an error, its owner therefore closes it, so nobody gets
 * another's reply. A failure says whether the commands were sent: if not, they have had no effect.
 */
final class Connection {
  private static final String VERSION = "0.3.0";
  // A connection that has answered within this time isn't checked, which saves a system call.
  private static final long FRESH_NS = 500_000;

  private final Endpoint endpoint;
  private DeadlineSocket socket;
  private Resp resp;
  private volatile boolean isOpen;
  private volatile long answeredAt;

  /** The connection may finish its call, but gets no new one. */
  volatile boolean isRetired;

  Connection(Endpoint endpoint) {
    this.endpoint = endpoint;
  }

  boolean isUnusedFor(long ms) {
    return (System.nanoTime() - answeredAt) / 1_000_000 >= ms;
  }

  boolean isOpen() {
    return isOpen;
  }

  /**
   * Tells whether this idle connection can be reused: the server hasn't closed it or sent anything.
   */
  boolean isQuiet() {
    return System.nanoTime() - answeredAt < FRESH_NS || socket.isQuiet();
  }

  void open(InetAddress ip, long until) throws Failure {
    connect(ip, until);
    try {
      greet(until);
    } catch (IOException e) {
      throw new Failure("CONNECTION", describe(e), false);
    }
  }

  /** Sends a pipeline by the time {@code until}. Throws the first error among the replies. */
  List<Object> send(List<Words> commands, long until) throws Failure {
    try {
      isOpen = false;
      List<Object> replies = exchange(commands, until);
      answeredAt = System.nanoTime();
      // The watches and other state of a failed pipeline must not reach the next caller.
      isOpen = commands.size() == 1;
      check(commands, replies, true);
      isOpen = true;
      return replies;
    } catch (IOException e) {
      throw new Failure("CONNECTION", describe(e), true);
    }
  }

  void close() {
    if (socket != null) {
      socket.close();
    }
  }

  private void connect(InetAddress ip, long until) throws Failure {
    try {
      socket = new DeadlineSocket();
      socket.limit(until, endpoint.connectTimeoutMs());
      socket.open(new InetSocketAddress(ip, endpoint.port()));
      socket.limit(until, endpoint.socketTimeoutMs());
      Socket top =
          endpoint.tls() == null
              ? socket
              : endpoint.tls().handshake(socket, endpoint.host(), endpoint.port());
      resp = new Resp(top.getInputStream(), top.getOutputStream(), endpoint.toString());
    } catch (IOException | GeneralSecurityException e) {
      if (e instanceof GeneralSecurityException || e.getCause() instanceof CertificateException) {
        throw Failure.unreached(
            "TLS", e.getMessage() + ". Check the host's name, and ssl_ca_certs or the SSLContext");
      }
      throw Failure.unreached("CONNECTION", describe(e));
    }
  }

  private void greet(long until) throws IOException, Failure {
    var greetings = new ArrayList<Words>();
    if (!endpoint.login().isEmpty()) {
      greetings.add(new Words("AUTH", endpoint.login()));
    }
    // A read must see every earlier append, also one that went through another node.
    greetings.add(new Words("ECONSISTENCY", "LINEARIZABLE"));
    if (endpoint.clientName() != null) {
      greetings.add(new Words("CLIENT", "SETNAME", endpoint.clientName()));
    }
    // The remaining greetings only name the library, so their errors are ignored.
    int required = greetings.size();
    greetings.add(new Words("CLIENT", "SETINFO", "LIB-NAME", "sierradb-java"));
    greetings.add(new Words("CLIENT", "SETINFO", "LIB-VER", VERSION));
    check(greetings, exchange(greetings, until).subList(0, required), false);
  }

  private List<Object> exchange(List<Words> commands, long until) throws IOException {
    socket.limit(until, endpoint.socketTimeoutMs());
    return resp.exchange(commands);
  }

  private static String describe(Exception e) {
    return Objects.requireNonNullElse(e.getCause(), e).toString();
  }

  /**
   * Throws the first error that its command doesn't tolerate. The parser gives such a reply as a
   * RefusedException. A full node refuses a new connection with the code ERR, although that is
   * temporary.
   */
  private static void check(List<Words> commands, List<Object> replies, boolean wasSent)
      throws Failure {
    for (int at = 0; at < replies.size(); at++) {
      if (replies.get(at) instanceof RefusedException error
          && !commands.get(at).isTolerated.test(error)) {
        boolean isFull = !wasSent && error.text().startsWith("max number of clients");
        throw new Failure(isFull ? "CONNECTION" : error.code(), error.text(), wasSent);
      }
    }
  }
}
