// Defines the options of a client and of its calls, and the hooks and the logger that an application can supply.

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
  /** Conflicting calls of `decide` take turns, but stop waiting if their queue stalls this long. The default is 1 s. */
  turnTimeoutMs?: number;
  /** The limit for each node, 64 by default. Projections and workers add their own. */
  maxConnections?: number;
  /** If false, requests go to a node of the client's URLs, and not straight to their bucket's leader. */
  routes?: boolean;
  /** Shown by `CLIENT LIST`. */
  clientName?: string;
  /** For `rediss://` URLs. */
  tls?: ConnectionOptions;
  /** Without a codec, `data` is stored as JSON or as bytes, and any type is accepted. */
  codec?: Codec<E>;
  /** If false, new events aren't checked for what encoding would lose, so they may be stored incomplete. */
  checks?: boolean;
  upcasters?: Upcasters<E>;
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
  /** Added to each new event, such as a `traceparent`. Not called with the caller's `key`: a repeat would differ. */
  metadata?(): Metadata;
  /** Encloses a `decide` or an `append` with all its tries. It must return what `next` returns. */
  calling?<T>(call: CallInfo, next: () => Promise<T>): Promise<T>;
  /** Encloses a handler and its commit. It must return what `next` returns. */
  handling?<T>(event: RecordedEvent, next: () => Promise<T>): Promise<T>;
  /** Called after each try. */
  onRequest?(request: RequestInfo): void;
}

export interface CallInfo {
  method: "decide" | "append";
  /** The command's scope, or the stream of the first event. */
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
