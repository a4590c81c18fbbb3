// Provides the client's timers and its semaphore, whose waits an AbortSignal can end. Times are milliseconds of
// `performance.now()`.

import { setMaxListeners } from "node:events";

const TIMER_MS_MAX = 2 ** 31 - 1;
const QUIET_LOOKS = 4;

export const now = (): number => performance.now();

/** Calls `expire` once the signal is aborted or `until`, which may move on, has come. Returns what cancels that. */
export function alarm(until: () => number, signal: AbortSignal | undefined, expire: () => void): () => void {
  let timer: NodeJS.Timeout | undefined;
  let immediate: NodeJS.Immediate | undefined;
  const left = () => (signal?.aborted ? 0 : Math.min(Math.max(Math.ceil(until() - now()), 0), TIMER_MS_MAX));
  const arm = () => {
    clearTimeout(timer);
    timer = setTimeout(() => {
      immediate = setImmediate(check); // after a stall of the event loop, what has arrived is read first
    }, left());
  };
  const check = () => {
    if (left() > 0) return arm();
    cancel();
    expire();
  };
  const cancel = () => {
    clearTimeout(timer);
    clearImmediate(immediate);
    stopListening();
  };
  const stopListening = onAbort(signal, arm);
  arm();
  return cancel;
}

/**
 * Returns an `until` for `alarm`, which comes once `progress` has stayed the same for `ms`. It counts its looks at the
 * progress, not the time between them. So a stall of the event loop, in which nothing can progress, counts as one look.
 */
export function quietFor(ms: number, progress: () => number): () => number {
  let [last, looks, lookAt] = [progress(), 0, now() + ms / QUIET_LOOKS];
  return () => {
    if (now() < lookAt) return lookAt;
    const current = progress();
    [last, looks] = [current, current === last ? looks + 1 : 0];
    if (looks < QUIET_LOOKS) lookAt = now() + ms / QUIET_LOOKS;
    return lookAt;
  };
}

/** Sleeps until the given time. An abort ends the sleep early, without an error. */
export function sleepUntil(until: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => alarm(() => until, signal, resolve));
}

/** Stops waiting for the application's code, which may ignore the signal. */
export function unlessAborted<T>(result: T | Promise<T>, signal?: AbortSignal): T | Promise<T> {
  if (!signal) return result;
  return new Promise((resolve, reject) => {
    const cancel = onAbort(signal, () => reject(signal.reason));
    Promise.resolve(result).then(resolve, reject).finally(cancel);
  });
}

/** Calls the listener at the signal's abort, or now if that has happened. Returns a function that removes it. */
export function onAbort(signal: AbortSignal | undefined, listener: () => void): () => void {
  if (signal?.aborted) listener();
  if (signal) setMaxListeners(0, signal); // many calls may share it
  signal?.addEventListener("abort", listener);
  return () => signal?.removeEventListener("abort", listener);
}

/** A fair semaphore: a place goes straight to the first waiter. */
export class Semaphore {
  readonly #waiters = new Set<() => void>();
  taken = 0;
  /** When a waiter last got a place. */
  movedAt = 0;

  constructor(public places: number) {}

  tryAcquire(): boolean {
    if (this.taken + 1 > this.places) return false;
    this.taken++;
    return true;
  }

  /** Resolves to false if the time has run out, or the signal is aborted. */
  async acquire(until: () => number, signal?: AbortSignal): Promise<boolean> {
    if (this.tryAcquire()) return true;
    return new Promise((resolve) => {
      const leave = (isAdmitted = true) => {
        cancel();
        this.#waiters.delete(leave);
        resolve(isAdmitted);
      };
      const cancel = alarm(until, signal, () => leave(false));
      this.#waiters.add(leave);
    });
  }

  release(): void {
    const [admit] = this.#waiters;
    if (admit) {
      this.movedAt = now();
      admit();
    } else this.taken--;
  }
}
