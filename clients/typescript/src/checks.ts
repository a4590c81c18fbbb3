// Checks an application's arguments at run time, since untyped code can pass anything.

import { refusal } from "./redacting.js";

export function atLeast(least: number, name: string, value: number): number {
  if (typeof value === "number" && value >= least) return value;
  throw new RangeError(`${name} must be a number of at least ${least}, not ${value}`);
}

/**
 * Throws unless the value is an object with only these names. A misspelt name would drop a guard, a tag or a delay, and
 * TypeScript misses it in what a function returns.
 */
export function known<T extends object>(what: string, value: T, names: readonly string[]): T {
  const wrong = isRecord(value) ? Object.keys(value).find((name) => !names.includes(name)) : String(value);
  if (wrong === undefined) return value;
  throw refusal(`expected ${what} as { ${names.join(", ")} }, but got '${wrong}'`);
}

/** Tells an ordinary object from an array, a Map, a Promise and so on, also from those of a test runner's sandbox. */
export function isRecord(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === "[object Object]";
}
