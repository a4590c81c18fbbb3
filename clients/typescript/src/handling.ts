// Calls a worker's handler for one event, and commits what it returns together with the acknowledgement.
//
// The handler reads through a view, which turns its reads into guards that the commit must pass. The acknowledgement is
// one more guard: its ticket is valid only while this delivery has the event. So the new events are stored only by the
// delivery that acknowledges it. After a conflict on a read, the handler is called again.
//
// A handler without new events needs only the acknowledgement if it has read nothing, or once the loader no longer
// `confirms`, which is after five conflicts. `consumer.claim` renews leases, and returns the events that are still this
// worker's. The loop's `stop`, `cutoff` and `abandon` mark a shutdown's start, its time limit and its end.

import type { Held } from "./backlog.js";
import { commit } from "./committing.js";
import type { Consumer } from "./consumer.js";
import { ConflictError } from "./errors.js";
import { asEvents, type EventType, type Metadata, type RecordedEvent, type Row } from "./events.js";
import type { Group } from "./groups.js";
import { Loader } from "./loading.js";
import type { Loop } from "./loops.js";
import { own } from "./redacting.js";
import type { Enclosing, Session } from "./session.js";
import { type Decided, GuardedView, type View } from "./view.js";
import { alarm, now, onAbort, unlessAborted } from "./waiting.js";

export type Handler<E extends EventType = EventType> = (
  view: View<E>,
  event: RecordedEvent<E>,
  delivery: Delivery,
) => Decided<E> | Promise<Decided<E>>;

export interface Delivery {
  /** How often the group has delivered the event, this time included. */
  count: number;
  /** Is aborted when the handler's result no longer counts: after `handlerTimeoutMs`, or at the end of a shutdown. */
  signal?: AbortSignal;
  /** Is aborted when the worker begins to stop, so that a handler can end long work early. */
  stopping?: AbortSignal;
}

export class Handling {
  constructor(
    private readonly session: Session,
    private readonly group: Group,
    private readonly consumer: Consumer,
    private readonly loop: Loop,
    private readonly options: { handler: Handler; handlerTimeoutMs: number; correlate: boolean },
  ) {}

  /** Resolves to true if this delivery has acknowledged the event. */
  async run(held: Held): Promise<boolean> {
    const { session } = this;
    const { hooks } = session;
    const handle = () => this.#handle(held);
    if (!hooks.handling) return handle();
    return session.enclosed(hooks.handling.bind(hooks, await this.#eventOf(held.row)) as Enclosing<boolean>, handle);
  }

  /** Decodes the event anew, since the last try may have changed its own, and its subjects may be forgotten by now. */
  async #eventOf(row: Row): Promise<RecordedEvent> {
    await this.session.keyring.fetchFor([row], { signal: this.loop.abandon.signal });
    return this.session.codec.decode(row, this.group.key);
  }

  async #handle({ ticket, count, row }: Held): Promise<boolean> {
    const { session, group, consumer, options } = this;
    const deadline = session.deadline();
    const limits = { signal: this.loop.abandon.signal };
    const loader = new Loader(session, limits);
    for (;;) {
      const view = new GuardedView(loader, session.codec);
      const event = await this.#eventOf(row);
      this.loop.cutoff.signal.throwIfAborted(); // the event has been given back meanwhile
      const events = asEvents(await this.#call(view, event, count));
      const guards = events.length || loader.confirms ? view.guards() : [];
      if (!events.length && !guards.length) return consumer.acknowledge(ticket);
      guards.push({ source: group.key, clause: ["ACK", group.key, group.name, ticket] });
      const metadata = { ...(options.correlate && causedBy(event)), ...session.hooks.metadata?.() };
      try {
        await commit(session, { events, guards, metadata }, limits);
        return true;
      } catch (error) {
        if (!(error instanceof ConflictError)) throw own(error);
        // Another guard's conflict can hide that the event has gone to another worker.
        if (error.kind === "ticket" || !(await consumer.claim([ticket])).size) return false;
        if (events.length && now() >= deadline) throw error;
        loader.retry(error);
      }
    }
  }

  /** Calls the handler, and stops waiting for it after `handlerTimeoutMs` or at a shutdown's cutoff. */
  async #call(view: View, event: RecordedEvent, count: number): Promise<Decided> {
    const { handler, handlerTimeoutMs } = this.options;
    const [stop, cutoff] = [this.loop.stop.signal, this.loop.cutoff.signal];
    // Each call has signals of its own, since the listeners that handlers leave would pile up on the loop's.
    const [ending, stopping] = [new AbortController(), new AbortController()];
    const until = now() + handlerTimeoutMs;
    const expire = () =>
      ending.abort(
        cutoff.reason ?? own(new DOMException(`the handler took over ${handlerTimeoutMs} ms`, "TimeoutError")),
      );
    const cancels = [
      handlerTimeoutMs === Infinity ? onAbort(cutoff, expire) : alarm(() => until, cutoff, expire),
      onAbort(stop, () => stopping.abort(stop.reason)),
    ];
    try {
      const { signal } = ending;
      return await unlessAborted(handler(view, event, { count, signal, stopping: stopping.signal }), signal);
    } finally {
      for (const cancel of cancels) cancel();
    }
  }
}

/** Returns the metadata for a handler's new events: their cause, and its correlation id and trace context. */
function causedBy({ id, metadata: { correlation_id = id, traceparent, tracestate } }: RecordedEvent): Metadata {
  return { correlation_id, causation_id: id, traceparent, tracestate };
}
