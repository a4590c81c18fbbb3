// Tells whether a fold could go on from the copy of its state that a snapshot gives back.
//
// Deep equality isn't enough for that. JSON turns a getter into a constant, and an object that the state refers to
// twice into two, of which `evolve` would change only one. A Map or a Set may come back in another order.

import { isDeepStrictEqual, types } from "node:util";

/** An undefined property counts as an absent one, and -0 as 0. `copies` has the copy of each object seen so far. */
export function isFaithful(state: unknown, copy: unknown, copies = new Map<object, object>()): boolean {
  if (state === copy || Object.is(state, copy)) return true;
  if (!isObject(state) || !isObject(copy)) return false;
  if (copies.has(state) && !Object.isFrozen(state)) return copies.get(state) === copy;
  if (types.isDate(state)) return types.isDate(copy) && +state === +copy;
  copies.set(state, copy);
  // A test runner's sandbox has an Object and an Array of its own, so classes are compared by their names.
  if (classOf(state) !== classOf(copy)) return false;
  if (types.isMap(state) || types.isSet(state)) return isFaithful([...state], [...(copy as typeof state)], copies);
  if (!["Object", "Array"].includes(`${classOf(state)}`) && !isDeepStrictEqual(state, copy)) return false;
  if (ArrayBuffer.isView(state)) return true;
  return [...new Set([...Reflect.ownKeys(state), ...Reflect.ownKeys(copy)])].every((name) => {
    const [own, other] = [state, copy].map((object) => Object.getOwnPropertyDescriptor(object, name));
    return Boolean(own?.get) === Boolean(other?.get) && isFaithful(own?.value, other?.value, copies);
  });
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null;
}

function classOf(value: object): string | undefined {
  return Object.getPrototypeOf(value)?.constructor?.name;
}
