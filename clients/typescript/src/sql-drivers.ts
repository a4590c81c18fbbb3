// Gives the SQL drivers of an application one interface: `pg`, PGlite, and the synchronous ones for SQLite.
//
// The library imports none of them, and tells them apart by their members. Each keeps the application's own queries out
// of a read model's transaction in its own way. A connection of `pg` belongs to the model alone. PGlite queues other
// queries behind its `transaction`. On a SQLite handle that is shared, the transaction never awaits anything.

import type { EventEmitter } from "node:events";
import { Misuse, perform, type Rollback, type Signals, type Step } from "./transacting.js";
import { now, sleepUntil, unlessAborted } from "./waiting.js";

const LOCK_POLL_MS = 5;

/** A connection of `pg`, a PGlite, or a handle of SQLite. A pool has a `totalCount`, and is no connection. */
export type SqlConnection = { query(text: string): unknown; totalCount?: never } | { prepare(text: string): unknown };

/** What the handlers get: the connection, or for PGlite its `Transaction`. */
export type SqlOf<C> = C extends {
  isInTransaction(): boolean;
  transaction(callback: (transaction: infer T) => never): unknown;
}
  ? T
  : C;

export type SqlRow = Record<string, unknown>;

export interface Driver {
  readonly kind: "pooled" | "client" | "pglite" | "sqlite" | "shared sqlite";
  /** What `connect` has returned, if that has schemas as in PostgreSQL. */
  readonly postgresql?: object;
  /** The quoted name of its current schema, which SqlDatabase fills in. */
  schema?: string;
  /** Runs one statement outside a transaction. */
  execute(statement: string, signal?: AbortSignal): Promise<unknown>;
  select(statement: string, signal?: AbortSignal): Promise<SqlRow[]>;
  /** Resolves to nothing once the steps are committed. After a rejection, the connection must be closed as broken. */
  transact(steps: readonly Step[], signals: Signals): Promise<Rollback | undefined>;
  /** Closes or releases the connection, unless it is shared. */
  close(isBroken: boolean): void;
}

interface PgClient extends EventEmitter {
  query(text: string): Promise<{ rows: SqlRow[]; rowCount: number }>;
  end(): Promise<void>;
  release?(destroy: boolean): void;
  getTransactionStatus?(): string;
  connection?: EventEmitter;
  _connected?: boolean;
  _connecting?: boolean;
}

interface PgliteQueries {
  query(text: string): Promise<{ rows: SqlRow[]; affectedRows: number }>;
}

interface Pglite extends PgliteQueries {
  isInTransaction(): boolean;
  transaction<T>(callback: (transaction: PgliteQueries) => Promise<T>): Promise<T>;
}

interface SqliteStatement {
  all(): SqlRow[];
  run(): { changes: number | bigint };
  finalize?(): void;
}

interface SqliteHandle {
  prepare(text: string): SqliteStatement;
  exec(text: string): unknown;
  close(): void;
  inTransaction?: boolean;
  isTransaction?: boolean;
}

/** Wraps what `connect` has returned. `stallMs` is how long a lock may be held idly, or waited for. */
export function driverOf(connection: unknown, stallMs: number, isShared = false): Driver {
  const it = Object(connection);
  if (it.prepare && it.exec && typeof (it.inTransaction ?? it.isTransaction) === "boolean") {
    return new SqliteDriver(it, stallMs, isShared);
  }
  if (it.isInTransaction && it.transaction) return new PgliteDriver(it, stallMs);
  if (it.query && it.on && (it.getTransactionStatus || it.connection?.on)) return new PgDriver(it, stallMs);
  throw new Misuse(
    it.connect && "totalCount" in it
      ? "connect has returned a pool, whose queries share no transaction: pass () => pool.connect()"
      : "connect must return a connection of pg, a PGlite, or a synchronous SQLite handle that has inTransaction " +
          "or isTransaction",
  );
}

class PgDriver implements Driver {
  readonly kind: "pooled" | "client";
  /** The server's last transaction status, for the versions of `pg` that don't keep it. I means idle. */
  #status = "I";
  /** Why the connection was lost, which the errors of later queries don't say. */
  #loss?: Error;

  constructor(
    private readonly client: PgClient,
    private readonly stallMs: number,
  ) {
    if (client._connected === false && !client._connecting) {
      throw new Misuse("connect has returned a Client that isn't connected: await its connect() first");
    }
    this.kind = client.release ? "pooled" : "client";
    client.on("error", this.#onError); // without a listener, a lost connection would end the process
    client.connection?.on("readyForQuery", this.#onReady);
  }

  get postgresql(): object {
    return this.client;
  }

  async execute(statement: string, signal?: AbortSignal): Promise<{ rows: SqlRow[]; rowCount: number }> {
    if (this.#loss) throw this.#loss;
    return unlessAborted(this.client.query(statement), signal);
  }

  async select(statement: string, signal?: AbortSignal): Promise<SqlRow[]> {
    return (await this.execute(statement, signal)).rows;
  }

  async transact(steps: readonly Step[], signals: Signals): Promise<Rollback | undefined> {
    const { client, stallMs } = this;
    await this.execute(`BEGIN; SET LOCAL idle_in_transaction_session_timeout = ${Math.ceil(stallMs)}`, signals.stop);
    const isOpen = () => (client.getTransactionStatus?.() ?? this.#status) !== "I";
    const execute = async (statement: string) => (await this.execute(statement)).rowCount;
    return perform({ sql: client, isOpen, execute }, steps, signals);
  }

  /** A connection that is ended keeps the listener, since it may still report an error. */
  close(isBroken: boolean): void {
    const { client } = this;
    const destroys = isBroken || Boolean(this.#loss);
    client.connection?.off("readyForQuery", this.#onReady);
    if (!client.release) return void client.end().catch(() => {});
    if (!destroys) client.off("error", this.#onError);
    client.release(destroys);
  }

  readonly #onError = (error: Error) => {
    this.#loss ??= error;
  };

  readonly #onReady = ({ status }: { status: string }) => {
    this.#status = status;
  };
}

class PgliteDriver implements Driver {
  readonly kind = "pglite";

  constructor(
    private readonly pglite: Pglite,
    private readonly stallMs: number,
  ) {}

  get postgresql(): object {
    return this.pglite;
  }

  async execute(statement: string, signal?: AbortSignal): Promise<{ rows: SqlRow[] }> {
    await this.#awaitTurn(signal);
    return unlessAborted(this.pglite.query(statement), signal);
  }

  async select(statement: string, signal?: AbortSignal): Promise<SqlRow[]> {
    return (await this.execute(statement, signal)).rows;
  }

  async transact(steps: readonly Step[], signals: Signals): Promise<Rollback | undefined> {
    await this.#awaitTurn(signals.stop);
    return this.pglite.transaction((sql) => {
      const execute = async (statement: string) => (await sql.query(statement)).affectedRows;
      return perform({ sql, isOpen: () => this.pglite.isInTransaction(), execute }, steps, signals);
    });
  }

  close(): void {}

  /** PGlite queues nothing behind a transaction that the application has begun with a plain BEGIN. */
  async #awaitTurn(signal?: AbortSignal): Promise<void> {
    if (!this.pglite.isInTransaction()) return;
    await patiently(this.stallMs, signal, () => {
      if (this.pglite.isInTransaction()) throw new Error("the database is locked by another transaction");
    });
  }
}

/** Locks are taken by `exec`. In libsql, a prepared statement that has met a lock stays active, and blocks others. */
class SqliteDriver implements Driver {
  readonly kind: "sqlite" | "shared sqlite";
  #hasSetUp = false;
  #isClosed = false;

  constructor(
    private readonly handle: SqliteHandle,
    private readonly stallMs: number,
    private readonly isShared: boolean,
  ) {
    this.kind = isShared ? "shared sqlite" : "sqlite";
  }

  execute(statement: string, signal?: AbortSignal): Promise<number> {
    return this.#inTurn(signal, () => this.#run(statement));
  }

  select(statement: string, signal?: AbortSignal): Promise<SqlRow[]> {
    return this.#inTurn(signal, () => {
      try {
        this.handle.exec("BEGIN; SELECT count(*) FROM sqlite_master");
        return this.#prepared(statement, (it) => it.all());
      } finally {
        if (this.#isOpen()) this.handle.exec("COMMIT");
      }
    });
  }

  transact(steps: readonly Step[], signals: Signals): Promise<Rollback | undefined> {
    const { handle: sql, isShared, stallMs } = this;
    // A COMMIT may have to wait for readers in other processes.
    const execute = (statement: string) =>
      isShared || statement !== "COMMIT"
        ? this.#run(statement)
        : patiently(stallMs, signals.cutoff, () => this.#run(statement));
    return this.#inTurn(signals.stop, () => {
      signals.stop?.throwIfAborted();
      this.#run("BEGIN IMMEDIATE");
      const transaction = { sql, mustNotWait: isShared, isSynchronous: true, isOpen: () => this.#isOpen(), execute };
      return perform(transaction, steps, signals).catch((error) => {
        if (this.#isOpen()) this.#run("ROLLBACK");
        throw error;
      });
    });
  }

  close(): void {
    if (this.isShared) return;
    this.#isClosed = true;
    this.handle.close();
  }

  /**
   * Waits for locks, and for a transaction of the application on this handle. SQLite's own wait is turned off where
   * the handle is the model's: it would block the event loop, on which the lock's owner may be running.
   */
  #inTurn<T>(signal: AbortSignal | undefined, attempt: () => T | Promise<T>): Promise<T> {
    if (!this.isShared && !this.#hasSetUp) this.handle.exec("PRAGMA busy_timeout = 0");
    this.#hasSetUp = true;
    return patiently(this.stallMs, signal, () => {
      if (this.#isOpen()) throw new Error("the database is locked by another transaction on the same handle");
      return attempt();
    });
  }

  #isOpen(): boolean {
    return !this.#isClosed && Boolean(this.handle.inTransaction ?? this.handle.isTransaction);
  }

  #run(statement: string): number {
    if (!/^(UPDATE|INSERT)/.test(statement)) {
      this.handle.exec(statement);
      return 0;
    }
    return Number(this.#prepared(statement, (it) => it.run().changes));
  }

  #prepared<T>(statement: string, use: (prepared: SqliteStatement) => T): T {
    const prepared = this.handle.prepare(statement);
    try {
      return use(prepared);
    } finally {
      prepared.finalize?.();
    }
  }
}

/** Repeats an attempt while it throws that the database is locked. A promise that it returns is never repeated. */
async function patiently<T>(forMs: number, signal: AbortSignal | undefined, attempt: () => T | Promise<T>): Promise<T> {
  for (const until = now() + forMs; ; signal?.throwIfAborted()) {
    try {
      return attempt();
    } catch (error) {
      if (now() >= until || !/database is locked/.test((error as Error).message)) throw error;
    }
    await sleepUntil(now() + LOCK_POLL_MS, signal);
  }
}
