// Which of a group's events a worker holds: only those that it is about to handle.
//
// * Behind a handler that fails or takes long, it gives the rest of its batch back, and so it does when it is stopped.
// * After a lost reply, it gives back what that reply has delivered.
// * Once its lease may have expired, it renews that before it begins another event.
//
// The server ignores the ticket of a delivery that has ended, so renewals need no lock against the other requests.

import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { ALL_FIELDS, type Row } from "./events.js";
import type { Group } from "./groups.js";
import { BLOCK_MS, PAGE_EVENTS } from "./reading.js";
import type { Command, Word } from "./resp.js";
import { isOutage, type RequestOptions, type Session } from "./session.js";
import { now } from "./waiting.js";

const RENEWALS_PER_LEASE = 3;
const RENEWAL_MS_MAX = 3_600_000;
// Giving lost events back only saves the wait for their lease. A bucket that is down must not hold up the others.
const SEARCH_MS = 2000;

export type Entry = [ticket: Buffer, deliveries: number, row: Row];

export class Consumer {
  readonly #name = `${hostname().slice(0, 100)}-${process.pid}-${randomUUID().slice(0, 8)}`;
  #waiting: Entry[] = [];
  #current?: Entry;
  #begunAt = 0;
  #leasedUntil = 0;
  #mayHaveLost = false;
  #timer?: NodeJS.Timeout;
  #renewal?: Promise<void>;

  /** After `stop`, each request gets one try. */
  constructor(
    private readonly session: Session,
    private readonly group: Group,
    private readonly leaseMs: number,
    private readonly stop: AbortSignal,
  ) {}

  /** Takes a batch, which `endBatch` must follow. Resolves to false if no event is ready. */
  async fetch(count: number, blocks: boolean): Promise<boolean> {
    const { key, name } = this.group;
    const askedAt = now();
    const words = ["COUNT", count, ...(blocks ? ["BLOCK", BLOCK_MS] : []), ...ALL_FIELDS, "STREAMS", key, ">"];
    const onDoubt = () => {
      this.#mayHaveLost = true;
    };
    const reply = await this.#ask<[[Buffer, Entry[]]] | null>(["XREADGROUP", "GROUP", name, this.#name, ...words], {
      onDoubt,
    });
    const entries = reply?.[0][1] ?? [];
    const own = this.#mayHaveLost ? await this.#pending(blocks) : [];
    if (own.length > entries.length) {
      await this.release("SILENT", own); // all of them, so that they come again in order
      return true;
    }
    if (!entries.length) return false;
    this.#waiting = entries;
    this.#leasedUntil = askedAt + this.leaseMs;
    const everyMs = Math.min(this.leaseMs / RENEWALS_PER_LEASE, RENEWAL_MS_MAX);
    this.#timer = setInterval(() => {
      this.#renewal ??= this.#keep(everyMs);
    }, everyMs);
    return true;
  }

  async next(): Promise<Entry | undefined> {
    this.#current = undefined;
    if (now() >= this.#leasedUntil && !(await this.#renew())) return undefined;
    this.#begunAt = now();
    this.#current = this.#waiting.shift();
    return this.#current;
  }

  async endBatch(): Promise<void> {
    clearInterval(this.#timer);
    this.#current = undefined;
    await this.#renewal;
    await this.#giveBack();
  }

  /** Renews their lease. Resolves to false if one of these deliveries has ended. */
  async claim(tickets: Buffer[]): Promise<boolean> {
    const { key, name } = this.group;
    return (
      (await this.#ask<Buffer[]>(["XCLAIM", key, name, this.#name, 0, ...tickets, "JUSTID"])).length === tickets.length
    );
  }

  async acknowledge(ticket: Buffer): Promise<boolean> {
    return (await this.#ask(["XACK", this.group.key, this.group.name, ticket])) === 1;
  }

  async release(mode: "SILENT" | "FAIL" | "FATAL", tickets: Buffer[], ...options: Word[]): Promise<void> {
    const { key, name } = this.group;
    if (tickets.length) await this.#ask(["XNACK", key, name, mode, "IDS", tickets.length, ...tickets, ...options]);
  }

  async #keep(patienceMs: number): Promise<void> {
    try {
      await this.#renew();
      if (this.#current && now() - this.#begunAt >= patienceMs) await this.#giveBack();
    } catch (error) {
      this.session.logger.warn(`a lease of ${this.group.name} on ${this.group.key} wasn't renewed: ${error}`);
    } finally {
      this.#renewal = undefined;
    }
  }

  async #renew(): Promise<boolean> {
    const askedAt = now();
    const tickets = [this.#current, ...this.#waiting].flatMap((entry) => (entry ? [entry[0]] : []));
    const hasAll = tickets.length > 0 && (await this.claim(tickets));
    this.#leasedUntil = hasAll ? askedAt + this.leaseMs : 0;
    return hasAll;
  }

  #giveBack(): Promise<void> {
    const tickets = this.#waiting.splice(0).map(([ticket]) => ticket);
    return this.release("SILENT", tickets);
  }

  /** Returns the events that the server has under this consumer's name. */
  async #pending(isOptional: boolean): Promise<Buffer[]> {
    const command = ["XPENDING", this.group.key, this.group.name, "-", "+", PAGE_EVENTS, this.#name] as const;
    this.#mayHaveLost = false;
    try {
      return (await this.#ask<[Buffer][]>(command, isOptional ? { deadline: now() + SEARCH_MS } : {})).map(
        ([id]) => id,
      );
    } catch (error) {
      if (isOptional && isOutage(error)) return [];
      throw error;
    }
  }

  #ask<T>(command: Command, options?: RequestOptions): Promise<T> {
    return this.session.ask(command, { isUnpooled: true, stop: this.stop, ...options });
  }
}
