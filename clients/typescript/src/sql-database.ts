// Lends a read model its connections, which come from the application's function `connect`.
//
// That function either makes a connection for each call, which the library then closes or releases, or it returns the
// application's only one. Such a shared connection is never closed. The library finds out which it is before it sends
// anything, and refuses to share a connection of `pg`, on which the application's queries would join its transactions.

import { type Driver, driverOf } from "./sql-drivers.js";
import { Misuse } from "./transacting.js";
import { unlessAborted } from "./waiting.js";

const NOT_ITS_OWN =
  "connect has returned the same connection twice, so other queries would run inside the model's transaction: " +
  "pass () => pool.connect(), or connect a new Client each time";

export class SqlDatabase {
  /** Resolves to the shared connection, if there is one. */
  #examined?: Promise<Driver | undefined>;
  /** The current schema of each connection to PostgreSQL, as it was at the first use. */
  readonly #schemas = new WeakMap<object, string>();

  constructor(
    private readonly connect: () => unknown,
    private readonly stallMs: number,
  ) {}

  /** Calls `work` with a connection, which is destroyed if that fails. The signal ends the wait for the connection. */
  async use<T>(signal: AbortSignal | undefined, work: (driver: Driver) => Promise<T>): Promise<T> {
    const opening = this.#open();
    let driver: Driver;
    try {
      driver = await unlessAborted(opening, signal);
    } catch (error) {
      opening.then((late) => late.close(false)).catch(() => {});
      throw error;
    }
    let isBroken = true;
    try {
      if (driver.postgresql) driver.schema = await this.#schemaOf(driver.postgresql, driver, signal);
      const result = await work(driver);
      isBroken = false;
      return result;
    } finally {
      driver.close(isBroken);
    }
  }

  async #schemaOf(connection: object, driver: Driver, signal?: AbortSignal): Promise<string> {
    const schema =
      this.#schemas.get(connection) ??
      (await driver.select("SELECT quote_ident(current_schema()) AS it", signal))[0]?.it;
    if (typeof schema !== "string") {
      throw new Misuse("search_path has no schema that exists and that this user may use: create one, or correct it");
    }
    this.#schemas.set(connection, schema);
    return schema;
  }

  async #open(): Promise<Driver> {
    this.#examined ??= this.#examine().catch((error) => {
      if (!(error instanceof Misuse)) this.#examined = undefined;
      throw error;
    });
    return (await this.#examined) ?? driverOf(await this.connect(), this.stallMs);
  }

  async #examine(): Promise<Driver | undefined> {
    const connection = await this.connect();
    const first = driverOf(connection, this.stallMs);
    if (first.kind === "pglite") return first; // a second instance would corrupt its folder
    if (first.kind === "pooled") return this.#examinePool(first);
    let second: unknown;
    try {
      second = await this.connect();
    } finally {
      if (second !== connection) first.close(false);
    }
    if (second !== connection) return void driverOf(second, this.stallMs).close(false);
    if (first.kind === "client") throw new Misuse(NOT_ITS_OWN);
    return driverOf(connection, this.stallMs, true);
  }

  /** A pool may have only one connection, so none is held meanwhile. It refuses to take the same one back twice. */
  async #examinePool(first: Driver): Promise<undefined> {
    const release = (driver: Driver) => {
      try {
        driver.close(false);
      } catch (cause) {
        throw new Misuse(NOT_ITS_OWN, { cause });
      }
    };
    release(first);
    release(driverOf(await this.connect(), this.stallMs));
  }
}
