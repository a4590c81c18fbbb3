// Runs a consumer group's worker, which acknowledges each event in the commit that stores its handler's new events.
//
// The server leases each delivered event to the worker, with a ticket that identifies the delivery. `run` fetches
// events into a backlog while a handler is idle, and a timer renews the leases. Events with the same ordering key run
// one at a time. To give an event back is to release it without counting a failure. `handling.run` calls the handler
// and commits, and resolves to false if another worker has the event by then. The loop's `stop` ends the fetching, and
// its `cutoff` the wait for running handlers.
//
// A worker is one consumer, and holds an event only while it is about to handle it:
//
// * It gives back the later events of a key whose handler has failed.
// * It gives back all waiting events when no handler has begun for a third of the lease, and when it is stopped.
// * Once an event's lease may have expired, it renews that before it begins the event.

import { Backlog, type Held } from "./backlog.js";
import { atLeast } from "./checks.js";
import { Consumer, type Entry, idOf } from "./consumer.js";
import { RetryLater } from "./errors.js";
import { CHECK_MS, PAUSE_MS } from "./filter-watch.js";
import { type Group, setUp, type Terms } from "./groups.js";
import { type Handler, Handling } from "./handling.js";
import { keyOf } from "./keys.js";
import type { Loop } from "./loops.js";
import { BLOCK_MS, PAGE_EVENTS } from "./reading.js";
import { describe, hasCode, isOutage, type Session } from "./session.js";
import { now, onAbort, sleepUntil, unlessAborted } from "./waiting.js";

const RENEWALS_PER_LEASE = 3;
const RENEWAL_MS_MAX = 3_600_000;

export interface WorkOptions {
  /** If false, the worker ends when no event is ready, and throws in an outage. */
  follow?: boolean;
  /** How many handlers run at a time. The default is 1. */
  concurrency?: number;
  /** How many events a fetch takes for each idle handler. The default is 20. */
  batch?: number;
  /** After this time, the event fails, and the handler's result is ignored. */
  handlerTimeoutMs?: number;
  /** The handler's events name their cause in their metadata, and carry its trace on. */
  correlate?: boolean;
  /** Ends the work without an error, once the running handlers are done. */
  signal?: AbortSignal;
}

export async function work(session: Session, group: Group, handler: Handler, options: WorkOptions): Promise<void> {
  const { follow = true, concurrency = 1, batch = 20, handlerTimeoutMs = Infinity, correlate = false } = options;
  if (typeof handler !== "function") throw new TypeError("expected a function as the handler");
  if (!(batch >= 1 && batch <= PAGE_EVENTS)) throw new RangeError(`expected a batch of 1 to ${PAGE_EVENTS}`);
  atLeast(1, "concurrency", concurrency);
  atLeast(1, "handlerTimeoutMs", handlerTimeoutMs);
  atLeast(1, "leaseMs", group.leaseMs ?? 1);
  const loop = session.loops.begin(follow, options.signal);
  const consumer = new Consumer(session, group, loop);
  const handling = new Handling(session, group, consumer, loop, { handler, handlerTimeoutMs, correlate });
  try {
    await new Worker(session, group, consumer, loop, handling, { follow, concurrency, batch }).run();
  } finally {
    loop.end();
  }
}

class Worker {
  readonly #backlog = new Backlog();
  /** The handlers, releases and renewals that are under way. */
  readonly #tasks = new Set<Promise<void>>();
  #terms?: Terms;
  #timer?: NodeJS.Timeout;
  #isRenewing = false;
  #failure?: { error: unknown };
  /** Tells `run` that a task has ended. */
  #wake = () => {};

  constructor(
    private readonly session: Session,
    private readonly group: Group,
    private readonly consumer: Consumer,
    private readonly loop: Loop,
    private readonly handling: Handling,
    private readonly options: Required<Pick<WorkOptions, "follow" | "concurrency" | "batch">>,
  ) {}

  async run(): Promise<void> {
    const { signal } = this.loop.stop;
    const ended = new AbortController();
    const watching = this.#watch(ended.signal);
    this.consumer.onLease = (leaseMs) => this.#onLease(leaseMs);
    const stopListening = onAbort(signal, () => this.#start(this.#giveBack(this.#backlog.takeWaiting())));
    for (let goesOn = true; goesOn && !signal.aborted;) {
      const { promise: changed, resolve } = Promise.withResolvers<void>();
      this.#wake = resolve;
      if (this.#backlog.running.size >= this.options.concurrency) await changed;
      else goesOn = await this.#fetch(changed).catch((error) => this.#waitOut(error));
    }
    stopListening();
    this.#start(this.#giveBack(this.#backlog.takeWaiting()));
    while (this.#tasks.size) await Promise.all(this.#tasks);
    ended.abort();
    await watching;
    clearInterval(this.#timer);
    await this.consumer.resign().catch(() => {}); // the leases then expire
    if (this.#failure) throw this.#failure.error;
  }

  /**
   * Resolves to false if a worker that doesn't follow has nothing left. A fetch without a result has released events,
   * and must be repeated.
   */
  async #fetch(changed: Promise<void>): Promise<boolean> {
    const { follow, batch, concurrency } = this.options;
    const terms = this.#terms ?? (await this.#setUp());
    const held = new Set(this.#backlog.all().map(({ ticket }) => idOf(ticket)));
    const [askedAt, wasIdle] = [now(), this.#tasks.size === 0];
    const count = Math.min(Math.ceil(batch * (concurrency - this.#backlog.running.size)), PAGE_EVENTS);
    const entries = await this.consumer.fetch(count, held, follow);
    for (const entry of entries ?? []) this.#backlog.waiting.push(this.#hold(entry, terms, askedAt));
    this.#beginAll();
    if (follow || entries?.length !== 0) return true;
    if (!wasIdle) await changed; // a running handler may make further events ready
    return !wasIdle;
  }

  async #setUp(): Promise<Terms> {
    this.#terms = await setUp(this.session, this.group, this.loop.stop.signal);
    this.#scheduleRenewals(this.#terms.leaseMs);
    return this.#terms;
  }

  /** Renews the leases now, and then several times in each lease. */
  #scheduleRenewals(leaseMs: number): void {
    const everyMs = Math.min(leaseMs / RENEWALS_PER_LEASE, RENEWAL_MS_MAX);
    const keep = () => {
      if (!this.#isRenewing && this.#backlog.running.size) this.#start(this.#keep(everyMs));
    };
    clearInterval(this.#timer);
    this.#timer = setInterval(keep, everyMs);
    keep();
  }

  /** Reads the group's lease while handlers run, because a busy worker has no fetch that would. */
  async #watch(ended: AbortSignal): Promise<void> {
    for (let pauseMs = CHECK_MS; ;) {
      await sleepUntil(now() + pauseMs, ended);
      if (ended.aborted) return;
      pauseMs = CHECK_MS;
      try {
        const leaseMs = this.#backlog.running.size ? await this.consumer.readLease(ended) : 0;
        if (!ended.aborted) this.#onLease(leaseMs);
      } catch {
        pauseMs = PAUSE_MS; // A bucket may be down. The next fetch reports what is worse.
      }
    }
  }

  /** Adopts a shorter lease, also for the held events. Under a longer one, renewals are in time. */
  #onLease(leaseMs: number): void {
    if (!this.#terms || !(leaseMs > 0 && leaseMs < this.#terms.leaseMs)) return;
    this.#terms.leaseMs = leaseMs;
    for (const held of this.#backlog.all()) held.leasedUntil = 0;
    this.#scheduleRenewals(leaseMs);
    const { name, key } = this.group;
    this.session.logger.warn(`the worker of ${name} on ${key} adopts the group's shorter lease of ${leaseMs} ms`);
  }

  /**
   * Gives a delivery its ordering key. A group on a single stream has no order, so each event is its own key. A group
   * whose key begins with `$` spans streams. It orders each stream or each partition key, which is common to the
   * streams that are stored together. A row's column 9 is its stream, and column 0 its version.
   */
  #hold([id, count, row]: Entry, { leaseMs, isByStream }: Terms, askedAt: number): Held {
    const [ticket, stream] = [`${id}`, `${row[9]}`];
    const key = !this.group.key.startsWith("$") ? ticket : isByStream ? stream : keyOf(stream);
    return { ticket, count, row, key, leasedUntil: askedAt + leaseMs, isLost: false };
  }

  #beginAll(): void {
    while (!this.loop.stop.signal.aborted && this.#backlog.running.size < this.options.concurrency) {
      const held = this.#backlog.begin(now());
      if (!held) return;
      this.#start(this.#settle(held));
    }
  }

  #start(work: Promise<void>): void {
    const task: Promise<void> = work
      .catch((error) => this.#waitOut(error))
      .then(() => {
        this.#tasks.delete(task);
        this.#beginAll();
        this.#wake();
      });
    this.#tasks.add(task);
  }

  /** Pauses after an outage. Any other error ends the worker, and so does an outage without `follow`. */
  async #waitOut(error: unknown): Promise<true> {
    const { stop } = this.loop;
    const title = `the worker of ${this.group.name} on ${this.group.key}`;
    // A group at its limit of pending events goes on when other workers have acknowledged some.
    const isTemporary = isOutage(error) || hasCode(error, "MAXSIZE");
    if (isTemporary && stop.signal.aborted) return true;
    if (isTemporary && this.options.follow) {
      this.session.logger.warn(`${title} waits: ${error}`, error);
      await sleepUntil(now() + BLOCK_MS, stop.signal);
    } else {
      this.session.logger.error(`${title} has ended: ${describe(error)}`, error);
      this.#failure ??= { error };
      stop.abort();
    }
    return true;
  }

  /** Calls the handler, and acknowledges or releases its event. */
  async #settle(held: Held): Promise<void> {
    const { consumer, group, session } = this;
    const cutoff = this.loop.cutoff.signal;
    let isAcknowledged = false;
    try {
      if (now() >= held.leasedUntil) await this.#renew();
      isAcknowledged = !held.isLost && (await unlessAborted(this.handling.run(held), cutoff));
      if (!isAcknowledged) for (const other of this.#backlog.waiting) other.leasedUntil = 0; // it may have lost more
    } catch (error) {
      const event = `version ${held.row[0]} of ${held.row[9] ?? group.key}`;
      if (cutoff.aborted) {
        session.logger.warn(`${group.name} gives ${event} back, because its handler hasn't finished`);
        return await consumer.giveBack([held.ticket]);
      }
      if (!isOutage(error) && !(error instanceof RetryLater)) {
        session.logger.error(`${group.name} has failed on ${event}: ${describe(session.shown(error))}`, error);
      }
      await consumer.fail(held.ticket, error);
      if (isOutage(error)) throw error;
    } finally {
      await this.#giveBack(this.#backlog.remove(held, isAcknowledged));
    }
  }

  /** Renews the leases, and gives the waiting events back if no handler has begun for `patienceMs`. */
  async #keep(patienceMs: number): Promise<void> {
    this.#isRenewing = true;
    try {
      await this.#renew();
      if (now() - this.#backlog.movedAt >= patienceMs) await this.#giveBack(this.#backlog.takeWaiting());
    } catch (error) {
      this.session.logger.warn(`a lease of ${this.group.name} on ${this.group.key} wasn't renewed: ${error}`, error);
    } finally {
      this.#isRenewing = false;
    }
  }

  /** Renews all leases, and forgets the waiting events that have gone to other workers. */
  async #renew(): Promise<void> {
    const [all, askedAt] = [this.#backlog.all(), now()];
    const own = await this.consumer.claim(all.map(({ ticket }) => ticket));
    const until = askedAt + (this.#terms?.leaseMs ?? 0);
    for (const held of all) Object.assign(held, { leasedUntil: until, isLost: !own.has(idOf(held.ticket)) });
    this.#backlog.takeWaiting(({ isLost }) => isLost);
  }

  #giveBack(held: Held[]): Promise<void> {
    return this.consumer.giveBack(held.map(({ ticket }) => ticket));
  }
}
