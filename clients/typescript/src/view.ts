// Implements the view through which an application's function reads, and turns those reads into the guards of its
// commit.
//
// A stream that was read must still have the same last version, and a query must have no match after the position that
// its read reached. Each read also yields a token, by which the server checks that nothing of it has been erased since.
// A view serves one try of the function. Its loader does the reading, and lasts through all tries.
//
// A version counts a stream's events from 0, and a position is an event's place in the global order. A query selects
// events among the streams of one partition key. A read's `state` has the stream's `last` version, and `start`, which
// is "trimmed" if it has lost its oldest events. A SnapshotCache resumes a fold from a stored state, and stores new
// ones.

import { type Guard, guards } from "./committing.js";
import type { Converter } from "./converting.js";
import { MissingEventsError } from "./errors.js";
import type { EventType, NewEvent, RecordedEvent } from "./events.js";
import { type Fold, SnapshotCache } from "./folding.js";
import type { Loaded, Loader } from "./loading.js";
import type { Source } from "./query.js";
import { exactly } from "./reading.js";

// The erasures of a query with more streams are guarded by its partition key as a whole.
const GUARDED_STREAMS_MAX = 1000;
const EMPTY = -1;

/** What a decision reads through. Its events are appended only if none of that has changed. */
export interface View<E extends EventType = EventType> {
  /** Reads all events of a stream or a query, or those after a version or position. */
  read(source: Source, options?: { after?: number | bigint }): Promise<RecordedEvent<E>[]>;
  /** Computes the state after all events. Throws a MissingEventsError if the stream is trimmed. */
  fold<S>(source: Source, fold: Fold<S, E>): Promise<S>;
}

// biome-ignore lint/suspicious/noConfusingVoidType: a function may end without a return statement
export type Decided<E extends EventType = EventType> = NewEvent<E> | readonly NewEvent<E>[] | null | undefined | void;

export type Read = Omit<Loaded, "rows"> & { events: RecordedEvent[] };

/** Calls a step of a fold that runs the application's code, as decoding does. */
type Watch = <T>(step: () => T) => T;

/** The view of one try. It collects the guards of what is read. */
export class GuardedView implements View {
  readonly #versions = new Map<string, number>();
  readonly #tokens = new Map<string, string>();
  readonly #conditions: Guard[] = [];

  /** A test's loader has no session, and so no snapshots. */
  constructor(
    private readonly loader: Loader | Pick<Loader, "load">,
    private readonly codec: Converter,
  ) {}

  guards(): Guard[] {
    const all: Guard[] = [];
    for (const [stream, last] of this.#versions) all.push(guards.expect(stream, last === EMPTY ? "empty" : last));
    for (const [stream, token] of this.#tokens) all.push(guards.intact(stream, token));
    return all.concat(this.#conditions);
  }

  async read(source: Source, { after }: { after?: number | bigint } = {}): Promise<RecordedEvent[]> {
    if (after === undefined) return (await this.#read(source)).events;
    if (typeof source !== "string") return (await this.#read(source, exactly(after))).events;
    // The event at `after` is read too. Unless it was trimmed, it must be there.
    const version = Number(exactly(after));
    const { events, state } = await this.#readFrom(source, version);
    if (events[0]?.version === version) return events.slice(1);
    if (events[0]?.version === version + 1 && String(state.start) === "trimmed") return events;
    throw new MissingEventsError(`${source} has no version ${after}: read all of it, or after a newer version`);
  }

  async fold<S>(source: Source, fold: Fold<S>): Promise<S> {
    const { initialState, evolve, snapshots } = fold;
    if (snapshots && typeof source !== "string") {
      throw new TypeError("only a stream can have snapshots: an erasure wouldn't find those of a query");
    }
    const cache =
      snapshots && "session" in this.loader ? new SnapshotCache(this.loader, `${source}`, fold, snapshots) : undefined;
    const watch: Watch = (step) => (cache ? cache.watching(step) : step());
    const apply = (start: S, read: Read) => {
      if (String(read.state.start) === "trimmed") {
        throw new MissingEventsError(`${source} is trimmed, so its state can't be folded from its events`);
      }
      this.codec.refuseUnknown(read.events);
      return watch(() => read.events.reduce((state, event) => evolve(state, event), start));
    };
    const foldAll = async (): Promise<[S, Read]> => {
      const read = await this.#read(source, undefined, watch);
      return [apply(watch(initialState), read), read];
    };
    const resumed = await cache?.resume((version) => this.#readFrom(source, version, watch), apply);
    const [folded, read] = resumed ?? (await foldAll());
    return !cache || (await cache.offer(folded, read)) ? folded : (await foldAll())[0];
  }

  #readFrom(stream: Source, version: number, watch?: Watch): Promise<Read> {
    return this.#read(stream, version ? BigInt(version - 1) : undefined, watch);
  }

  async #read(source: Source, after?: bigint, watch: Watch = (step) => step()): Promise<Read> {
    if (typeof source === "string" && source.startsWith("$")) {
      throw new TypeError(`no append can be conditional on ${source}: read a stream or a query`);
    }
    const { rows, last, state, token } = await this.loader.load(source, after);
    const events = watch(() => rows.map((row) => this.codec.decode(row, source)));
    if (typeof source === "string") {
      // Without events, the stream ends at or before `after`, although its state may be of a later moment.
      const version = events.at(-1)?.version ?? Math.min(state.last ?? EMPTY, Number(after ?? EMPTY));
      // If two reads of a stream differ, the older one makes the commit fail.
      this.#versions.set(source, Math.min(version, this.#versions.get(source) ?? version));
      this.#guardErasures(source, token);
    } else {
      const streams = new Set(events.map((event) => event.stream));
      const isWide = streams.size + this.#tokens.size > GUARDED_STREAMS_MAX;
      this.#conditions.push(guards.unless(source, last ?? 0n, isWide ? token : undefined));
      if (!isWide) for (const stream of streams) this.#guardErasures(stream, token);
    }
    return { events, last, state, token };
  }

  /** Keeps the oldest token of each stream. Tokens begin with a number that rises. */
  #guardErasures(stream: string, token?: string): void {
    const known = this.#tokens.get(stream);
    if (token && (!known || Number.parseInt(token, 10) < Number.parseInt(known, 10))) this.#tokens.set(stream, token);
  }
}
