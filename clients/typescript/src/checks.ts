// Checks of arguments.

export function atLeast(least: number, name: string, value: number): number {
  if (typeof value === "number" && value >= least) return value;
  throw new RangeError(`${name} must be a number of at least ${least}, not ${value}`);
}

/** A misspelt name would drop a guard, a tag or a delay. TypeScript misses it in what a function returns. */
export function known<T extends object>(what: string, value: T, names: readonly string[]): T {
  const wrong = isRecord(value) ? Object.keys(value).find((name) => !names.includes(name)) : String(value);
  if (wrong === undefined) return value;
  throw new TypeError(`expected ${what} as { ${names.join(", ")} }, but got '${wrong}'`);
}

/** Is false for an array, a Map, a Promise and so on, also for those of a test runner's sandbox. */
export function isRecord(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === "[object Object]";
}
