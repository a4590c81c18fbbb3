// Finds the parts of a value that wouldn't be read back, so that the client refuses such an event before it is sent.
// `findLoss` compares a value with its decoded copy. `refuseLosses` predicts what JSON.stringify would lose.

import { isDeepStrictEqual, types } from "node:util";
import { isRecord } from "./checks.js";
import { Personal, peek } from "./personal.js";
import { refusal } from "./redacting.js";

// Matches a private field's declaration, or what a compiler makes of it for an older target.
const PRIVATE_FIELD = /(?:^|[\s;{}])#(\w+)\s*[;=}\n]|\b_\w+\.set\(this\b|\b_*(?:privateAdd|classPrivateFieldInit\w*)\(/;
const privateFields = new WeakMap<object, string | undefined>();

/** Returns the path of the first part of `given` that `back` lacks, or has changed. An undefined one may be absent. */
export function findLoss(given: unknown, back: unknown, path: string): string | undefined {
  if (given instanceof Personal) {
    // The path ends here, because the names within a value may be personal too.
    const isSame =
      back instanceof Personal && given.subject === back.subject && !findLoss(peek(given), peek(back), path);
    return isSame ? undefined : path;
  }
  if (given === back || isDeepStrictEqual(given, back)) return undefined;
  const [ours, theirs] = [given, back].map((one) => (isRecord(one) || Array.isArray(one) ? one : undefined));
  // A test runner's sandbox has an Object of its own, so the names of the classes are compared.
  const classOf = (one: object) => Object.getPrototypeOf(one)?.constructor?.name ?? "Object";
  if (!ours || !theirs || classOf(ours) !== classOf(theirs)) return path;
  for (const key of Reflect.ownKeys(ours)) {
    const lost = findLoss(Reflect.get(ours, key), Reflect.get(theirs, key), `${path}.${String(key)}`);
    if (lost) return lost;
  }
  return undefined;
}

/** Throws for the first part that JSON.stringify would leave out, or store as null. The value must have no cycle. */
export function refuseLosses(value: unknown, name: string): void {
  // JSON.stringify also asks a bigint for its toJSON, which an application may have added to BigInt.
  const mayConvert = (typeof value === "object" && !types.isDate(value)) || typeof value === "bigint";
  const toJSON = mayConvert && (value as { toJSON?: unknown } | null)?.toJSON;
  refuseInParts(typeof toJSON === "function" ? toJSON.call(value, name) : value, name);
}

function refuseInParts(value: unknown, name: string): void {
  if (Array.isArray(value)) {
    for (const item of value) refuseLosses(item, name);
  } else if (value instanceof Personal) {
    try {
      refuseLosses(peek(value), name);
    } catch {
      throw refusal(`JSON can't hold all of the personal value of '${name}': convert it first`);
    }
  } else if (isRecord(value)) {
    const hidden = privateFieldOf(Object.getPrototypeOf(value));
    if (hidden) throw refusal(`JSON can't hold ${hidden} of '${name}': use a plain object, or add a toJSON`);
    for (const key of Object.keys(value)) refuseLosses(value[key], key);
  } else if (!isKept(value)) {
    throw refusal(`JSON can't hold the value of '${name}': convert it first`);
  }
}

function isKept(value: unknown): boolean {
  if (typeof value === "number" || types.isDate(value)) return Number.isFinite(+value);
  return value === undefined || value === null || typeof value === "string" || typeof value === "boolean";
}

/** No reflection shows private fields, so the source of each class in the chain is searched, once. */
function privateFieldOf(prototype: object | null): string | undefined {
  if (prototype === null || prototype === Object.prototype) return undefined;
  if (!privateFields.has(prototype)) {
    const source = `${prototype.constructor}`.replace(/\/\*.*?\*\/|\/\/[^\n]*|(["'`])(?:\\.|[^\\])*?\1/gs, "");
    const found = PRIVATE_FIELD.exec(source.replace(/\bstatic\s+#/g, ""));
    const own = found && (found[1] ? `the private field #${found[1]}` : "the private fields");
    privateFields.set(prototype, own ?? privateFieldOf(Object.getPrototypeOf(prototype)));
  }
  return privateFields.get(prototype);
}
