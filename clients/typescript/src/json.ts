// JSON.stringify refuses a bigint, so the library's results give their positions as strings.

/** Adds a `toJSON` that neither comparisons nor spreads see. */
export function withJson<T extends object>(result: T): T {
  return Object.defineProperty(result, "toJSON", { value: toJSON });
}

export function toJSON(this: object): Record<string, unknown> {
  return Object.fromEntries(
    Object.entries(this).map(([name, value]) => [name, typeof value === "bigint" ? `${value}` : value]),
  );
}
