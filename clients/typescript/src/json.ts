// Lets an application pass the library's results to JSON.stringify, which refuses a bigint. An event's position in the
// global order is a bigint, so `toJSON` turns each of an object's own bigints into a string.

/** Adds a `toJSON` that neither comparisons nor spreads see. */
export function withJson<T extends object>(result: T): T {
  return Object.defineProperty(result, "toJSON", { value: toJSON });
}

export function toJSON(this: object): Record<string, unknown> {
  return Object.fromEntries(
    Object.entries(this).map(([name, value]) => [name, typeof value === "bigint" ? `${value}` : value]),
  );
}
