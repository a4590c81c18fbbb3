// Implements `Client.follow`, which yields one stream's events, and `Client.project`, which yields batches of many
// streams' events in their global order, together with the erasures that the server's deletion log records.
//
// Both poll with ESCAN from the point that the last reply reached, and let the server block when they have caught up.
// That point moves only with a reply, so a failed request is repeated without skipping an event. While they follow,
// they log an outage and try again until they are stopped. A projection's checkpoint is a position in the global order,
// an @, and the id of the store's history, by which the server notices a restore.
//
// `$all` has all events, and `$ce-`, `$et-` and `$tag-` those of one category of streams, type or tag. A row begins
// with its event's version, which counts the stream's events from 0.

import { UnavailableError } from "./errors.js";
import { type EventType, type RecordedEvent, STREAM_FIELDS } from "./events.js";
import { withJson } from "./json.js";
import type { ScanFilter } from "./query.js";
import { BLOCK_MS, exactly, PAGE_EVENTS, type Page } from "./reading.js";
import { asMap, type Word } from "./resp.js";
import { type Erasure, positionOf, type Selected, Selection } from "./selection.js";
import type { Session } from "./session.js";
import { now, sleepUntil } from "./waiting.js";

/** Erasures ignore `types` and `tags`, so a projection may get some of events that it never had. */
export interface ProjectOptions extends ScanFilter {
  /** The stored checkpoint. "0" is the start, and "now" the newest event. */
  after?: string;
  /** If false, the projection ends once it has caught up, and throws in an outage. */
  follow?: boolean;
  /** If false, erasures are left out. */
  erasures?: boolean;
  /** Operators see the projection's lag under this name. */
  name?: string;
  /**
   * Ends batches between transactions, unless that takes the server over 1000 further events or a second of waiting.
   */
  wholeTransactions?: boolean;
  /** Ends the iteration, without an error. */
  signal?: AbortSignal;
}

export interface FollowOptions {
  /** The version after which the events begin. */
  after?: number;
  /** Ends the iteration, without an error. */
  signal?: AbortSignal;
}

/**
 * A projection's batch. Apply its items in order, and store `checkpoint` in the same transaction. Do so only if the
 * stored one is still `after`: otherwise another instance has applied some of them.
 */
export interface Batch<E extends EventType = EventType> {
  items: (RecordedEvent<E> | Erasure)[];
  /**
   * The subjects whose keys this batch erases, whatever the filter. Remove their values after applying the items. It is
   * empty unless the client has the option `secrets`.
   */
  forgotten: string[];
  after: string;
  checkpoint: string;
  /** The checkpoint's position, to compare with that of an append. */
  position: bigint;
  isCaughtUp: boolean;
}

/** Yields a stream's events as they come, through any outage. */
export async function* follow(
  session: Session,
  stream: string,
  options: FollowOptions,
  ended: AbortSignal,
): AsyncGenerator<RecordedEvent, void> {
  if (stream.startsWith("$")) throw new TypeError(`only a stream can be followed: use project for ${stream}`);
  let next = options.after === undefined ? 0 : Number(exactly(options.after)) + 1;
  const loop = session.loops.begin(true, options.signal, ended);
  const { signal } = loop.stop;
  try {
    while (!signal.aborted) {
      const command = ["ESCAN", stream, next, "+", "COUNT", PAGE_EVENTS, "BLOCK", BLOCK_MS, ...STREAM_FIELDS] as const;
      const rows = await session
        .ask(command, { stream, signal, isUnpooled: true })
        .then(async (reply) => {
          const { events } = asMap<Page>(reply);
          await session.keyring.fetchFor(events, { signal });
          return events;
        })
        .catch((error) => waitOut(session, `the subscription to ${stream}`, error, signal));
      for (const row of rows ?? []) {
        if (signal.aborted) return;
        next = row[0] + 1;
        yield session.codec.decode(row, stream);
      }
    }
  } finally {
    loop.end();
  }
}

/** Logs an outage and pauses, unless the loop has been stopped. Throws any other error. */
async function waitOut(session: Session, who: string, error: unknown, signal: AbortSignal): Promise<undefined> {
  if (signal.aborted) return;
  if (!(error instanceof UnavailableError)) throw error;
  session.logger.warn(`${who} waits: ${error.message}`, error);
  await sleepUntil(now() + BLOCK_MS, signal);
}

export async function* project(
  session: Session,
  key: string,
  options: ProjectOptions,
  ended: AbortSignal,
): AsyncGenerator<Batch, void> {
  const { follow = true, erasures = true, name, wholeTransactions } = options;
  let { after = "0" } = options;
  const selection = new Selection(key, options, Boolean(erasures), session.keyring.isConfigured);
  if (typeof after !== "string" || !/^(now$|\d+(@|$))/.test(after)) {
    throw new TypeError(`expected a batch's checkpoint, which is a string, "0" for the start, or "now", not ${after}`);
  }
  const words: Word[] = [];
  if (wholeTransactions) words.push("WHOLE");
  if (name) words.push("READER", name);
  const loop = session.loops.begin(follow, options.signal, ended);
  const { signal } = loop.stop;
  let checkpoint = after;
  let isCaughtUp = false;

  /** Returns nothing after an abort, or after a pause in an outage. */
  async function scan(count: number, blocks: boolean): Promise<Selected | undefined> {
    const limits = blocks ? { signal, isUnpooled: true } : { signal, deadline: session.deadline() };
    try {
      if (checkpoint === "now") checkpoint = `${await session.ask(["EPOSITION"], limits)}`;
      const paging = ["COUNT", count, ...(blocks ? ["BLOCK", BLOCK_MS] : [])];
      const page = await selection.scan(session, checkpoint, [...paging, ...words], limits);
      await session.keyring.fetchFor(page.events, limits);
      return page;
    } catch (error) {
      if (!follow && !signal.aborted) throw error;
      return waitOut(session, `the projection of ${key}`, error, signal);
    }
  }

  try {
    while (!signal.aborted && (follow || !isCaughtUp)) {
      const page = await scan(PAGE_EVENTS, isCaughtUp);
      if (!page) continue;
      checkpoint = String(page.checkpoint);
      const position = positionOf(checkpoint);
      // A page is no batch if neither the position nor `isCaughtUp` has changed.
      if (after !== "now" && position === positionOf(after) && isCaughtUp === !page.has_more) continue;
      isCaughtUp = !page.has_more;
      const items: Batch["items"] = [];
      for (const row of page.events) items.push(...selection.itemsOf(session.codec.decode(row, key)));
      const forgotten = page.forgotten.map(({ subject }) => subject);
      yield withJson({ items, forgotten, after, checkpoint, position, isCaughtUp });
      after = checkpoint;
    }
    if (name) await scan(0, false); // tells the server that the last batch is done
  } finally {
    loop.end();
  }
}
