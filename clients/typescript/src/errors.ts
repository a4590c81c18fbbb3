// Defines the client's errors, each of which says whether an append was stored, and the two that a worker's handler
// throws to say what becomes of its event.

import type { Metadata } from "./events.js";
import { toJSON } from "./json.js";
import type { Source } from "./query.js";

/** The base class of the client's errors. */
export class SierraError extends Error {
  toJSON(): object {
    return toJSON.call(this);
  }
}

/**
 * A stream isn't at the expected version, or a condition has a match. Nothing was stored.
 *
 * `kind` names what has failed: a stream's version, a query with a match at a position of the global order, a read of
 * something that is erased by now, or a worker's ticket for its delivery.
 */
export class ConflictError extends SierraError {
  override name = "ConflictError";
  kind?: "version" | "position" | "erased" | "ticket";
  source?: Source;
  /** The stream's last version, unless it is empty. */
  version?: number;
  /** The position of an event that matches the query. */
  position?: bigint;
  /** If false, a copy of the request is unanswered, and will be stored if its conditions hold when it arrives. */
  isFinal = true;
}

/** No node could serve the request before the deadline. This call has stored nothing, so try again later. */
export class UnavailableError extends SierraError {
  override name = "UnavailableError";
}

/** The request may have taken effect. Repeat it with the same idempotency key or command id. */
export class UnknownOutcomeError extends SierraError {
  override name = "UnknownOutcomeError";
  /** Add these options to repeat an `append`: its key, the metadata that hooks have added, and the doubt. */
  retry?: { key: string; metadata: Metadata; isInDoubt?: boolean };
}

/** The server has refused the request for a reason that a retry won't change. This call has stored nothing. */
export class RefusedError extends SierraError {
  override name = "RefusedError";

  constructor(
    readonly code: string,
    readonly text: string,
    readonly address: string,
  ) {
    super(`${code} ${text}`);
  }
}

/** The store was restored or replaced, and lacks events that the projection has seen. */
export class RestoredError extends RefusedError {
  override name = "RestoredError";
  /** Rebuild the read model from a state at or before this position. 0 is the start. */
  readonly position = BigInt(/^\d*/.exec(this.text)?.[0] ?? 0);
}

/** A stream no longer has the events that a read or a fold needs, as after a trim has dropped its oldest ones. */
export class MissingEventsError extends SierraError {
  override name = "MissingEventsError";
}

/** A stored event can't be read. Using its `data` throws this. */
export class DecodingError extends SierraError {
  override name = "DecodingError";
  readonly stream: string;
  readonly version: number;
  readonly type: string;

  constructor(event: { stream: string; version: number; type: string }, reason: string, options?: ErrorOptions) {
    super(`can't decode ${event.type} at version ${event.version} of ${event.stream}: ${reason}`, options);
    this.stream = event.stream;
    this.version = event.version;
    this.type = event.type;
  }
}

/**
 * A new event has a personal value of a subject who is forgotten. This call has stored nothing, but an earlier `append`
 * with the same key may have.
 */
export class ForgottenError extends SierraError {
  override name = "ForgottenError";

  constructor(readonly subject: string) {
    super(
      `${subject} is forgotten, so none of its personal values can be stored: pass null, which reads as forgotten, or use a new subject`,
    );
  }
}

/** A handler throws this to get its event again after a delay of at most 7 days. That counts as no failure. */
export class RetryLater extends Error {
  override name = "RetryLater";

  constructor(readonly delayMs: number) {
    super(`in ${delayMs} ms`);
    if (!Number.isFinite(delayMs)) throw new RangeError(`expected a delay in milliseconds, not ${delayMs}`);
  }
}

/** A handler throws this to park its event as a dead letter at once. Operators see the message as the reason. */
export class Park extends Error {
  override name = "Park";
}
