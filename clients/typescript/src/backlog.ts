// Tracks the events that a consumer group's worker holds, and chooses which of them may begin. It does no I/O.
//
// Events with the same ordering key, such as their stream, run one at a time in order of delivery. Once one fails, the
// later ones of its key must not run.
//
// The server delivers an event only if the earlier ones of its ordering key are acknowledged, or in the same reply. So
// the backlog has to keep the order only among the events that it holds.

import type { Row } from "./events.js";

/**
 * One delivery. Events with the same key run one after the other.
 *
 * The ticket names this delivery to the server, and `row` is the undecoded event. Until `leasedUntil`, the server gives
 * the event to no other worker.
 */
export interface Held {
  ticket: string;
  /** How often the group has delivered the event, this time included. */
  count: number;
  row: Row;
  key: string;
  leasedUntil: number;
  /** The server has given it to another worker. */
  isLost: boolean;
}

/** An event waits, then runs, and is then removed. */
export class Backlog {
  waiting: Held[] = [];
  readonly running = new Map<string, Held>();
  /** When an event last began. */
  movedAt = 0;

  all(): Held[] {
    return [...this.running.values(), ...this.waiting];
  }

  /** Begins the oldest event whose key has no running one. */
  begin(now: number): Held | undefined {
    const at = this.waiting.findIndex(({ key }) => !this.running.has(key));
    const [held] = at < 0 ? [] : this.waiting.splice(at, 1);
    if (held) {
      this.running.set(held.key, held);
      this.movedAt = now;
    }
    return held;
  }

  /** Removes a running event. Unless it is acknowledged, also removes and returns the later events of its key. */
  remove(held: Held, isAcknowledged: boolean): Held[] {
    this.running.delete(held.key);
    return isAcknowledged ? [] : this.takeWaiting(({ key }) => key === held.key);
  }

  takeWaiting(isChosen: (held: Held) => boolean = () => true): Held[] {
    const taken = this.waiting.filter(isChosen);
    this.waiting = this.waiting.filter((held) => !isChosen(held));
    return taken;
  }
}
