// Checks a running worker's group again, since a restore or an operator can narrow its filter or shorten its lease.
//
// The watch is the gate of each fetch. It reads both on the fetch's own connection: before the first fetch there, and
// whenever the last check is CHECK_MS old. So no fetch reaches a restored store unchecked, not even a retry.
//
// A check needs all buckets (shards), but a group must go on while one is down. After a check without an answer,
// fetches therefore pass unchecked for PAUSE_MS, but only to the servers that were running at the last good check.
// ELEADER tells them by their boot ids, which change at each start. A restore always starts a new server.

import { Failure } from "./connection.js";
import { type Group, requireCover } from "./groups.js";
import type { Ask, Gate } from "./node.js";
import { asMap } from "./resp.js";
import { now } from "./waiting.js";

export const CHECK_MS = 2000;
export const PAUSE_MS = 20_000;
// The server says this while a change of the filter is under way, and after one that has failed.
const MIXED_FILTERS = "hasn't reached all buckets";

/** The other end of one connection. `boots` has the ids of its whole cluster, unless ELEADER is refused. */
interface Server {
  boot?: string;
  boots: string[];
  isChecked?: boolean;
}

/** The checks of one worker, which has one fetch at a time. `onLease` gets each lease that is read. */
export class FilterWatch implements Gate {
  readonly #servers = new WeakMap<object, Server>();
  #checkedBoots: string[] = [];
  #dueAt = -Infinity;
  #pausedUntil = -Infinity;

  constructor(
    private readonly group: Group,
    private readonly onLease: (leaseMs: number) => void,
  ) {}

  async pass(connection: object, ask: Ask): Promise<void> {
    const server = this.#servers.get(connection) ?? (await serverOf(ask));
    this.#servers.set(connection, server);
    const isKnown = server.isChecked || (server.boot && this.#checkedBoots.includes(server.boot));
    if ((server.isChecked && now() < this.#dueAt) || (isKnown && now() < this.#pausedUntil)) return;
    const { filter, lease } = await this.#readSettings(ask);
    requireCover(this.group, filter.map(String));
    this.onLease(lease);
    server.isChecked = true;
    this.#checkedBoots = server.boots;
    this.#dueAt = now() + CHECK_MS;
  }

  /** Begins a pause, which an answer ends. */
  async #readSettings(ask: Ask): Promise<{ filter: Buffer[]; lease: number }> {
    this.#pausedUntil = now() + PAUSE_MS;
    const reply = await ask(["XGROUP", "CONFIG", this.group.key, this.group.name]).catch((error) => {
      if (!(error instanceof Failure && error.message.includes(MIXED_FILTERS))) throw error;
      return new Failure("TRYAGAIN", error.message);
    });
    this.#dueAt = this.#pausedUntil = -Infinity;
    if (reply instanceof Failure) throw reply;
    return asMap(reply);
  }
}

async function serverOf(ask: Ask): Promise<Server> {
  try {
    const found = asMap<{ node: number; boots?: unknown[] }>(await ask(["ELEADER"]));
    const boots = (found.boots ?? []).map((boot) => `${boot ?? ""}`);
    return { boot: boots[found.node], boots };
  } catch (error) {
    if (!(error instanceof Failure) || error.code === "CONNECTION") throw error;
    return { boots: [] };
  }
}
