// Records in a read model's row that it is torn, because a handler has called `sql` after its batch was committed.
//
// The call's error may end the process, so the tear is written at once. On SQLite that needs no turn of the event loop,
// and precedes an unhandled rejection. The other drivers withhold the error until then.
//
// A pool may have no second connection, so the tear takes the instance's own if there is one. It must not join a
// transaction there, which could be rolled back. All transactions of the instance therefore pass through this file, and
// give way to a tear. If the write fails, the instance repeats it before its next batch.

import type { Model } from "./model-runner.js";
import type { Driver } from "./sql-drivers.js";
import { type Rollback, RowChangedError, type Signals, type Step, type Watch } from "./transacting.js";

export class Tears {
  /** The instance's connection, while that is outside a transaction. */
  #idle?: Driver;
  /** Rolls back the instance's transaction, while it has one. */
  #overtaking?: AbortController;
  /** The tear that is yet to be written. */
  #due?: PromiseWithResolvers<void>;
  #hasEnded = false;

  constructor(private readonly model: Model) {}

  /** Calls `work`, during which the connection is the instance's. */
  async holding(driver: Driver, work: () => Promise<void>): Promise<void> {
    this.#idle = driver;
    try {
      await work();
    } finally {
      this.#idle = undefined;
    }
  }

  /** `concluded` resolves once the instance has recorded the transaction's failure, if it has one. */
  async transact(
    driver: Driver,
    steps: readonly Step[],
    signals: Signals,
    concluded?: Promise<void>,
  ): Promise<Rollback | undefined> {
    [this.#idle, this.#overtaking] = [undefined, new AbortController()];
    const watch: Watch = {
      overtaken: this.#overtaking.signal,
      onTear: (error) => this.#tear(error),
      recorded: () => Promise.resolve(concluded).then(() => this.#due?.promise),
    };
    const rollback = await driver.transact(steps, { ...signals, watch }).finally(() => {
      this.#overtaking = undefined;
    });
    this.#idle = driver;
    await this.write(driver);
    return rollback;
  }

  /** Writes the tear that is due, if there is one. */
  async write(driver: Driver): Promise<void> {
    const due = this.#due;
    if (!due) return;
    await driver.execute(this.model.table.on(driver).tear());
    if (this.#due === due) this.#due = undefined;
    due.resolve();
  }

  /** From the instance's end on, each tear gets one attempt. */
  async end(): Promise<void> {
    this.#hasEnded = true;
    if (this.#due) await this.#attempt();
  }

  #tear(error: Error): void {
    if (this.#due) return;
    const { session, table } = this.model;
    this.#due = Promise.withResolvers();
    if (this.#overtaking) this.#overtaking.abort(new RowChangedError("the model is torn"));
    else void this.#attempt();
    session.logger.error(
      `the read model ${table.name} is torn, because a handler has used sql after its batch was committed: ` +
        "await every query, which forEach doesn't, and call reset",
      error,
    );
  }

  async #attempt(): Promise<void> {
    const { session, database, table } = this.model;
    const isLast = this.#hasEnded;
    try {
      await (this.#idle ? this.write(this.#idle) : database.use(undefined, (driver) => this.write(driver)));
    } catch (error) {
      if (!isLast) return;
      this.#due?.resolve();
      this.#due = undefined;
      session.logger.error(`the read model ${table.name} is torn, but its status can't show that: call reset`, error);
    }
  }
}
