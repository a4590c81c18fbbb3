// The only module that knows ioredis. Its reconnects and retries are off: a hidden one would hide an unknown outcome.

import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import type { ConnectionOptions, TLSSocket } from "node:tls";
import { Redis } from "ioredis";
import type { Endpoint } from "./endpoint.js";
import type { Command } from "./resp.js";
import { alarm, now } from "./waiting.js";

const VERSION = "0.1.0";
// A socket doesn't tell how far a large write has come, so it gets the time of a slow link.
const UPLOAD_BYTES_PER_MS = 1000;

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

/** Serves one caller at a time. After a timeout or an abort it is closed, so nobody gets another's reply. */
export class Connection {
  readonly #endpoint: Endpoint;
  readonly #redis: Redis;
  #socketError?: Error;
  #isGreeted = false;

  constructor(endpoint: Endpoint) {
    this.#endpoint = endpoint;
    this.#redis = new Redis({
      host: endpoint.host,
      port: endpoint.port,
      tls: endpoint.tls && tlsOptionsOf(endpoint),
      protocol: 2,
      lazyConnect: true,
      retryStrategy: null,
      enableOfflineQueue: false,
      enableReadyCheck: false,
      disableClientInfo: true,
      maintNotifications: "disabled",
      connectTimeout: 0,
      disconnectTimeout: 0,
    });
    this.#redis.on("error", (error) => {
      this.#socketError = error;
    });
  }

  get isOpen(): boolean {
    return this.#isGreeted && this.#redis.stream.readable && this.#redis.stream.writable;
  }

  async open(until: number, signal?: AbortSignal): Promise<void> {
    const { login, clientName, connectTimeoutMs, socketTimeoutMs } = this.#endpoint;
    await this.#bounded(this.#redis.connect(), until, connectTimeoutMs, signal);
    this.#redis.stream.unref(); // only a request's timer keeps the process alive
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
    const uploadMs = this.#redis.stream.writableLength / UPLOAD_BYTES_PER_MS;
    return this.#bounded(replies, until, this.#endpoint.socketTimeoutMs + uploadMs, signal);
  }

  close(): void {
    if (this.#redis.stream) this.#redis.stream.destroy();
    else this.#redis.disconnect();
  }

  #call(command: Command): Promise<unknown> {
    return this.#redis.callBuffer(command[0], command.slice(1) as string[]);
  }

  /** A reply that keeps arriving isn't silence, but it must be complete by `until`. */
  #bounded<T>(work: Promise<T>, until: number, silenceMs: number, signal?: AbortSignal): Promise<T> {
    let bytes = -1;
    let heardAt = 0;
    const end = () => {
      const read = this.#redis.stream?.bytesRead ?? 0;
      if (read !== bytes) [bytes, heardAt] = [read, now()];
      return Math.min(until, heardAt + silenceMs);
    };
    return new Promise((resolve, reject) => {
      const cancel = alarm(end, signal, () => reject(this.#fail(new Error("no reply in time"))));
      work.then(
        (result) => {
          cancel();
          resolve(result);
        },
        (error) => {
          cancel();
          reject(this.#fail(error));
        },
      );
    });
  }

  #fail(error: Error): Failure {
    if (error.name === "ReplyError") {
      const [code = "ERR"] = error.message.split(" ", 1);
      return new Failure(code, error.message.slice(code.length + 1), this.#isGreeted);
    }
    const cause: NodeJS.ErrnoException = this.#socketError ?? error;
    const socket = this.#redis.stream as TLSSocket | undefined;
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
