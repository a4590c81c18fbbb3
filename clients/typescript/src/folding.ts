// Caches the state of a fold over one stream in snapshots, for `View.fold`.
//
// The snapshots are events of a second stream, called their home. Each records its schema, the last event that it
// covers, and the token of its read. The server accepts a token only while nothing of the stream has been erased since
// that read, which a commit checks by the guard `intact`. The newest snapshot is used only if its last event is still
// the same and its token is accepted; otherwise the fold starts from the first event. The commit that stores a snapshot
// has the same guard, so no snapshot is stored of content that is already erased.
//
// A snapshot is only a cache, so no failure of it reaches the application. One that can't be dumped, stored, read,
// loaded or folded on is logged and left out, and its requests get only a part of the command's time.
//
// No snapshot is stored of a fold that meets personal fields or reads a personal value, as `forget` wouldn't erase it.
//
// A fold computes a state from events. A position is an event's place in the global order. A read's `state.first` is
// the stream's first version, which rises when its oldest events are dropped. A commit without events only checks its
// guards.

import { createHash } from "node:crypto";
import { isRecord } from "./checks.js";
import { commit, guards } from "./committing.js";
import { optionalLimits } from "./deadlines.js";
import { ConflictError, DecodingError, SierraError } from "./errors.js";
import type { EventType, Json, RecordedEvent } from "./events.js";
import { snapshotStreamOf } from "./keys.js";
import type { Loader } from "./loading.js";
import { totalReadings } from "./personal.js";
import { lastEvent } from "./reading.js";
import { isOutage, type Limits } from "./session.js";
import { isFaithful } from "./states.js";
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

/** A snapshot's metadata: what it was made of. */
type Origin = {
  schema_version: number | string;
  first?: number;
  version: number;
  event_id: string;
  position: string;
  token: string;
  fold?: string;
};

type ReadFrom = (version: number) => Promise<Read>;

/** A snapshot is used only if nothing that it was made of has changed. */
export class SnapshotCache<S> {
  readonly #home?: string;
  #hasReadPersonal = false;

  constructor(
    private readonly loader: Loader,
    private readonly stream: string,
    private readonly fold: Fold<S>,
    private readonly options: Snapshots<S>,
  ) {
    if (options.schema === undefined) throw new TypeError("snapshots need a schema, such as 1");
    this.#home = snapshotStreamOf(stream);
  }

  /** Calls a step of the fold, and notes whether it reads a personal value. Other calls run only between the steps. */
  watching<T>(step: () => T): T {
    const before = totalReadings();
    try {
      return step();
    } finally {
      this.#hasReadPersonal ||= totalReadings() !== before;
    }
  }

  /**
   * Folds on from the newest snapshot with `apply`. Returns the state and the events after that snapshot, or nothing on
   * any failure. If the fault is the stream's or that of `evolve`, the fold from the first event meets it again.
   */
  async resume(readFrom: ReadFrom, apply: (start: S, read: Read) => S): Promise<[S, Read] | undefined> {
    const { session } = this.loader;
    try {
      const newest = this.#home ? await lastEvent(session, this.#home, this.#limits()) : undefined;
      if (newest?.metadata.schema_version !== this.options.schema) return undefined;
      const read = await this.#readBehind(newest.metadata as Origin, readFrom);
      if (!read) return undefined;
      const { payload, metadata } = newest;
      if (!this.watching(() => this.#isOfOtherFold(metadata.fold, payload)))
        return [apply(this.#load(payload), read), read];
      session.warnOnce(
        "a snapshot is ignored, because another fold has stored it with the same schema number: give each state a " +
          'name as its schema, such as "balance 1"',
      );
    } catch (error) {
      if (!(error instanceof ConflictError)) this.#warn("is ignored, because it can't be used", error);
    }
    return undefined;
  }

  /**
   * Stores a snapshot if one is due, unless something that it was made of is erased by now. Resolves to false if the
   * state can't be trusted any more, because the application's `dump` has gone wrong and may have changed it.
   */
  async offer(folded: S, { events, state, token }: Read): Promise<boolean> {
    const { schema, every = 100, dump } = this.options;
    if (this.#hasReadPersonal || events.some(({ metadata }) => metadata.sealed_version !== undefined)) {
      this.#warnOfPersonal();
      return true;
    }
    const last = events.at(-1);
    if (!this.#home || !last || !token || events.length < every || folded === undefined) return true;
    const data = this.#checkedPayload(folded);
    if (!data) return !dump;
    try {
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
      const oneTry = { ...this.#limits(), stop: AbortSignal.abort() }; // a cache must hold up no command
      await commit(this.loader.session, { events: [snapshot], guards: [guards.intact(this.stream, token)] }, oneTry);
    } catch (error) {
      if (!(error instanceof ConflictError || isOutage(error))) this.#warn("isn't stored", error);
    }
    return true;
  }

  /** Returns the state's JSON. If no fold could go on from that, it warns once for each schema, and returns nothing. */
  #checkedPayload(state: S): Buffer | undefined {
    const { session } = this.loader;
    const { schema, dump = (same) => same } = this.options;
    let why = "would come back from JSON as another one";
    try {
      const payload = Buffer.from(this.watching(() => session.codec.serialize(dump(state))));
      if (this.#hasReadPersonal) return void this.#warnOfPersonal();
      if (isFaithful(state, this.#load(payload))) return payload;
    } catch (error) {
      why = `can't be dumped and loaded (${causeOf(error)})`;
    }
    session.warnOnce(`a snapshot of the schema '${schema}' isn't stored, because its state ${why}: pass dump and load`);
    return undefined;
  }

  #warnOfPersonal(): void {
    this.loader.session.warnOnce(
      `no snapshot of the schema '${this.options.schema}' is stored of events or a state with personal fields, ` +
        "because forget wouldn't erase it",
    );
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
    if (origin.position !== `${last.position}`) return undefined;
    await commit(this.loader.session, { guards: [guards.intact(this.stream, token)] }, this.#limits());
    return { ...read, events: read.events.slice(1) };
  }

  /** Returns a hash of the fold's code if its schema is a number, which another fold may have too. */
  #identity(): string | undefined {
    if (typeof this.options.schema === "string") return undefined;
    const { initialState, evolve } = this.fold;
    const code = `${initialState} ${evolve.name} ${evolve}`;
    return LANGUAGE + createHash("sha256").update(code).digest("hex").slice(0, 16);
  }

  /**
   * Tells whether another fold has stored this snapshot. One from another language is judged only by its shape: an
   * object needs all keys of the initial state, and an array or an object must not stand for another kind of value.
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

  #limits(): Limits {
    return optionalLimits(this.loader.session, this.loader.limits);
  }

  /** Logs a failure, unless the caller has aborted the call. That is thrown. */
  #warn(text: string, error: unknown): void {
    this.loader.limits.signal?.throwIfAborted();
    this.loader.session.logger.warn(`the snapshot of ${this.stream} ${text}: ${causeOf(error)}`);
  }

  #load(payload: Buffer): S {
    const json = JSON.parse(payload.toString());
    return this.watching(() => (this.options.load ? this.options.load(json) : json));
  }
}

/** Describes a failure for the log. Only the class of a foreign error is named, as its text may quote the state. */
function causeOf(error: unknown): string {
  if (error instanceof SierraError && !(error instanceof DecodingError)) return error.message;
  return error instanceof Error ? error.name : typeof error;
}
