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
import { refusal } from "./redacting.js";

const SUBJECT = /^[\w.{}-]{1,128}$/;
// A missing id follows at most a short word, so that no random id is refused by chance.
const MISSING_ID = /(?:^|[-_.])[A-Z]?[a-z]{0,12}(undefined|null|None)$/;
const BRAND = Symbol.for("sierradb.Personal");
const FINGERPRINT = Symbol.for("sierradb.fingerprint");
const SHARED = Symbol.for("sierradb.readings");

/** The readings of one encoding. */
export interface Count {
  /** Each reading, as `readingOf` names it. */
  readings: string[];
  /** The subjects whose values a downcast that is declared `plain` has read, unless those were null. */
  unwrapped?: string[];
}

const globals = globalThis as { [SHARED]?: { count?: Count; total: number; salt?: Buffer } };
globals[SHARED] ??= { total: 0 };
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
    if (value === undefined) {
      throw refusal("a personal value can't be undefined: leave the whole field out. A null would read as forgotten");
    }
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
    const held = Personal.#heldBy(this);
    shared.total++;
    shared.count?.readings.push(readingOf(this.$personal, held === null));
    return opened(held);
  }

  /** Throws a DecodingError if the field is sealed. */
  get isForgotten(): boolean {
    return opened(Personal.#heldBy(this)) === null;
  }

  /** Tells whether the field was read with `secrets: []`, which decrypts nothing. */
  get isSealed(): boolean {
    return Personal.#heldBy(this) instanceof Sealed;
  }

  toString(): string {
    return `Personal(${this.$personal})`;
  }

  /** A deep clone, as lodash makes one, has the class but not the private field. */
  static #heldBy<T>(personal: Personal<T>): T | null | Sealed {
    if (#value in personal) return personal.#value;
    throw refusal(
      "a clone or proxy of a Personal has no value: keep the Personal itself, which is immutable, as with " +
        "cloneDeepWith(data, (it) => (it instanceof Personal ? it : undefined))",
    );
  }
}

function opened<T>(held: T | Sealed): T {
  if (held instanceof Sealed) throw held.errorOf();
  return held;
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
  throw refusal("a subject must be a string of 1 to 128 letters, digits or characters of _.-{}, such as an id");
}

/** Throws if a value that was read for a new event has a subject that many people would share. */
export function refuseMissingIds({ readings, unwrapped = [] }: Count): void {
  for (const subject of readings.filter(isSubject).concat(unwrapped)) {
    const word = MISSING_ID.exec(subject.replace(/\{[^}]*\}/, ""))?.[1];
    if (!word) continue;
    throw refusal(
      `a subject ends in "${word}", so its id is missing, and one forget would erase many people's values: pass ` +
        "the person's id",
    );
  }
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
  const value = counting(undefined, () => personal.value);
  shared.total--;
  return value;
}

/** Returns the number of all readings in this process. Synchronous code has read a value if this has risen. */
export function totalReadings(): number {
  return shared.total;
}

/** Calls a downcast that may store values plain. */
export function unwrapping<T>(downcast: () => T): T {
  const own: Count = { readings: [] };
  try {
    return counting(own, downcast);
  } finally {
    const { count } = shared;
    // The name of a reading is its subject, unless the value was null.
    if (count && own.readings.length) count.unwrapped = own.readings.filter(isSubject).concat(count.unwrapped ?? []);
  }
}
