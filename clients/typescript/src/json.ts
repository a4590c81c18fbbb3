// Lets an application pass the library's results to JSON.stringify, which refuses a bigint. An event's position in the
// global order is a bigint, so `toJSON` turns each of an object's own bigints into a string. All other fields stay,
// also those that the application has added.

const HIDDEN_TO_JSON = { value: toJSON, writable: true, configurable: true };

/** Adds a `toJSON` that neither comparisons nor spreads see. */
export function withJson<T extends object>(result: T): T {
  return Object.defineProperty(result, "toJSON", HIDDEN_TO_JSON);
}

/** An application that has given BigInt a `toJSON` has chosen their form itself. */
export function toJSON(this: object): Record<string, unknown> {
  const fields: Record<string, unknown> = {};
  for (const name of Object.keys(this)) {
    try {
      const value = Reflect.get(this, name);
      fields[name] = typeof value === "bigint" && !("toJSON" in BigInt.prototype) ? `${value}` : value;
    } catch (error) {
      // The `data` of an event that can't be decoded is a getter that throws. Its `payload` has the content.
      if (name !== "data") throw error;
    }
  }
  return fields;
}
