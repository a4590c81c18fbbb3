import { UnavailableError } from "./errors.js";
import { ALL_FIELDS, type EventType, type RecordedEvent } from "./events.js";
import { bareName } from "./keys.js";
import { isOrdered } from "./query.js";
import { BLOCK_MS, PAGE_EVENTS, type Page } from "./reading.js";
import { asMap, type Word } from "./resp.js";
import type { Session } from "./session.js";
import { now, sleepUntil } from "./waiting.js";

export interface ProjectOptions {
  /** The stored checkpoint. "0" is the start. */
  after?: string;
  /** False: it ends once it has caught up, and throws in an outage. */
  follow?: boolean;
  /** False: it leaves erasures out. */
  erasures?: boolean;
  /** Operators see its lag under this name. */
  name?: string;
  /** Ends batches between transactions. */
  wholeTransactions?: boolean;
  /** Ends the iteration, without an error. */
  signal?: AbortSignal;
}

/**
 * Apply its items in order, and store `checkpoint` in the same transaction. Do so only if the stored one is still
 * `after`: otherwise another instance has applied some of them.
 */
export interface Batch<E extends EventType = EventType> {
  items: (RecordedEvent<E> | Erasure)[];
  after: string;
  checkpoint: string;
  /** The checkpoint's position, to compare with that of an append. */
  position: bigint;
  isCaughtUp: boolean;
}

/** Events of this stream have lost their content, so a read model must drop what it took from them. */
export interface Erasure {
  kind: "erasure";
  stream: string;
  /** All versions below this one are erased, and so are those of `versions`. */
  below: number;
  versions: number[];
  position: bigint;
}

export async function* project(session: Session, key: string, options: ProjectOptions): AsyncGenerator<Batch, void> {
  const { follow = true, erasures = true, name, wholeTransactions } = options;
  let { after = "0" } = options;
  if (!isOrdered(key)) throw new TypeError(`a projection reads $all, $ce-NAME, $et-TYPE or $tag-TAG, not '${key}'`);
  if (typeof after !== "string" || !/^\d+(@|$)/.test(after)) {
    throw new TypeError(`expected a batch's checkpoint, which is a string, or "0" for the start, not ${after}`);
  }
  const words: Word[] = [...ALL_FIELDS];
  if (erasures) words.push("DELETIONS");
  if (wholeTransactions) words.push("WHOLE");
  if (name) words.push("READER", name);
  const loop = session.beginLoop(follow, options.signal);
  const { signal } = loop;
  let checkpoint = after;
  let isCaughtUp = false;

  /** Returns nothing after an abort, or after a pause in an outage. */
  async function scan(count: number, blocks: boolean): Promise<Page | undefined> {
    const range = ["AFTER", checkpoint, "COUNT", count, ...(blocks ? ["BLOCK", BLOCK_MS] : [])];
    const limits = blocks ? { signal, isUnpooled: true } : { signal, deadline: session.deadline() };
    try {
      return asMap(await session.ask(["ESCAN", key, "-", "+", ...range, ...words], limits));
    } catch (error) {
      if (signal.aborted) return undefined;
      if (!follow || !(error instanceof UnavailableError)) throw error;
      session.logger.warn(`the projection of ${key} waits: ${error.message}`);
      await sleepUntil(now() + BLOCK_MS, signal);
    }
  }

  try {
    while (!signal.aborted && (follow || !isCaughtUp)) {
      const page = await scan(PAGE_EVENTS, isCaughtUp);
      if (!page) continue;
      checkpoint = String(page.checkpoint);
      const position = positionOf(checkpoint);
      if (position === positionOf(after) && isCaughtUp === !page.has_more) continue;
      isCaughtUp = !page.has_more;
      const items: Batch["items"] = [];
      for (const row of page.events) {
        const event = session.codec.decode(row, key);
        if (event.stream !== "$deletions") items.push(event);
        else if (erasures) items.push(...erasuresIn(event).filter(({ stream }) => mayHave(key, stream)));
      }
      yield { items, after, checkpoint, position, isCaughtUp };
      after = checkpoint;
    }
    if (name) await scan(0, false); // tells the server that the last batch is done
  } finally {
    loop.abort();
  }
}

function positionOf(checkpoint: string): bigint {
  return BigInt(checkpoint.replace(/@.*/, ""));
}

/** Takes an event of the deletion log. A trim erases nothing. */
function erasuresIn({ type, metadata, position }: RecordedEvent): Erasure[] {
  if (type !== "Erased" && type !== "Deleted") return [];
  return (metadata.streams as { stream: string; erased_below?: number; erased?: number[] }[])
    .map(({ stream, erased_below: below = 0, erased: versions = [] }) => ({
      kind: "erasure" as const,
      stream,
      below,
      versions,
      position,
    }))
    .filter(({ below, versions }) => below || versions.length);
}

/** Nothing tells the type or the tags that an erased event had, but its stream's name tells its category. */
function mayHave(key: string, stream: string): boolean {
  return !key.startsWith("$ce-") || ["-", ":"].some((mark) => `$ce-${bareName(stream)}`.startsWith(key + mark));
}
