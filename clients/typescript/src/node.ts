// Keeps the connections to one IP address, and sends each try of a request on one of them.
//
// An ordinary connection serves one try at a time, and then waits in an idle list. A lane is a pipelined connection
// that many calls share. A node has at most one for each key, which stands for the reads or the commits of one bucket
// (shard). A place is one of the `maxConnections` slots. Callers take their places themselves, from the semaphores
// `places`, `common`, `shareOf` and `keyShareOf`, before they call `send`.
//
// After a failure of the node, its connections are retired. A firewall may have dropped them all, and each would time
// out. And if the address is a load balancer's, only a new connection can reach another server.

import { Connection, type Failure } from "./connection.js";
import type { Endpoint } from "./endpoint.js";
import { Lane } from "./lane.js";
import type { Command } from "./resp.js";
import { now, Semaphore } from "./waiting.js";

// This share of the places beside the lanes is common: any request may have one. Further requests count against their
// bucket's share. Requests without a single bucket have such a share, too. So a stopped bucket and those that span it
// leave places free.
const COMMON_SHARE = 0.5;
const BUCKET_SHARE = 0.2;
// The requests of one partition key get only a part of their bucket's share, so a locked stream leaves places, too.
const KEY_SHARE = 0.05;
// These errors tell of a node that is silent, cut off or starting. TRYAGAIN may concern a single stream.
const NODE_FAILURES = ["CONNECTION", "READONLY", "CLUSTERDOWN", "LOADING", "TIMEOUT", "UPGRADE", "WRITEERR"];
// Error replies retire the connections at most this often, or the retries of many calls would use up the local ports.
const RETIREMENT_MS = 250;
const SWEEPS_PER_IDLE_TIME = 4;
const TIMER_MS_MAX = 2 ** 31 - 1;

/** Sends one command on a try's connection, and resolves to its reply. */
export type Ask = (command: Command) => Promise<unknown>;

/** Runs before each try of a request, on that try's connection. What it throws ends the try. */
export interface Gate {
  pass(connection: object, ask: Ask): Promise<void>;
}

/** One server, and the connections to it. */
export class Node {
  /** The URL's host and port, for errors and hooks. */
  readonly address: string;
  /** The address is unknown until the host's name has been looked up. */
  ip?: string;
  /** Limits the connections of the requests that don't block. Each lane keeps one of these places. */
  readonly places: Semaphore;
  readonly #common = new Semaphore(0);
  readonly #shares = new Map<number | undefined, Semaphore>();
  readonly #keyShares = new Map<number, Semaphore>();
  readonly #lanes = new Map<number, Lane>();
  readonly #busy = new Set<Connection>();
  #idle: { connection: Connection; since: number }[] = [];
  #timer?: NodeJS.Timeout;
  #retiredAt = -Infinity;

  constructor(
    readonly endpoint: Endpoint,
    private readonly closed: AbortSignal,
    private readonly locate: () => Promise<string>,
  ) {
    this.address = `${endpoint.host}:${endpoint.port}`;
    this.places = new Semaphore(endpoint.maxConnections);
  }

  get isConnected(): boolean {
    return this.#connections().some(({ isOpen }) => isOpen);
  }

  get common(): Semaphore {
    return this.#sized(this.#common, COMMON_SHARE);
  }

  /** Returns the semaphore that a request of this bucket must pass if no common place is free. */
  shareOf(bucket: number | undefined): Semaphore {
    const share = this.#shares.get(bucket) ?? new Semaphore(0);
    this.#shares.set(bucket, share);
    return this.#sized(share, BUCKET_SHARE);
  }

  /** Returns the same for a partition key's number. A caller that is done with it must call `forgetKeyShare`. */
  keyShareOf(number: number): Semaphore {
    const share = this.#keyShares.get(number) ?? new Semaphore(0);
    this.#keyShares.set(number, share);
    return this.#sized(share, KEY_SHARE);
  }

  forgetKeyShare(number: number): void {
    if (!this.#keyShares.get(number)?.taken) this.#keyShares.delete(number);
  }

  /** Returns the key's lane if it can take another call. */
  laneOf(key: number): Lane | undefined {
    const lane = this.#lanes.get(key);
    if (lane?.admits && !this.closed.aborted) return lane;
    if (lane?.isIdle) this.#endLane(key);
    return undefined;
  }

  /** Makes one try, which ends by `until`. */
  async send(commands: readonly Command[], until: number, signal?: AbortSignal, gate?: Gate): Promise<unknown[]> {
    while (this.#idle.at(-1)?.connection.isOpen === false) this.#idle.pop()?.connection.close();
    const connection = this.#idle.pop()?.connection ?? new Connection(this.endpoint);
    this.#busy.add(connection);
    try {
      if (!connection.isOpen) await connection.open(this.locate(), until, signal);
      if (gate) await gate.pass(connection, async (command) => (await connection.send([command], until, signal))[0]);
      return await connection.send(commands, until, signal);
    } catch (error) {
      if (commands.length > 1) connection.close(); // its watches and other state must not reach the next caller
      if (!signal?.aborted) this.#onFailure(error as Failure);
      throw error;
    } finally {
      this.#busy.delete(connection);
      if (connection.isReusable && !this.closed.aborted) this.#keep(connection);
      else connection.close();
    }
  }

  /**
   * Turns the connection that a caller has just used into the key's lane. If this returns true, the lane has taken over
   * the caller's place. Calls that come one at a time need no lane. Half of the places remain for other requests.
   */
  openLane(key: number): boolean {
    const { maxConnections } = this.endpoint;
    const isShared = this.places.taken > this.#lanes.size + 1 || [...this.#lanes.values()].some((one) => !one.isIdle);
    if (!isShared || this.#lanes.has(key) || 2 * (this.#lanes.size + 1) > maxConnections) return false;
    const { connection } = this.#idle.pop() ?? {};
    if (!connection) return false;
    this.#lanes.set(key, new Lane(connection, this.endpoint, (failure) => this.#onFailure(failure)));
    return true;
  }

  /** Closes the idle connections that were last used before this time. */
  closeIdle(oldest = Infinity): void {
    for (const { connection, since } of this.#idle) if (since < oldest) connection.close();
    this.#idle = this.#idle.filter(({ since }) => since >= oldest);
    for (const [key, lane] of this.#lanes) if (lane.isIdle && lane.usedAt < oldest) this.#endLane(key);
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

  #sized(semaphore: Semaphore, share: number): Semaphore {
    semaphore.places = Math.ceil(share * (this.endpoint.maxConnections - this.#lanes.size));
    return semaphore;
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

  #connections(): Connection[] {
    return [...this.#busy, ...[...this.#idle, ...this.#lanes.values()].map(({ connection }) => connection)];
  }

  #onFailure({ code }: Failure): void {
    if (!NODE_FAILURES.includes(code) || (code !== "CONNECTION" && now() < this.#retiredAt + RETIREMENT_MS)) return;
    this.#retiredAt = now();
    for (const connection of this.#connections()) connection.isRetired = true;
    this.closeIdle();
  }
}
