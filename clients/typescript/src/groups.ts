// Defines a consumer group's options, and creates or configures the group before a worker's first fetch.
//
// The server shares the group's events among its workers. A group on many streams keeps the order of each partition
// key, which is common to the streams that are stored together. The inherited `types` and `tags` filter its events.

import { type Filter, queryWords } from "./query.js";
import { asMap } from "./resp.js";
import { hasCode, type Session } from "./session.js";

/** A consumer group, which its workers create. Its filter, its order and its start count only at that time. */
export interface Group extends Filter {
  /** A key such as `$et-OrderPlaced`, whose streams stay in order. Or a single stream, as a queue without order. */
  key: string;
  name: string;
  /** How long a delivered event stays with a worker that doesn't renew it. The default is 30 s. */
  leaseMs?: number;
  /** The pause after an event's first failure, 1 s by default. It doubles up to `backoffMaxMs`, by default 5 min. */
  backoffMs?: number;
  backoffMaxMs?: number;
  /** An event is parked as a dead letter after this many deliveries. The default is 20. */
  maxDeliveries?: number;
  /** If false, an existing group keeps its settings, as an operator may have changed them. */
  appliesSettings?: boolean;
  /** Keeps the order of each stream, and not that of each partition key. */
  orderByStream?: boolean;
  /** If true, a new group gets only the events that are appended after its creation. */
  skipsHistory?: boolean;
  /** Patterns for the names of streams. */
  match?: readonly string[];
}

/** What a worker must know of its group as the server has it. */
export interface Terms {
  leaseMs: number;
  isByStream: boolean;
}

/**
 * Creates the group. For an existing one, it logs a different order or filter. Unless `appliesSettings` is false, it
 * also applies the settings, and logs their changes.
 */
export async function setUp(session: Session, group: Group, stop: AbortSignal): Promise<Terms> {
  const { key, name, leaseMs = 30_000, backoffMs = 1000, maxDeliveries = 20, orderByStream = false } = group;
  const backoffMaxMs = Math.max(backoffMs, group.backoffMaxMs ?? 300_000);
  const settings = ["LEASE", leaseMs, "MAXDELIVERIES", maxDeliveries, "BACKOFF", backoffMs, backoffMaxMs];
  const start = [group.skipsHistory ? "$" : 0, "MKSTREAM", ...(orderByStream ? ["ORDER", "STREAM"] : [])];
  const filter = queryWords({ key, types: group.types, tags: group.tags, match: group.match });
  try {
    await session.ask(["XGROUP", "CREATE", key, name, ...start, ...settings, ...filter], { stop });
    return { leaseMs, isByStream: orderByStream };
  } catch (error) {
    if (!hasCode(error, "BUSYGROUP")) throw error;
  }
  const found = asMap<Record<string, unknown>>(await session.ask(["XGROUP", "CONFIG", key, name], { stop }));
  const warn = (text: string) => session.logger.warn(`${name} on ${key} ${text}`);
  const sorted = (words: unknown) => (words as unknown[]).map(String).sort().join();
  const isByStream = `${found.order}` === "stream";
  if (isByStream !== orderByStream) warn("keeps its order: another one needs a new group");
  if (sorted(found.filter) !== sorted(filter)) warn("keeps its filter: another one needs a new group");
  // The server reports 0 for a group without a lease of its own. The worker then assumes the one that it was given.
  if (group.appliesSettings === false) return { leaseMs: Number(found.lease) || leaseMs, isByStream };
  // The settings are sent even if nothing differs, because `found` describes only one bucket (shard) of the group.
  await session.ask(["XGROUP", "CONFIG", key, name, ...settings], { stop });
  const wanted = {
    lease: leaseMs,
    "max-deliveries": maxDeliveries,
    "backoff-first": backoffMs,
    "backoff-max": backoffMaxMs,
  };
  for (const [setting, value] of Object.entries(wanted)) {
    if (found[setting] !== value) warn(`changes ${setting} from ${found[setting]} to ${value}`);
  }
  return { leaseMs, isByStream };
}
