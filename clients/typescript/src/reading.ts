// Reads a stream, a query, or a source in the global order such as `$all`, page by page.
//
// A Cursor keeps the version or position that it has reached, and asks for each page from there. The server keeps
// nothing for it, so any page may be repeated or come from another node. Connections are linearizable by default. A
// read that may be stale says so in its option STATE, or else switches the connection's mode before and after.
//
// A version counts a stream's events from 0, and a position is an event's place in the global order. A row is an
// undecoded event, and begins with its version. A query selects events among the streams of one partition key.

import { atLeast } from "./checks.js";
import { ALL_FIELDS, type RecordedEvent, type Row, STREAM_FIELDS } from "./events.js";
import { flatten } from "./flattening.js";
import { keyOf } from "./keys.js";
import type { CallOptions } from "./options.js";
import { isOrdered, queryWords, type ScanFilter, type Source, scanFilterWords } from "./query.js";
import { asMap, asPosition, type Command, type Text, type Word, wantingText } from "./resp.js";
import type { Limits, RequestOptions, Session } from "./session.js";

export const PAGE_EVENTS = 1000;
/** How long a read blocks: well below a socket's timeout. It is also how long a worker may take to stop. */
export const BLOCK_MS = 500;

/** Only a key in the global order takes a filter. */
export interface ReadOptions extends CallOptions, ScanFilter {
  /** A version for a stream, and otherwise a position. It is exclusive in either direction. */
  after?: number | bigint;
  backwards?: boolean;
  limit?: number;
  /** If false, the read may lack the newest events, but needs no quorum. */
  linearizable?: boolean;
}

/**
 * What the option STATE adds to a page: the stream's bounds, and a token by which a commit detects later erasures. A
 * query gets only the token. `start` is "trimmed" if the stream has lost its oldest events.
 */
export interface State {
  first?: number;
  last?: number | null;
  start?: Text;
  token?: Text;
}

/**
 * A reply. A query's has the `position` that it has reached. That of a source such as `$all` has `next`, the first
 * position that it hasn't covered.
 */
export interface Page extends State {
  has_more: number;
  events: Row[];
  position?: Text | null;
  next?: Text | null;
  checkpoint?: Text;
}

/** A read in progress. Without a deadline, each page has its own. */
export class Cursor {
  /** The version or position up to which it has all events; backwards, down to which. */
  last?: bigint;
  hasMore: boolean;
  /** The state that the first page has reported. */
  state?: State;
  #left: number;
  readonly #filter: Word[];

  constructor(
    private readonly session: Session,
    private readonly source: Source,
    private readonly options: ReadOptions & Limits & { withState?: boolean },
  ) {
    const { after, limit, backwards, types, tags, match } = options;
    if (typeof source === "string" && source.startsWith("$") && !isOrdered(source)) {
      throw new TypeError(`expected a stream, $all, $ce-NAME, $et-TYPE, $tag-TAG or a query, not '${source}'`);
    }
    if (typeof source !== "string" && !source?.key) throw new TypeError("expected a stream, or a query with a key");
    this.#filter = (types ?? tags ?? match) === undefined ? [] : scanFilterWords(options);
    if (this.#filter.length && !(typeof source === "string" && isOrdered(source))) {
      throw new TypeError("types, tags and match filter $all, $ce-NAME, $et-TYPE or $tag-TAG: otherwise use a query");
    }
    this.last = after === undefined ? undefined : exactly(after);
    this.#left = atLeast(0, "limit", limit ?? Infinity);
    this.hasMore = this.#left > 0 && !(backwards && this.last === 0n);
  }

  /** Reads the next page, which may be empty although more follows. */
  async page(limits?: RequestOptions): Promise<Row[]> {
    const { session, source } = this;
    const { backwards, linearizable = true, withState, signal, deadline = session.deadline() } = this.options;
    const scan = wantingText(this.#command());
    const commands: Command[] =
      linearizable || withState ? [scan] : [["ECONSISTENCY", "NODE"], scan, ["ECONSISTENCY", "LINEARIZABLE"]];
    const stream = typeof source === "string" ? source : source.key;
    const traffic = commands.length === 1 ? { kind: "reads" as const, streams: [stream] } : undefined;
    const replies = await session.request(commands, { stream, traffic, deadline, signal, ...limits });
    const page = asMap<Page>(replies[1] ?? replies[0]);
    const lastRow = page.events.at(-1);
    if (typeof source !== "string") this.last = asPosition(page.position);
    else if (!source.startsWith("$")) this.last = lastRow ? BigInt(lastRow[0]) : this.last;
    else if (page.next) this.last = asPosition(page.next) + (backwards ? 1n : -1n);
    this.state ??= page;
    this.#left -= page.events.length;
    this.hasMore = Boolean(page.has_more) && this.#left > 0;
    return page.events;
  }

  #command(): Command {
    const { source, last } = this;
    const { backwards, linearizable, withState } = this.options;
    const state = !withState ? [] : linearizable ? ["STATE"] : ["STATE", "CONSISTENCY", "NODE"];
    const count = Math.min(this.#left, PAGE_EVENTS);
    if (typeof source !== "string") {
      const bound = backwards ? ["BEFORE", last || "+"] : ["AFTER", last ?? 0];
      return ["EQUERY", keyOf(source.key), ...state, ...bound, "COUNT", count, ...ALL_FIELDS, ...queryWords(source)];
    }
    const range = backwards ? [last === undefined ? "+" : last - 1n, "-"] : [last === undefined ? "-" : last + 1n, "+"];
    return [
      "ESCAN",
      source,
      ...range,
      ...state,
      "COUNT",
      count,
      ...(source.startsWith("$") ? ALL_FIELDS : STREAM_FIELDS),
      ...this.#filter,
    ];
  }
}

/** With `skipsKeys`, the caller does without the data of events that have personal fields. */
type Reading = ReadOptions & Limits & { skipsKeys?: boolean };

export function read(session: Session, source: Source, options: Reading): AsyncGenerator<RecordedEvent, void> {
  return flatten(pages(session, source, options), (row) => {
    options.signal?.throwIfAborted();
    return session.codec.decode(row, source);
  });
}

async function* pages(session: Session, source: Source, options: Reading): AsyncGenerator<Row[], void> {
  const cursor = new Cursor(session, source, options);
  let ahead: Promise<Row[] | undefined> | undefined;
  while (ahead || cursor.hasMore) {
    const { deadline = session.deadline() } = options;
    const rows = (await ahead) ?? (await cursor.page({ deadline }));
    // The next page is prefetched, with one try. If that fails, it is read again with a new deadline, because the
    // application may take any time over the current rows.
    ahead = cursor.hasMore ? cursor.page({ stop: AbortSignal.abort() }).catch(() => undefined) : undefined;
    // Keys aren't prefetched, so a page that has waited doesn't show a subject who was forgotten meanwhile.
    if (!options.skipsKeys)
      await session.keyring.fetchFor(rows, { deadline: options.deadline, signal: options.signal });
    yield rows;
  }
}

export async function lastEvent(session: Session, stream: string, limits: Limits): Promise<RecordedEvent | undefined> {
  return (
    (await read(session, stream, { ...limits, backwards: true, limit: 1, skipsKeys: true }).next()).value ?? undefined
  );
}

/** Converts `after` to a bigint. A position in a double is rounded, so a read from it would skip or repeat events. */
export function exactly(after: number | bigint): bigint {
  if (after >= 0 && (typeof after === "bigint" || Number.isSafeInteger(after))) return BigInt(after);
  throw new RangeError(`after must be a version, or a position as a bigint, not ${after}`);
}
