// Opens one connection to a node, logs in, and sends commands within time limits.
//
// A wait ends at the time `until`, at an abort, or after too long without a received byte. Errors become a Failure,
// whose `wasSent` is false until the greeting is complete: the session then knows that the request has had no effect. A
// connection either serves one caller at a time through `send`, or belongs to a lane, which pipelines the commands of
// many callers through `share`.
//
// A Wire encodes commands and matches replies to them. `alarm` calls its function at an abort, or when the time from
// its first argument has come, which it asks for again before it does.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect, isIP } from "node:net";
import { type ConnectionOptions, connect as connectTls, type TLSSocket } from "node:tls";
import type { Addresses } from "./addresses.js";
import type { Endpoint } from "./endpoint.js";
import type { Command } from "./resp.js";
import { alarm, now } from "./waiting.js";
import { ReplyError, Wire } from "./wire.js";

export const VERSION = "0.2.0";
// A socket doesn't tell how far a large write has come, so a write gets the time that a slow link would need.
const UPLOAD_BYTES_PER_MS = 1000;
const FULL_NODE = /^ERR max number of clients/;
const KEEP_ALIVE_MS = 30_000;

/** A try that has failed: with the server's code, or CONNECTION, or TLS. */
export class Failure extends Error {
  constructor(
    readonly code: string,
    message: string,
    readonly wasSent = false,
  ) {
    super(message);
  }
}

/** A connection is closed when `send` times out or is aborted, so that no caller gets another's reply. */
export class Connection {
  /** The IP address that was tried last. */
  address?: string;
  readonly #endpoint: Endpoint;
  readonly #addresses: Addresses;
  #wire?: Wire;
  #isGreeted = false;
  #giveUp?: () => void;

  constructor(endpoint: Endpoint, addresses: Addresses) {
    this.#endpoint = endpoint;
    this.#addresses = addresses;
  }

  get isOpen(): boolean {
    const socket = this.#wire?.socket;
    return Boolean(this.#isGreeted && socket?.readable && socket.writable);
  }

  get bytesRead(): number {
    return this.#wire?.socket.bytesRead ?? 0;
  }

  async open(until: number, signal?: AbortSignal): Promise<void> {
    const { login, clientName, socketTimeoutMs } = this.#endpoint;
    const wire = await this.#connect(until, signal);
    const greetings = [
      login.length && wire.call(["AUTH", ...login]),
      // A read must see every earlier append, also one that went through another node.
      wire.call(["ECONSISTENCY", "LINEARIZABLE"]),
      clientName && wire.call(["CLIENT", "SETNAME", clientName]),
      Promise.allSettled([
        wire.call(["CLIENT", "SETINFO", "LIB-NAME", "sierradb-typescript"]),
        wire.call(["CLIENT", "SETINFO", "LIB-VER", VERSION]),
      ]),
    ];
    wire.flush();
    await this.#bounded(Promise.all(greetings), until, socketTimeoutMs, signal);
    this.#isGreeted = true;
  }

  /** Sends a pipeline. Rejects with a Failure for the first error. */
  send(commands: readonly Command[], until: number, signal?: AbortSignal): Promise<unknown[]> {
    const wire = this.#wire as Wire;
    const replies = Promise.all(commands.map((command) => wire.call(command)));
    wire.flush();
    const uploadMs = wire.socket.writableLength / UPLOAD_BYTES_PER_MS;
    return this.#bounded(replies, until, this.#endpoint.socketTimeoutMs + uploadMs, signal);
  }

  /**
   * Sends a lane's command, in one write with the others of this turn of the event loop. The lane must enforce the time
   * limits, and pass errors to `failureOf`.
   */
  share(command: Command): Promise<unknown> {
    const wire = this.#wire as Wire;
    if (!wire.hasUnsent) setImmediate(() => wire.flush());
    return wire.call(command, true);
  }

  close(): void {
    this.#wire?.socket.destroy();
  }

  /** Fails the try that is under way, also during a name lookup. */
  abandon(): void {
    this.#giveUp?.();
  }

  /** Tries the host's addresses in turn until one is reached, as for a localhost that is also ::1. */
  async #connect(until: number, signal?: AbortSignal): Promise<Wire> {
    const endpoint = this.#endpoint;
    const tls = endpoint.tls && tlsOptionsOf(endpoint);
    const addresses = await this.#bounded(this.#addresses.inOrder(), until, endpoint.connectTimeoutMs, signal);
    for (;;) {
      this.address = addresses.shift();
      const place = { host: this.address, port: endpoint.port };
      const socket = tls ? connectTls({ ...place, ...tls }) : connect(place);
      socket.setNoDelay().setKeepAlive(true, KEEP_ALIVE_MS).unref(); // only a request's timer keeps the process alive
      this.#wire = new Wire(socket);
      try {
        await this.#bounded(once(socket, tls ? "secureConnect" : "connect"), until, endpoint.connectTimeoutMs, signal);
        return this.#wire;
      } catch (error) {
        if (!addresses.length || (error as Failure).code === "TLS" || signal?.aborted || now() >= until) throw error;
        this.#addresses.onFailure(`${this.address}`);
      }
    }
  }

  /** Awaits `work` until the time `until`, or until no byte has arrived for `silenceMs`. */
  #bounded<T>(work: Promise<T>, until: number, silenceMs: number, signal?: AbortSignal): Promise<T> {
    let bytes = -1;
    let heardAt = 0;
    const end = () => {
      const read = this.bytesRead;
      if (read !== bytes) [bytes, heardAt] = [read, now()];
      return Math.min(until, heardAt + silenceMs);
    };
    return new Promise((resolve, reject) => {
      const giveUp = () => {
        cancel();
        reject(this.failureOf(new Error("no reply in time")));
      };
      const cancel = alarm(end, signal, giveUp);
      this.#giveUp = giveUp;
      work.then(
        (result) => {
          cancel();
          resolve(result);
        },
        (error) => {
          cancel();
          if (this.#giveUp === giveUp) reject(this.failureOf(error)); // otherwise it would close a newer socket
        },
      );
    });
  }

  /**
   * Converts an error, and closes the connection unless the error is a reply. A full node's refusal counts as a failure
   * of the connection, since it comes before any request.
   */
  failureOf(error: Error): Failure {
    if (error instanceof ReplyError && !FULL_NODE.test(error.message)) {
      const [code = "ERR"] = error.message.split(" ", 1);
      return new Failure(code, error.message.slice(code.length + 1), this.#isGreeted);
    }
    const cause: NodeJS.ErrnoException = error;
    const socket = this.#wire?.socket as TLSSocket | undefined;
    this.close();
    if (!this.#isGreeted && socket?.authorizationError && this.#endpoint.tls?.rejectUnauthorized !== false) {
      return tlsFailure(cause);
    }
    return new Failure("CONNECTION", cause.message || String(cause.code), this.#isGreeted);
  }
}

/** Reads the CA file again for each connection, so that a renewed one takes effect. */
function tlsOptionsOf({ host, tls, caFile }: Endpoint): ConnectionOptions {
  try {
    return { ...(!isIP(host) && { servername: host }), ...tls, ...(caFile && { ca: readFileSync(caFile) }) };
  } catch (error) {
    throw tlsFailure(error as Error);
  }
}

function tlsFailure(error: Error): Failure {
  return new Failure("TLS", `${error.message}. Check the host's name, and ssl_ca_certs or the option tls`);
}
