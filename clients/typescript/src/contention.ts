// Makes the commands of one client take turns on a stream or a query that has caused a conflict. A command is one call
// of `decide`: it reads sources (streams or queries), commits, and is retried after a conflict.
//
// 1. A command that is tried again finds out what has changed: a source has other events than in its last try.
// 2. It marks that source as contended, waits for its turn there, and keeps both until it ends.
// 3. While a source is marked, new commands wait for their turn too, before they read it.
//
// Turns only save tries, since the server checks each commit. A command therefore takes at most one, and stops waiting
// if its queue stands still, as it does for a command within a command.

import type { Text } from "./resp.js";
import { now, Semaphore } from "./waiting.js";

/** A client's contended sources. A queue exists while it has users. */
export interface Turns {
  queues: Map<string, Queue>;
  timeoutMs: number;
}

interface Queue {
  marks: number;
  users: number;
  turn: Semaphore;
}

/** Tracks the conflicts and the turn of one command, through all its tries. */
export class Contention {
  /**
   * True once the command has asked for a turn. Another one may then have just appended, perhaps through another node.
   */
  hasQueued = false;
  readonly #seen = new Map<string, Text | undefined>();
  readonly #cleanups: (() => unknown)[] = [];
  #hasMarked = false;
  #hasEnded = false;

  constructor(private readonly turns: Turns) {}

  /** Records the position of a read's last event, and marks the source if an earlier read saw another one. */
  note(source: string, last: Text | undefined): void {
    if (!this.#seen.has(source)) this.#seen.set(source, last);
    else if (String(this.#seen.get(source)) !== String(last) && !this.#hasMarked) {
      const queue = this.#join(source);
      this.#hasMarked = true;
      queue.marks++;
      this.#atEnd(() => queue.marks--);
    }
  }

  needsTurn(source: string): boolean {
    return !this.hasQueued && Boolean(this.turns.queues.get(source)?.marks);
  }

  /**
   * Waits for the command's turn, until `timeoutMs` have passed in which no waiter got one (`movedAt`). Resolves to
   * true if it had to wait, so that its reads there are outdated.
   */
  async takeTurn(source: string, deadline = Infinity, signal?: AbortSignal): Promise<boolean> {
    const { turn } = this.#join(source);
    const begun = now();
    const until = () => Math.min(Math.max(begun, turn.movedAt) + this.turns.timeoutMs, deadline);
    this.hasQueued = true;
    const wasFree = turn.tryAcquire();
    if (wasFree || (await turn.acquire(until, signal))) this.#atEnd(() => turn.release());
    return !wasFree;
  }

  end(): void {
    this.#hasEnded = true;
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
  }

  #join(source: string): Queue {
    const { queues } = this.turns;
    const queue = queues.get(source) ?? { marks: 0, users: 0, turn: new Semaphore(1) };
    queues.set(source, queue);
    queue.users++;
    this.#atEnd(() => --queue.users || queues.delete(source));
    return queue;
  }

  /** Registers a cleanup, or runs it if the command has ended: a read that nobody awaits may outlive it. */
  #atEnd(cleanup: () => unknown): void {
    this.#cleanups.push(cleanup);
    if (this.#hasEnded) this.end();
  }
}
