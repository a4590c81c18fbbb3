package io.sierradb;

import java.util.List;
import java.util.Locale;

/**
 * Implements {@code Client.execute}, which sends an application's own commands as one pipeline.
 * They are all treated as writes: they are sent again after a lost reply, and the outcome is
 * unknown if no reply comes. If any word is BLOCK, they count for no limit of connections.
 */
final class RawCommands {
  private RawCommands() {}

  static List<Object> execute(Session session, List<Words> commands) {
    Checks.atLeast(1, "the number of commands", commands.size());
    checkStateless(commands);
    boolean blocks = commands.stream().flatMap(Words::texts).anyMatch("BLOCK"::equalsIgnoreCase);
    return new Request(session, commands).raw().writes(true).pooled(!blocks).sendAll();
  }

  /**
   * Refuses these commands, which would leave state on their connection: logins, RESET,
   * subscriptions, a change of read consistency, and MULTI or WATCH without a later EXEC. Others,
   * such as CLIENT SETNAME, aren't noticed. Connections are pooled, so the next call may get
   * another connection, and another caller this one.
   */
  private static void checkStateless(List<Words> commands) {
    boolean isOpen = false;
    for (Words command : commands) {
      long length = Checks.atLeast(1, "a command's length", command.bytes.size());
      String name = command.name().toUpperCase(Locale.ROOT);
      if (name.matches("AUTH|HELLO|RESET|EP?SUB|[PS]?SUBSCRIBE")
          || (name.equals("ECONSISTENCY") && length > 1)) {
        throw new IllegalArgumentException(
            name + " would change a shared connection: use a Redis client for it");
      }
      isOpen = name.matches("MULTI|WATCH") || (isOpen && !name.equals("EXEC"));
    }
    if (isOpen) {
      throw new IllegalArgumentException("MULTI and WATCH need their EXEC in the same call");
    }
  }
}
