// The only module that knows ioredis. Its reconnects and retries are off: a hidden one would hide an unknown outcome.

import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import type { ConnectionOptions, TLSSocket } from "node:tls";
import { Redis } from "ioredis";
import type { Addresses } from "./addresses.js";
import type { Endpoint } from "./endpoint.js";
import type { Command } from "./resp.js";
import { alarm, now } from "./waiting.js";

export const VERSION = "0.1.0";
// A socket doesn't tell how far a large write has come, so it gets the time of a slow link.
const UPLOAD_BYTES_PER_MS = 1000;
const FULL_NODE = /^ERR max number of clients/;
const REDIS_OPTIONS = {
  protocol: 2,
  lazyConnect: true,
  retryStrategy: null,
  enableOfflineQueue: false,
  enableReadyCheck: false,
  disableClientInfo: true,
  maintNotifications: "disabled",
  connectTimeout: 0,
  disconnectTimeout: 0,
} as const;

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

export function checkRedisClient(): void {
  const { version } = require("ioredis/package.json") as { version: string };
  if (version.localeCompare("6.2", "en", { numeric: true }) < 0) {
    throw new Error(`sierradb needs ioredis 6.2 or newer, but has got ${version}: remove the override that selects it`);
  }
}

/** `send` serves one caller at a time. After a timeout or an abort it is closed, so nobody gets another's reply. */
export class Connection {
  /** The IP address that it has tried last. */
  address?: string;
  readonly #endpoint: Endpoint;
  readonly #addresses: Addresses;
  #redis?: Redis;
  #socketError?: Error;
  #isGreeted = false;
  #giveUp?: () => void;

  constructor(endpoint: Endpoint, addresses: Addresses) {
    this.#endpoint = endpoint;
    this.#addresses = addresses;
  }

  get isOpen(): boolean {
    const socket = this.#redis?.stream;
    return Boolean(this.#isGreeted && socket?.readable && socket.writable);
  }

  get bytesRead(): number {
    return this.#redis?.stream?.bytesRead ?? 0;
  }

  async open(until: number, signal?: AbortSignal): Promise<void> {
    const { login, clientName, socketTimeoutMs } = this.#endpoint;
    const { stream } = await this.#connect(until, signal);
    // TLS reports a damaged record and leaves the socket open, and ioredis listens only for a socket's first error.
    stream.on("error", () => stream.destroy());
    stream.unref(); // only a request's timer keeps the process alive
    const greetings = [
      login.length && this.#call(["AUTH", ...login]),
      // A read must see every earlier append, also one that went through another node.
      this.#call(["ECONSISTENCY", "LINEARIZABLE"]),
      clientName && this.#call(["CLIENT", "SETNAME", clientName]),
      Promise.allSettled([
        this.#call(["CLIENT", "SETINFO", "LIB-NAME", "sierradb-typescript"]),
        this.#call(["CLIENT", "SETINFO", "LIB-VER", VERSION]),
      ]),
    ];
    await this.#bounded(Promise.all(greetings), until, socketTimeoutMs, signal);
    this.#isGreeted = true;
  }

  /** Rejects with a Failure for the first error. */
  send(commands: readonly Command[], until: number, signal?: AbortSignal): Promise<unknown[]> {
    const replies = Promise.all(commands.map((command) => this.#call(command)));
    const uploadMs = (this.#redis?.stream.writableLength ?? 0) / UPLOAD_BYTES_PER_MS;
    return this.#bounded(replies, until, this.#endpoint.socketTimeoutMs + uploadMs, signal);
  }

  /** Sends a command of a lane, in one write with the others of this turn of the event loop. See `failureOf`. */
  share(command: Command): Promise<unknown> {
    const socket = this.#redis?.stream;
    if (socket && !socket.writableCorked) {
      socket.cork();
      setImmediate(() => socket.uncork());
    }
    return this.#call(command);
  }

  close(): void {
    if (this.#redis?.stream) this.#redis.stream.destroy();
    else this.#redis?.disconnect();
  }

  /** Fails the try that is under way, also during a name lookup. */
  abandon(): void {
    this.#giveUp?.();
  }

  /** Tries the host's addresses in turn until one is reached, as for a localhost that is also ::1. */
  async #connect(until: number, signal?: AbortSignal): Promise<Redis> {
    const endpoint = this.#endpoint;
    const tls = endpoint.tls && tlsOptionsOf(endpoint);
    const addresses = await this.#bounded(this.#addresses.inOrder(), until, endpoint.connectTimeoutMs, signal);
    for (;;) {
      this.address = addresses.shift();
      this.#socketError = undefined;
      this.#redis = new Redis({ ...REDIS_OPTIONS, host: this.address, port: endpoint.port, tls });
      this.#redis.on("error", (error) => {
        this.#socketError = error;
      });
      try {
        await this.#bounded(this.#redis.connect(), until, endpoint.connectTimeoutMs, signal);
        return this.#redis;
      } catch (error) {
        if (!addresses.length || (error as Failure).code === "TLS" || signal?.aborted || now() >= until) throw error;
        this.#addresses.onFailure(`${this.address}`);
      }
    }
  }

  #call(command: Command): Promise<unknown> {
    return (this.#redis as Redis).callBuffer(command[0], command.slice(1) as string[]);
  }

  /** A reply that keeps arriving isn't silence, but it must be complete by `until`. */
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

  /** Closes the connection unless the error is a reply. A full node refuses the connection before any request. */
  failureOf(error: Error): Failure {
    if (error.name === "ReplyError" && !FULL_NODE.test(error.message)) {
      const [code = "ERR"] = error.message.split(" ", 1);
      return new Failure(code, error.message.slice(code.length + 1), this.#isGreeted);
    }
    const cause: NodeJS.ErrnoException = this.#socketError ?? error;
    const socket = this.#redis?.stream as TLSSocket | undefined;
    this.close();
    if (!this.#isGreeted && socket?.authorizationError && this.#endpoint.tls?.rejectUnauthorized !== false) {
      return tlsFailure(cause);
    }
    return new Failure("CONNECTION", cause.message || String(cause.code), this.#isGreeted);
  }
}

/** The file is read for each connection, so a renewed one counts. */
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
