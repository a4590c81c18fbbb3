package io.sierradb;

import java.io.IOException;
import java.net.Socket;
import java.security.GeneralSecurityException;
import java.security.cert.CertificateException;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;

/**
 * A connection to a node, which serves one caller at a time. Its first use connects, sets up TLS,
 * logs in and selects linearizable reads.
 *
 * <p>The connection counts as open only after an exchange whose replies were all read. After a
 * timeout, an interrupt or a pipeline with an error, its owner therefore closes it, so nobody gets
 * another's reply. A failure says whether the commands were sent: if not, they have had no effect.
 */
final class Connection {
  private static final String VERSION = "0.2.0";
  // A connection that has answered within this time isn't checked, which saves a system call.
  private static final long FRESH_NS = 500_000;

  private final Endpoint endpoint;
  private final Addresses addresses;
  private DeadlineSocket socket;
  private Resp resp;
  private volatile boolean isOpen;
  private volatile long answeredAt;

  Connection(Endpoint endpoint, Addresses addresses) {
    this.endpoint = endpoint;
    this.addresses = addresses;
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

  /**
   * Sends a pipeline by the time {@code until}, and connects first if need be. Throws the first
   * error among the replies.
   */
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
    } catch (IOException | GeneralSecurityException e) {
      if (socket.getInetAddress() != null && !Time.isInterrupted()) {
        addresses.onFailure(socket.getInetAddress());
      }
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
    socket.open(addresses, endpoint.port());
    socket.limit(until, endpoint.socketTimeoutMs());
    Socket top =
        endpoint.tls() == null
            ? socket
            : endpoint.tls().handshake(socket, endpoint.host(), endpoint.port());
    resp = new Resp(top.getInputStream(), top.getOutputStream(), endpoint.toString());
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
    check(exchange(greetings, until).subList(0, required), false);
  }

  private List<Object> exchange(List<Words> commands, long until) throws IOException {
    socket.limit(until, endpoint.socketTimeoutMs());
    return resp.exchange(commands);
  }

  /**
   * Throws the first error reply. The parser gives such a reply as a RefusedException. A full node
   * refuses a new connection with the code ERR, although that is temporary.
   */
  private static void check(List<Object> replies, boolean wasSent) throws Failure {
    for (Object reply : replies) {
      if (reply instanceof RefusedException error) {
        boolean isFull = !wasSent && error.text().startsWith("max number of clients");
        throw new Failure(isFull ? "CONNECTION" : error.code(), error.text(), wasSent);
      }
    }
  }
}
