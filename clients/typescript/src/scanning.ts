// Finds the personal fields in the text of a payload, and edits `sealed_version` in that of metadata.
//
// A field is either an open form, {"$personal": SUBJECT, "value": …}, or a sealed one, {"$sealed": "SUBJECT:BOX"}. Any
// other use of these two names is an error. Bytes that aren't UTF-8 JSON have no fields.
//
// JSON.parse checks the syntax, but tells neither where a value is nor that a name occurs twice. One further pass finds
// each object's members. It decodes their names, never looks inside other strings, and has its own stack.

import { isUtf8 } from "node:buffer";
import { isSubject } from "./personal.js";
import { refusal } from "./redacting.js";

const [QUOTE, BACKSLASH, COLON, COMMA, OPEN_BRACE, CLOSE_BRACE, OPEN_BRACKET, CLOSE_BRACKET, DOLLAR] =
  Buffer.from('"\\:,{}[]$');
// Each pattern matches all spellings of its names, whose letters may be escaped.
const FIELD_NAMES = /\$personal|\$sealed|\\u00[2-7]/;
const SUBJECT_NAME = /"subject"|\\u00[67]/;
const VERSION_NAME = /sealed_version|\\u00[2-7]/;

export interface Field {
  subject: string;
  isSealed: boolean;
  /** A sealed field's box, or the JSON of an open form's value. */
  content: string;
  /** Where the field's object is in the text. */
  start: number;
  end: number;
}

/** A JSON text with its fields, in their order. */
export class Scan {
  readonly #text: string;

  constructor(
    text: string,
    readonly fields: readonly Field[],
  ) {
    this.#text = text;
  }

  /** Returns the text with other JSON in place of each field for which `replace` returns some. */
  replacing(replace: (field: Field) => string | undefined): string {
    let result = "";
    let at = 0;
    for (const field of this.fields) {
      const json = replace(field);
      if (json === undefined) continue;
      result += this.#text.slice(at, field.start) + json;
      at = field.end;
    }
    return result + this.#text.slice(at);
  }
}

/** A member's text begins with its name. It ends before the next comma or brace, so its value may have spaces around. */
interface Member {
  name: string;
  start: number;
  valueStart: number;
  end: number;
}

interface JsonObject {
  members: Member[];
  start: number;
  end: number;
}

/** Returns nothing if the bytes have no fields. Throws for a reserved name elsewhere, and for a field within a field. */
export function scan(bytes: string | Buffer): Scan | undefined {
  if (!mayHaveName(bytes)) return undefined;
  const text = jsonMatching(FIELD_NAMES, bytes);
  if (text === undefined) return undefined;
  const fields: Field[] = [];
  visitObjects(text, (object) => {
    if (!object.members.some(({ name }) => name === "$personal" || name === "$sealed")) return;
    if ((fields.at(-1)?.start ?? -1) > object.start) {
      throw refusal("a personal field can't be within another: put the two side by side");
    }
    fields.push(fieldOf(text, object));
  });
  return fields.length ? new Scan(text, fields) : undefined;
}

/** Tells whether an object has exactly the members `subject`, which is a valid one, and `value`. */
export function hasLookalike(bytes: string | Buffer): boolean {
  const text = jsonMatching(SUBJECT_NAME, bytes);
  if (text === undefined) return false;
  let isFound = false;
  visitObjects(text, ({ members }) => {
    if (members.length !== 2 || !jsonOf(text, members, "value")) return;
    isFound ||= isSubject(stringIn(jsonOf(text, members, "subject")));
  });
  return isFound;
}

/** Tells whether metadata may have `sealed_version`, at less cost than parsing it. */
export function mayHaveVersion(metadata: string | Buffer): boolean {
  return metadata.length > 0 && VERSION_NAME.test(metadata.toString("latin1"));
}

/** Sets `sealed_version` in serialised metadata, or removes it. All other members stay as they are. */
export function withVersion(metadata: string | Buffer, isPersonal: boolean): string | Buffer {
  if (!isPersonal && !mayHaveVersion(metadata)) return metadata;
  const text = metadata.length ? jsonMatching(/^\s*\{/, metadata) : "{}";
  if (text === undefined) {
    if (isPersonal) throw refusal("an event with personal fields needs metadata that is a JSON object, or none");
    return metadata;
  }
  let root: JsonObject = { members: [], start: 0, end: 0 };
  visitObjects(text, (object) => {
    root = object;
  });
  const kept = root.members.filter(({ name }) => name !== "sealed_version");
  if (!isPersonal && kept.length === root.members.length) return metadata;
  const members = kept.map(({ start, end }) => text.slice(start, end));
  if (isPersonal) members.push('"sealed_version":1');
  return members.length ? `{${members.join()}}` : "";
}

export function strayName(): TypeError {
  return refusal(
    "the names $personal and $sealed are reserved for a Personal. Don't spread or clone one, and let a custom codec " +
      "write it as { $personal: it.subject, value: it.value }",
  );
}

/** A search for one character costs far less than a pattern, or than decoding the bytes. */
function mayHaveName(bytes: string | Buffer): boolean {
  if (typeof bytes === "string") return bytes.includes("$") || bytes.includes("\\");
  return bytes.includes(DOLLAR as number) || bytes.includes(BACKSLASH as number);
}

function fieldOf(text: string, { members, start, end }: JsonObject): Field {
  if (members.length === 1) {
    const sealed = stringIn(jsonOf(text, members, "$sealed")) ?? "";
    const colon = sealed.indexOf(":");
    const subject = sealed.slice(0, Math.max(colon, 0));
    if (isSubject(subject)) return { subject, isSealed: true, content: sealed.slice(colon + 1), start, end };
  } else if (members.length === 2) {
    const [subject, content] = [stringIn(jsonOf(text, members, "$personal")), jsonOf(text, members, "value")];
    if (isSubject(subject) && content) return { subject, isSealed: false, content, start, end };
  }
  throw strayName();
}

/** Returns the JSON of a member's value, which is empty if there is no such member. */
function jsonOf(text: string, members: Member[], wanted: string): string {
  const member = members.find(({ name }) => name === wanted);
  return member ? text.slice(member.valueStart, member.end).trim() : "";
}

/** Returns the text of the bytes if it matches the pattern, and is JSON. */
function jsonMatching(pattern: RegExp, bytes: string | Buffer): string | undefined {
  if (typeof bytes !== "string" && !isUtf8(bytes)) return undefined;
  const text = bytes.toString();
  if (!pattern.test(text)) return undefined;
  try {
    JSON.parse(text);
    return text;
  } catch (error) {
    if ((error as Error).name === "SyntaxError") return undefined;
    throw error;
  }
}

/** Calls `visit` at the end of each object, so the outermost comes last. The text must be JSON. */
function visitObjects(text: string, visit: (object: JsonObject) => void): void {
  // The containers that are open. An array gets no members, because no colon is directly within it.
  const open: JsonObject[] = [];
  const hasEscapes = text.includes("\\");
  let stringStart = 0;
  let stringEnd = 0;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === QUOTE) {
      stringStart = at;
      if (!hasEscapes) at = text.indexOf('"', at + 1);
      else for (at++; text.charCodeAt(at) !== QUOTE; at++) if (text.charCodeAt(at) === BACKSLASH) at++;
      stringEnd = at + 1;
    } else if (code === OPEN_BRACE || code === OPEN_BRACKET) {
      open.push({ members: [], start: at, end: at });
    } else if (code === COLON) {
      const name = stringIn(text.slice(stringStart, stringEnd)) as string;
      open.at(-1)?.members.push({ name, start: stringStart, valueStart: at + 1, end: at });
    } else if (code === COMMA || code === CLOSE_BRACE || code === CLOSE_BRACKET) {
      const container = (code === COMMA ? open.at(-1) : open.pop()) as JsonObject;
      const last = container.members.at(-1);
      if (last) last.end = at;
      container.end = at + 1;
      if (code === CLOSE_BRACE) visit(container);
    }
  }
}

/** Decodes the JSON of a value, if that is a string. */
function stringIn(json: string): string | undefined {
  if (json.charCodeAt(0) !== QUOTE) return undefined;
  return json.includes("\\") ? JSON.parse(json) : json.slice(1, -1);
}
