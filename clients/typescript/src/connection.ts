// Opens one connection to a node, logs in, and sends commands within time limits.
//
// A wait ends at the time `until`, at an abort, or after too long in which no byte has arrived. Errors become a
// Failure, whose `wasSent` is false until the greeting is complete: the session then knows that the request has had no
// effect. A connection either serves one caller at a time through `send`, or belongs to a lane, which pipelines the
// commands of many callers through `share`.
//
// A Wire encodes commands and matches replies to them. `alarm` calls its function at an abort, or when the time from
// its first argument has come, which it asks for again before it does.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect, isIP, type LookupFunction } from "node:net";
import { type ConnectionOptions, connect as connectTls, type TLSSocket } from "node:tls";
import type { Endpoint } from "./endpoint.js";
import type { Command } from "./resp.js";
import { alarm, quietFor } from "./waiting.js";
import { ReplyError, Wire } from "./wire.js";

export const VERSION = "0.3.0";
// The kernel and proxies buffer megabytes, which hides an upload's progress. So a request also gets the time that a
// slow link needs for its size.
const UPLOAD_BYTES_PER_MS = 250;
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

/** A try that has failed because its address can't be connected to. Another address of the same name may serve it. */
export class Unreached extends Failure {
  constructor(message: string, code = "CONNECTION") {
    super(code, message);
  }
}

/** A connection is closed when `send` times out or is aborted, so that no caller gets another's reply. */
export class Connection {
  /** The connection may finish its calls, but gets no new one. */
  isRetired = false;
  readonly #endpoint: Endpoint;
  #wire?: Wire;
  #isGreeted = false;
  #giveUp?: () => void;

  constructor(endpoint: Endpoint) {
    this.#endpoint = endpoint;
  }

  get isOpen(): boolean {
    const socket = this.#wire?.socket;
    return Boolean(this.#isGreeted && socket?.readable && socket.writable);
  }

  get isReusable(): boolean {
    return this.isOpen && !this.isRetired;
  }

  get bytesRead(): number {
    return this.#wire?.socket.bytesRead ?? 0;
  }

  /** Connects to the IP address that a name lookup is about to give. */
  async open(lookup: Promise<string>, until: number, signal?: AbortSignal): Promise<void> {
    const { login, clientName, connectTimeoutMs, socketTimeoutMs } = this.#endpoint;
    const ip = await this.#bounded(lookup, until, connectTimeoutMs, signal);
    const wire = await this.#connect(ip, until, signal);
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
    const { socket } = wire;
    const written = socket.bytesWritten;
    const replies = Promise.all(commands.map((command) => wire.call(command)));
    wire.flush();
    const bytes = socket.bytesWritten - written;
    const silenceMs = this.#endpoint.socketTimeoutMs + bytes / UPLOAD_BYTES_PER_MS;
    return this.#bounded(replies, until, silenceMs, signal);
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

  async #connect(ip: string, until: number, signal?: AbortSignal): Promise<Wire> {
    const { tls, port, connectTimeoutMs } = this.#endpoint;
    const socket = tls ? connectTls(tlsOptionsOf(this.#endpoint, ip)) : connect({ host: ip, port });
    socket.setNoDelay().setKeepAlive(true, KEEP_ALIVE_MS).unref(); // only a request's timer keeps the process alive
    this.#wire = new Wire(socket);
    try {
      await this.#bounded(once(socket, tls ? "secureConnect" : "connect"), until, connectTimeoutMs, signal);
      return this.#wire;
    } catch (error) {
      throw new Unreached((error as Failure).message, (error as Failure).code);
    }
  }

  /** Awaits `work` until the time `until`, or until no byte has arrived in `silenceMs`. */
  #bounded<T>(work: Promise<T>, until: number, silenceMs: number, signal?: AbortSignal): Promise<T> {
    const silence = quietFor(silenceMs, () => this.bytesRead);
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const giveUp = () => {
      cancel();
      reject(this.failureOf(new Error("no reply in time")));
    };
    const cancel = alarm(() => Math.min(until, silence()), signal, giveUp);
    this.#giveUp = giveUp;
    work.then(
      (result) => {
        cancel();
        resolve(result);
      },
      (error) => {
        cancel();
        reject(error instanceof Failure ? error : this.failureOf(error));
      },
    );
    return promise;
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

/**
 * Reads the CA file again for each connection, so that a renewed one takes effect. The socket gets the host's name and
 * looks it up as `ip`, because without a `servername` Node checks the certificate against that name.
 */
function tlsOptionsOf({ host, port, tls, caFile }: Endpoint, ip: string): ConnectionOptions {
  const lookup: LookupFunction = (_name, { all }, callback) =>
    process.nextTick(callback, null, all ? [{ address: ip, family: isIP(ip) }] : ip, isIP(ip));
  try {
    const ca = caFile && { ca: readFileSync(caFile) };
    return { port, ...(!isIP(host) && { servername: host }), ...tls, ...ca, host: tls?.host ?? host, lookup };
  } catch (error) {
    throw tlsFailure(error as Error);
  }
}

function tlsFailure(error: Error): Failure {
  return new Unreached(`${error.message}. Check the host's name, and ssl_ca_certs or the option tls`, "TLS");
}
