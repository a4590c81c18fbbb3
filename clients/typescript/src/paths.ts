// Checks the paths at which a schema declares personal fields, since the type Personal<T> doesn't exist at run time.
//
// A path is names joined by dots, in which `*` stands for any element or member. It must lead to a Personal, or to an
// absent or null field. Anything else on its way that has no such parts, like a string, could hide a plain value. The
// same holds for what a toJSON on its way returns.
//
// A mistyped path would protect nothing. So a new event may have a Personal only where a path ends, and the client
// warns of a path that has never led to a field.

import { isRecord } from "./checks.js";
import { personalsIn } from "./forms.js";
import { counting, Personal } from "./personal.js";

export function isPath(path: unknown): boolean {
  return typeof path === "string" && path.split(".").every((name) => name === "*" || /^[^*[\]]+$/.test(name));
}

/** Returns the first path that has a plain value. It is returned as declared, since a member's name may be personal. */
export function findPlain(data: unknown, paths: readonly string[] | undefined): string | undefined {
  return paths?.find((path) => hasPlain(data, path.split(".")));
}

/** Returns a place at or within which the data has a Personal that none of the paths names. */
export function findUnnamed(data: unknown, paths: readonly string[], root: string): string | undefined {
  const split = paths.map((path) => path.split("."));
  return unnamedIn(data, split, root);
}

/** Tells whether the path leads to a field, even to a null one. */
export function hasField(data: unknown, path: string): boolean {
  const fields = path.split(".").reduce((values, name) => values.flatMap((one) => partsOf(one, name)), [data]);
  return fields.some((field) => field !== undefined);
}

function unnamedIn(value: unknown, paths: string[][], place: string): string | undefined {
  if (value instanceof Personal) return paths.some((rest) => !rest.length) ? undefined : place;
  if (typeof value !== "object" || value === null) return undefined;
  if (!paths.length) return personalsIn(value).length ? place : undefined;
  for (const [name, part] of Object.entries(value)) {
    const rests = paths.filter(([first]) => first === "*" || first === name).map((path) => path.slice(1));
    const found = unnamedIn(part, rests, `${place}.${name}`);
    if (found) return found;
  }
  return undefined;
}

function partsOf(value: unknown, name: string): unknown[] {
  if (typeof value !== "object" || value === null) return [];
  return name === "*" ? Object.values(value) : [Reflect.get(value, name)];
}

function hasPlain(value: unknown, [name, ...rest]: string[]): boolean {
  if (value === undefined || value === null || value instanceof Personal) return false;
  if (name === undefined || !(isRecord(value) || (Array.isArray(value) && /^(\*|\d+)$/.test(name)))) return true;
  const { toJSON } = value as { toJSON?: unknown };
  const written = typeof toJSON === "function" ? counting(undefined, () => toJSON.call(value)) : undefined;
  return [value, written].some((form) => partsOf(form, name).some((part) => hasPlain(part, rest)));
}
