// Converts between Personal objects and their open forms, {"$personal": SUBJECT, "value": …}, which codecs write and
// read. `scan` finds these forms in bytes, as it does the sealed fields that are stored in their place.

import { inspect, types } from "node:util";
import { isRecord } from "./checks.js";
import { type Count, isSubject, Personal, peek, readingOf, Sealed } from "./personal.js";
import { refusal } from "./redacting.js";
import { type Scan, scan, strayName } from "./scanning.js";

// The mark is the same for all copies of this package, since a codec may be of another one than its client.
const MARK = Symbol.for("sierradb.forms");
const MOVED_LENGTH_MIN = 10;
const HIDDEN = () => "<bytes with personal fields>";

/** Says that bytes have personal fields. If some are still sealed, `errorOf` makes the error for using them. */
export interface Mark {
  errorOf?: () => Error;
}

/** Marks a payload's bytes, which printing and JSON.stringify then leave out. */
export function marked(bytes: Buffer, mark: Mark = {}): Buffer {
  const properties = bytes as unknown as Record<PropertyKey, unknown>; // Object.assign is several times slower
  properties[MARK] = mark;
  properties[inspect.custom] = properties.toJSON = HIDDEN;
  return bytes;
}

export function markOf(bytes: Buffer): Mark | undefined {
  return (bytes as { [MARK]?: Mark })[MARK];
}

/**
 * Is JSON.stringify with an open form for each Personal. It refuses a form that the application has built, for which a
 * toJSON or a downcast could have read the value once, and used it twice.
 */
export function stringify(data: unknown): { json?: string; isPersonal?: boolean } {
  const json = JSON.stringify(data) as string | undefined;
  // The search for a single character rules most texts out, and is the fastest.
  return json?.includes("$") && json.includes('$personal":') ? stringifyWithForms(data) : { json };
}

function stringifyWithForms(data: unknown): { json?: string; isPersonal: boolean } {
  const forms = new Set<object>();
  function replace(this: object, name: string, value: unknown): unknown {
    if (name === "$personal" && !forms.has(this)) throw strayName();
    if (!(value instanceof Personal)) return value;
    const form = { $personal: value.subject, value: value.value };
    forms.add(form);
    return form;
  }
  return { json: JSON.stringify(data, replace), isPersonal: forms.size > 0 };
}

/** Returns the open forms of a new event's payload. Throws unless there is exactly one for each reading. */
export function formsIn(bytes: string | Buffer, { readings }: Count): Scan | undefined {
  const found = scan(bytes);
  if (!found && !readings.length) return undefined;
  const fields = found?.fields ?? [];
  if (fields.some(({ isSealed }) => isSealed)) throw strayName();
  const forms = fields.map(({ subject, content }) => readingOf(subject, content === "null"));
  if (forms.sort().join() === readings.sort().join()) return found;
  if (!readings.length) throw strayName();
  const nulls = (names: string[]) => names.filter((name) => !isSubject(name)).length;
  if (forms.length === readings.length && nulls(forms) > nulls(readings)) {
    throw refusal(
      "a personal value would be stored as null, which means forgotten. JSON does that to NaN, Infinity and an " +
        "invalid Date: convert the value first, or leave the whole field out",
    );
  }
  throw refusal(
    `personal values were read ${readings.length} times, which doesn't fit the ${forms.length} open forms in the ` +
      'payload. Each must be read once, and be written as the UTF-8 JSON {"$personal": SUBJECT, "value": VALUE}. ' +
      "Check the codec, the downcast, getters and toJSON, and that JSON can hold the value",
  );
}

/**
 * Turns open forms into Personal objects, and also the fields that stay sealed. The remains of a form are an error if
 * the event has personal fields, or if they only lack the value.
 */
export function revive(json: unknown, mark?: Mark): unknown {
  return replaceAll(json, (object) => {
    if (object instanceof Personal) return undefined;
    if (mark?.errorOf && typeof object.$sealed === "string") {
      return new Personal(object.$sealed.replace(/:.*/s, ""), new Sealed(mark.errorOf));
    }
    if (!("$personal" in object)) return undefined;
    const { $personal, value } = object;
    if (isSubject($personal) && Object.keys(object).length === ("value" in object ? 2 : 1)) {
      if (value !== undefined) return new Personal($personal, value);
      throw refusal(
        "an upcaster or codec has returned an open form without a value: give it one, or leave the whole field out. " +
          "A null would read as forgotten. Don't spread or clone a Personal",
      );
    }
    if (mark) throw strayName();
    return undefined;
  });
}

/** Throws if a personal value has a Personal or an open form within it, which would hide that it is forgotten. */
export function refuseNested<T>(data: T): T {
  const values = personalsIn(data).flatMap((one) => (one.isSealed ? [] : [peek(one)]));
  if (!values.length || !findAll(values, (object) => isSubject(Reflect.get(object, "$personal"))).length) return data;
  throw refusal("an upcaster or codec has put a personal field within another: wrap only values that are still plain");
}

/** Returns what upcasters have made of an event with these stored fields. They can neither undo `forget` nor fake it. */
export function keepSubjects(stored: readonly Personal[], data: unknown): unknown {
  if (!stored.length) return data;
  const isNull = (one: Personal) => !one.isSealed && one.isForgotten;
  const subjectsOf = (some: readonly Personal[]) => new Set(some.map(({ subject }) => subject));
  const made = personalsIn(data);
  const [before, after] = [subjectsOf(stored), subjectsOf(made)];
  const isReplaced =
    stored.some(({ subject }) => !after.has(subject)) && made.some(({ subject }) => !before.has(subject));
  if (isReplaced || (before.size > 1 && moves(stored, made))) {
    throw refusal(
      "an upcaster has replaced a stored subject by another subject, whose forget wouldn't erase the value: keep " +
        "the subject of the stored field",
    );
  }
  const [withNull, withValue] = [subjectsOf(stored.filter(isNull)), subjectsOf(stored.filter((one) => !isNull(one)))];
  if (made.some((one) => isNull(one) && withValue.has(one.subject) && !withNull.has(one.subject))) {
    throw refusal(
      "an upcaster has returned a null value for a subject that isn't forgotten: give it a value, or leave the " +
        "whole field out",
    );
  }
  const isRevived = (one: Personal) => withNull.has(one.subject) && !withValue.has(one.subject) && !isNull(one);
  if (!made.some(isRevived)) return data;
  const cleared = replaceAll(data, (one) =>
    one instanceof Personal && isRevived(one) ? new Personal(one.subject, null) : undefined,
  );
  if (!personalsIn(cleared).some(isRevived)) return cleared;
  throw refusal("an upcaster has put a value into a Map or Set for a subject that is forgotten: keep its value null");
}

/** Tells whether one subject has lost a value that another has gained. */
function moves(stored: readonly Personal[], made: readonly Personal[]): boolean {
  const [before, after] = [longValuesOf(stored), longValuesOf(made)];
  const lost = new Set([...before].flatMap(([field, text]) => (after.has(field) ? [] : [text])));
  return [...after].some(([field, text]) => !before.has(field) && lost.has(text));
}

/** Returns the JSON of each value that is too long to equal another by chance, by its subject and that JSON. */
function longValuesOf(fields: readonly Personal[]): Map<string, string> {
  const found = new Map<string, string>();
  for (const field of fields) {
    try {
      const text = field.isSealed ? "" : JSON.stringify(peek(field));
      if (text.length >= MOVED_LENGTH_MIN) found.set(`${field.subject} ${text}`, text);
    } catch {
      // A value that isn't JSON equals no stored one.
    }
  }
  return found;
}

/** Returns the Personal objects in the data, each once for every member or element that it is. */
export function personalsIn(data: unknown): Personal[] {
  return findAll(data, (object) => object instanceof Personal) as Personal[];
}

/** Searches objects, arrays, maps and sets, which may have cycles. It doesn't look inside what it has found. */
function findAll(data: unknown, isWanted: (object: object) => boolean): object[] {
  const found: object[] = [];
  const containers = new Set<object>([[data]]);
  for (const container of containers) {
    const isCollection = types.isMap(container) || types.isSet(container);
    for (const part of isCollection ? container : Object.values(container)) {
      if (typeof part !== "object" || part === null || ArrayBuffer.isView(part)) continue;
      if (isWanted(part)) found.push(part);
      else containers.add(part);
    }
  }
  return found;
}

/** Replaces objects in place, at any depth. What an upcaster or a codec returns may have cycles. */
function replaceAll(json: unknown, replace: (object: Record<string, unknown>) => Personal | undefined): unknown {
  const root = { json };
  const containers = new Set<object>([root]);
  for (const container of containers as Set<Record<string, unknown>>) {
    for (const name of Object.keys(container)) {
      const value = container[name];
      if (typeof value !== "object") continue;
      const personal = isRecord(value) && replace(value);
      if (personal) container[name] = personal;
      else if (isRecord(value) ? !(value instanceof Personal) : Array.isArray(value)) containers.add(value as object);
    }
  }
  return root.json;
}
