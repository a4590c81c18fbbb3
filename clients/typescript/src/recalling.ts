// Finds the events of a command's transaction again, from the position of one of them.
//
// A position is a place in the global order, and roughly a time in nanoseconds. The event there, the anchor, gives the
// transaction's id and its number of events. The command's scope, a stream that it appends to, is read backwards first.
// If that doesn't yield them all, `$all` is read in both directions, as far as DISTANCE_MAX. The result is either the
// whole transaction or a MissingEventsError.
//
// For a repeated command, the server tells only the position of the event that has recorded it. `locateRepeat` searches
// for the last one, so that a read model which has reached the repeat's position shows the whole write.
//
// A row begins with the event's version and position, and ends with the transaction's id and number of events. ESCAN
// reads from its start towards the end "+" or "-", and for `$all` returns `next`, the position at which to continue.

import type { Appended } from "./committing.js";
import { optionalLimits } from "./deadlines.js";
import { MissingEventsError } from "./errors.js";
import { ALL_FIELDS, type RecordedEvent, type Row } from "./events.js";
import type { Page } from "./reading.js";
import { asMap, asPosition, type Word } from "./resp.js";
import type { Limits, Session } from "./session.js";

const PAGE_EVENTS = 100;
// A transaction's events of one partition key lie within this many positions, unless there are more than this number
// divided by the store's number of shards.
const RUN_MAX = 4096n;
// Its events of other keys are searched within this many nanoseconds, in both directions.
const DISTANCE_MAX = 60_000_000_000n;
// A repeat's search reads at most this many pages of the scope, and of `$all` in each direction.
const REPEAT_PAGES_MAX = 10;
// ALL_FIELDS begins with the word FIELDS and a count.
const NAMES = [...ALL_FIELDS.slice(2), "transaction_id", "transaction_events"];

/** Where a command's events are. */
export interface Located extends Pick<Appended, "position"> {
  /** Only for a repeat whose last event wasn't found: the position of the event that has recorded the command. */
  recordedAt?: bigint;
}

const distance = (a: bigint, b: bigint) => (a > b ? a - b : b - a);
const transactionOf = (row: Row) => `${row.at(-2)}`;

/** Collects the rows of the transaction that has an event at the position. */
class Search {
  readonly #rows = new Map<bigint, Row>();

  constructor(readonly position: bigint) {}

  get anchor(): Row | undefined {
    return this.#rows.get(this.position);
  }

  get isComplete(): boolean {
    return this.anchor !== undefined && this.#rows.size >= Number(this.anchor.at(-1));
  }

  /** Keeps the transaction's rows. Until the anchor has come, it keeps all rows near the position. */
  add(rows: Row[]): void {
    for (const row of rows) this.#rows.set(asPosition(row[1]), row);
    const { anchor } = this;
    for (const [position, row] of this.#rows) {
      const isKept = anchor
        ? transactionOf(row) === transactionOf(anchor)
        : distance(position, this.position) < RUN_MAX;
      if (!isKept) this.#rows.delete(position);
    }
  }

  rows(): Row[] {
    return [...this.#rows].sort(([a], [b]) => Number(a - b)).map(([, row]) => row);
  }
}

export async function eventsOf(
  session: Session,
  { position, recordedAt = position }: Located,
  scope: string,
  signal?: AbortSignal,
): Promise<RecordedEvent[]> {
  if (!recordedAt) throw new TypeError("only a command that has stored events, now or before, can return them");
  const rows = await find(session, recordedAt, scope, Infinity, { signal });
  await session.keyring.fetchFor(rows, { signal });
  return rows.map((row) => session.codec.decode(row, scope));
}

/**
 * Returns the position of a repeat's last event, or the store's newest one if that can't be found. The command has
 * taken effect, so nothing here makes it fail.
 */
export async function locateRepeat(
  session: Session,
  recordedAt: bigint,
  scope: string,
  limits: Limits,
): Promise<Located> {
  const rows = await find(session, recordedAt, scope, REPEAT_PAGES_MAX, optionalLimits(session, limits)).catch(
    () => [],
  );
  const last = rows.at(-1);
  if (last) return { position: asPosition(last[1]) };
  try {
    const newest = asPosition(await session.ask<Buffer>(["EPOSITION"], optionalLimits(session, limits)));
    return { position: newest > recordedAt ? newest : recordedAt, recordedAt };
  } catch (error) {
    session.logger.warn(`the position of a repeated command in ${scope} may lie before its last event`, error);
    return { position: recordedAt };
  }
}

/** Returns the rows of the transaction that has an event at the position. */
async function find(
  session: Session,
  position: bigint,
  scope: string,
  pagesMax: number,
  limits: Limits,
): Promise<Row[]> {
  const search = new Search(position);
  const scan = async (source: string, start: Word, end: string) => {
    const command = ["ESCAN", source, start, end, "COUNT", PAGE_EVENTS, "FIELDS", NAMES.length, ...NAMES] as const;
    const page = asMap<Page>(await session.ask(command, { stream: source, deadline: session.deadline(), ...limits }));
    search.add(page.events);
    return page;
  };
  for (let start: Word = "+", pages = 0; !search.isComplete && pages < pagesMax; pages++) {
    const page = await scan(scope, start, "-");
    const oldest = page.events.at(-1);
    if (!page.has_more || !oldest || asPosition(oldest[1]) < position - RUN_MAX) break;
    start = oldest[0] - 1;
  }
  // The search goes away from the position, forwards and backwards in turn.
  const turns: [bigint, string][] = [
    [position, "+"],
    [position - 1n, "-"],
  ];
  for (const [pages, [start, end]] of turns.entries()) {
    if (search.isComplete || pages >= 2 * pagesMax) break;
    const page = await scan("$all", start, end);
    const next = asPosition(page.next);
    if (page.has_more && search.anchor && distance(next, position) <= DISTANCE_MAX) turns.push([next, end]);
  }
  if (!search.isComplete)
    throw new MissingEventsError(`some events of the command at ${position} are no longer stored`);
  return search.rows();
}
