// The workers of a consumer group. An event is acknowledged in the commit that appends what follows from it.

import { inspect } from "node:util";
import { atLeast } from "./checks.js";
import { commit } from "./committing.js";
import { Consumer, type Entry } from "./consumer.js";
import { ConflictError, Park, RetryLater } from "./errors.js";
import { asEvents, type EventType, type Metadata, type RecordedEvent } from "./events.js";
import { type Group, setUp } from "./groups.js";
import { Loader } from "./loading.js";
import { BLOCK_MS, PAGE_EVENTS } from "./reading.js";
import { hasCode, isOutage, type Session } from "./session.js";
import { type Decided, GuardedView, type View } from "./view.js";
import { alarm, now, sleepUntil, unlessAborted } from "./waiting.js";

const REASON_MAX = 255;

export type Handler<E extends EventType = EventType> = (
  view: View<E>,
  event: RecordedEvent<E>,
  delivery: Delivery,
) => Decided<E> | Promise<Decided<E>>;

export interface Delivery {
  /** How often the group has delivered the event, this time included. */
  count: number;
  /** Exists with `handlerTimeoutMs`, and is aborted after that time. */
  signal?: AbortSignal;
}

export interface WorkOptions {
  /** False: it ends when no event is ready, and throws in an outage. */
  follow?: boolean;
  /** How many handlers run at a time: 1. */
  concurrency?: number;
  /** How many events each of them takes at a time: 20. */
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
  const loop = session.beginLoop(follow, options.signal);
  const worker = new Worker(session, group, handler, {
    follow,
    concurrency,
    batch,
    handlerTimeoutMs,
    correlate,
    signal: loop.signal,
  });
  const runs = Array.from({ length: concurrency }, () => worker.run());
  try {
    await Promise.all(runs);
  } finally {
    loop.abort();
    await Promise.allSettled(runs);
  }
}

class Worker {
  constructor(
    private readonly session: Session,
    private readonly group: Group,
    private readonly handler: Handler,
    private readonly options: Required<WorkOptions>,
  ) {}

  /** Handles one event at a time, as a consumer of its own. */
  async run(): Promise<void> {
    const { session, group } = this;
    const { follow, batch, signal } = this.options;
    let consumer: Consumer | undefined;
    while (!signal.aborted) {
      try {
        consumer ??= new Consumer(session, group, await setUp(session, group, signal), signal);
        if (await consumer.fetch(batch, follow)) await this.#handleBatch(consumer);
        else if (!follow) return;
      } catch (error) {
        // A group at its limit of pending events goes on when other workers have acknowledged some.
        if (!isOutage(error) && !hasCode(error, "MAXSIZE")) throw error;
        if (signal.aborted) return;
        if (!follow) throw error;
        session.logger.warn(`the worker of ${group.name} on ${group.key} waits: ${error}`);
        await sleepUntil(now() + BLOCK_MS, signal);
      }
    }
  }

  /** After a failure, the rest is given back: later events of that stream must wait for it. */
  async #handleBatch(consumer: Consumer): Promise<void> {
    try {
      while (!this.options.signal.aborted) {
        const entry = await consumer.next();
        if (!entry || !(await this.#settle(consumer, entry))) break;
      }
    } finally {
      await consumer.endBatch();
    }
  }

  /** Acknowledges or releases the event. Resolves to true if this delivery has acknowledged it. */
  async #settle(consumer: Consumer, entry: Entry): Promise<boolean> {
    const { hooks, codec, logger } = this.session;
    const [ticket, , row] = entry;
    const event = codec.decode(row, this.group.key);
    const handle = () => this.#handle(consumer, entry);
    try {
      return await (hooks.handling ? hooks.handling(event, handle) : handle());
    } catch (error) {
      if (isOutage(error)) throw error;
      if (error instanceof RetryLater) {
        await consumer.release("SILENT", [ticket], "DELAY", Math.max(Math.ceil(error.delayMs), 0));
        return false;
      }
      logger.error(`${this.group.name} has failed on version ${event.version} of ${event.stream}: ${inspect(error)}`);
      const reason = error instanceof Park ? error.message : error instanceof Error ? `${error}` : inspect(error);
      await consumer.release(error instanceof Park ? "FATAL" : "FAIL", [ticket], "REASON", reason.slice(0, REASON_MAX));
      return false;
    }
  }

  async #handle(consumer: Consumer, [ticket, count, row]: Entry): Promise<boolean> {
    const { session, group, options } = this;
    const deadline = session.deadline();
    const loader = new Loader(session, {});
    for (;;) {
      const view = new GuardedView(loader, session.codec);
      const event = session.codec.decode(row, group.key); // the last try may have changed its own
      const events = asEvents(await this.#call(view, event, count));
      const guards = events.length || loader.confirms ? view.guards() : [];
      if (!events.length && !guards.length) return consumer.acknowledge(ticket);
      guards.push({ source: group.key, clause: ["ACK", group.key, group.name, ticket] });
      const metadata = { ...(options.correlate && causedBy(event)), ...session.hooks.metadata?.() };
      try {
        await commit(session, { events, guards, metadata }, {});
        return true;
      } catch (error) {
        if (!(error instanceof ConflictError)) throw error;
        // Another guard's conflict can hide that the event has gone to another worker.
        if (error.kind === "ticket" || !(await consumer.claim([ticket]))) return false;
        if (events.length && now() >= deadline) throw error;
        loader.retry(error);
      }
    }
  }

  async #call(view: View, event: RecordedEvent, count: number): Promise<Decided> {
    const { handlerTimeoutMs } = this.options;
    if (handlerTimeoutMs === Infinity) return this.handler(view, event, { count });
    const [timeout, until] = [new AbortController(), now() + handlerTimeoutMs];
    const expire = () =>
      timeout.abort(new DOMException(`the handler took over ${handlerTimeoutMs} ms`, "TimeoutError"));
    const cancel = alarm(() => until, undefined, expire);
    try {
      return await unlessAborted(this.handler(view, event, { count, signal: timeout.signal }), timeout.signal);
    } finally {
      cancel();
    }
  }
}

function causedBy({ id, metadata: { correlation_id = id, traceparent, tracestate } }: RecordedEvent): Metadata {
  return { correlation_id, causation_id: id, traceparent, tracestate };
}
