// Defines the types of RESP2 commands and replies, with helpers that read replies and check an application's commands.

export type Word = string | number | bigint | Buffer;
/**
 * A string of a reply. A shared connection (a lane) gives a bulk string as text, unless it is a payload or metadata.
 * So does any connection for a command that has passed `wantingText`.
 */
export type Text = Buffer | string;
export type Command = readonly [name: string, ...words: Word[]];

/** Marks a command whose reply is a page of events, which is parsed faster with text than with Buffers. */
export function wantingText(command: Command): Command {
  (command as { wantsText?: boolean }).wantsText = true;
  return command;
}

/** RESP2 sends a map as a flat array. */
export function asMap<T>(reply: unknown): T {
  const flat = reply as Text[];
  const map: Record<string, unknown> = {};
  for (let at = 0; at < flat.length; at += 2) map[(flat[at] as Text).toString()] = flat[at + 1];
  return map as T;
}

/** Parses an event's position in the global order, which comes as a string since it exceeds a double. None is 0. */
export function asPosition(reply: Text | null | undefined): bigint {
  return reply ? BigInt(reply.toString()) : 0n;
}

/**
 * Refuses these commands, which would leave state on their connection: logins, RESET, subscriptions, a change of read
 * consistency, and MULTI or WATCH without a later EXEC. Others, such as CLIENT SETNAME, aren't noticed. Connections are
 * pooled, so the next call may get another one, and another caller this one.
 */
export function checkStateless(commands: readonly Command[]): void {
  let open: string | undefined;
  for (const [word, argument] of commands) {
    const name = word.toUpperCase();
    if (/^(AUTH|HELLO|RESET|EP?SUB|[PS]?SUBSCRIBE)$/.test(name) || (name === "ECONSISTENCY" && argument)) {
      throw new TypeError(`${name} would change a shared connection: use a Redis client for it`);
    }
    if (name === "MULTI" || name === "WATCH") open = name;
    if (name === "EXEC") open = undefined;
  }
  if (open) throw new TypeError(`${open} needs its EXEC in the same call`);
}
