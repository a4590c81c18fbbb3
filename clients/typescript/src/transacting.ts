// Runs the steps of one SQL transaction of a read model, on any driver.
//
// A step is a statement of the library, which must change one row, or a call of the application's handler. A step is
// awaited only if it returns a promise. So on a synchronous driver no other code runs between BEGIN and COMMIT, which
// lets a model share a SQLite handle with its application.
//
// Outside a transaction, these drivers commit each statement at once. A handler therefore gets a proxy of the
// connection, which refuses all calls once the handler has ended the transaction, or has returned. The latter are late
// calls, whose changes are missing from the batch. So a late call before COMMIT rolls the batch back, and one after a
// commit tears the model. After a rollback, it has no effect.

import { own } from "./redacting.js";
import { onAbort, unlessAborted } from "./waiting.js";

export type Step = string | ((sql: object) => unknown);

/** A transaction that has just begun. */
export interface Transaction {
  /** What the handlers work on. */
  sql: object;
  /** Other code would use the connection while a handler waits. */
  mustNotWait?: boolean;
  /** The methods of `sql` return no promises. */
  isSynchronous?: boolean;
  isOpen(): boolean;
  /** Returns the number of changed rows. */
  execute(statement: string): number | Promise<number>;
}

/** `stop` ends the wait for the first step, which takes the lock. `cutoff` ends the wait for any other. */
export interface Signals {
  stop?: AbortSignal;
  cutoff?: AbortSignal;
  watch?: Watch;
}

/** Takes care of a transaction's late calls. */
export interface Watch {
  /** Rolls the transaction back as if its first step had failed, unless COMMIT has been sent. */
  overtaken: AbortSignal;
  /** Is called once if the transaction is committed without a late call. */
  onTear(error: Error): void;
  /** Resolves once the model's row shows the effect of the late calls so far. */
  recorded(): Promise<void>;
}

/** Says why a transaction was rolled back. COMMIT counts as the step after the last. */
export interface Rollback {
  step: number;
  error: unknown;
}

/** A mistake in the application's code, which no retry would mend. */
export class Misuse extends TypeError {
  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    own(this);
  }
}

/** A statement has found its row in another state than it expected. */
export class RowChangedError extends Error {
  override name = "RowChangedError";
}

export class TransactionEndedError extends Error {
  override name = "TransactionEndedError";
  override message = "a handler must neither commit nor roll back, and must await all its queries";

  constructor() {
    super();
    own(this);
  }
}

export const MUST_NOT_WAIT =
  "the model shares its SQLite handle, so other queries would run inside its transaction while a handler waits: " +
  "make the handlers synchronous, or let connect open a new handle each time";

/**
 * Takes the steps and commits, or else rolls back and says why. It throws if the connection is lost or a signal is
 * aborted, which is no step's fault. The caller must then end the transaction.
 */
export function perform(
  transaction: Transaction,
  steps: readonly Step[],
  signals: Signals,
): Promise<Rollback | undefined> {
  return new Performance(transaction, signals).take(steps);
}

interface Prepared {
  run(...args: unknown[]): unknown;
}

class Performance {
  /** A transaction whose COMMIT has got no reply counts as committed. */
  #state: "open" | "committing" | "committed" | "rolled back" = "open";
  #step = 0;
  /** The step whose handler may use the connection. */
  #lentTo?: number;
  /** Why the transaction must not be committed, although no step has thrown. */
  #spoilage?: Rollback;
  /** The error of the first late call. */
  #lateness?: Error;
  /** Ends the wait for the current step. */
  #interrupt: (reason: unknown) => void = () => {};

  constructor(
    private readonly transaction: Transaction,
    private readonly signals: Signals,
  ) {}

  async take(steps: readonly Step[]): Promise<Rollback | undefined> {
    const { transaction, signals } = this;
    if (!transaction.isOpen())
      throw new Misuse("BEGIN has no effect on this connection: connect must return a session");
    // A listener for each step would cost more than all else that the library does for an event.
    const cancels = [signals.stop, signals.cutoff].map((signal) =>
      onAbort(signal, () => signal === this.#signal && this.#interrupt(signal?.reason)),
    );
    const overtaken = signals.watch?.overtaken;
    cancels.push(onAbort(overtaken, () => this.#spoil({ step: 0, error: overtaken?.reason })));
    try {
      for (const one of steps) {
        this.#check();
        const isHandler = typeof one === "function";
        let result = isHandler ? one(this.#lend()) : transaction.execute(one);
        if (isThenable(result)) result = await (transaction.mustNotWait ? refuse(result) : this.#waitFor(result));
        this.#lentTo = undefined;
        if (!transaction.isOpen()) throw new TransactionEndedError();
        if (!isHandler && result !== 1) throw new RowChangedError("the model's row has changed");
        this.#step++;
      }
      if (this.#spoilage) throw this.#spoilage.error;
      this.#state = "committing";
      const reply = transaction.execute("COMMIT");
      if (isThenable(reply)) await unlessAborted(reply, signals.cutoff);
    } catch (error) {
      return await this.#rollBack(error);
    } finally {
      for (const cancel of cancels) cancel();
      if (this.#state === "committing") {
        this.#state = "committed";
        if (this.#lateness) signals.watch?.onTear(this.#lateness);
      }
    }
  }

  get #signal(): AbortSignal | undefined {
    return this.#step ? this.signals.cutoff : this.signals.stop;
  }

  #check(): void {
    this.#signal?.throwIfAborted();
    if (this.#spoilage) throw this.#spoilage.error;
  }

  #waitFor(result: Promise<unknown>): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#interrupt = reject;
      result.then(resolve, reject);
      this.#check();
    });
  }

  #spoil(rollback: Rollback): void {
    if (this.#state !== "open") return;
    this.#spoilage ??= rollback;
    this.#lentTo = undefined;
    this.#interrupt(rollback.error);
  }

  async #rollBack(error: unknown): Promise<Rollback> {
    const { transaction } = this;
    this.#lentTo = undefined;
    if (this.#state === "open") this.#state = "rolled back";
    if (this.#signal?.aborted) throw error;
    try {
      if (transaction.isOpen()) await unlessAborted(transaction.execute("ROLLBACK"), this.#signal);
    } catch {
      throw error;
    }
    this.#state = "rolled back";
    return this.#spoilage ?? { step: this.#step, error };
  }

  /** Returns the connection's proxy for the current step. */
  #lend(): object {
    const step = this.#step;
    this.#lentTo = step;
    return new Proxy(this.transaction.sql, {
      get: (target, name) => {
        const member = Reflect.get(target, name);
        if (typeof member !== "function" || name === "constructor") return member;
        return (...args: unknown[]) => {
          if (name === "escapeLiteral" || name === "escapeIdentifier") return Reflect.apply(member, target, args);
          if (this.#lentTo !== step) return this.#refuseLate(step);
          if (!this.transaction.isOpen() || name === "release" || name === "end" || name === "close") {
            throw new TransactionEndedError();
          }
          const result = Reflect.apply(member, target, args);
          return name === "prepare" ? this.#guard(result as Prepared, step) : result;
        };
      },
    });
  }

  /** Handlers may keep a prepared statement of SQLite for later batches, but must not run it between them. */
  #guard(statement: Prepared, step: number): object {
    const { run } = statement;
    statement.run = (...args) => (this.transaction.isOpen() ? run.apply(statement, args) : this.#refuseLate(step));
    return statement;
  }

  /** Nobody awaits a late call, so its error may end the process. A promise withholds it until the row tells of it. */
  #refuseLate(step: number): Promise<never> {
    const { watch } = this.signals;
    const error = new TransactionEndedError();
    this.#spoil({ step, error });
    if (this.#state === "committed" && !this.#lateness) watch?.onTear(error);
    this.#lateness ??= error;
    if (this.transaction.isSynchronous || !watch) throw error;
    return watch.recorded().then(() => Promise.reject(error));
  }
}

function isThenable(value: unknown): value is Promise<unknown> {
  return typeof (value as Promise<unknown> | undefined)?.then === "function";
}

/** Throws for a handler's promise, whose own rejection would otherwise end the process. */
function refuse(result: Promise<unknown>): never {
  result.then(undefined, () => {});
  throw new Misuse(MUST_NOT_WAIT);
}
