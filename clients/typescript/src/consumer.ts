// The requests by which a worker takes, renews and releases a group's events.
//
// The server ignores the ticket of a delivery that has ended, so these requests need no order among themselves.

import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { inspect } from "node:util";
import { Park, RetryLater } from "./errors.js";
import { ALL_FIELDS, type Row } from "./events.js";
import type { Group } from "./groups.js";
import type { Loop } from "./loops.js";
import { BLOCK_MS, PAGE_EVENTS } from "./reading.js";
import type { Command, Word } from "./resp.js";
import { isOutage, type RequestOptions, type Session } from "./session.js";
import { now } from "./waiting.js";

// Finding lost events only saves the wait for their lease. A bucket that is down must not hold up the others.
const SEARCH_MS = 2000;
const REASON_MAX = 255;
const DELAY_MS_MAX = 7 * 86_400_000;

export type Entry = [ticket: Buffer, deliveries: number, row: Row];

export const idOf = (ticket: Buffer | string): string => `${ticket}`.replace(/@.*/, "");

export class Consumer {
  readonly #name = `${hostname().slice(0, 100)}-${process.pid}-${randomUUID().slice(0, 8)}`;
  /** The server may have events under this consumer's name that the worker doesn't hold. */
  #mayHaveStrays = false;

  /** Once the loop is stopped, each request gets one try. */
  constructor(
    private readonly session: Session,
    private readonly group: Group,
    private readonly loop: Loop,
  ) {}

  /** Takes the ids that the worker holds. Resolves to nothing if it has given back what a lost reply delivered. */
  async fetch(count: number, held: ReadonlySet<string>, blocks: boolean): Promise<Entry[] | undefined> {
    const { key, name } = this.group;
    const words = ["COUNT", count, ...(blocks ? ["BLOCK", BLOCK_MS] : []), ...ALL_FIELDS, "STREAMS", key, ">"];
    const onDoubt = () => {
      this.#mayHaveStrays = true;
    };
    const reply = await this.#ask<[[Buffer, Entry[]]] | null>(["XREADGROUP", "GROUP", name, this.#name, ...words], {
      onDoubt,
    });
    const entries = reply?.[0][1] ?? [];
    const own = (await this.#strays(blocks)).filter((id) => !held.has(id));
    if (own.length <= entries.length) return entries;
    await this.giveBack(own); // all of them, so that they come again in order
    return undefined;
  }

  /** Renews their lease. Resolves to the ids of those that it still has. */
  async claim(tickets: string[]): Promise<Set<string>> {
    const { key, name } = this.group;
    const command = ["XCLAIM", key, name, this.#name, 0, ...tickets, "JUSTID"] as const;
    return new Set(tickets.length ? (await this.#ask<Buffer[]>(command)).map(idOf) : []);
  }

  /** A stop doesn't end its retries, because the work is done. */
  async acknowledge(ticket: string): Promise<boolean> {
    return (await this.#ask(["XACK", this.group.key, this.group.name, ticket], { stop: undefined })) === 1;
  }

  /** Releases an event as its handler's error asks. In an outage, that gets little time. */
  fail(ticket: string, error: unknown): Promise<void> {
    if (error instanceof RetryLater) {
      if (error.delayMs > DELAY_MS_MAX) {
        this.session.warnOnce(`${this.group.name} postpones events by 7 days, the longest delay there is`);
      }
      const delayMs = Math.min(Math.max(Math.ceil(error.delayMs), 0), DELAY_MS_MAX);
      return this.#release("SILENT", [ticket], ["DELAY", delayMs]);
    }
    const reason = ["REASON", reasonOf(error).slice(0, REASON_MAX)];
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

  /** Returns the ids of all events under this consumer's name, but only if some may be strays. */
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

  #ask<T>(command: Command, options?: RequestOptions): Promise<T> {
    const { stop, abandon } = this.loop;
    return this.session.ask(command, { isUnpooled: true, stop: stop.signal, signal: abandon.signal, ...options });
  }
}

/** A handler can throw anything, also a value that fails to describe itself. */
function reasonOf(error: unknown): string {
  try {
    return error instanceof Park ? `${error.message}` : error instanceof Error ? `${error}` : inspect(error);
  } catch {
    return "an error without a description";
  }
}
