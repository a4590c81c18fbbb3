// Defines the options of a client and of its calls, and the hooks and the logger that an application can supply.
//
// A call of `decide` reads, appends, and starts again if what it has read has changed. A projection reads events for a
// read model, and a worker calls a handler for each event of a consumer group.

import type { ConnectionOptions } from "node:tls";
import type { Codec } from "./codec.js";
import type { EventType, Metadata, RecordedEvent, Upcasters } from "./events.js";

export interface ClientOptions<E extends EventType = EventType> {
  /**
   * Bounds the retries of a request, and also a whole `append`, `decide` or page of a read. The default is 30 s, and 0
   * allows one try.
   */
  timeoutMs?: number;
  /** After this much silence, a request goes to the next node. The default is 5 s. */
  socketTimeoutMs?: number;
  /** Bounds a name lookup, and the connecting to each address. The default is 2 s. */
  connectTimeoutMs?: number;
  /** A connection is closed after this long without use. The default is 30 s. */
  idleTimeoutMs?: number;
  /**
   * Conflicting calls of `decide` take turns, but run anyway if their queue stalls this long. The default is 1 s, and
   * with 0 none waits.
   */
  turnTimeoutMs?: number;
  /** The limit for each node, 64 by default. Blocking reads and workers use further connections, which don't count. */
  maxConnections?: number;
  /** If false, requests go to a node of the client's URLs, and not straight to the leader of their stream's shard. */
  routes?: boolean;
  /** Shown by `CLIENT LIST`. */
  clientName?: string;
  /** For `rediss://` URLs. */
  tls?: ConnectionOptions;
  /** Without a codec, `data` is stored as JSON or as bytes, and any type is accepted. */
  codec?: Codec<E>;
  /** If false, new events aren't checked for what encoding would lose, so they may be stored incomplete. */
  checks?: boolean;
  /** Without a codec, these functions turn each type's JSON from one schema version into the next. */
  upcasters?: Upcasters<E>;
  /**
   * Secrets of 32 bytes each, under which the keys of personal fields are stored. The first is used for new keys. With
   * an empty list, events can be read, but their personal fields stay sealed. With a secret, logs and hooks get only
   * the class and the stack frames of the application's errors.
   */
  secrets?: readonly Uint8Array[];
  hooks?: Hooks;
  /** Hears of outages and failed handlers. `console` by default. */
  logger?: Logger;
}

export interface CallOptions {
  /** Ends the call with the signal's reason, or with an UnknownOutcomeError if a write is under way. */
  signal?: AbortSignal;
}

/** Where monitoring and tracing attach. Each hook runs in the asynchronous context of its call. */
export interface Hooks {
  /**
   * Added to each new event, such as a `traceparent`. It isn't called for an append with the caller's idempotency
   * `key`, since a repeat would differ.
   */
  metadata?(): Metadata;
  /** Encloses a `decide` or an `append` with all its tries. It must return what `next` returns. */
  calling?<T>(call: CallInfo, next: () => Promise<T>): Promise<T>;
  /** Encloses a handler and its commit. It must return what `next` returns. */
  handling?<T>(event: RecordedEvent, next: () => Promise<T>): Promise<T>;
  /** Is called after each try of a request. */
  onRequest?(request: RequestInfo): void;
}

export interface CallInfo {
  method: "decide" | "append";
  /** The stream within which the command's id is unique, or that of an append's first event. */
  stream?: string;
}

export interface RequestInfo {
  command: string;
  address: string;
  durationMs: number;
  /** The error's code, if the try has failed. */
  error?: string;
}

/** The message describes the error too, so a logger may ignore the second argument. */
export interface Logger {
  warn(message: string, error?: unknown): void;
  error(message: string, error?: unknown): void;
}
