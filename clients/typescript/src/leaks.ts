// Looks for the traces of a personal value that has left its Personal before the event was encoded, where no count of
// readings can see it. A client with a secret does this for the events of each commit.
//
// An object { subject, value } is refused. The other traces only get a warning, since users' data may have them too.

import { refusal } from "./redacting.js";
import { type Field, hasLookalike, type Scan } from "./scanning.js";

const COPY_BYTES_MIN = 8;
// These two bounds keep the search for copies linear. A longer string is known by its beginning.
const STRINGS_MAX = 64;
const STRING_LENGTH_MAX = 128;
const PRINTED = /Personal\([\w.{}-]{1,128}\)/;
const STRINGIFIED = /\\"\$personal\\":/;

/** The parts of a new event that are stored plain, except for the payload's `forms`. */
export interface Parts {
  type: string;
  payload: string | Buffer;
  forms?: Scan;
  metadata: string | Buffer;
  /** The stream's name and the tags. */
  names: readonly string[];
}

/**
 * Returns the warnings for a commit's events, whose texts depend only on the types. Each event is searched for its own
 * personal strings, and for the first ones of the whole commit.
 */
export function checkLeaks(events: readonly Parts[]): string[] {
  const ofCommit = events.length > 1 ? spellingsIn(events.flatMap(({ forms }) => forms?.fields ?? [])) : [];
  return events.flatMap((event) => checkEvent(event, ofCommit));
}

function checkEvent({ type, payload, forms, metadata, names }: Parts, ofCommit: readonly string[]): string[] {
  const fields = forms?.fields ?? [];
  const outside = forms?.replacing(() => "0") ?? payload;
  if (hasLookalike(outside) || hasLookalike(metadata)) {
    throw refusal(
      `${type} has an object with exactly the members subject and value, which a validator or mapper makes of a ` +
        "Personal, and which would be stored plain. Pass the Personal itself. A genuine object needs another name " +
        "or a further member",
    );
  }
  const warnings: string[] = [];
  const plain = [outside, metadata, ...names].join("\0");
  if (hasCopy(plain, spellingsIn(fields).concat(ofCommit))) {
    warnings.push(
      `an event of the type ${type} has a text from a personal value of its commit also in its payload, metadata, ` +
        "tags or stream name, where forget won't erase it: check its constructors, getters and codec for a copy",
    );
  }
  const isWithinValue = fields.some(({ content }) => PRINTED.test(content) || STRINGIFIED.test(content));
  if (/\$personal/i.test(plain) || PRINTED.test(plain) || isWithinValue) {
    warnings.push(
      `an event of the type ${type} seems to have a Personal that was serialised into a string or bytes, so its ` +
        "value is lost or stored plain: put the Personal itself into the data",
    );
  }
  return warnings;
}

function hasCopy(plain: string, spellings: readonly string[]): boolean {
  if (!spellings.length) return false;
  const text = plain.toUpperCase();
  return spellings.some((spelling) => text.includes(spelling));
}

/** Returns the beginnings of the fields' strings in upper case, as they are and as JSON escapes them. */
function spellingsIn(fields: readonly Field[]): string[] {
  const spellings = stringsIn(fields).flatMap((string) => {
    const start = [...string.slice(0, 2 * STRING_LENGTH_MAX)].slice(0, STRING_LENGTH_MAX).join("");
    return [start.toUpperCase(), JSON.stringify(start).slice(1, -1).toUpperCase()];
  });
  return [...new Set(spellings)];
}

/** Returns the strings to search for, the outermost first. Names are left out, as other objects have them too. */
function stringsIn(fields: readonly Field[]): string[] {
  const strings = new Set<string>();
  const values: unknown[] = fields.map(({ content }) => JSON.parse(content));
  for (const value of values) {
    if (strings.size === STRINGS_MAX) break;
    if (typeof value === "string" && Buffer.byteLength(value) >= COPY_BYTES_MIN) strings.add(value);
    else if (typeof value === "object") for (const part of Object.values(value ?? {})) values.push(part);
  }
  return [...strings];
}
