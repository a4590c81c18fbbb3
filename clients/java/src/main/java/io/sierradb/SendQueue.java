package io.sierradb;

import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Tells how far an upload has come. A write is complete once the kernel has taken it, but the
 * kernel's queue holds megabytes, which a slow link needs many seconds for. Java has no call for
 * that queue, and Linux lists it in /proc.
 */
final class SendQueue {
  private SendQueue() {}

  /**
   * Returns the number of written bytes that the peer hasn't acknowledged, or 0 if the system
   * doesn't tell.
   */
  static long bytesOf(int localPort, int remotePort) {
    // A row has the local and the remote end, the state, and the queue's length, all in
    // hexadecimal.
    var row = Pattern.compile(" \\w+:%04X \\w+:%04X 01 (\\w+):".formatted(localPort, remotePort));
    // The JVM uses IPv6 sockets also for IPv4, if the system has them.
    for (String table : List.of("tcp6", "tcp")) {
      try (Stream<String> rows = Files.lines(Path.of("/proc/self/net", table))) {
        Optional<Matcher> own = rows.map(row::matcher).filter(Matcher::find).findFirst();
        if (own.isPresent()) {
          return Long.parseLong(own.get().group(1), 16);
        }
      } catch (IOException | UncheckedIOException e) {
        Session.LOG.trace("can't read the system's table {}", table, e);
      }
    }
    return 0;
  }
}
