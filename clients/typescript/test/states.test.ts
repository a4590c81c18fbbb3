// Tests which states of a fold get snapshots, on a temporary node that allows no erasure, as a real one by default. The
// conformance suite covers what all libraries share.

import { deepEqual, equal, match, rejects } from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { Client, type Group, type Snapshots } from "../src/index.js";
import { type TemporaryNode, temporaryNode } from "../src/testing.js";

describe("a client with snapshots", () => {
  let node: TemporaryNode;
  let db: Client;
  const warnings: string[] = [];
  const note = (text: string) => void warnings.push(text);
  before(async () => {
    node = await temporaryNode({ program: process.env.SIERRADB_TEST_PROGRAM, settings: { "deletion.streams": "" } });
    db = new Client(node.url, { timeoutMs: 120_000, logger: { warn: note, error: note } });
  });
  after(() => node.stop());

  /** Folds one event into the state, twice. Returns whether the second fold has used a snapshot. */
  async function isStored<S>(schema: string, state: S, options: Partial<Snapshots<S>> = {}): Promise<boolean> {
    let calls = 0;
    const evolve = () => {
      calls++;
      return state;
    };
    const fold = { initialState: () => state, evolve, snapshots: { schema, every: 1, ...options } };
    await db.append({ stream: schema, type: "Changed" });
    for (const _ of [1, 2]) {
      calls = 0;
      await db.decide(async (view) => void (await view.fold(schema, fold)));
    }
    return calls === 0;
  }

  it("stores no state that would behave otherwise, and says so once without quoting it", async () => {
    const shared = ["secret"];
    const states = {
      date: new Date(),
      bigint: { sum: 1n },
      map: new Map([["secret", 1]]),
      shared: { a: shared, b: shared },
      symbol: { [Symbol("secret")]: 1 },
      getter: Object.defineProperty({}, "sum", { get: () => 1, enumerable: true }),
      hidden: Object.defineProperty({}, "sum", { value: 1 }),
      subclass: new (class Stack extends Array {})(),
    };
    for (const [schema, state] of Object.entries(states)) {
      equal(await isStored(schema, state), false, schema);
      match(warnings.splice(0).join("\n"), new RegExp(`^a snapshot of the schema '${schema}' (?!.*secret).*$`));
    }
    const sorting = { dump: (set: Set<number>) => [...set].sort(), load: (json: unknown) => new Set(json as number[]) };
    equal(await isStored("order", new Set([2, 1]), sorting), false);
  });

  it("stores a state that comes back", async () => {
    const frozen = Object.freeze({ cents: 1 });
    equal(await isStored("plain", { a: [frozen, frozen], b: undefined, c: -0, constructor: null }), true);
    const entries = {
      dump: (map: Map<string, number>) => [...map],
      load: (json: unknown) => new Map(json as [string, number][]),
    };
    equal(await isStored("entries", new Map([["a", 1]]), entries), true);
    equal(await isStored("time", new Date(), { load: (json) => new Date(`${json}`) }), true);
  });

  it("says that a new group skips the history, and refuses alternatives that it would drop", async () => {
    const work = (group: Group) => db.work(group, () => {}, { follow: false });
    warnings.length = 0;
    for (const _ of [1, 2]) await work({ key: "jobs", name: "g", skipsHistory: true });
    deepEqual(warnings, ["g on jobs is created, and skips all earlier events"]);
    await rejects(work({ key: "$all", name: "g", types: ["A"], or: [{ types: ["B"] }] } as Group), /takes no `or`/);
  });

  it("may not erase", async () => {
    await db.append({ stream: "person-7", type: "Registered" });
    await rejects(db.erase("person-7"), /deletion.streams/);
  });
});
