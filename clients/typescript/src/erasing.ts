// Erases events, together with the snapshots that were folded from them, and waits until they have left all disks.
//
// A stream's snapshots are cached states in a second stream of the same partition. An erasure hides content at once,
// and returns a receipt: the number of its entry in the server's log. EERASED reports the entry up to which erased
// content is gone, so waiting means polling until that entry reaches the receipt. A partition is a fixed part of one
// log. Its deletion log records each erasure, with the receipt as `entry`, and each trim, which only drops a stream's
// oldest events.

import { atLeast } from "./checks.js";
import { RefusedError, SierraError } from "./errors.js";
import { keyStreamOf, snapshotStreamOf } from "./keys.js";
import type { CallOptions } from "./options.js";
import { checkSubject } from "./personal.js";
import { Cursor, PAGE_EVENTS, type State } from "./reading.js";
import { asMap, type Word } from "./resp.js";
import type { Session } from "./session.js";
import { now, sleepUntil } from "./waiting.js";

const POLL_MS_MIN = 50;
/** Stands for a receipt that the user may not look up. It is above all others, so it outlasts any sum of erasures. */
const UNKNOWN_RECEIPT = Number.MAX_SAFE_INTEGER;
const POLL_MS_MAX = 10_000;
const PERMISSION_ADVICE =
  "beside each pattern NAME, deletion.streams needs folded-NAME, and the user needs ~folded-NAME";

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

/** How far an erasure by tag has come in one stream. */
export interface TagProgress extends Erased {
  /** The versions that a request was to erase. They are set until the snapshots are erased too. */
  unfinished?: number[];
}

/**
 * Erases a stream, or some of its versions. The snapshots go first, so that no event is erased if the server refuses to
 * erase them. They also go last, when no new one can have the erased content.
 */
export async function erase(session: Session, stream: string, options: EraseOptions): Promise<Erased> {
  const { signal } = options;
  if ("versions" in options && !options.versions) {
    throw new TypeError(`versions is ${options.versions}: leave it out to erase all of ${stream}`);
  }
  const end = await nextVersion(session, stream, signal);
  await eraseSnapshots(session, stream, signal).catch((error) => {
    if (!(error instanceof RefusedError && error.code === "NOPERM")) throw error;
    throw explained(error, `No event of ${stream} was erased, because its snapshots must go too: ${PERMISSION_ADVICE}`);
  });
  const erased = await eraseBelow(session, stream, end, options);
  const receipt = await eraseSnapshots(session, stream, signal).catch((error) => {
    throw explained(error, `The events of ${stream} are erased, but its snapshots may still have their content`);
  });
  return { ...erased, receipt: Math.max(erased.receipt, receipt) };
}

/** Erases a subject's key. If there is none, an empty one takes its version, so that no writer can create it later. */
export async function forget(session: Session, subject: string, signal?: AbortSignal): Promise<Erased> {
  const stream = keyStreamOf(checkSubject(subject));
  await session.keyring.create(subject, {}, { writes: true, signal });
  return eraseBelow(session, stream, await nextVersion(session, stream, signal), { signal });
}

/** Adds a sentence to an error's message, which by itself speaks only of the last of an erasure's requests. */
function explained(error: unknown, sentence: string): unknown {
  if (error instanceof SierraError) {
    const { message, stack } = error;
    error.message = `${message.replace(/\.$/, "")}. ${sentence}.`;
    if (error instanceof RefusedError) Object.assign(error, { text: error.message.slice(error.code.length + 1) });
    error.stack = stack?.replace(message, () => error.message);
  }
  return error;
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
    const { erased, receipt } = asMap<{ erased: number; receipt: number | null }>(reply);
    done.count += erased;
    done.receipt = Math.max(done.receipt, receipt ?? (await earlierReceipt(session, stream, signal)));
  }
  return done;
}

/** Returns a receipt that covers events which another request has erased. The server gives none for those. */
async function earlierReceipt(session: Session, stream: string, signal?: AbortSignal): Promise<number> {
  try {
    const { partition } = asMap<{ partition: number }>(await session.ask(["EERASED", stream], { signal }));
    return await lastReceipt(session, partition, signal);
  } catch (error) {
    if (!(error instanceof RefusedError && error.code === "NOPERM")) throw error;
    return UNKNOWN_RECEIPT;
  }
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

/**
 * Erased events have no tags, so a repeat wouldn't find their streams again. A call that fails therefore leaves its
 * progress in the session, and the next call for the tag goes on from there.
 */
export async function eraseTag(session: Session, tag: string, signal?: AbortSignal): Promise<Erased[]> {
  const { tagErasures } = session;
  const progress = new Map<string, TagProgress>();
  for (const earlier of tagErasures.get(tag) ?? []) {
    advance(progress, earlier, earlier.unfinished ?? progress.get(earlier.stream)?.unfinished);
  }
  tagErasures.delete(tag);
  try {
    await eraseTagged(session, tag, progress, signal);
  } catch (error) {
    if (progress.size) tagErasures.set(tag, [...(tagErasures.get(tag) ?? []), ...progress.values()]);
    const streams = [...progress.values()].filter((one) => one.unfinished !== undefined).map((one) => one.stream);
    if (!streams.length) throw error;
    throw explained(
      error,
      `The erasure by tag is unfinished at ${streams.join(", ")}: repeat it with this client. After a repeat with ` +
        "another client, also call erase(stream, { versions: [] }) there",
    );
  }
  return [...progress.values()].map(({ stream, count, receipt }) => ({ stream, count, receipt }));
}

/** Erases what the tag still finds, and then finishes what an earlier call has begun. */
async function eraseTagged(session: Session, tag: string, progress: Map<string, TagProgress>, signal?: AbortSignal) {
  for (const cursor = new Cursor(session, `$tag-${tag}`, { signal }); cursor.hasMore;) {
    const found = new Map<string, Set<number>>();
    for (const row of await cursor.page()) {
      const { stream, version } = session.codec.decode(row, tag);
      found.set(stream, (found.get(stream) ?? new Set<number>()).add(version));
    }
    for (const [stream, versions] of found) {
      advance(progress, { stream, count: 0, receipt: 0 }, [...versions]);
      advance(progress, await erase(session, stream, { versions, signal }));
    }
  }
  for (const { stream, unfinished } of [...progress.values()]) {
    if (unfinished === undefined) continue;
    // The same request yields the lost receipt. But after a restore, a version may be another event's.
    const versions = [];
    for (const version of unfinished) if (!(await hasContent(session, stream, version, signal))) versions.push(version);
    advance(progress, await erase(session, stream, { versions, signal }));
  }
}

/** Adds a result to its stream's progress. */
function advance(progress: Map<string, TagProgress>, { stream, count, receipt }: Erased, unfinished?: number[]): void {
  const earlier = progress.get(stream) ?? { count: 0, receipt: 0 };
  const sum = { stream, count: earlier.count + count, receipt: Math.max(earlier.receipt, receipt) };
  progress.set(stream, { ...sum, unfinished });
}

/** Tells whether the stream has an event with this version that is neither erased nor trimmed. */
async function hasContent(session: Session, stream: string, version: number, signal?: AbortSignal): Promise<boolean> {
  const [row] = await new Cursor(session, stream, {
    after: version ? version - 1 : undefined,
    limit: 1,
    signal,
  }).page();
  const event = row && session.codec.decode(row, stream);
  return event?.version === version && event.type !== "$erased";
}

/** Resolves to false on timeout. Without a receipt, it waits for the last erasure in the stream's partition. */
export async function waitUntilGone(
  session: Session,
  erased: (Erased | string)[],
  options: WaitOptions,
): Promise<boolean> {
  const { signal, timeoutMs = Infinity } = options;
  const until = now() + atLeast(0, "timeoutMs", timeoutMs);
  const progress = async (stream: string) =>
    asMap<{ partition: number; entry: number }>(await session.ask(["EERASED", stream], { signal }));
  const all = erased.map((one) => (typeof one === "string" ? { stream: one, receipt: UNKNOWN_RECEIPT } : one));
  const wanted = all.filter((one) => one.receipt !== UNKNOWN_RECEIPT);
  const searched = new Set<number>();
  for (const { stream } of all.filter((one) => one.receipt === UNKNOWN_RECEIPT)) {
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
  for (let end = "+"; ;) {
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
