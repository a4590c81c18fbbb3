// Implements a lane: a pipelined connection that the reads or the commits of one bucket (shard) share.
//
// Each call sends one command, and the replies come in order. So a command that waits, as for a locked stream, or whose
// reply is long, holds up all replies behind it. The lane has then stalled: the oldest call keeps waiting, and the
// others are rejected as HeldUp, for the session to send them again on connections of their own.
//
// A call that is held up, times out or is aborted leaves `#calls` at once, but its command stays unanswered until its
// reply has come and been dropped.
//
// `connection.share` writes a command without any time limit. `failureOf` gives an error reply the server's code, and
// any other error the code CONNECTION. A Failure's last argument says that the command was sent, and so may have taken
// effect.

import { type Connection, Failure } from "./connection.js";
import type { Endpoint } from "./endpoint.js";
import type { Command } from "./resp.js";
import { alarm, now, onAbort, quietFor } from "./waiting.js";

const CALLS_MAX = 256;
// One timer looks at the deadlines of all calls.
const CHECK_MS = 20;

/** A try whose reply is stuck behind another call's. It may have taken effect, and its node isn't at fault. */
export class HeldUp extends Failure {
  constructor() {
    super("CONNECTION", "the reply was held up by another call's", true);
  }
}

interface Call {
  /** How many commands the lane had sent before this one. */
  index: number;
  until: number;
  reject(failure: Failure): void;
}

/** One shared connection. Silence, or an error of the connection, closes it and fails all calls. */
export class Lane {
  usedAt = now();
  readonly #calls = new Set<Call>();
  #sent = 0;
  #answered = 0;
  #isStalled = false;
  #isWatched = false;

  constructor(
    readonly connection: Connection,
    private readonly endpoint: Endpoint,
    private readonly onFailure: (failure: Failure) => void,
  ) {}

  get isIdle(): boolean {
    return this.#calls.size === 0;
  }

  /** Tells whether a new call can expect a prompt reply. */
  get admits(): boolean {
    return !this.#isStalled && this.#sent - this.#answered < CALLS_MAX && this.connection.isReusable;
  }

  send(command: Command, until: number, signal?: AbortSignal): Promise<unknown[]> {
    if (!this.#isWatched) this.#watch();
    return new Promise((resolve, reject) => {
      const leave = () => {
        this.#calls.delete(call);
        stopListening?.();
      };
      const call = {
        index: this.#sent++,
        until,
        reject(failure: Failure) {
          leave();
          reject(failure);
        },
      };
      const stopListening = signal && onAbort(signal, () => call.reject(lateness()));
      this.#calls.add(call);
      this.connection.share(command).then(
        (reply) => {
          this.#answered++;
          leave();
          resolve([reply]);
        },
        (error) => {
          const failure = this.connection.failureOf(error);
          this.#answered++;
          if (!this.#calls.has(call)) return;
          call.reject(failure);
          this.onFailure(failure);
        },
      );
    });
  }

  /** Checks the lane until all is answered. The timer also keeps the process alive while a call waits. */
  #watch(): void {
    const stall = quietFor(this.endpoint.stallMs, () => this.#answered);
    const silence = quietFor(this.endpoint.socketTimeoutMs, () => this.connection.bytesRead);
    const check = () => {
      this.usedAt = now();
      this.#isStalled = this.usedAt >= stall();
      this.#check(this.usedAt >= silence());
      this.#isWatched = this.#answered < this.#sent;
      if (this.#isWatched) checkLater();
      else this.#isStalled = false;
    };
    const checkLater = () => {
      const until = now() + CHECK_MS;
      alarm(() => until, undefined, check);
    };
    this.#isWatched = true;
    checkLater();
  }

  /** Rejects the calls that are overdue or held up. A stalled lane for which nobody waits is of no use. */
  #check(isSilent: boolean): void {
    for (const call of this.#calls) {
      if (isSilent || now() >= call.until) call.reject(lateness());
      else if (this.#isStalled && call.index > this.#answered) call.reject(new HeldUp());
    }
    if (!this.isIdle || !(isSilent || this.#isStalled)) return;
    this.connection.close();
    this.onFailure(lateness());
  }
}

function lateness(): Failure {
  return new Failure("CONNECTION", "no reply in time", true);
}
