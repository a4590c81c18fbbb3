// Defines a consumer group's options, and creates or configures the group before a worker's first fetch.
//
// The server shares the group's events among its workers. A group on many streams keeps the order of each partition
// key, which is common to the streams that are stored together. The inherited `types` and `tags` filter its events.
//
// A worker never changes a group's filter, because the group's other workers would acknowledge events that they don't
// know. So it refuses to start if that filter skips events that it asks for.

import { covers, widened } from "./covering.js";
import { type Filter, type Query, queryWords } from "./query.js";
import { asMap, type Word } from "./resp.js";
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
 * Creates the group. For an existing one, it checks the filter, and logs a different order. Unless `appliesSettings` is
 * false, it also applies the settings, and logs their changes.
 */
export async function setUp(session: Session, group: Group, stop: AbortSignal): Promise<Terms> {
  const { key, name, leaseMs = 30_000, backoffMs = 1000, maxDeliveries = 20, orderByStream = false } = group;
  const backoffMaxMs = Math.max(backoffMs, group.backoffMaxMs ?? 300_000);
  const settings = ["LEASE", leaseMs, "MAXDELIVERIES", maxDeliveries, "BACKOFF", backoffMs, backoffMaxMs];
  const start = [group.skipsHistory ? "$" : 0, "MKSTREAM", ...(orderByStream ? ["ORDER", "STREAM"] : [])];
  if ((group as Query).or?.length) throw new TypeError("a group takes no `or`: name all its events in `types`");
  const warn = (text: string) => session.logger.warn(`${name} on ${key} ${text}`);
  const filter = queryWords({ key, types: group.types, tags: group.tags, match: group.match });
  try {
    await session.ask(["XGROUP", "CREATE", key, name, ...start, ...settings, ...filter], { stop });
    if (group.skipsHistory) warn("is created, and skips all earlier events");
  } catch (error) {
    if (!hasCode(error, "BUSYGROUP")) throw error;
  }
  // A new group is checked too: CREATE also succeeds if it only completes one that some buckets (shards) have.
  const found = asMap<Record<string, unknown>>(await session.ask(["XGROUP", "CONFIG", key, name], { stop }));
  const stored = (found.filter as Buffer[]).map(String);
  requireCover(group, stored);
  const sorted = (words: Word[]) => words.map(String).sort().join();
  const isByStream = `${found.order}` === "stream";
  if (isByStream !== orderByStream) warn("keeps its order: another one needs a new group");
  if (sorted(stored) !== sorted(filter)) warn("keeps its filter, so this worker may get further events");
  // The server reports 0 for a group without a lease of its own. The worker then assumes the one that it was given.
  if (group.appliesSettings === false) return { leaseMs: Number(found.lease) || leaseMs, isByStream };
  // The settings are sent even if nothing differs, because `found` describes only one bucket of the group.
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

/** Throws if the stored filter skips events that the worker asks for, with the command that widens it. */
export function requireCover(group: Group, stored: readonly string[]): void {
  if (covers(stored, group)) return;
  const { key, name } = group;
  const filter = queryWords({ key, ...widened(stored, group) });
  const words = ["XGROUP", "CONFIG", key, name, ...(filter.length ? filter : ["NOFILTER"])].map(String);
  const quoted = words.map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'"'"'`)}'`));
  throw new TypeError(
    `the filter of ${name} on ${key} skips events that this worker asks for. Another name makes a separate group. ` +
      "To keep this one, its workers must handle the events of both filters. Stop the group's older workers, and " +
      `then widen it: sierradb run ${quoted.join(" ")}`,
  );
}
