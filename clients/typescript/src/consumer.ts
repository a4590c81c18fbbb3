// Sends the requests by which a worker takes, renews and releases a consumer group's events.
//
// A delivered event is pending under the consumer's name for a lease. Its ticket, `ID@…`, identifies that one delivery.
// The server ignores the ticket of a delivery that has ended, so these requests need no order among themselves.
//
// A lost reply or a failed release can leave strays: pending events that the worker doesn't hold. The next fetch
// searches for them and gives them back, so that they needn't wait for their lease to end.
//
// XNACK releases an event. Its mode SILENT gives it back without counting the delivery, FAIL counts it, and FATAL parks
// the event as a dead letter.

import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { inspect } from "node:util";
import { Park, RetryLater } from "./errors.js";
import { ALL_FIELDS, type Row } from "./events.js";
import { FilterWatch } from "./filter-watch.js";
import type { Group } from "./groups.js";
import { KeyOutage } from "./keyring.js";
import type { Loop } from "./loops.js";
import { BLOCK_MS, PAGE_EVENTS } from "./reading.js";
import { asMap, type Command, type Word } from "./resp.js";
import { isOutage, type RequestOptions, type Session } from "./session.js";
import { now } from "./waiting.js";

// The time limit of a search for strays, which only saves the wait for their lease. A group may span several buckets
// (shards), and one that is down must not hold up the others.
const SEARCH_MS = 2000;
// These two are the server's limits for XNACK.
const REASON_MAX = 255;
const DELAY_MS_MAX = 7 * 86_400_000;

export type Entry = [ticket: Buffer, deliveries: number, row: Row];

export const idOf = (ticket: Buffer | string): string => `${ticket}`.replace(/@.*/, "");

export class Consumer {
  readonly #name = `${hostname().slice(0, 100)}-${process.pid}-${randomUUID().slice(0, 8)}`;
  /** The server may have events under this consumer's name that the worker doesn't hold. */
  #mayHaveStrays = false;
  readonly #watch: FilterWatch;
  /** Gets the group's lease whenever a fetch has read it. */
  onLease: (leaseMs: number) => void = () => {};

  /** Once the loop is stopped, each request gets one try. */
  constructor(
    private readonly session: Session,
    private readonly group: Group,
    private readonly loop: Loop,
  ) {
    this.#watch = new FilterWatch(group, (leaseMs) => this.onLease(leaseMs));
  }

  /**
   * Takes up to `count` events. `held` has the ids that the worker already holds. If there are strays, it gives them
   * back with the new events and resolves to nothing, so that the caller fetches again.
   */
  async fetch(count: number, held: ReadonlySet<string>, blocks: boolean): Promise<Entry[] | undefined> {
    const { key, name } = this.group;
    const words = ["COUNT", count, ...(blocks ? ["BLOCK", BLOCK_MS] : []), ...ALL_FIELDS, "STREAMS", key, ">"];
    const onDoubt = () => {
      this.#mayHaveStrays = true;
    };
    const reply = await this.#ask<[[Buffer, Entry[]]] | null>(["XREADGROUP", "GROUP", name, this.#name, ...words], {
      onDoubt,
      gate: this.#watch,
    });
    const entries = reply?.[0][1] ?? [];
    const own = (await this.#strays(blocks)).filter((id) => !held.has(id));
    // The new entries are pending too, so only a higher count shows strays.
    if (own.length <= entries.length) return entries;
    await this.giveBack(own); // all of them, so that they come again in order
    return undefined;
  }

  /** Renews the leases. Resolves to the ids of the events that this consumer still has. */
  async claim(tickets: string[]): Promise<Set<string>> {
    const { key, name } = this.group;
    const command = ["XCLAIM", key, name, this.#name, 0, ...tickets, "JUSTID"] as const;
    return new Set(tickets.length ? (await this.#ask<Buffer[]>(command)).map(idOf) : []);
  }

  /** Resolves to the group's lease, or to 0 if it has none of its own. The request gets one try. */
  async readLease(signal: AbortSignal): Promise<number> {
    const command = ["XGROUP", "CONFIG", this.group.key, this.group.name] as const;
    return asMap<{ lease: number }>(await this.#ask(command, { stop: AbortSignal.abort(), signal })).lease;
  }

  /** Resolves to false if this delivery has ended. A stop doesn't end the retries, because the work is done. */
  async acknowledge(ticket: string): Promise<boolean> {
    return (await this.#ask(["XACK", this.group.key, this.group.name, ticket], { stop: undefined })) === 1;
  }

  /** Releases an event as its handler's error asks. If that error is an outage, the release gets only SEARCH_MS. */
  fail(ticket: string, error: unknown): Promise<void> {
    if (error instanceof RetryLater) {
      if (error.delayMs > DELAY_MS_MAX) {
        this.session.warnOnce(`${this.group.name} postpones events by 7 days, the longest delay there is`);
      }
      const delayMs = Math.min(Math.max(Math.ceil(error.delayMs), 0), DELAY_MS_MAX);
      return this.#release("SILENT", [ticket], ["DELAY", delayMs]);
    }
    if (error instanceof KeyOutage) return this.#release("SILENT", [ticket], [], { deadline: now() + SEARCH_MS });
    const reason = ["REASON", reasonOf(error instanceof Park ? error : this.session.shown(error)).slice(0, REASON_MAX)];
    const limits = isOutage(error) ? { deadline: now() + SEARCH_MS } : {};
    return this.#release(error instanceof Park ? "FATAL" : "FAIL", [ticket], reason, limits);
  }

  /** Releases events without counting their delivery. */
  giveBack(tickets: string[]): Promise<void> {
    return this.#release("SILENT", tickets, []);
  }

  /** Gives back what a lost reply has delivered, or a failed release has left. The worker must hold nothing. */
  async resign(): Promise<void> {
    await this.giveBack(await this.#strays(true));
  }

  async #release(mode: string, tickets: string[], options: Word[], limits?: RequestOptions): Promise<void> {
    const { key, name } = this.group;
    if (!tickets.length) return;
    try {
      await this.#ask(["XNACK", key, name, mode, "IDS", tickets.length, ...tickets, ...options], limits);
    } catch (error) {
      this.#mayHaveStrays = true;
      throw error;
    }
  }

  /**
   * Returns the ids of up to a page of the events under this consumer's name, but only if some may be strays. An
   * optional search gets only SEARCH_MS, and finds nothing in an outage.
   */
  async #strays(isOptional: boolean): Promise<string[]> {
    if (!this.#mayHaveStrays) return [];
    const command = ["XPENDING", this.group.key, this.group.name, "-", "+", PAGE_EVENTS, this.#name] as const;
    this.#mayHaveStrays = false;
    try {
      const rows = await this.#ask<[Buffer][]>(command, isOptional ? { deadline: now() + SEARCH_MS } : {});
      return rows.map(([id]) => `${id}`);
    } catch (error) {
      if (isOptional && isOutage(error)) return [];
      throw error;
    }
  }

  /** Sends outside the limit of connections. `stop` ends the retries, and `abandon`, at a shutdown's end, the try. */
  #ask<T>(command: Command, options?: RequestOptions): Promise<T> {
    const { stop, abandon } = this.loop;
    return this.session.ask(command, { isUnpooled: true, stop: stop.signal, signal: abandon.signal, ...options });
  }
}

/** Describes a failure. A handler can throw anything, also a value that fails to describe itself. */
function reasonOf(error: unknown): string {
  try {
    return error instanceof Park ? `${error.message}` : error instanceof Error ? `${error}` : inspect(error);
  } catch {
    return "an error without a description";
  }
}
