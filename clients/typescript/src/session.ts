// Sends one request, to one node after another, until its outcome is known or its time is over.
//
// Errors are classed by their code. After a NOT_DONE or PERHAPS_DONE error, the request is repeated after a growing,
// random pause. A PERHAPS_DONE error of a request that was sent also puts a write in doubt. From then on, only a
// success, a conflict or a FINAL error settles it, and any other end throws an UnknownOutcomeError. An UnavailableError
// thus means that the write has had no effect.
//
// For each try, the router chooses a node, and a Place gets a slot among that node's connections or joins a lane, a
// pipelined connection that calls share. A try that is held up in its lane is in doubt like any without a reply, but is
// repeated at once, on a connection of its own. WRONGVER, a failed condition, becomes a ConflictError. The loops are
// the client's running workers, projections and subscriptions.

import { inspect } from "node:util";
import { Secrets } from "./boxes.js";
import { atLeast } from "./checks.js";
import { Failure } from "./connection.js";
import { Converter } from "./converting.js";
import { parseEndpoint } from "./endpoint.js";
import type { TagProgress } from "./erasing.js";
import { ConflictError, RefusedError, RestoredError, UnavailableError, UnknownOutcomeError } from "./errors.js";
import { Keyring } from "./keyring.js";
import { HeldUp } from "./lane.js";
import { Loops } from "./loops.js";
import { Misses } from "./misses.js";
import type { Gate, Node } from "./node.js";
import type { CallOptions, ClientOptions, Hooks, Logger } from "./options.js";
import { Place, type Traffic } from "./places.js";
import { redact, redactedFor } from "./redacting.js";
import type { Command } from "./resp.js";
import { Router } from "./router.js";
import { now, sleepUntil } from "./waiting.js";

// Once a node has answered a ping, each further one gets only this long.
const FURTHER_PING_MS = 2000;
const PAUSE_MS_MIN = 10;
const PAUSE_MS_MAX = 500;
// No retry begins after a deadline. A try that is under way gets this share of the timeout more, to learn its outcome.
const GRACE = 0.05;
const GRACE_MS_MAX = 1000;
const CONSOLE: Logger = { warn: (message) => console.warn(message), error: (message) => console.error(message) };
const NOT_DONE = ["LOADING", "READONLY", "TRYAGAIN", "CLUSTERDOWN", "UPGRADE"];
const PERHAPS_DONE = ["TIMEOUT", "WRITEERR", "CONNECTION"];
const TEMPORARY = [...NOT_DONE, ...PERHAPS_DONE];
// An earlier copy of the request must have got these errors too, so they end any doubt.
const FINAL = ["INVALIDARG", "MAXSIZE", "EXISTS"];

export interface Limits extends CallOptions {
  /** Also ends a try that is under way. Without it, the timeout only ends the retries. */
  deadline?: number;
}

export interface RequestOptions extends Limits {
  /** The request goes to the leader of this stream's bucket (shard), if that is known. */
  stream?: string;
  writes?: boolean;
  /** Lets a single command share a connection. */
  traffic?: Traffic;
  /** The request takes none of `maxConnections`, because it blocks or renews a lease. */
  isUnpooled?: boolean;
  /** The application has written the commands, so they may be several writes. */
  isRaw?: boolean;
  /** Ends the retries, but no try that is under way. */
  stop?: AbortSignal;
  /** Hears of each try without an outcome. */
  onDoubt?(): void;
  /** The request repeats an earlier one whose outcome is unknown. */
  isInDoubt?: boolean;
  /** Only a request without `traffic` can have a gate. */
  gate?: Gate;
}

export type Enclosing<T> = (next: () => Promise<T>) => Promise<T>;

/** What all calls of one client share. */
export class Session {
  readonly codec: Converter;
  readonly keyring: Keyring;
  readonly hooks: Hooks;
  readonly logger: Logger;
  readonly loops = new Loops();
  /** By tag, the progress of each `eraseTag` that has failed. */
  readonly tagErasures = new Map<string, TagProgress[]>();
  readonly #warnings = new Set<string>();
  /** Counts the shutdowns whose time ran out. Each ends the requests that began before. */
  #cutoffs = 0;
  readonly #timeoutMs: number;
  readonly #router: Router;
  readonly #closed = new AbortController();

  constructor(urls: readonly string[], options: ClientOptions) {
    const endpoints = urls.flatMap((text) => text.match(/\S+/g) ?? []).map((url) => parseEndpoint(url, options));
    this.#router = new Router(endpoints, options.routes ?? true, this.#closed.signal);
    this.#timeoutMs = atLeast(0, "timeoutMs", options.timeoutMs ?? 30_000);
    this.keyring = new Keyring(this, options.secrets === undefined ? undefined : new Secrets(options.secrets));
    this.codec = new Converter(options, (text) => this.warnOnce(text));
    this.hooks = options.hooks ?? {};
    const logger = options.logger ?? CONSOLE;
    const redacting =
      (level: keyof Logger) =>
      (message: string, ...errors: unknown[]) =>
        logger[level](message, ...errors.map(redact));
    this.logger = this.keyring.hasSecret ? { warn: redacting("warn"), error: redacting("error") } : logger;
  }

  /** Returns an error as it may be logged or stored. With a secret, the application's errors lose their text. */
  shown(error: unknown): unknown {
    return this.keyring.hasSecret ? redact(error) : error;
  }

  /** Calls a hook that encloses `next`, and that may trace its error. */
  enclosed<T>(hook: Enclosing<T>, next: () => Promise<T>): Promise<T> {
    return this.keyring.hasSecret ? redactedFor(hook, next) : hook(next);
  }

  /** Returns the deadline of a call that begins now. */
  deadline(): number {
    return now() + this.#timeoutMs;
  }

  /** Logs advice that would otherwise come with each call. */
  warnOnce(text: string): void {
    if (!this.#warnings.has(text)) this.logger.warn(text);
    this.#warnings.add(text);
  }

  close(): void {
    this.loops.close();
    this.#closed.abort();
  }

  async shutDown(timeoutMs: number): Promise<boolean> {
    const isClean = await this.loops.shutDown(timeoutMs);
    this.#closed.abort();
    if (!isClean) {
      this.#cutoffs++;
      for (const node of this.#router.nodes()) node.closeAll();
    }
    return isClean;
  }

  async ask<T>(command: Command, options: RequestOptions): Promise<T> {
    return (await this.request([command], options))[0] as T;
  }

  /** Sends a pipeline, and returns its replies. After a temporary error, all commands are sent again. */
  async request(commands: readonly Command[], options: RequestOptions): Promise<unknown[]> {
    const { signal, stop, deadline = this.deadline() } = options;
    const until =
      options.deadline && this.#timeoutMs ? deadline + Math.min(GRACE * this.#timeoutMs, GRACE_MS_MAX) : Infinity;
    let misses: Misses | undefined;
    let tryOptions = options;
    const cutoffs = this.#cutoffs;
    let { isInDoubt = false } = options;
    if (!isInDoubt) signal?.throwIfAborted();
    for (let pauseMs = PAUSE_MS_MIN; ; pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX)) {
      const [node, result] = await this.#tryOnce(commands, tryOptions, deadline, until);
      if (!(result instanceof Failure)) return result;
      if (result.code === "WRONGVER") throw new ConflictError(result.message);
      if (result.wasSent && mayBeDone(result, options)) {
        isInDoubt = Boolean(options.writes);
        options.onDoubt?.();
      }
      if (result instanceof HeldUp) {
        tryOptions = { ...options, traffic: options.traffic && { ...options.traffic, kind: "alone" } };
        continue;
      }
      misses ??= new Misses();
      misses.add(node, result);
      const rejection = misses.finalRejection(this.#router.listed);
      const refusal = rejection ? refusalOf(rejection[1], rejection[0]) : refusalOf(result, node);
      const isTemporary = TEMPORARY.includes(refusal.code) || (refusal.code === "TLS" && !rejection);
      if (!isTemporary && (!isInDoubt || FINAL.includes(refusal.code))) throw refusal;
      if (!signal?.aborted) this.#router.onFailure(node);
      if (isTemporary && cutoffs === this.#cutoffs) {
        if (misses.leadTo(this.#router.current, node)) continue;
        await sleepUntil(Math.min(now() + (pauseMs * (1 + Math.random())) / 2, deadline), signal ?? stop);
      }
      if (!isTemporary || signal?.aborted || stop?.aborted || now() >= deadline || cutoffs < this.#cutoffs)
        this.#giveUp(refusal, isInDoubt, signal);
    }
  }

  /** Pings the listed nodes in turn. The first that replies gets the next requests, and failures are then logged. */
  async ping(signal?: AbortSignal): Promise<void> {
    const failures = new Map<Node, RefusedError>();
    let isReached = false;
    const misses = new Misses();
    // A name's further addresses are known only after its first try.
    const tried = new Set<Node>();
    const untried = () => this.#router.listed.find((node) => !tried.has(node));
    signal?.throwIfAborted();
    for (let node = untried(); node; node = untried()) {
      tried.add(node);
      try {
        await node.send([["PING"]], isReached ? now() + FURTHER_PING_MS : Infinity, signal);
        if (!isReached) this.#router.current = node;
        isReached = true;
      } catch (error) {
        signal?.throwIfAborted();
        const refusal = refusalOf(error as Failure, node);
        if (!isReached && refusal.code !== "TLS" && !TEMPORARY.includes(refusal.code)) throw refusal;
        failures.set(node, refusal);
        misses.add(node, error as Failure);
      }
    }
    if (isReached) {
      for (const [{ address, ip = "no address" }, refusal] of failures) {
        this.logger.warn(`ping has failed at ${address} (${ip}): ${refusal.text}`, refusal);
      }
      return;
    }
    const refusals = [...failures.values()];
    if (misses.finalRejection(this.#router.listed)) throw refusals.find(({ code }) => code === "TLS");
    const places = refusals.map(({ address, text }) => `${address} (${text})`);
    throw new UnavailableError(`Can't reach SierraDB at ${places.join(" or ")}`);
  }

  async #tryOnce(
    commands: readonly Command[],
    options: RequestOptions,
    deadline: number,
    until: number,
  ): Promise<[Node, unknown[] | Failure]> {
    const [{ stream, signal, gate }, cutoffs] = [options, this.#cutoffs];
    const place = new Place(this.#router, options, await this.#router.choose(stream, until, signal));
    if (!place.joinLane()) await place.takeSeats(deadline, until);
    const { node, lane } = place;
    const begun = now();
    let result: unknown[] | Failure | undefined;
    try {
      if (place.isRefused) return [node, new Failure("CONNECTION", "all of maxConnections are in use")];
      if (begun >= until || signal?.aborted || cutoffs < this.#cutoffs)
        return [node, new Failure("CONNECTION", "the call had used up its time before this request")];
      result = await (lane
        ? lane.send(commands[0] as Command, until, signal)
        : node.send(commands, until, signal, gate));
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      result = error;
      // The router must know of the failure before a waiting call gets this place.
      if (error.code === "CONNECTION" && !(error instanceof HeldUp) && !signal?.aborted) this.#router.onFailure(node);
    } finally {
      place.leave(Array.isArray(result));
    }
    if (this.hooks.onRequest)
      void this.#report(commands[0]?.[0] ?? "", node, begun, result instanceof Failure ? result.code : undefined);
    return [node, result];
  }

  /** Calls the hook `onRequest`, whose own error must not hide that the request is stored. */
  async #report(command: string, { address }: Node, begun: number, error?: string): Promise<void> {
    try {
      await this.hooks.onRequest?.({ command, address, durationMs: now() - begun, error });
    } catch (thrown) {
      this.logger.error(`the hook onRequest has failed: ${describe(this.shown(thrown))}`, thrown);
    }
  }

  #giveUp(refusal: RefusedError, isInDoubt: boolean, signal?: AbortSignal): never {
    const last = signal?.aborted ? "It was aborted" : `The last error, from ${refusal.address}: ${refusal.text}`;
    const cause = signal?.reason ?? refusal;
    if (isInDoubt) throw new UnknownOutcomeError(`The request may have taken effect. ${last}`, { cause });
    signal?.throwIfAborted();
    throw new UnavailableError(`SierraDB was unavailable for ${this.#timeoutMs / 1000} s. ${last}`, { cause });
  }
}

export function isOutage(error: unknown): error is UnavailableError | UnknownOutcomeError {
  return error instanceof UnavailableError || error instanceof UnknownOutcomeError;
}

/** An application can throw anything, also a value that fails to describe itself. */
export function describe(error: unknown): string {
  try {
    return inspect(error);
  } catch {
    return "an error without a description";
  }
}

export function hasCode(error: unknown, code: string): boolean {
  return error instanceof RefusedError && error.code === code;
}

/**
 * Tells whether a request may have taken effect despite this error. A full disk says that nothing was stored. That
 * holds for one command, not for the rest of a raw pipeline.
 */
function mayBeDone({ code, message }: Failure, { isRaw }: RequestOptions): boolean {
  const isUnstored = code === "WRITEERR" && message.includes("nothing was stored") && !isRaw;
  return PERHAPS_DONE.includes(code) && !isUnstored;
}

function refusalOf({ code, message }: Failure, node: Node): RefusedError {
  return new (code === "RESTORED" ? RestoredError : RefusedError)(code, message, node.address);
}
