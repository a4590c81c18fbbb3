// Finds the events of a command's transaction again, from the position of one of them.
//
// A position is a place in the global order, and roughly a time in nanoseconds. The event there, the anchor, gives the
// transaction's id and its number of events. The command's scope, a stream that it appends to, is read backwards first.
// If that doesn't yield them all, `$all` is read in both directions, as far as DISTANCE_MAX. The result is either the
// whole transaction or a MissingEventsError.
//
// A row begins with the event's version and position, and ends with the transaction's id and number of events. ESCAN
// reads from its start towards the end "+" or "-", and for `$all` returns `next`, the position at which to continue.

import { MissingEventsError } from "./errors.js";
import { ALL_FIELDS, type RecordedEvent, type Row } from "./events.js";
import type { Page } from "./reading.js";
import { asMap, asPosition, type Word } from "./resp.js";
import type { Session } from "./session.js";

const PAGE_EVENTS = 100;
// A transaction's events of one partition key lie within this many positions, unless there are more than this number
// divided by the store's number of shards.
const RUN_MAX = 4096n;
// Its events of other keys are searched within this many nanoseconds, in both directions.
const DISTANCE_MAX = 60_000_000_000n;
// ALL_FIELDS begins with the word FIELDS and a count.
const NAMES = [...ALL_FIELDS.slice(2), "transaction_id", "transaction_events"];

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
  position: bigint,
  scope: string,
  signal?: AbortSignal,
): Promise<RecordedEvent[]> {
  if (!position) throw new TypeError("only a command that has stored events, now or before, can return them");
  const search = new Search(position);
  const scan = async (source: string, start: Word, end: string) => {
    const command = ["ESCAN", source, start, end, "COUNT", PAGE_EVENTS, "FIELDS", NAMES.length, ...NAMES] as const;
    const page = asMap<Page>(await session.ask(command, { stream: source, deadline: session.deadline(), signal }));
    search.add(page.events);
    return page;
  };
  for (let start: Word = "+"; !search.isComplete; ) {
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
  for (const [start, end] of turns) {
    if (search.isComplete) break;
    const page = await scan("$all", start, end);
    const next = asPosition(page.next);
    if (page.has_more && search.anchor && distance(next, position) <= DISTANCE_MAX) turns.push([next, end]);
  }
  if (!search.isComplete)
    throw new MissingEventsError(`some events of the command at ${position} are no longer stored`);
  return search.rows().map((row) => session.codec.decode(row, scope));
}
