// The library's public interface. Each method checks its options, and delegates to the module that implements it. All
// share one Session, which has the connections and retries requests.
//
// A version counts a stream's events from 0, and a position is an event's place in the global order. A decider or a
// handler is a function of the application that reads through a view and returns new events. These are stored only if
// nothing that it has read has changed. A checkpoint is the position up to which a projection has read. To erase an
// event is to remove its content for good. Snapshots are cached states of a stream, so they are erased with it.

import { atLeast, known } from "./checks.js";
import { type Appended, type AppendOptions, append, cancel } from "./committing.js";
import type { Turns } from "./contention.js";
import { type DecideOptions, type Decider, decide, type Outcome } from "./deciding.js";
import { type Erased, type EraseOptions, erase, eraseTag, forget, type WaitOptions, waitUntilGone } from "./erasing.js";
import { asEvents, type EventType, type NewEvent, type RecordedEvent } from "./events.js";
import type { Group } from "./groups.js";
import type { Handler } from "./handling.js";
import { endable } from "./loops.js";
import type { CallInfo, CallOptions, ClientOptions } from "./options.js";
import { type Batch, type FollowOptions, follow, type ProjectOptions, project } from "./projecting.js";
import type { Source } from "./query.js";
import { type ModelOptions, ReadModel } from "./read-model.js";
import { type ReadOptions, read } from "./reading.js";
import { eventsOf } from "./recalling.js";
import { type Command, checkStateless } from "./resp.js";
import { type Enclosing, Session } from "./session.js";
import type { SqlConnection, SqlOf } from "./sql-drivers.js";
import { type WorkOptions, work } from "./working.js";

/**
 * A client of one store, whose events are the union `E`. That type isn't checked at run time.
 *
 * It connects when it is first used, and retries each request on the next node. A program needs only one.
 */
export class Client<E extends EventType = EventType> {
  readonly #session: Session;
  readonly #turns: Turns;

  /** Takes `redis://user:password@host:9090`, or `rediss://…` for TLS. A string may have several, with spaces. */
  constructor(urls: string | readonly string[] = "redis://localhost:9090", options: ClientOptions<E> = {}) {
    this.#session = new Session([urls].flat(), options as ClientOptions);
    this.#turns = { queues: new Map(), timeoutMs: atLeast(0, "turnTimeoutMs", options.turnTimeoutMs ?? 1000) };
  }

  /** Reads a stream, a query, `$all`, a category `$ce-NAME`, a type `$et-TYPE` or a tag `$tag-TAG`, page by page. */
  read(source: Source, options: ReadOptions = {}): AsyncIterableIterator<RecordedEvent<E>> {
    return read(this.#session, source, options) as AsyncIterableIterator<RecordedEvent<E>>;
  }

  /** Stores all events or none, whatever their streams. */
  async append(events: NewEvent<E> | readonly NewEvent<E>[], options: AppendOptions = {}): Promise<Appended> {
    const all = asEvents(events);
    known("options", options, ["expected", "unless", "key", "metadata", "isInDoubt", "signal"]);
    return this.#calling({ method: "append", stream: all[0]?.stream }, () => append(this.#session, all, options));
  }

  /** Appends what the function returns. After a conflict it is called again, but never after a lost reply. */
  async decide(decider: Decider<E>, options: DecideOptions = {}): Promise<Outcome<E>> {
    const { command } = known("options", options, ["command", "signal"]);
    const next = () => decide(this.#session, this.#turns, decider as Decider, options);
    return (await this.#calling({ method: "decide", stream: command?.scope }, next)) as Outcome<E>;
  }

  /**
   * Reads the events that a command has stored; for a repeat, those of its first try. Unless all are in the stream
   * `scope`, it searches `$all`. Throws a MissingEventsError if some are no longer stored.
   */
  eventsOf(outcome: Appended, scope: string, options: CallOptions = {}): Promise<RecordedEvent<E>[]> {
    return eventsOf(this.#session, outcome, scope, options.signal) as Promise<RecordedEvent<E>[]>;
  }

  /** Yields a stream's events, and then each new one, until the iteration or the client is ended. */
  follow(stream: string, options: FollowOptions = {}): AsyncIterableIterator<RecordedEvent<E>> {
    known("options", options, ["after", "signal"]);
    return endable((ended) => follow(this.#session, stream, options, ended)) as AsyncIterableIterator<RecordedEvent<E>>;
  }

  /**
   * Follows `$all` or a key like it from a checkpoint, through any outage. Throws a RestoredError if the store no
   * longer has all that lies before the checkpoint.
   */
  project(key: string, options: ProjectOptions = {}): AsyncIterableIterator<Batch<E>> {
    const names = ["after", "follow", "erasures", "name", "wholeTransactions", "types", "tags", "match", "signal"];
    known("options", options, names);
    return endable((ended) => project(this.#session, key, options, ended)) as AsyncIterableIterator<Batch<E>>;
  }

  /**
   * Defines SQL tables that follow the events. `connect` returns a connection of `pg`, a PGlite, or a SQLite handle. A
   * name stands for one version of the model, whose key and filter can't change.
   */
  readModel<C extends SqlConnection>(
    name: string,
    connect: () => C | Promise<C>,
    options: ModelOptions<E, SqlOf<C>> = {},
  ): ReadModel {
    return new ReadModel(this.#session, name, connect, options);
  }

  /** Calls the handler for the group's events, as `decide` does. If it throws, its event is retried later. */
  work(group: Group, handler: Handler<E>, options: WorkOptions = {}): Promise<void> {
    return work(this.#session, group, handler as Handler, options);
  }

  /** Cancels the stream's scheduled event. Resolves to false if there is none, as when it has already fired. */
  cancel(stream: string, options: CallOptions = {}): Promise<boolean> {
    return cancel(this.#session, stream, options.signal);
  }

  /** Erases a stream, or the content of some of its events, and its snapshots. */
  async erase(stream: string, options: EraseOptions = {}): Promise<Erased> {
    return erase(this.#session, stream, known("options", options, ["versions", "signal"]));
  }

  /** Erases all events with this tag, and the snapshots of their streams. */
  eraseTag(tag: string, options: CallOptions = {}): Promise<Erased[]> {
    return eraseTag(this.#session, tag, options.signal);
  }

  /**
   * Erases a subject's key, so that all of its personal values read as null, and no new ones can be stored. That is
   * final. It needs no secret, and may be repeated.
   */
  async forget(subject: string, options: CallOptions = {}): Promise<Erased> {
    return forget(this.#session, subject, known("options", options, ["signal"]).signal);
  }

  /** Waits until erased content is on no disk and in no archive, which may take days. Resolves to false on timeout. */
  waitUntilGone(erased: Erased | string | readonly (Erased | string)[], options: WaitOptions = {}): Promise<boolean> {
    return waitUntilGone(this.#session, [erased].flat(), options);
  }

  /**
   * Sends the application's own commands as one pipeline, and returns their RESP2 replies. They must be safe to send
   * again, and leave no state on their connection. If any word is BLOCK, they count for no limit of connections.
   */
  async execute(
    commands: readonly Command[],
    options: CallOptions & { stream?: string; writes?: boolean } = {},
  ): Promise<unknown[]> {
    if (!commands.every(Array.isArray)) throw new TypeError('expected an array of commands, such as [["PING"]]');
    checkStateless(commands);
    const isUnpooled = commands.some((words) => words.some((word) => /^block$/i.test(`${word}`)));
    return this.#session.request(commands, { ...options, writes: options.writes ?? true, isUnpooled, isRaw: true });
  }

  /** Tries each listed node once. It logs each that fails, and itself fails if none replies. */
  ping(options: CallOptions = {}): Promise<void> {
    return this.#session.ping(options.signal);
  }

  /**
   * Stops all workers and projections, waits for them, and closes the client. Running handlers get `timeoutMs`, 10 s by
   * default. Their events are then released for other workers, which takes at most 2 s more. Resolves to false if
   * something hasn't finished.
   */
  async shutdown(options: { timeoutMs?: number } = {}): Promise<boolean> {
    const { timeoutMs = 10_000 } = known("options", options, ["timeoutMs"]);
    return this.#session.shutDown(atLeast(0, "timeoutMs", timeoutMs));
  }

  /** Tells workers and projections to end, without waiting. A connection that is in use is closed after its reply. */
  close(): void {
    this.#session.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #calling<T>(call: CallInfo, next: () => Promise<T>): Promise<T> {
    const { hooks } = this.#session;
    return hooks.calling ? this.#session.enclosed(hooks.calling.bind(hooks, call) as Enclosing<T>, next) : next();
  }
}
