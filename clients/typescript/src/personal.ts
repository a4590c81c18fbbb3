// Defines Personal, which marks a value as belonging to one person, its subject, and counts the readings of such values.
//
// The client encrypts a personal value only where it finds its open form, {"$personal": SUBJECT, "value": …}, in an
// event's bytes. So each reading of `value` is noted while an event is encoded, and the client refuses the event unless
// it finds one open form for each. Encoding is synchronous, so no other code's readings are noted.
//
// A process may have two copies of this package. They share the count and recognise each other's objects, because a
// reading that one of them missed would be stored plain.

import { createHmac, randomBytes } from "node:crypto";
import { inspect } from "node:util";

const SUBJECT = /^[\w.{}-]{1,128}$/;
const BRAND = Symbol.for("sierradb.Personal");
const FINGERPRINT = Symbol.for("sierradb.fingerprint");
const SHARED = Symbol.for("sierradb.readings");

/** The readings of one encoding. */
export interface Count {
  /** Each reading, as `readingOf` names it. */
  readings: string[];
  /** A downcast that is declared `plain` has read a value. */
  isUnwrapped?: boolean;
}

const globals = globalThis as { [SHARED]?: { count?: Count; salt?: Buffer } };
globals[SHARED] ??= {};
const shared = globals[SHARED];

/** Stands for the value of a field that wasn't decrypted. */
export class Sealed {
  constructor(readonly errorOf: () => Error) {}
}

/**
 * A value that is stored encrypted under its subject's key, so that `Client.forget` can erase it and keep the event.
 * Printing, JSON.stringify, spreading and cloning show only the subject.
 */
export class Personal<T = unknown> {
  readonly $personal: string;
  readonly #value: T | null | Sealed;

  /** The subject has 1 to 128 of `A-Za-z0-9_.-{}`, and is stored plain. A null value means forgotten. */
  constructor(subject: string, value: T | null) {
    if (value === undefined) throw new TypeError("a personal value can't be undefined: pass null, or omit the field");
    this.$personal = checkSubject(subject);
    this.#value = value;
    Object.freeze(Object.defineProperty(this, FINGERPRINT, FINGERPRINT_PROPERTY));
  }

  static [Symbol.hasInstance](value: unknown): value is Personal {
    return typeof value === "object" && value !== null && BRAND in value;
  }

  get subject(): string {
    return this.$personal;
  }

  /** Is null once the subject is forgotten. Throws a DecodingError if the field is sealed. */
  get value(): T | null {
    shared.count?.readings.push(readingOf(this.$personal, this.#value === null));
    return this.#opened();
  }

  /** Throws a DecodingError if the field is sealed. */
  get isForgotten(): boolean {
    return this.#opened() === null;
  }

  /** Tells whether the field was read with `secrets: []`, which decrypts nothing. */
  get isSealed(): boolean {
    return this.#value instanceof Sealed;
  }

  toString(): string {
    return `Personal(${this.$personal})`;
  }

  #opened(): T | null {
    if (this.#value instanceof Sealed) throw this.#value.errorOf();
    return this.#value;
  }
}

Object.defineProperties(Personal.prototype, {
  [BRAND]: { value: true },
  [inspect.custom]: { value: Personal.prototype.toString },
});

/**
 * Deep equality, as in `assert.deepStrictEqual`, sees no private field, and would take all values for the same. It
 * compares this hash instead, whose random salt never leaves the process.
 */
const FINGERPRINT_PROPERTY = {
  enumerable: true,
  get(this: Personal): string {
    if (this.isSealed) return "sealed";
    const all = { depth: null, maxArrayLength: null, maxStringLength: null, customInspect: false, sorted: true };
    shared.salt ??= randomBytes(32);
    return createHmac("sha256", shared.salt)
      .update(inspect(peek(this), all))
      .digest("base64");
  },
};

export function isSubject(text: unknown): text is string {
  return typeof text === "string" && SUBJECT.test(text);
}

/** The error doesn't quote the text, which may be a value in the wrong place. */
export function checkSubject(text: string): string {
  if (isSubject(text)) return text;
  throw new TypeError("a subject must be a string of 1 to 128 letters, digits or characters of _.-{}, such as an id");
}

/** Names a reading, or the open form that it must yield. A value that is serialised as null thus fits no reading. */
export function readingOf(subject: string, isNull: boolean): string {
  return isNull ? `${subject} null` : subject;
}

/** Calls `work`, and notes its readings in `count`, or nowhere. */
export function counting<T>(count: Count | undefined, work: () => T): T {
  const outer = shared.count;
  shared.count = count;
  try {
    return work();
  } finally {
    shared.count = outer;
  }
}

/** Reads a value for a check of the library, which doesn't count. */
export function peek(personal: Personal): unknown {
  return counting(undefined, () => personal.value);
}

/** Calls a downcast that may store values plain. */
export function unwrapping<T>(downcast: () => T): T {
  const own: Count = { readings: [] };
  try {
    return counting(own, downcast);
  } finally {
    if (shared.count && own.readings.length) shared.count.isUnwrapped = true;
  }
}
