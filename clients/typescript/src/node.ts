import { Connection, type Failure } from "./connection.js";
import type { Endpoint } from "./endpoint.js";
import type { Command } from "./resp.js";
import { Semaphore } from "./waiting.js";

/** One server, and the pool of connections to it. */
export class Node {
  readonly address: string;
  /** Limits the connections of the requests that don't block. */
  readonly places: Semaphore;
  readonly #idle: Connection[] = [];

  constructor(
    readonly endpoint: Endpoint,
    private readonly closed: AbortSignal,
  ) {
    this.address = `${endpoint.host}:${endpoint.port}`;
    this.places = new Semaphore(endpoint.maxConnections);
  }

  /** Makes one try, which ends by `until`. */
  async send(commands: readonly Command[], until: number, signal?: AbortSignal): Promise<unknown[]> {
    while (this.#idle.at(-1)?.isOpen === false) this.#idle.pop()?.close();
    const connection = this.#idle.pop() ?? new Connection(this.endpoint);
    try {
      if (!connection.isOpen) await connection.open(until, signal);
      return await connection.send(commands, until, signal);
    } catch (error) {
      if (commands.length > 1) connection.close(); // its watches and other state must not reach the next caller
      // A firewall may have forgotten the others too, and each would cost a timeout.
      if ((error as Failure).code === "CONNECTION" && !signal?.aborted) this.closeIdle();
      throw error;
    } finally {
      if (connection.isOpen && !this.closed.aborted) this.#idle.push(connection);
      else connection.close();
    }
  }

  closeIdle(): void {
    for (const connection of this.#idle.splice(0)) connection.close();
  }
}
