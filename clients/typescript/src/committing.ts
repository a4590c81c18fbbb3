// Builds and sends one ECOMMIT, which stores events atomically if all its guards hold. Appends, decisions and workers
// commit through here.
//
// Every copy of a commit carries the same request key, by which the server knows a repeat. A commit whose reply is lost
// is therefore simply sent again. If the application chose the key, the option COMPAT makes the server also look for
// events that were stored with it by the older append commands. A guard is one of:
//
// * EXPECT: a stream has this last version.
// * UNLESS: no event after this position, a place in the global order, matches a query.
// * INTACT: nothing of a stream has been erased since the read that returned this token.
// * ACK, which a worker adds: its delivery still has the event that it acknowledges.

import { randomUUID } from "node:crypto";
import { isRecord } from "./checks.js";
import { ConflictError, ForgottenError, SierraError, UnknownOutcomeError } from "./errors.js";
import type { Metadata, NewEvent } from "./events.js";
import { withJson } from "./json.js";
import { keyOf } from "./keys.js";
import type { CallOptions } from "./options.js";
import type { Traffic } from "./places.js";
import { type Query, queryWords, type Source } from "./query.js";
import { lastEvent } from "./reading.js";
import { asPosition, type Text, type Word } from "./resp.js";
import { Scan } from "./scanning.js";
import type { RequestOptions, Session } from "./session.js";

// At a command with more arguments, the server closes the connection, which would look like a lost reply.
const WORDS_MAX = 2 ** 20;
const SHARED_BYTES_MAX = 64 << 10;

export interface AppendOptions extends CallOptions {
  /** The last version that each of these streams must have. */
  expected?: Readonly<Record<string, number | "empty">>;
  /** A query that no stored event may match. */
  unless?: Query;
  /** With the same key, the same append is stored once, whoever repeats it. */
  key?: string;
  /** Metadata that is added to each event. */
  metadata?: Metadata;
  /** An earlier call with this `key` may be stored, so a failure stays unknown. An error's `retry` sets this. */
  isInDoubt?: boolean;
}

export interface Appended {
  versions: number[];
  /** A read model has the events once its projection has read up to this position. */
  position: bigint;
}

export interface Guard {
  source: Source;
  clause: Word[];
}

export const guards = {
  expect: (stream: string, last: number | "empty"): Guard => ({ source: stream, clause: ["EXPECT", stream, last] }),
  intact: (stream: string, token: string): Guard => ({ source: stream, clause: ["INTACT", stream, token] }),
  unless(query: Query, after: bigint, token?: string): Guard {
    const words = [keyOf(query.key), "AFTER", after, ...queryWords(query)];
    return { source: query, clause: ["UNLESS", words.length, ...words, ...(token ? ["TOKEN", token] : [])] };
  },
};

/**
 * One commit. Without events, it only checks its guards. With a `command`, the server records that id within the stream
 * `scope`, and reports a second commit with it as a repeat.
 */
export interface Commit {
  events?: readonly NewEvent[];
  guards: readonly Guard[];
  metadata?: Metadata;
  command?: { scope: string; id: string };
  key?: string;
  isCallersKey?: boolean;
  /** The words of a commit with personal fields. They are kept for its resends, which then need no keys. */
  sealed?: Word[];
}

export async function commit(
  session: Session,
  request: Commit,
  options: RequestOptions,
): Promise<Appended & { isRepeat: boolean }> {
  const { events = [], guards } = request;
  const key = request.key ?? randomUUID();
  const unwrapped: string[] = [];
  const open = request.sealed ?? wordsOf(session, request, key, unwrapped);
  if (unwrapped.length || open.some((word) => word instanceof Scan)) {
    request.sealed = await seal(session, open, unwrapped, key, options);
  }
  const words = (request.sealed ?? open) as [string, ...Word[]];
  const near = events[0]?.stream ?? guards[0]?.source;
  const stream = typeof near === "object" ? near.key : near;
  const writes = events.length > 0;
  let { isInDoubt = false } = options;
  const onDoubt = () => {
    isInDoubt = writes;
  };
  try {
    const traffic = trafficOf(request, words);
    const [reply] = await session.request([words], { stream, writes, traffic, onDoubt, ...options });
    // The reply is a flat map of outcome, versions and position.
    const [, outcome, , versions, , position] = reply as [Text, Text, Text, number[], Text, Text | null];
    return { versions, position: asPosition(position), isRepeat: outcome.toString() === "repeat" };
  } catch (error) {
    if (error instanceof ConflictError) describe(error, guards, isInDoubt);
    throw error;
  }
}

function wordsOf(session: Session, request: Commit, key: string, unwrapped: string[]): (Word | Scan)[] {
  const { events = [], guards, command } = request;
  checkQueries(events, guards);
  const words: (Word | Scan)[] = ["ECOMMIT", "REQUEST", key];
  if (request.isCallersKey) words.push("COMPAT");
  if (command) words.push("COMMAND", command.scope, command.id);
  for (const guard of guards) words.push(...guard.clause);
  for (const clause of session.codec.encodeAll(events, request.metadata, unwrapped)) words.push(...clause);
  if (words.length > WORDS_MAX) throw new RangeError(`${events.length} events are too many for one transaction`);
  return words;
}

/** Encrypts the personal fields. If the call repeats one in doubt, a key that can't be had doesn't end that doubt. */
async function seal(
  session: Session,
  words: (Word | Scan)[],
  unwrapped: string[],
  key: string,
  options: RequestOptions,
): Promise<Word[]> {
  const { deadline, signal, isInDoubt } = options;
  try {
    return await session.keyring.seal(words, unwrapped, key, { deadline, signal });
  } catch (cause) {
    if (!isInDoubt || cause instanceof ForgottenError || !(cause instanceof SierraError || signal?.aborted))
      throw cause;
    throw new UnknownOutcomeError("The earlier request may have taken effect. A key couldn't be had", { cause });
  }
}

/**
 * Says whether the commit may share a connection with others. A large commit gets a connection of its own, because its
 * upload would hold up the others.
 */
function trafficOf({ events = [], guards, command }: Commit, words: readonly Word[]): Traffic {
  let bytes = 0;
  for (const word of words) bytes += typeof word === "string" || typeof word === "object" ? word?.length : 0;
  const streams = events.map(({ stream }) => stream);
  for (const { source } of guards) streams.push(typeof source === "string" ? source : source.key);
  if (command) streams.push(command.scope);
  return { kind: bytes <= SHARED_BYTES_MAX ? "commits" : "alone", streams };
}

/**
 * Refuses a query whose partition key none of the events has, as when a hash tag was forgotten. That is the part of a
 * stream's name in braces, from which the key is derived; without one, it is derived from the whole name. A query sees
 * only one partition key, so its condition would then never notice such events.
 */
export function checkQueries(events: readonly NewEvent[], guards: readonly Guard[]): void {
  for (const { source } of guards) {
    if (typeof source === "string" || source.elsewhere || !events[0]) continue;
    const key = keyOf(source.key);
    if (events.some((event) => keyOf(event.stream) === key)) continue;
    throw new TypeError(
      `the query on '${source.key}' would never see an event of '${events[0].stream}': ` +
        "give both the same hash tag, as in 'name{tag}', or give the query elsewhere: true",
    );
  }
}

/** Fills in a conflict's fields from the server's message, which names the failed guard by its index. */
function describe(conflict: ConflictError, guards: readonly Guard[], isInDoubt: boolean): void {
  const [, index, kind, number] = /^guard (\d+) (\w+) ?(\d*)/.exec(conflict.message) ?? [];
  const guard = guards[Number(index)];
  conflict.kind = kind as ConflictError["kind"];
  conflict.source = guard?.source;
  if (number && kind === "position") conflict.position = BigInt(number);
  if (number && kind === "version") conflict.version = Number(number);
  // A copy whose reply was lost may still arrive. It must fail too only if the stream has passed the expected version,
  // because versions only rise. Other conflicts can go away: a deletion can empty a stream or a query. `clause[2]` is
  // the version of EXPECT; "empty" and an absent version compare as NaN.
  conflict.isFinal = !isInDoubt || Number(conflict.version) > Number(guard?.clause[2]);
  if (guard) conflict.message = `${JSON.stringify(guard.source)}, ${conflict.message}`;
}

export async function append(session: Session, events: NewEvent[], options: AppendOptions): Promise<Appended> {
  const { expected = {}, unless, key = randomUUID(), signal, isInDoubt } = options;
  if (!events.length) throw new TypeError("an append needs at least one event");
  if (!key) throw new TypeError("an append's key must not be empty");
  if (!isRecord(expected)) {
    throw new TypeError('expected must be an object such as { "order-17": 3 }');
  }
  const all = Object.entries(expected).map(([stream, last]) => guards.expect(stream, last));
  if (unless) all.push(guards.unless(unless, 0n));
  const isCallersKey = key === options.key;
  if (isInDoubt && !isCallersKey) throw new TypeError("isInDoubt needs the key of the earlier call");
  // A repeat with the caller's key needs the same bytes, so hooks add nothing to it.
  const metadata = { ...(!isCallersKey && session.hooks.metadata?.()), ...options.metadata };
  try {
    const request = { events, guards: all, key, isCallersKey, metadata };
    const { versions, position } = await commit(session, request, { deadline: session.deadline(), signal, isInDoubt });
    return withJson({ versions, position });
  } catch (error) {
    if (error instanceof UnknownOutcomeError) error.retry = { key, metadata, isInDoubt: true };
    throw error;
  }
}

/**
 * Cancels a stream's scheduled event, or resolves to false if there is none. A schedule waits only while it is its
 * stream's last event, so any append ends it, and the expected version decides between this append and the scheduled
 * event.
 */
export async function cancel(session: Session, stream: string, signal?: AbortSignal): Promise<boolean> {
  for (;;) {
    const last = await lastEvent(session, stream, { signal });
    if (last?.type !== "$scheduled") return false;
    try {
      await append(session, [{ stream, type: "ScheduleCancelled" }], { expected: { [stream]: last.version }, signal });
      return true;
    } catch (error) {
      if (!(error instanceof ConflictError)) throw error;
    }
  }
}
