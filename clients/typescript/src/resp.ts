export type Word = string | number | bigint | Buffer;
export type Command = readonly [name: string, ...words: Word[]];

/** RESP2 sends a map as a flat array. */
export function asMap<T>(reply: unknown): T {
  const flat = reply as Buffer[];
  const map: Record<string, unknown> = {};
  for (let at = 0; at < flat.length; at += 2) map[(flat[at] as Buffer).toString()] = flat[at + 1];
  return map as T;
}

/** Positions come as strings, since they exceed a double. */
export function asPosition(reply: Buffer | null | undefined): bigint {
  return reply ? BigInt(reply.toString()) : 0n;
}
