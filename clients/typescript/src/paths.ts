// Checks the paths at which a schema declares personal fields, since the type Personal<T> doesn't exist at run time.
//
// A path is names joined by dots, in which `*` stands for any element or member. It must lead to a Personal, or to an
// absent or null field. Anything else on its way that has no such parts, like a string, could hide a plain value.

import { isRecord } from "./checks.js";
import { Personal } from "./personal.js";

export function isPath(path: unknown): boolean {
  return typeof path === "string" && path.split(".").every((name) => name === "*" || /^[^*]+$/.test(name));
}

/** Returns the first path that has a plain value. It is returned as declared, since a member's name may be personal. */
export function findPlain(data: unknown, paths: readonly string[] | undefined): string | undefined {
  return paths?.find((path) => hasPlain(data, path.split(".")));
}

function hasPlain(value: unknown, [name, ...rest]: string[]): boolean {
  if (value === undefined || value === null || value instanceof Personal) return false;
  if (name === undefined || !(isRecord(value) || (Array.isArray(value) && /^(\*|\d+)$/.test(name)))) return true;
  const parts: unknown[] = name === "*" ? Object.values(value) : [Reflect.get(value, name)];
  return parts.some((part) => hasPlain(part, rest));
}
