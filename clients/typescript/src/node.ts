// Keeps the connections to one server, and sends each try of a request on one of them.
//
// An ordinary connection serves one try at a time, and then waits in an idle list. A lane is a pipelined connection
// that many calls share. A node has at most one for each key, which stands for the reads or the commits of one bucket
// (shard). A place is one of the `maxConnections` slots. Callers take their places themselves, from the semaphores
// `places` and `shareOf`, before they call `send`.

import { Addresses } from "./addresses.js";
import { Connection, type Failure } from "./connection.js";
import type { Endpoint } from "./endpoint.js";
import { Lane } from "./lane.js";
import type { Command } from "./resp.js";
import { now, Semaphore } from "./waiting.js";

// Once this share of the places beside the lanes is taken, further requests count against their bucket's share.
// Requests without a single bucket have such a share, too. So a stopped bucket and those that span it leave places
// free.
const BUSY_SHARE = 0.5;
const BUCKET_SHARE = 0.2;
const SWEEPS_PER_IDLE_TIME = 4;
const TIMER_MS_MAX = 2 ** 31 - 1;

/** One server, and the connections to it. */
export class Node {
  readonly address: string;
  /** Limits the connections of the requests that don't block. Each lane keeps one of these places. */
  readonly places: Semaphore;
  readonly #shares = new Map<number | undefined, Semaphore>();
  readonly #addresses: Addresses;
  readonly #lanes = new Map<number, Lane>();
  readonly #busy = new Set<Connection>();
  #idle: { connection: Connection; since: number }[] = [];
  #timer?: NodeJS.Timeout;

  constructor(
    readonly endpoint: Endpoint,
    private readonly closed: AbortSignal,
  ) {
    this.address = `${endpoint.host}:${endpoint.port}`;
    this.places = new Semaphore(endpoint.maxConnections);
    this.#addresses = new Addresses(endpoint.host);
  }

  get isBusy(): boolean {
    return this.places.taken - this.#lanes.size >= BUSY_SHARE * (this.endpoint.maxConnections - this.#lanes.size);
  }

  /** Returns the semaphore that a request of this bucket must pass while the node is busy. */
  shareOf(bucket: number | undefined): Semaphore {
    const share = this.#shares.get(bucket) ?? new Semaphore(0);
    share.places = Math.ceil(BUCKET_SHARE * (this.endpoint.maxConnections - this.#lanes.size));
    this.#shares.set(bucket, share);
    return share;
  }

  /** Returns the key's lane if it can take another call. */
  laneOf(key: number): Lane | undefined {
    const lane = this.#lanes.get(key);
    if (lane && !lane.connection.isOpen && lane.isIdle) this.#endLane(key);
    return lane?.admits && lane.connection.isOpen && !this.closed.aborted ? lane : undefined;
  }

  /** Makes one try, which ends by `until`. */
  async send(commands: readonly Command[], until: number, signal?: AbortSignal): Promise<unknown[]> {
    while (this.#idle.at(-1)?.connection.isOpen === false) this.#idle.pop()?.connection.close();
    const connection = this.#idle.pop()?.connection ?? new Connection(this.endpoint, this.#addresses);
    this.#busy.add(connection);
    try {
      if (!connection.isOpen) await connection.open(until, signal);
      return await connection.send(commands, until, signal);
    } catch (error) {
      if (commands.length > 1) connection.close(); // its watches and other state must not reach the next caller
      if ((error as Failure).code === "CONNECTION" && !signal?.aborted) this.#onFailure(connection);
      throw error;
    } finally {
      this.#busy.delete(connection);
      if (connection.isOpen && !this.closed.aborted) this.#keep(connection);
      else connection.close();
    }
  }

  /**
   * Turns the connection that a caller has just used into the key's lane. If this returns true, the lane has taken over
   * the caller's place. Calls that come one at a time need no lane. Half of the places remain for other requests.
   */
  openLane(key: number): boolean {
    const { maxConnections, socketTimeoutMs } = this.endpoint;
    const isShared = this.places.taken > this.#lanes.size + 1 || [...this.#lanes.values()].some((one) => !one.isIdle);
    if (!isShared || this.#lanes.has(key) || 2 * (this.#lanes.size + 1) > maxConnections) return false;
    const { connection } = this.#idle.pop() ?? {};
    if (!connection) return false;
    const lane: Lane = new Lane(connection, socketTimeoutMs, () => {
      if (this.#lanes.get(key) !== lane) return;
      this.#endLane(key);
      this.#onFailure(connection);
    });
    this.#lanes.set(key, lane);
    return true;
  }

  /** Closes the idle connections that were last used before this time. */
  closeIdle(oldest = Infinity): void {
    for (const { connection, since } of this.#idle) if (since < oldest) connection.close();
    this.#idle = this.#idle.filter(({ since }) => since >= oldest);
    for (const [key, lane] of this.#lanes) if (lane.isIdle && lane.heardAt < oldest) this.#endLane(key);
    if (this.#idle.length || this.#lanes.size) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  /** Fails the tries that are under way. */
  closeAll(): void {
    for (const connection of this.#busy) connection.abandon();
    for (const key of this.#lanes.keys()) this.#endLane(key);
    this.closeIdle();
  }

  #keep(connection: Connection): void {
    const { idleTimeoutMs } = this.endpoint;
    this.#idle.push({ connection, since: now() });
    const everyMs = Math.min(idleTimeoutMs / SWEEPS_PER_IDLE_TIME, TIMER_MS_MAX);
    this.#timer ??= setInterval(() => this.closeIdle(now() - idleTimeoutMs), everyMs).unref();
  }

  #endLane(key: number): void {
    this.#lanes.get(key)?.connection.close();
    this.#lanes.delete(key);
    this.places.release();
  }

  /** Closes the idle connections after a failure. A firewall may have dropped them too, and each would time out. */
  #onFailure({ address }: Connection): void {
    if (address) this.#addresses.onFailure(address);
    this.closeIdle();
  }
}
