// Runs the steps of one SQL transaction of a read model, on any driver.
//
// A step is a statement of the library, which must change one row, or a call of the application's handler. A step is
// awaited only if it returns a promise. So on a synchronous driver no other code runs between BEGIN and COMMIT, which
// lets a model share a SQLite handle with its application.
//
// Outside a transaction, these drivers commit each statement at once. A handler therefore gets a proxy of the
// connection, which refuses all calls once the handler has ended the transaction, or has returned.

import { unlessAborted } from "./waiting.js";

export type Step = string | ((sql: object) => unknown);

/** A transaction that has just begun. */
export interface Transaction {
  /** What the handlers work on. */
  sql: object;
  /** Other code would use the connection while a handler waits. */
  mustNotWait?: boolean;
  isOpen(): boolean;
  /** Returns the number of changed rows. */
  execute(statement: string): number | Promise<number>;
}

/** `stop` ends the wait for the first step, which takes the lock. `cutoff` ends the wait for any other. */
export interface Signals {
  stop?: AbortSignal;
  cutoff?: AbortSignal;
}

/** Says why a transaction was rolled back. COMMIT counts as the step after the last. */
export interface Rollback {
  step: number;
  error: unknown;
}

/** A mistake in the application's code, which no retry would mend. */
export class Misuse extends TypeError {}

/** A statement has found its row in another state than it expected. */
export class RowChangedError extends Error {
  override name = "RowChangedError";
}

export class TransactionEndedError extends Error {
  override name = "TransactionEndedError";
  override message = "a handler must neither commit nor roll back, and must await all its queries";
}

export const MUST_NOT_WAIT =
  "the model shares its SQLite handle, so other queries would run inside its transaction while a handler waits: " +
  "make the handlers synchronous, or let connect open a new handle each time";

/**
 * Takes the steps and commits, or else rolls back and says why. It throws if the connection is lost or a signal is
 * aborted, which is no step's fault. The caller must then end the transaction.
 */
export async function perform(
  transaction: Transaction,
  steps: readonly Step[],
  { stop, cutoff }: Signals,
): Promise<Rollback | undefined> {
  if (!transaction.isOpen()) throw new Misuse("BEGIN has no effect on this connection: connect must return a session");
  let isLent = false;
  const sql = guarded(transaction.sql, () => isLent && transaction.isOpen());
  let [step, signal] = [0, stop];
  try {
    for (const one of steps) {
      signal?.throwIfAborted();
      isLent = typeof one === "function";
      let result = typeof one === "function" ? one(sql) : transaction.execute(one);
      if (isThenable(result)) result = await (transaction.mustNotWait ? refuse(result) : unlessAborted(result, signal));
      if (!transaction.isOpen()) throw new TransactionEndedError();
      if (!isLent && result !== 1) throw new RowChangedError("the model's row has changed");
      [step, signal, isLent] = [step + 1, cutoff, false];
    }
    await unlessAborted(transaction.execute("COMMIT"), signal);
  } catch (error) {
    isLent = false;
    if (signal?.aborted) throw error;
    try {
      if (transaction.isOpen()) await unlessAborted(transaction.execute("ROLLBACK"), signal);
    } catch {
      throw error;
    }
    return { step, error };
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

function guarded(connection: object, isUsable: () => boolean): object {
  return new Proxy(connection, {
    get(target, name) {
      const member = Reflect.get(target, name);
      if (typeof member !== "function" || name === "constructor") return member;
      return (...args: unknown[]) => {
        if (!isUsable() || name === "release" || name === "end" || name === "close") throw new TransactionEndedError();
        return Reflect.apply(member, target, args);
      };
    },
  });
}
