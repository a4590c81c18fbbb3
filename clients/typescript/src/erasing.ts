// Erases events, together with the snapshots that were folded from them, and waits until they have left all disks.
//
// A stream's snapshots are cached states in a second stream of the same partition. An erasure hides content at once,
// and returns a receipt: the number of its entry in the server's log. EERASED reports the entry up to which erased
// content is gone, so waiting means polling until that entry reaches the receipt. A partition is a fixed part of one
// log. Its deletion log records each erasure, with the receipt as `entry`, and each trim, which only drops a stream's
// oldest events.

import { atLeast } from "./checks.js";
import { snapshotStreamOf } from "./keys.js";
import type { CallOptions } from "./options.js";
import { Cursor, PAGE_EVENTS, type State } from "./reading.js";
import { asMap, type Word } from "./resp.js";
import type { Session } from "./session.js";
import { now, sleepUntil } from "./waiting.js";

const POLL_MS_MIN = 50;
const POLL_MS_MAX = 10_000;

export interface EraseOptions extends CallOptions {
  /** Erases only the content of these events. */
  versions?: Iterable<number>;
}

export interface WaitOptions extends CallOptions {
  timeoutMs?: number;
}

/** What an erasure has done. A count of 0 may mean a mistyped name. */
export interface Erased {
  stream: string;
  count: number;
  /** For `waitUntilGone`. Within a partition, a later receipt covers the earlier ones. */
  receipt: number;
}

/**
 * Erases a stream, or some of its versions. The snapshots go first, since a repeated `eraseTag` wouldn't find the
 * stream again. They also go last, when no new one can have the erased content.
 */
export async function erase(session: Session, stream: string, options: EraseOptions): Promise<Erased> {
  const { signal } = options;
  if ("versions" in options && !options.versions) {
    throw new TypeError(`versions is ${options.versions}: leave it out to erase all of ${stream}`);
  }
  const end = await nextVersion(session, stream, signal);
  await eraseSnapshots(session, stream, signal);
  const erased = await eraseBelow(session, stream, end, options);
  return { ...erased, receipt: Math.max(erased.receipt, await eraseSnapshots(session, stream, signal)) };
}

/** Erases a stream's snapshots, and returns the receipt, or 0 if there are none. */
async function eraseSnapshots(session: Session, stream: string, signal?: AbortSignal): Promise<number> {
  const home = snapshotStreamOf(stream);
  return home ? (await eraseBelow(session, home, await nextVersion(session, home, signal), { signal })).receipt : 0;
}

/** Erases only versions below `end`, which exist now, so that a late copy of a request erases no newer event. */
async function eraseBelow(
  session: Session,
  stream: string,
  end: number,
  { versions, signal }: EraseOptions,
): Promise<Erased> {
  const chosen = [...new Set(versions)]
    .filter((version) => atLeast(0, "a version", version) < end)
    .sort((a, b) => a - b);
  const ranges: Word[][] = versions === undefined && end > 0 ? [["THROUGH", end - 1]] : [];
  for (let at = 0; at < chosen.length; at += PAGE_EVENTS)
    ranges.push(["VERSIONS", ...chosen.slice(at, at + PAGE_EVENTS)]);
  const done = { stream, count: 0, receipt: 0 };
  for (const range of ranges) {
    const reply = await session.ask(["EERASE", stream, ...range], { stream, writes: true, signal });
    const { erased, receipt } = asMap<{ erased: number; receipt: number }>(reply);
    done.count += erased;
    done.receipt = Math.max(done.receipt, receipt);
  }
  return done;
}

/**
 * Returns the version of the stream's next event, counting trimmed ones. Without events, the reply's `last` is null and
 * `first` is the next version.
 */
async function nextVersion(session: Session, stream: string, signal?: AbortSignal): Promise<number> {
  if (stream.startsWith("$")) throw new TypeError(`only a stream can be erased, not ${stream}`);
  const reply = await session.ask(["ESCAN", stream, "+", "-", "STATE", "COUNT", 0], { stream, signal });
  const { first, last } = asMap<Required<State>>(reply);
  return last === null ? first : last + 1;
}

export async function eraseTag(session: Session, tag: string, signal?: AbortSignal): Promise<Erased[]> {
  const done = new Map<string, Erased>();
  for (const cursor = new Cursor(session, `$tag-${tag}`, { signal }); cursor.hasMore; ) {
    const found = new Map<string, Set<number>>();
    for (const row of await cursor.page()) {
      const { stream, version } = session.codec.decode(row, tag);
      found.set(stream, (found.get(stream) ?? new Set<number>()).add(version));
    }
    for (const [stream, versions] of found) {
      const { count, receipt } = await erase(session, stream, { versions, signal });
      const earlier = done.get(stream) ?? { count: 0, receipt: 0 };
      done.set(stream, { stream, count: earlier.count + count, receipt: Math.max(earlier.receipt, receipt) });
    }
  }
  return [...done.values()];
}

/** Resolves to false on timeout. For a bare stream, it waits for the last erasure in that stream's partition. */
export async function waitUntilGone(
  session: Session,
  erased: (Erased | string)[],
  options: WaitOptions,
): Promise<boolean> {
  const { signal, timeoutMs = Infinity } = options;
  const until = now() + atLeast(0, "timeoutMs", timeoutMs);
  const progress = async (stream: string) =>
    asMap<{ partition: number; entry: number }>(await session.ask(["EERASED", stream], { signal }));
  const wanted: Omit<Erased, "count">[] = erased.filter((one) => typeof one !== "string");
  const searched = new Set<number>();
  for (const stream of erased.filter((one) => typeof one === "string")) {
    const { partition } = await progress(stream);
    if (!searched.has(partition)) wanted.push({ stream, receipt: await lastReceipt(session, partition, signal) });
    searched.add(partition);
  }
  let pauseMs = POLL_MS_MIN;
  for (const { stream, receipt } of wanted) {
    while ((await progress(stream)).entry < atLeast(0, "a receipt", receipt)) {
      if (now() >= until) return false;
      await sleepUntil(Math.min(now() + pauseMs, until), signal);
      pauseMs = Math.min(1.5 * pauseMs, POLL_MS_MAX);
    }
  }
  return true;
}

/**
 * Finds the partition's last erasure in its deletion log. Trims are skipped, because the server promises no time by
 * which trimmed events leave the disk.
 */
async function lastReceipt(session: Session, partition: number, signal?: AbortSignal): Promise<number> {
  for (let end = "+"; ; ) {
    const command = ["XREVRANGE", `$deletions-${partition}`, end, "-", "COUNT", 100] as const;
    const entries = await session.ask<[Buffer, unknown][]>(command, { signal });
    if (!entries.length) return 0;
    for (const [id, fields] of entries) {
      const { event_name, metadata } = asMap<Record<string, Buffer>>(fields);
      if (["Erased", "Deleted"].includes(`${event_name}`)) return Number(JSON.parse(`${metadata}`).entry);
      end = `(${id}`;
    }
  }
}
