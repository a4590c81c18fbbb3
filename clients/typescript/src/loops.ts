// Tracks a client's running workers, projections and subscriptions, so that closing the client stops them.
//
// Each of these registers a Loop, obeys its signals, and calls `end` when it is over. `close` only aborts `stop`. A
// shutdown also waits. When its timeout has passed it aborts `cutoff`, and at most GIVE_BACK_MS later `abandon`.
//
// A worker calls the application's handlers for a consumer group's events. To give an event back is to release it for
// another worker.

import { UnavailableError } from "./errors.js";
import { alarm, now, onAbort } from "./waiting.js";

/** A shutdown waits this much longer than its timeout, while the events of unfinished handlers are given back. */
const GIVE_BACK_MS = 1500;

/** One running worker, projection or subscription. Its owner must call `end`. */
export class Loop {
  /** Is aborted when the loop should begin nothing new. */
  readonly stop = new AbortController();
  /** Is aborted when a shutdown stops waiting for the loop's handlers. */
  readonly cutoff = new AbortController();
  /** Is aborted when a shutdown returns. The loop then sends nothing more, so that the process can exit. */
  readonly abandon = new AbortController();
  readonly ended: Promise<void>;
  readonly end: () => void;

  constructor(running: Set<Loop>, signals: (AbortSignal | undefined)[]) {
    const cancels = signals.map((signal) => onAbort(signal, () => this.stop.abort()));
    const { promise, resolve } = Promise.withResolvers<void>();
    running.add(this);
    this.ended = promise;
    this.end = () => {
      for (const cancel of cancels) cancel();
      running.delete(this);
      resolve();
    };
  }
}

/** All loops of one client. */
export class Loops {
  readonly #running = new Set<Loop>();
  #isClosed = false;

  /** Registers a loop. One that waits for new events is refused after `close`, since nothing would end it. */
  begin(follows: boolean, ...signals: (AbortSignal | undefined)[]): Loop {
    if (this.#isClosed && follows) throw new TypeError("the client is closed: use a new one, or pass follow: false");
    return new Loop(this.#running, signals);
  }

  /** Tells the running loops to stop, and returns them. */
  close(): Loop[] {
    this.#isClosed = true;
    const loops = [...this.#running];
    for (const loop of loops) loop.stop.abort();
    return loops;
  }

  /** Resolves to false if a loop had to be cut off. */
  async shutDown(timeoutMs: number): Promise<boolean> {
    const [cutoff, loops] = [now() + timeoutMs, this.close()];
    if (await haveEnded(loops, cutoff)) return true;
    for (const loop of loops) loop.cutoff.abort(new DOMException("the client is shutting down", "AbortError"));
    await haveEnded(loops, cutoff + GIVE_BACK_MS);
    for (const loop of loops) loop.abandon.abort(new UnavailableError("the client has been shut down"));
    return false;
  }
}

function haveEnded(loops: Loop[], until: number): Promise<boolean> {
  return new Promise((resolve) => {
    const cancel = alarm(
      () => until,
      undefined,
      () => resolve(false),
    );
    void Promise.all(loops.map(({ ended }) => ended)).then(() => {
      cancel();
      resolve(true);
    });
  });
}

/**
 * Returns a generator whose `return` and `throw` first abort the signal `ended`. Otherwise they would queue behind a
 * pending `next`, which may wait for events forever.
 */
export function endable<T>(generate: (ended: AbortSignal) => AsyncGenerator<T, void>): AsyncGenerator<T, void> {
  const ending = new AbortController();
  const generator = generate(ending.signal);
  const [finish, fail] = [generator.return.bind(generator), generator.throw.bind(generator)];
  generator.return = (value) => {
    ending.abort();
    return finish(value);
  };
  generator.throw = (error) => {
    ending.abort();
    return fail(error);
  };
  return generator;
}
