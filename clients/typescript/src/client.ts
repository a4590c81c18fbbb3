import { atLeast, known } from "./checks.js";
import { type Appended, type AppendOptions, append, cancel } from "./committing.js";
import type { Turns } from "./contention.js";
import { type DecideOptions, type Decider, decide, type Outcome } from "./deciding.js";
import { type Erased, type EraseOptions, erase, eraseTag, type WaitOptions, waitUntilGone } from "./erasing.js";
import { asEvents, type EventType, type NewEvent, type RecordedEvent } from "./events.js";
import type { Group } from "./groups.js";
import type { CallOptions, ClientOptions } from "./options.js";
import { type Batch, type ProjectOptions, project } from "./projecting.js";
import type { Source } from "./query.js";
import { type ReadOptions, read } from "./reading.js";
import { type Command, checkStateless } from "./resp.js";
import { Session } from "./session.js";
import { type Handler, type WorkOptions, work } from "./working.js";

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
    this.#session = new Session([urls].flat(), options);
    this.#turns = { queues: new Map(), timeoutMs: atLeast(0, "turnTimeoutMs", options.turnTimeoutMs ?? 1000) };
  }

  /** Reads a stream, `$all`, `$ce-NAME`, `$et-TYPE`, `$tag-TAG` or a query, page by page. */
  read(source: Source, options: ReadOptions = {}): AsyncIterableIterator<RecordedEvent<E>> {
    return read(this.#session, source, options) as AsyncIterableIterator<RecordedEvent<E>>;
  }

  /** Stores all events or none, whatever their streams. */
  async append(events: NewEvent<E> | readonly NewEvent<E>[], options: AppendOptions = {}): Promise<Appended> {
    return append(
      this.#session,
      asEvents(events),
      known("options", options, ["expected", "unless", "key", "metadata", "signal"]),
    );
  }

  /** Appends what the function returns. After a conflict it is called again, but never after a lost reply. */
  async decide(decider: Decider<E>, options: DecideOptions = {}): Promise<Outcome<E>> {
    return (await decide(
      this.#session,
      this.#turns,
      decider as Decider,
      known("options", options, ["command", "signal"]),
    )) as Outcome<E>;
  }

  /**
   * Follows `$all` or a key like it from a checkpoint, through any outage. Throws a RestoredError if the store no
   * longer has all that lies before the checkpoint.
   */
  project(key: string, options: ProjectOptions = {}): AsyncIterableIterator<Batch<E>> {
    known("options", options, ["after", "follow", "erasures", "name", "wholeTransactions", "signal"]);
    return project(this.#session, key, options) as AsyncIterableIterator<Batch<E>>;
  }

  /** Calls the handler for the group's events, as `decide` does. If it throws, its event is retried later. */
  work(group: Group, handler: Handler<E>, options: WorkOptions = {}): Promise<void> {
    return work(this.#session, group, handler as Handler, options);
  }

  /** Cancels the stream's schedule. Resolves to false if there is none, as when its event has already come. */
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

  /** Waits until erased content is on no disk and in no archive, which may take days. False: the time has run out. */
  waitUntilGone(erased: Erased | string | readonly (Erased | string)[], options: WaitOptions = {}): Promise<boolean> {
    return waitUntilGone(this.#session, [erased].flat(), options);
  }

  /** Sends any commands as one pipeline, and returns their RESP2 replies. They must be safe to send again. */
  async execute(
    commands: readonly Command[],
    options: CallOptions & { stream?: string; writes?: boolean } = {},
  ): Promise<unknown[]> {
    if (!commands.every(Array.isArray)) throw new TypeError('expected an array of commands, such as [["PING"]]');
    checkStateless(commands);
    const isUnpooled = commands.some((words) => words.some((word) => /^block$/i.test(`${word}`)));
    return this.#session.request(commands, { ...options, writes: options.writes ?? true, isUnpooled, isRaw: true });
  }

  /** Tries each listed node once, so that a program with a wrong address fails at its start. */
  ping(options: CallOptions = {}): Promise<void> {
    return this.#session.ping(options.signal);
  }

  /** Also ends projections and workers. A connection that is in use is closed after its reply. */
  close(): void {
    this.#session.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }
}
