// Reads and changes a read model's row in the table `sierradb_models`, which is the same for all languages.
//
// The row is the model's only state. Its `checkpoint` is NEW until `setup` has run, and then the store's checkpoint up
// to which the tables are complete. Within a batch's transaction it is a random mark, so a mark that others can see
// means that a handler has committed half a batch: the model is torn. So it is if a handler's query has come after the
// commit. `source` is a hash of the model's filter. `forgets` tells whether the instance that ran `setup` had the
// handler `forget`. All others must agree, since one without it passes forgotten subjects and leaves their values.
//
// In PostgreSQL, every statement names the connection's current schema. Otherwise `search_path` could lead two
// deployments, each with tables of its own, to one row. In SQLite they name `main`, because of attached files.
//
// The statements have no parameters, whose syntax differs between drivers. `quoted` admits only harmless text.

import { createHash, randomBytes } from "node:crypto";
import { own } from "./redacting.js";
import type { Selection } from "./selection.js";
import type { Driver } from "./sql-drivers.js";
import { Misuse } from "./transacting.js";

export const NEW = "new";
const MARK = "torn-";
const SHAPE = `(name varchar(64) PRIMARY KEY, source varchar(64),
  checkpoint varchar(128), moved_ms bigint, failure varchar(128), failed_at bigint, skipped text, forgets integer)`;
const LATER_SCHEMAS = `SELECT quote_ident(nspname) AS schema FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relname = 'sierradb_models' AND nspname = ANY(current_schemas(false)) AND nspname <> current_schema()
  AND has_table_privilege(pg_class.oid, 'SELECT')`;
// Some drivers would round a position to a double.
const COLUMNS = "source, checkpoint, moved_ms, failure, CAST(failed_at AS text) AS failed_at, skipped, forgets";

export interface ModelRow {
  checkpoint: string;
  isTorn: boolean;
  movedMs: number;
  failure?: string;
  failedAt?: bigint;
  /** The positions of the skipped events, each after a space. */
  skipped: string;
  forgets: boolean;
}

export class ModelTable {
  private constructor(
    readonly name: string,
    private readonly source: string,
    private readonly table = "sierradb_models",
  ) {}

  static of(name: string, { key, filter: { types = [], tags = [], match = [] } }: Selection): ModelTable {
    if (typeof name !== "string" || !/^[\w.@-]{1,64}$/.test(name)) {
      throw new TypeError(`a read model's name has 1 to 64 letters, digits or characters of _.@-, unlike '${name}'`);
    }
    const byBytes = (a: string, b: string) => Buffer.compare(Buffer.from(a), Buffer.from(b));
    const parts = [[key], types, tags, match].map((part) => [...new Set(part)].sort(byBytes).join("\n"));
    return new ModelTable(name, createHash("sha256").update(parts.join("\n\n")).digest("hex"));
  }

  /** Returns the table whose statements are for this connection. */
  on({ schema = "main" }: Driver): ModelTable {
    return new ModelTable(this.name, this.source, `${schema}.sierradb_models`);
  }

  /** Resolves to nothing if no instance has started yet. Throws if the row was made with another filter. */
  async read(driver: Driver, signal?: AbortSignal): Promise<ModelRow | undefined> {
    const { table } = this.on(driver);
    const select = () => driver.select(`SELECT ${COLUMNS} FROM ${table} WHERE name = '${this.name}'`, signal);
    const [row] = await select().catch(async (error) => {
      if (signal?.aborted || !(error?.code === "42P01" || /no such table/.test(`${error}`))) throw error;
      await this.#refuseNamesake(driver, signal);
      // Another instance may create the table at the same moment, and so make this statement fail.
      const created = driver.execute(`CREATE TABLE IF NOT EXISTS ${table} ${SHAPE}`, signal);
      return created.then(select, (refusal) => select().catch(() => Promise.reject(refusal)));
    });
    if (!row) return void (await this.#refuseNamesake(driver, signal));
    if (row.source !== this.source) {
      throw new Misuse(`${this.name} was built with another key or filter: give the new model a new name`);
    }
    return {
      checkpoint: `${row.checkpoint}`,
      isTorn: `${row.checkpoint}`.startsWith(MARK),
      movedMs: Number(row.moved_ms),
      failure: (row.failure as string | null) ?? undefined,
      failedAt: row.failed_at ? BigInt(`${row.failed_at}`) : undefined,
      skipped: `${row.skipped ?? ""}`,
      forgets: Boolean(row.forgets),
    };
  }

  insert(): string {
    const values = `'${this.name}', '${this.source}', '${NEW}', 0, NULL, NULL, '', NULL`;
    return `INSERT INTO ${this.table} VALUES (${values}) ON CONFLICT DO NOTHING`;
  }

  /**
   * Returns the first and the last statement of a batch. The first locks the row, and fails if another instance, `skip`
   * or `reset` has changed it since it was read. `undo` takes back a mark that has been committed. Only the batch of
   * `setup` stores `forgets`.
   */
  advance(row: ModelRow, to: string, forgets: boolean): { fence: string; move: string; undo: string } {
    const mark = `checkpoint = '${MARK}${randomBytes(8).toString("hex")}'`;
    const moved = `checkpoint = ${quoted(to)}, moved_ms = ${Date.now()}, failure = NULL, failed_at = NULL`;
    const identity = row.checkpoint === NEW ? `, forgets = ${forgets ? 1 : "NULL"}` : "";
    const undo = this.#update(`checkpoint = ${quoted(row.checkpoint)}`, mark);
    return { fence: this.#update(mark, unchanged(row)), move: this.#update(moved + identity, mark), undo };
  }

  fail(row: ModelRow, failure: string, position?: bigint): string {
    return this.#update(`failure = ${quoted(failure)}, failed_at = ${position ?? "NULL"}`, unchanged(row));
  }

  /** A model that has been reset meanwhile will lose its wrong rows anyway. */
  tear(): string {
    const torn = `checkpoint = '${MARK}late', failure = 'TransactionEndedError', failed_at = NULL`;
    return this.#update(torn, `source = '${this.source}' AND checkpoint <> '${NEW}'`);
  }

  /** The row must be failing at that position, or else still be as it was `seen`. */
  skip(position: bigint, seen?: ModelRow): string {
    return this.#update(
      `skipped = skipped || ' ${position}', failure = NULL, failed_at = NULL`,
      seen ? unchanged(seen) : `failed_at = ${position}`,
    );
  }

  reset(): string {
    const blank = `checkpoint = '${NEW}', moved_ms = ${Date.now()}, failure = NULL, failed_at = NULL, skipped = ''`;
    return this.#update(`${blank}, forgets = NULL`, `source = '${this.source}'`);
  }

  /** Throws if a later schema of `search_path` has a model of this name, whose tables the handlers would reach. */
  async #refuseNamesake(driver: Driver, signal?: AbortSignal): Promise<void> {
    for (const { schema } of driver.schema ? await driver.select(LATER_SCHEMAS, signal) : []) {
      const rows = await driver.select(`SELECT 1 FROM ${schema}.sierradb_models WHERE name = '${this.name}'`, signal);
      if (!rows.length) continue;
      throw new Misuse(
        `${this.name} is a model of the schema ${schema}, but the current schema is ${driver.schema}: ` +
          "put that first in search_path, or give this model another name",
      );
    }
  }

  #update(columns: string, condition: string): string {
    return `UPDATE ${this.table} SET ${columns} WHERE name = '${this.name}' AND ${condition}`;
  }
}

export function skippedIn({ skipped }: ModelRow): Set<bigint> {
  return new Set(skipped.match(/\d+/g)?.map(BigInt));
}

function unchanged({ checkpoint, skipped, forgets }: ModelRow): string {
  return `checkpoint = ${quoted(checkpoint)} AND skipped = ${quoted(skipped)} AND forgets ${forgets ? "= 1" : "IS NULL"}`;
}

function quoted(text: string): string {
  if (!/^[\w.@ -]*$/.test(text)) throw own(new Error("sierradb_models has a malformed value: call reset"));
  return `'${text}'`;
}
