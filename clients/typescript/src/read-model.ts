// Implements `Client.readModel`: SQL tables that follow the store's events, on the application's own driver.
//
// `start` runs an instance, which calls the handlers. The other methods need only the model's row in the database, and
// the store. So they work in any process, and tell the truth when every instance is dead. The row's checkpoint is the
// position in the global order up to which the tables are complete. An item is an event, an erasure or a forgotten
// subject that the model wants, and the lag is the age of the first one after that checkpoint.

import { isGeneratorFunction } from "node:util/types";
import { atLeast, known } from "./checks.js";
import { RestoredError, SierraError } from "./errors.js";
import type { EventType, RecordedEvent } from "./events.js";
import { type Handlers, isFinal, isWanted, type Model, ModelRunner } from "./model-runner.js";
import { type ModelRow, ModelTable, NEW, skippedIn } from "./model-table.js";
import type { CallOptions } from "./options.js";
import type { ScanFilter } from "./query.js";
import { PAGE_EVENTS } from "./reading.js";
import { asPosition, type Text } from "./resp.js";
import { type Erasure, type Forgotten, positionOf, Selection } from "./selection.js";
import type { Session } from "./session.js";
import { SqlDatabase } from "./sql-database.js";
import type { Driver } from "./sql-drivers.js";
import { RowChangedError } from "./transacting.js";
import { alarm, now, sleepUntil } from "./waiting.js";

const POLL_MS_MIN = 1;
const POLL_MS_MAX = 100;
/** After its timeout, `waitFor` has this long to finish its last poll, and to learn the status. */
const GRACE_MS = 2000;
/** PostgreSQL takes no longer timeout. */
const STALL_MS_MAX = 2 ** 31 - 1;
/** From here on, a position is a time in nanoseconds. The events of older servers have lower ones. */
const FIRST_TIMED = 2n ** 57n;
const OPTIONS = ["key", "types", "tags", "match", "stallMs", "setup", "apply", "erase", "forget"];

/** Handlers may run again, so they must change nothing but the database, and only through `sql`. */
export interface ModelOptions<E extends EventType, Sql> extends ScanFilter {
  /** `$all` by default, or `$ce-NAME`, `$et-TYPE` or `$tag-TAG`. */
  key?: string;
  /** After this long without progress, 30 s by default, the model is stalled, and a frozen instance is replaced. */
  stallMs?: number;
  /** Drops and creates the tables, at the first start and after `reset`. */
  setup?: (sql: Sql) => unknown;
  apply?: (sql: Sql, event: RecordedEvent<E>) => unknown;
  /** Deletes what the model has taken from the erased events. It may find no rows. */
  erase?: (sql: Sql, erasure: Erasure) => unknown;
  /** Removes a forgotten subject's personal values, after a batch's other items. A client with a secret needs it. */
  forget?: (sql: Sql, subject: string) => unknown;
}

export interface ModelStatus {
  /** A model that is `restored` or `torn` needs `reset`, after a restore, or a handler's own commit or late query. */
  state: "current" | "behind" | "stalled" | "failing" | "restored" | "torn";
  /** The age of the oldest item that waits. It is unknown if the model needs `reset`. */
  lagMs?: number;
  /** The tables have all events up to this position. It is unknown if the model is torn. */
  position?: bigint;
  /** The class of the error with which the model is failing. */
  failure?: string;
  /** The position of the event at which it is failing, for `skip`. */
  failedAt?: bigint;
  skipped: bigint[];
}

/** A read model hasn't reached a position in time. The write is stored nevertheless, so don't repeat it. */
export class ModelTimeoutError extends SierraError {
  override name = "ModelTimeoutError";

  /** The status is unknown if the database or the store couldn't be reached. */
  constructor(
    message: string,
    readonly status: ModelStatus | undefined,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

export class ReadModel {
  readonly #model: Model;
  readonly #handlers: Partial<Handlers>;

  /** Use `Client.readModel`. */
  constructor(session: Session, name: string, connect: () => unknown, options: ModelOptions<never, never>) {
    const { key = "$all", stallMs = 30_000, setup, apply, erase, forget } = known("options", options, OPTIONS);
    if (typeof connect !== "function") {
      throw new TypeError("expected a function that returns a connection, such as () => pool.connect()");
    }
    if (atLeast(1, "stallMs", stallMs) > STALL_MS_MAX) throw new RangeError(`stallMs must be at most ${STALL_MS_MAX}`);
    if (forget !== undefined && !session.keyring.isConfigured) {
      throw new TypeError("a read model with forget needs a client with the option `secrets`");
    }
    const selection = new Selection(key, options);
    const [table, database] = [ModelTable.of(name, selection), new SqlDatabase(connect, stallMs)];
    this.#model = { session, database, table, selection, stallMs };
    this.#handlers = { setup, apply, erase, ...(forget !== undefined && { forget }) } as Partial<Handlers>;
  }

  /**
   * Keeps the tables up to date through any outage, until the signal is aborted or the client is closed. Any number of
   * instances may run. Rejects only if no retry would help, as for a changed filter or a missing permission.
   */
  async start(options: CallOptions = {}): Promise<void> {
    const { signal } = known("options", options, ["signal"]);
    for (const [name, handler] of Object.entries(this.#handlers)) {
      if (typeof handler !== "function" || isGeneratorFunction(handler)) {
        throw new TypeError(`a read model needs setup, apply and erase as plain or async functions: check ${name}`);
      }
    }
    if (this.#model.session.keyring.hasSecret && !this.#handlers.forget) {
      throw new TypeError("a read model of a client with a secret needs forget, which removes a subject's values");
    }
    const loop = this.#model.session.loops.begin(true, signal);
    try {
      await new ModelRunner(this.#model, this.#handlers as Handlers, loop).run();
    } finally {
      loop.end();
    }
  }

  /**
   * Resolves once the tables have all events up to a write's position. Without a position, as after an erasure, or with
   * the 0 of a write that has stored nothing, it waits for all that is stored now. After `timeoutMs`, 5 s by default,
   * it throws a ModelTimeoutError.
   */
  async waitFor(position?: bigint, options: CallOptions & { timeoutMs?: number } = {}): Promise<void> {
    const { timeoutMs = 5000, signal } = known("options", options, ["timeoutMs", "signal"]);
    const until = now() + atLeast(0, "timeoutMs", timeoutMs);
    if (position !== undefined) checkPosition(position);
    signal?.throwIfAborted();
    const ending = new AbortController();
    const end = () => ending.abort(new Error("the database or the store hasn't replied"));
    const cancel = alarm(() => until + GRACE_MS, signal, end);
    try {
      await this.#waitUntil(until, position, ending.signal);
    } catch (error) {
      signal?.throwIfAborted();
      throw error;
    } finally {
      cancel();
    }
  }

  /** Throws if the database or the store can't be reached. */
  async status(options: CallOptions = {}): Promise<ModelStatus> {
    const { signal } = known("options", options, ["signal"]);
    const { database, table, stallMs } = this.#model;
    const row = (await database.use(signal, (driver) => table.read(driver, signal))) ?? UNSTARTED;
    const { failure, failedAt } = row;
    const rest = { failure, failedAt, skipped: [...skippedIn(row)] };
    if (row.isTorn) return printable({ state: "torn", ...rest });
    const checkpoint = row.checkpoint === NEW ? "0" : row.checkpoint;
    const position = positionOf(checkpoint);
    try {
      const lagMs = await this.#lagAfter({ ...row, checkpoint }, signal);
      const isStalled = Math.min(lagMs, Date.now() - row.movedMs) > stallMs;
      const state = failure
        ? "failing"
        : isStalled
          ? "stalled"
          : lagMs || row.checkpoint === NEW
            ? "behind"
            : "current";
      return printable({ state, lagMs, position, ...rest });
    } catch (error) {
      if (error instanceof RestoredError) return printable({ state: "restored", position, ...rest });
      throw error;
    }
  }

  /**
   * Leaves out the event at which the model is failing, and records that. If the status has no `failedAt`, it takes any
   * event of the store's transaction that is failing. It refuses all other positions.
   */
  async skip(position: bigint, options: CallOptions = {}): Promise<void> {
    const { signal } = known("options", options, ["signal"]);
    const { database, table } = this.#model;
    checkPosition(position);
    const row = await database.use(signal, (driver) => table.read(driver, signal));
    const suspects = row ? await this.#suspectsOf(row, signal) : [];
    const seen = suspects.includes(position) ? row : undefined;
    if (await this.#change((own) => own.skip(position, seen), signal)) return;
    const advice = suspects.length ? `one of ${suspects.join(", ")}` : "the failedAt of its status";
    throw new RangeError(`${table.name} isn't failing at an event at ${position}: pass ${advice}`);
  }

  /** Makes the instances run `setup` again, and apply all events from the start. */
  async reset(options: CallOptions = {}): Promise<void> {
    const { signal } = known("options", options, ["signal"]);
    if (!(await this.#change((table) => table.reset(), signal))) {
      throw new RangeError(`${this.#model.table.name} has never been started on this database: check the name`);
    }
  }

  /** Polls the row through any outage. The store must confirm the checkpoint, which a restore may have made void. */
  async #waitUntil(until: number, position: bigint | undefined, signal: AbortSignal): Promise<void> {
    const { session, database, table, selection } = this.#model;
    const begun = now();
    const pause = () => {
      const pauseMs = Math.min(Math.max((now() - begun) / 5, POLL_MS_MIN), POLL_MS_MAX);
      return sleepUntil(Math.min(now() + pauseMs, until), signal);
    };
    const goesOn = () => now() < until && !signal.aborted;
    let target = position && position >= FIRST_TIMED ? position : undefined;
    // A pool's connection goes back between two polls, so that waiting calls can't starve the model.
    const poll = async (driver: Driver) => {
      for (; ; await pause()) {
        const row = await table.read(driver, signal);
        if (row && /^\d/.test(row.checkpoint) && positionOf(row.checkpoint) >= (target as bigint)) return row;
        if (driver.kind === "pooled" || !goesOn()) return undefined;
      }
    };
    let cause: unknown;
    do {
      try {
        target ??= asPosition(await session.ask<Text>(["EPOSITION"], { signal }));
        const row = await database.use(signal, poll);
        if (row) return await selection.confirm(session, row.checkpoint, signal);
        cause = undefined;
      } catch (error) {
        if (isFinal(error) || error instanceof RestoredError) throw error;
        cause = error;
        await sleepUntil(Math.min(now() + POLL_MS_MAX, until), signal);
      }
      await pause();
    } while (goesOn());
    const status = await this.status({ signal }).catch((error) => {
      cause ??= error;
      return undefined;
    });
    const message = `${table.name} hasn't reached ${target ?? "the store's end"} in time. Its state is`;
    throw new ModelTimeoutError(`${message} ${status?.state ?? "unknown"}`, status, cause ? { cause } : {});
  }

  /** Returns the age of the first item after the checkpoint, or 0 if there is none. */
  async #lagAfter(row: ModelRow, signal?: AbortSignal): Promise<number> {
    const [first] = await this.#waitingAfter(row, false, signal);
    if (!first) return 0;
    const isTimed = first.kind === "forgotten" || first.position >= FIRST_TIMED;
    const storedMs = isTimed ? Number(first.position / 1_000_000n) : +first.timestamp;
    return Math.max(Date.now() - storedMs, 1);
  }

  /** Returns the positions of a failing transaction's events, unless the row blames one or an erasure is among them. */
  async #suspectsOf(row: ModelRow, signal?: AbortSignal): Promise<bigint[]> {
    if (!row.failure || row.failedAt || row.isTorn || row.checkpoint === NEW) return [];
    const events = await this.#waitingAfter(row, true, signal);
    return events.some(({ kind, stream }) => kind === "forgotten" || stream === "$deletions")
      ? []
      : events.map(({ position }) => position);
  }

  /**
   * Returns the first events after the checkpoint that have items, and the subjects that were forgotten among them. If
   * `isWhole`, the events are those of one transaction.
   */
  async #waitingAfter(row: ModelRow, isWhole: boolean, signal?: AbortSignal): Promise<(RecordedEvent | Forgotten)[]> {
    const { session } = this.#model;
    const [selection, skipped] = [this.#model.selection.forgetting(row.forgets), skippedIn(row)];
    for (let [checkpoint, count] = [row.checkpoint, 1]; ; count = Math.min(2 * count, PAGE_EVENTS)) {
      const words = isWhole ? ["COUNT", 1, "WHOLE"] : ["COUNT", count];
      const page = await selection.scan(session, checkpoint, words, { signal, deadline: session.deadline() });
      const events = page.events
        .map((stored) => session.codec.decode(stored, selection.key))
        .filter((event) => selection.itemsOf(event).some((item) => isWanted(item, skipped)));
      const waiting = [...events, ...page.forgotten].sort((a, b) => Number(a.position - b.position));
      if (waiting.length || !page.has_more) return waiting;
      checkpoint = `${page.checkpoint}`;
    }
  }

  /** Commits one statement, and resolves to false if it has found no row to change. */
  #change(statement: (table: ModelTable) => string, signal?: AbortSignal): Promise<boolean> {
    const { database, table } = this.#model;
    return database.use(signal, async (driver) => {
      await table.read(driver, signal); // refuses another filter
      const rollback = await driver.transact([statement(table.on(driver))], { stop: signal });
      if (rollback && !(rollback.error instanceof RowChangedError)) throw rollback.error;
      return !rollback;
    });
  }
}

const UNSTARTED: Readonly<ModelRow> = { checkpoint: NEW, isTorn: false, movedMs: 0, skipped: "", forgets: false };

function checkPosition(position: bigint): bigint {
  if (typeof position === "bigint" && position >= 0n && position < 2n ** 63n) return position;
  throw new TypeError(
    `expected a position, which is a bigint such as the position of an append, not a ${typeof position}`,
  );
}

/** Lets JSON.stringify take the status, as for a health check. Its positions become strings. */
function printable(status: ModelStatus): ModelStatus {
  const { position, failedAt, skipped } = status;
  const texts = { position: position?.toString(), failedAt: failedAt?.toString(), skipped: skipped.map(String) };
  return Object.defineProperty(status, "toJSON", { value: () => ({ ...status, ...texts }) });
}
