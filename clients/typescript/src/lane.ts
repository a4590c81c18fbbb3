// Implements a lane: a pipelined connection that the reads or the commits of one bucket (shard) share.
//
// Each call sends one command, and the replies come in order. A call that times out or is aborted is rejected at once,
// but its command stays unanswered until its reply has come and been dropped. So `#unanswered` counts the commands on
// the wire, and `#calls` has only those for which a caller still waits.
//
// `connection.share` writes a command without any time limit. `failureOf` gives an error reply the server's code, and
// any other error the code CONNECTION. A Failure's last argument says that the command was sent, and so may have taken
// effect.

import { type Connection, Failure } from "./connection.js";
import type { Command } from "./resp.js";
import { alarm, now, onAbort } from "./waiting.js";

const CALLS_MAX = 256;
// If the next reply takes this long, new calls use other connections.
const STALL_MS = 250;
// One timer looks at the deadlines of all calls.
const CHECK_MS = 20;

interface Call {
  until: number;
  reject(failure: Failure): void;
}

/** One shared connection. Silence, or an error of the connection, fails all calls and ends the lane. */
export class Lane {
  /** When a reply last came, or the first of the outstanding calls began. */
  heardAt = now();
  readonly #calls = new Set<Call>();
  #unanswered = 0;
  #bytesRead = 0;
  #isWatched = false;

  constructor(
    readonly connection: Connection,
    private readonly silenceMs: number,
    private readonly onFailure: (failure: Failure) => void,
  ) {}

  get isIdle(): boolean {
    return this.#calls.size === 0;
  }

  /** Tells whether a new call can expect a prompt reply. */
  get admits(): boolean {
    return this.#unanswered === 0 || (this.#unanswered < CALLS_MAX && now() - this.heardAt < STALL_MS);
  }

  send(command: Command, until: number, signal?: AbortSignal): Promise<unknown[]> {
    if (this.#unanswered++ === 0) this.heardAt = now();
    if (!this.#isWatched) this.#watch();
    return new Promise((resolve, reject) => {
      const leave = () => {
        this.#calls.delete(call);
        stopListening?.();
      };
      const call = {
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
          this.#onReply();
          leave();
          resolve([reply]);
        },
        (error) => {
          const failure = this.connection.failureOf(error);
          this.#onReply();
          if (failure.code === "CONNECTION") this.#fail(failure);
          else call.reject(failure);
        },
      );
    });
  }

  #onReply(): void {
    this.#unanswered--;
    this.heardAt = now();
  }

  #fail(failure: Failure): void {
    for (const call of this.#calls) call.reject(failure);
    this.onFailure(failure);
  }

  /** Schedules the next check. The timer also keeps the process alive while a call waits. */
  #watch(): void {
    const until = now() + CHECK_MS;
    this.#isWatched = true;
    alarm(
      () => until,
      undefined,
      () => this.#check(),
    );
  }

  /**
   * Rejects overdue calls, and fails the lane if no byte has arrived for `silenceMs`. If no caller waits, STALL_MS is
   * enough, since a stalled lane is of no use.
   */
  #check(): void {
    const { bytesRead } = this.connection;
    if (bytesRead !== this.#bytesRead && this.#unanswered) this.heardAt = now();
    this.#bytesRead = bytesRead;
    for (const call of this.#calls) if (now() >= call.until) call.reject(lateness());
    this.#isWatched = false;
    if (!this.#unanswered) return;
    if (now() - this.heardAt >= (this.isIdle ? STALL_MS : this.silenceMs)) this.#fail(lateness());
    else this.#watch();
  }
}

function lateness(): Failure {
  return new Failure("CONNECTION", "no reply in time", true);
}
