// Caches the state of a fold over one stream in snapshots, for `View.fold`.
//
// The snapshots are events of a second stream, called their home. Each records its schema, the last event that it
// covers, and the token of its read. The server accepts a token only while nothing of the stream has been erased since
// that read, which a commit checks by the guard `intact`. The newest snapshot is used only if its last event is still
// the same and its token is accepted; otherwise the fold starts from the first event. The commit that stores a snapshot
// has the same guard, so no snapshot is stored of content that is already erased.
//
// A fold computes a state from events. A position is an event's place in the global order. A read's `state.first` is
// the stream's first version, which rises when its oldest events are dropped. A commit without events only checks its
// guards.

import { createHash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { isRecord } from "./checks.js";
import { commit, guards } from "./committing.js";
import { ConflictError, RefusedError } from "./errors.js";
import type { EventType, Json, RecordedEvent } from "./events.js";
import { snapshotStreamOf } from "./keys.js";
import type { Loader } from "./loading.js";
import { lastEvent } from "./reading.js";
import { isOutage } from "./session.js";
import type { Read } from "./view.js";

const LANGUAGE = "typescript:";

/** How a state follows from events. */
export interface Fold<S, E extends EventType = EventType> {
  initialState: () => S;
  evolve: (state: S, event: RecordedEvent<E>) => S;
  snapshots?: Snapshots<S>;
}

export interface Snapshots<S> {
  /** Names the state, as in "balance 1". Change it whenever the state or `evolve` changes. */
  schema: number | string;
  /** A snapshot is stored when a fold has applied this many events. The default is 100. */
  every?: number;
  /** Convert a state that JSON can't hold, and back. */
  dump?: (state: S) => unknown;
  load?: (json: Json) => S;
}

/** A snapshot's metadata: what it was made of. The snapshots of 0.5.0 have no position. */
type Origin = {
  schema_version: number | string;
  first?: number;
  version: number;
  event_id: string;
  position?: string;
  token: string;
  fold?: string;
};

type ReadFrom = (version: number) => Promise<Read>;

/** A snapshot is used only if nothing that it was made of has changed. */
export class SnapshotCache<S> {
  readonly #home?: string;

  constructor(
    private readonly loader: Loader,
    private readonly stream: string,
    private readonly fold: Fold<S>,
    private readonly options: Snapshots<S>,
  ) {
    if (options.schema === undefined) throw new TypeError("snapshots need a schema, such as 1");
    this.#home = snapshotStreamOf(stream);
  }

  /** Returns the newest snapshot's state, and the events after it. One that can't be checked or loaded is ignored. */
  async resume(readFrom: ReadFrom): Promise<[S, Read] | undefined> {
    const { session, limits } = this.loader;
    try {
      const newest = this.#home ? await lastEvent(session, this.#home, limits) : undefined;
      if (newest?.metadata.schema_version !== this.options.schema) return undefined;
      const read = await this.#readBehind(newest.metadata as Origin, readFrom);
      return read && this.#start(newest, read);
    } catch (error) {
      if (error instanceof RefusedError) this.#warn(`is ignored, because it can't be checked: ${error.message}`, error);
      else if (!(error instanceof ConflictError)) throw error;
      return undefined;
    }
  }

  /** Stores a snapshot if one is due, unless something that it was made of is erased by now. */
  async offer(folded: S, { events, state, token }: Read): Promise<void> {
    const { schema, every = 100, dump = (same) => same } = this.options;
    const last = events.at(-1);
    if (!this.#home || !last || !token || events.length < every || folded === undefined) return;
    const data = Buffer.from(this.loader.session.codec.serialize(dump(folded)));
    if (!isSame(this.#load(data), folded)) {
      throw new TypeError(`the state of ${this.stream} would come back from JSON as another one: pass dump and load`);
    }
    const metadata: Origin = {
      schema_version: schema,
      first: state.first,
      version: last.version,
      event_id: last.id,
      position: `${last.position}`,
      token,
      fold: this.#identity(),
    };
    const snapshot = { stream: this.#home, type: "Snapshot", data, metadata };
    const { session, limits } = this.loader;
    const oneTry = { ...limits, stop: AbortSignal.abort() }; // a cache must hold up no command
    try {
      await commit(session, { events: [snapshot], guards: [guards.intact(this.stream, token)] }, oneTry);
    } catch (error) {
      if (error instanceof RefusedError) this.#warn(`isn't stored: ${error.message}`, error);
      else if (!(error instanceof ConflictError || isOutage(error))) throw error;
    }
  }

  /**
   * Returns nothing, or throws a conflict, unless the events that a snapshot was made of are still the same. A restore
   * reuses versions, so ids are compared. A copy of a store keeps the ids, but the token says nothing about its
   * erasures, so positions are compared too.
   */
  async #readBehind(origin: Origin, readFrom: ReadFrom): Promise<Read | undefined> {
    const { version, token } = origin;
    if (!Number.isSafeInteger(version) || version < 0 || typeof token !== "string") return undefined;
    const read = await readFrom(version);
    const [last] = read.events;
    if (!last || last.id !== origin.event_id || read.state.first !== origin.first) return undefined;
    if ("position" in origin && origin.position !== `${last.position}`) return undefined;
    await commit(this.loader.session, { guards: [guards.intact(this.stream, token)] }, this.loader.limits);
    return { ...read, events: read.events.slice(1) };
  }

  #start({ payload, metadata }: RecordedEvent, read: Read): [S, Read] | undefined {
    try {
      if (!this.#isOfOtherFold(metadata.fold, payload)) return [this.#load(payload), read];
      this.loader.session.warnOnce(
        "a snapshot is ignored, because another fold has stored it with the same schema number: give each state a " +
          'name as its schema, such as "balance 1"',
      );
    } catch (error) {
      this.#warn(`is ignored, because it can't be loaded: ${error}`, error);
    }
    return undefined;
  }

  /** Returns a hash of the fold's code if its schema is a number, which another fold may have too. */
  #identity(): string | undefined {
    if (typeof this.options.schema === "string") return undefined;
    const { initialState, evolve } = this.fold;
    const code = `${initialState} ${evolve.name} ${evolve}`;
    return LANGUAGE + createHash("sha256").update(code).digest("hex").slice(0, 16);
  }

  /**
   * Tells whether another fold has stored this snapshot. One from another language or an older library is judged only
   * by its shape: an object needs all keys of the initial state, and an array or an object must not stand for another
   * kind of value.
   */
  #isOfOtherFold(stated: unknown, payload: Buffer): boolean {
    const own = this.#identity();
    if (!own) return false;
    if (typeof stated === "string" && stated.startsWith(LANGUAGE)) return stated !== own;
    const initial = this.fold.initialState();
    if (initial === undefined || initial === null) return false;
    const start = JSON.parse(JSON.stringify(this.options.dump?.(initial) ?? initial));
    const stored = JSON.parse(payload.toString());
    if (isRecord(start)) return !isRecord(stored) || Object.keys(start).some((name) => !(name in stored));
    return isRecord(stored) || Array.isArray(stored) !== Array.isArray(start);
  }

  #warn(text: string, error: unknown): void {
    this.loader.session.logger.warn(`the snapshot of ${this.stream} ${text}`, error);
  }

  #load(payload: Buffer): S {
    const json = JSON.parse(payload.toString());
    return this.options.load ? this.options.load(json) : json;
  }
}

/** Compares deeply. An undefined property counts as an absent one, and -0 as 0. */
function isSame(a: unknown, b: unknown): boolean {
  if (!isPlain(a) || !isPlain(b)) return a === b || isDeepStrictEqual(a, b);
  return Array.isArray(a) === Array.isArray(b) && Object.keys({ ...a, ...b }).every((name) => isSame(a[name], b[name]));
}

/** Compares the constructor's name, because a test runner's sandbox has an Object of its own. */
function isPlain(value: unknown): value is Record<string, unknown> {
  return value?.constructor?.name === "Object" || Array.isArray(value);
}
