import { isDeepStrictEqual } from "node:util";
import { commit, guards } from "./committing.js";
import { ConflictError } from "./errors.js";
import { type EventType, type Json, type RecordedEvent, serialize } from "./events.js";
import { snapshotStreamOf } from "./keys.js";
import type { Loader } from "./loading.js";
import { lastEvent } from "./reading.js";
import { hasCode, isOutage } from "./session.js";
import type { Read } from "./view.js";

/** How a state follows from events. */
export interface Fold<S, E extends EventType = EventType> {
  initialState: () => S;
  evolve: (state: S, event: RecordedEvent<E>) => S;
  snapshots?: Snapshots<S>;
}

export interface Snapshots<S> {
  /** Change it whenever the state or `evolve` changes. */
  schema: number | string;
  /** A snapshot is stored after so many events: 100. */
  every?: number;
  /** Convert a state that JSON can't hold, and back. */
  dump?: (state: S) => unknown;
  load?: (json: Json) => S;
}

/** A snapshot's metadata: what it was made of. */
type Origin = { schema_version: number | string; first?: number; version: number; event_id: string; token: string };

/** A snapshot is used only if nothing that it was made of has changed. */
export class SnapshotCache<S> {
  readonly #home?: string;

  constructor(
    private readonly loader: Loader,
    private readonly stream: string,
    private readonly options: Snapshots<S>,
  ) {
    if (options.schema === undefined) throw new TypeError("snapshots need a schema, such as 1");
    this.#home = snapshotStreamOf(stream);
  }

  /** Returns the newest snapshot's state, and the events behind it. A restore reuses versions, so ids are compared. */
  async resume(readFrom: (version: number) => Promise<Read>): Promise<[S, Read] | undefined> {
    const { session, limits } = this.loader;
    const newest = this.#home ? await lastEvent(session, this.#home, limits) : undefined;
    if (newest?.metadata.schema_version !== this.options.schema) return undefined;
    const origin = newest.metadata as Origin;
    const read = await readFrom(origin.version);
    if (read.events[0]?.id !== origin.event_id || read.state.first !== origin.first) return undefined;
    try {
      await commit(session, { guards: [guards.intact(this.stream, origin.token)] }, limits);
    } catch (error) {
      if (error instanceof ConflictError) return undefined;
      throw error;
    }
    return [this.#load(newest.payload), { ...read, events: read.events.slice(1) }];
  }

  /** Stores a snapshot if one is due, unless something that it was made of is erased by now. */
  async offer(folded: S, { events, state, token }: Read): Promise<void> {
    const { schema, every = 100, dump = (same) => same } = this.options;
    const last = events.at(-1);
    if (!this.#home || !last || !token || events.length < every || folded === undefined) return;
    const data = Buffer.from(serialize(dump(folded)));
    if (!isSame(this.#load(data), folded)) {
      throw new TypeError(`the state of ${this.stream} would come back from JSON as another one: pass dump and load`);
    }
    const metadata: Origin = {
      schema_version: schema,
      first: state.first,
      version: last.version,
      event_id: last.id,
      token,
    };
    const snapshot = { stream: this.#home, type: "Snapshot", data, metadata };
    const { session, limits } = this.loader;
    const oneTry = { ...limits, stop: AbortSignal.abort() }; // a cache must hold up no command
    try {
      await commit(session, { events: [snapshot], guards: [guards.intact(this.stream, token)] }, oneTry);
    } catch (error) {
      if (hasCode(error, "MAXSIZE")) session.logger.warn(`the state of ${this.stream} is too large for a snapshot`);
      else if (!(error instanceof ConflictError || isOutage(error))) throw error;
    }
  }

  #load(payload: Buffer): S {
    const json = JSON.parse(payload.toString());
    return this.options.load ? this.options.load(json) : json;
  }
}

/** An undefined property counts as an absent one, and -0 as 0. */
function isSame(a: unknown, b: unknown): boolean {
  if (!isPlain(a) || !isPlain(b)) return a === b || isDeepStrictEqual(a, b);
  return Array.isArray(a) === Array.isArray(b) && Object.keys({ ...a, ...b }).every((name) => isSame(a[name], b[name]));
}

/** A test runner's sandbox has an Object of its own. */
function isPlain(value: unknown): value is Record<string, unknown> {
  return value?.constructor?.name === "Object" || Array.isArray(value);
}
