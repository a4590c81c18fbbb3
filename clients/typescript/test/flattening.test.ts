// Tests that the shortcut for a page's items behaves as a plain generator does.

import { deepEqual, equal, rejects } from "node:assert/strict";
import { describe, it } from "node:test";
import { flatten } from "../src/flattening.js";

const DONE = { value: undefined, done: true };

function sample(failsAt?: number) {
  const source = { isClosed: false };
  async function* pages() {
    try {
      yield* [[1, 2, 3], [], [4, 5]];
    } finally {
      source.isClosed = true;
    }
  }
  const items = flatten(pages(), (item) => {
    if (item === failsAt) throw new RangeError();
    return item;
  });
  return { items, source };
}

describe("flatten", () => {
  it("gives each item once and in order, however many calls overlap", async () => {
    for (let overlap = 1; overlap <= 6; overlap++) {
      const [{ items }, values] = [sample(), [] as unknown[]];
      const take = async () => {
        for (let result = await items.next(); !result.done; result = await items.next()) values.push(result.value);
      };
      await Promise.all(Array.from({ length: overlap }, take));
      deepEqual(values, [1, 2, 3, 4, 5]);
    }
  });

  it("gives nothing after return or throw, also while those are pending", async () => {
    for (const end of ["return", "throw"] as const) {
      const { items, source } = sample();
      await items.next();
      const [, during] = await Promise.all([items[end](undefined).catch(() => {}), items.next()]);
      deepEqual([during, await items.next(), source.isClosed], [DONE, DONE, true]);
    }
  });

  it("ends at an error, at a page's first item or a later one", async () => {
    for (const failsAt of [1, 2]) {
      const { items, source } = sample(failsAt);
      if (failsAt > 1) equal((await items.next()).value, 1);
      await rejects(items.next(), RangeError);
      deepEqual([await items.next(), source.isClosed], [DONE, true]);
    }
  });
});
