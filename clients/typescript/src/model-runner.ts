// Runs one instance of a read model, which applies the store's events to SQL tables exactly once.
//
// Each turn reads the model's row, fetches the page that follows its checkpoint, and applies that in one transaction.
// The transaction's first statement, the fence, fails if the row has changed meanwhile, and its last one stores the new
// checkpoint. Nothing else is remembered, so a lost connection, an unanswered COMMIT and a second instance all take the
// ordinary path. An instance that loses at the fence stands by until the row rests.
//
// If a batch fails, shorter ones first commit what lies before the failure. If its place is unknown, as when COMMIT
// fails, the pages are halved until one of the store's transactions is left: the server ends each page between two of
// them. The failure is then recorded in the row, and retried until a fix or `skip` lets it pass.

import { isAsyncFunction } from "node:util/types";
import { RefusedError, RestoredError } from "./errors.js";
import type { RecordedEvent } from "./events.js";
import type { Loop } from "./loops.js";
import { type ModelRow, type ModelTable, NEW, skippedIn } from "./model-table.js";
import { Tears } from "./model-tears.js";
import { BLOCK_MS, PAGE_EVENTS } from "./reading.js";
import { classOf, framesOf, inspected, isOwn, own } from "./redacting.js";
import { asPosition } from "./resp.js";
import { type Erasure, type Forgotten, positionOf, type Selection } from "./selection.js";
import { isOutage, type Session } from "./session.js";
import type { SqlDatabase } from "./sql-database.js";
import type { Driver } from "./sql-drivers.js";
import {
  Misuse,
  MUST_NOT_WAIT,
  type Rollback,
  RowChangedError,
  type Step,
  TransactionEndedError,
} from "./transacting.js";
import { alarm, now, sleepUntil } from "./waiting.js";

const FIRST_COUNT = 100;
const PAUSE_MS_MIN = 100;
const PAUSE_MS_MAX = 5000;
const STANDBY_MS = 1000;
/** PostgreSQL's code for a statement in a transaction in which an earlier one has failed. */
const ALREADY_FAILED = "25P02";
const TORN = "a handler has committed a part of a batch, or hasn't awaited a query: correct it, and call reset";
const REBUILD = "give the model a new name, or stop the other instances and call reset";
const HANDLER_OF = { event: "apply", erasure: "erase", forgotten: "forget" };

export interface Handlers {
  setup(sql: object): unknown;
  apply(sql: object, event: RecordedEvent): unknown;
  erase(sql: object, erasure: Erasure): unknown;
  forget?(sql: object, subject: string): unknown;
}

/** What all uses of one read model share. */
export interface Model {
  session: Session;
  database: SqlDatabase;
  table: ModelTable;
  selection: Selection;
  stallMs: number;
}

/** One call of a handler. `index` is that of its event in the page, or of the next event. `setup` has no `item`. */
interface Call {
  index: number;
  item?: RecordedEvent | Erasure | Forgotten;
  step: Step;
}

/** The calls that take the tables to the checkpoint `to`. */
interface Batch {
  calls: Call[];
  to: string;
  /** How many events the page has, also unwanted ones. */
  size: number;
}

/** A failed batch. Its message is fit for the log, unlike that of its cause, which may quote an event. */
class BatchError extends Error {}

export class ModelRunner {
  /** How many events the next page should have. */
  #count = FIRST_COUNT;
  #pauseMs = PAUSE_MS_MIN;
  readonly #tears: Tears;
  readonly #forgets: boolean;

  constructor(
    private readonly model: Model,
    private readonly handlers: Handlers,
    private readonly loop: Loop,
  ) {
    this.#tears = new Tears(model);
    this.#forgets = handlers.forget !== undefined;
  }

  /** Resolves once the loop is stopped. Rejects only for a mistake of the application, or if the store refuses it. */
  async run(): Promise<void> {
    try {
      await this.#persist();
    } finally {
      await this.#tears.end();
    }
  }

  async #persist(): Promise<void> {
    const { session, database, table } = this.model;
    const { signal } = this.loop.stop;
    while (!signal.aborted) {
      try {
        await database.use(signal, (driver) => this.#tears.holding(driver, () => this.#follow(driver)));
      } catch (error) {
        if (signal.aborted) return;
        if (isFinal(error)) {
          session.logger.error(`the read model ${table.name} has ended: ${error}`, error);
          throw error;
        }
        this.#report(error);
        this.#count = Math.ceil(this.#count / 2); // a shorter transaction may get through
        await sleepUntil(now() + this.#pauseMs, signal);
        this.#pauseMs = Math.min(2 * this.#pauseMs, PAUSE_MS_MAX);
      }
    }
  }

  async #follow(driver: Driver): Promise<void> {
    const { session, selection, table } = this.model;
    const stop = this.loop.stop.signal;
    if (driver.kind === "shared sqlite" && Object.values(this.handlers).some(isAsyncFunction)) {
      throw new Misuse(MUST_NOT_WAIT);
    }
    while (!stop.aborted) {
      await this.#tears.write(driver);
      const row = await table.read(driver, stop);
      if (row?.isTorn) throw own(new Error(TORN));
      if (row && row.checkpoint !== NEW && row.forgets !== this.#forgets) {
        const built = row.forgets ? "with" : "without";
        throw new Misuse(`${table.name} was built ${built} a forget handler, unlike this instance: ${REBUILD}`);
      }
      if (row) await this.#advance(driver, row);
      else {
        await selection.confirm(session, "0", stop); // a filter that the store refuses must not get the name
        await this.#change(driver, table.on(driver).insert());
      }
    }
  }

  async #advance(driver: Driver, row: ModelRow): Promise<void> {
    const isNew = row.checkpoint === NEW;
    const batch = isNew ? this.#setUp() : await this.#fetch(row);
    if (isNew || positionOf(batch.to) > positionOf(row.checkpoint)) {
      const concluded = Promise.withResolvers<void>();
      await this.#apply(driver, row, batch, concluded.promise).finally(concluded.resolve);
    } else this.#pauseMs = PAUSE_MS_MIN;
  }

  /** `concluded` resolves when this call has ended. */
  async #apply(driver: Driver, row: ModelRow, batch: Batch, concluded: Promise<void>): Promise<void> {
    const isNew = row.checkpoint === NEW;
    const { calls, to } = batch;
    const { fence, move, undo } = this.model.table.on(driver).advance(row, to, this.#forgets);
    const rollback = await this.#transact(driver, [fence, ...calls.map(({ step }) => step), move], concluded);
    if (rollback?.step === 0) return this.#standBy(driver, row, rollback.error);
    if (rollback && isNew) await this.#change(driver, undo); // `setup` begins afresh, whatever it has committed
    if (rollback) return this.#fail(driver, row, batch, rollback);
    if (!isNew) this.#count = Math.min(2 * this.#count, PAGE_EVENTS);
    this.#pauseMs = PAUSE_MS_MIN;
  }

  #setUp(): Batch {
    return { calls: [{ index: 0, step: (sql) => this.handlers.setup(sql) }], to: "0", size: 0 };
  }

  /** Waits a while for a page that needs a handler, so that the row isn't written for each page that doesn't. */
  async #fetch(row: ModelRow): Promise<Batch> {
    const { session, selection, table } = this.model;
    const { apply, erase, forget } = this.handlers;
    const limits = { signal: this.loop.stop.signal, isUnpooled: true };
    const skipped = skippedIn(row);
    const calls: Call[] = [];
    let [to, size] = [row.checkpoint, 0];
    for (let [leftMs, until] = [BLOCK_MS, now() + BLOCK_MS]; !calls.length && leftMs > 0; leftMs = until - now()) {
      const words = ["COUNT", this.#count, "BLOCK", Math.ceil(leftMs), "WHOLE", "READER", table.name];
      const page = await selection.forgetting(row.forgets).scan(session, to, words, limits);
      await session.keyring.fetchFor(page.events, limits);
      [to, size] = [`${page.checkpoint}`, page.events.length];
      for (const [index, stored] of page.events.entries()) {
        for (const item of selection.itemsOf(session.codec.decode(stored, selection.key))) {
          if (!isWanted(item, skipped)) continue;
          calls.push({ index, item, step: (sql) => (item.kind === "event" ? apply(sql, item) : erase(sql, item)) });
        }
      }
      for (const item of page.forgotten) {
        const index = page.events.findLastIndex((stored) => asPosition(stored[1]) < item.position) + 1;
        calls.push({ index, item, step: (sql) => forget?.(sql, item.subject) });
      }
    }
    return { calls, to, size };
  }

  /** Warns of a transaction that hangs, since nothing else would tell of a handler that waits for its own batch. */
  async #transact(driver: Driver, steps: Step[], concluded: Promise<void>): Promise<Rollback | undefined> {
    const { session, table, stallMs } = this.model;
    const warn = () =>
      session.logger.warn(
        `a batch of the read model ${table.name} has taken over ${stallMs / 1000} s. ` +
          "A handler must query only through its own argument, or it may wait for its own transaction",
      );
    const due = now() + stallMs;
    const cancel = alarm(() => due, undefined, warn);
    try {
      const signals = { stop: this.loop.stop.signal, cutoff: this.loop.cutoff.signal };
      return await this.#tears.transact(driver, steps, signals, concluded);
    } finally {
      cancel();
    }
  }

  /** Commits one statement, unless another instance has changed the row first. */
  async #change(driver: Driver, statement: string): Promise<void> {
    const rollback = await this.#tears.transact(driver, [statement], { stop: this.loop.stop.signal });
    if (rollback && !(rollback.error instanceof RowChangedError)) throw rollback.error;
  }

  /** Shortens the next page if something may lie before the failure. Otherwise records the failure, and throws. */
  async #fail(driver: Driver, row: ModelRow, { calls, size }: Batch, { step, error }: Rollback): Promise<void> {
    if (isMisuse(error)) throw error;
    const isSwallowed = codeOf(error) === ALREADY_FAILED;
    // No call is known to be at fault after a swallowed error, or if COMMIT fails, as for a deferred constraint.
    const call = isSwallowed ? undefined : calls[step - 1];
    const shorter = call ? call.index : Math.floor(Math.min(this.#count, size) / 2);
    if (shorter > 0 && shorter < this.#count) {
      this.#count = shorter;
      return;
    }
    const item = call?.item;
    const items = calls.flatMap((one) => one.item ?? []);
    const culprit = call ? item : items.length === 1 ? items[0] : undefined;
    const isEventsFault = culprit?.kind === "event" && !inspected(() => error instanceof TransactionEndedError);
    const failedAt = isEventsFault ? culprit.position : undefined;
    // After a lost connection, this statement fails too, so that no event is blamed.
    await this.#change(driver, this.model.table.on(driver).fail(row, classOf(error), failedAt));
    const handler = !call ? "a batch" : !item ? "setup" : HANDLER_OF[item.kind];
    const positions = call ? "" : items.flatMap((one) => (one.kind === "event" ? one.position : [])).join(", ");
    const place = item
      ? ` on ${item.stream} at position ${item.position}`
      : positions && ` with the events at ${positions}`;
    const hint = isSwallowed ? ", because a handler has swallowed an error" : "";
    throw new BatchError(
      `${handler} has failed${place}${hint}: ${outline(error, handler === "setup" && this.#mayQuote(error))}`,
      {
        cause: error,
      },
    );
  }

  /** Waits while another instance moves the row. `error` is that of the fence. */
  async #standBy(driver: Driver, seen: ModelRow, error: unknown): Promise<void> {
    if (!(error instanceof RowChangedError)) throw error;
    const stop = this.loop.stop.signal;
    for (let checkpoint = seen.checkpoint; !stop.aborted; await sleepUntil(now() + STANDBY_MS, stop)) {
      const row = await this.model.table.read(driver, stop);
      if (!row || row.checkpoint === checkpoint || row.checkpoint === NEW) return;
      checkpoint = row.checkpoint;
    }
  }

  #report(error: unknown): void {
    const { session, table } = this.model;
    const title = `the read model ${table.name}`;
    if (error instanceof BatchError) session.logger.error(`${title} waits: ${error.message}`, error.cause);
    else if (error instanceof RestoredError) session.logger.error(`${title} waits for reset: ${error.text}`, error);
    else
      session.logger.warn(
        `${title} waits: ${isOutage(error) ? error.message : outline(error, this.#mayQuote(error))}`,
        error,
      );
  }

  #mayQuote(error: unknown): boolean {
    return !this.model.session.keyring.hasSecret || isOwn(error);
  }
}

/** Tells whether a handler gets this item. An erased event has no content, and its erasure follows. */
export function isWanted(item: RecordedEvent | Erasure, skipped: Set<bigint>): boolean {
  return item.kind === "erasure" || (item.type !== "$erased" && !skipped.has(item.position));
}

/** Tells whether an error would come again. After a restore, the model waits for `reset`. */
export function isFinal(error: unknown): boolean {
  return isMisuse(error) || (error instanceof RefusedError && !(error instanceof RestoredError));
}

function isMisuse(error: unknown): boolean {
  return inspected(() => error instanceof Misuse) ?? false;
}

function codeOf(error: unknown): string | undefined {
  return inspected(() => /^\w{1,40}$/.exec((error as { code?: string }).code ?? "")?.[0]);
}

/** Describes an error by its class, its code, and its message or else the place where it was thrown. */
function outline(error: unknown, withMessage: boolean): string {
  const details = inspected(() => {
    const { message } = error as Error;
    return withMessage || error instanceof TransactionEndedError ? message && `(${message})` : framesOf(error);
  });
  return [classOf(error), codeOf(error), details].filter(Boolean).join(" ");
}
