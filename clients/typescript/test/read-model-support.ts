// Provides what the tests of read models share: a node, a client whose log is kept, and waits for conditions.

import { ok } from "node:assert/strict";
import { after, afterEach, before, beforeEach } from "node:test";
import { setTimeout } from "node:timers/promises";
import { Client } from "../src/index.js";
import { type TemporaryNode, temporaryNode } from "../src/testing.js";

export type Person = { type: "Named"; data: { name: string } } | { type: "Left" };

export const PATIENT = { timeoutMs: 120_000 };

/** Starts a node for the enclosing suite, and gives each test a client, which is shut down afterwards. */
export function useStore() {
  let node: TemporaryNode;
  const store = { url: "", db: new Client<Person>(), log: [] as string[], add };
  async function add(stream: string, name = "Ann"): Promise<bigint> {
    return (await store.db.append({ stream, type: "Named", data: { name } })).position;
  }
  before(async () => {
    node = await temporaryNode({ program: process.env.SIERRADB_TEST_PROGRAM });
    store.url = node.url;
  });
  beforeEach(() => {
    const log: string[] = [];
    const keep = (message: string) => void log.push(message);
    Object.assign(store, {
      log,
      db: new Client<Person>(node.url, { ...PATIENT, logger: { warn: keep, error: keep } }),
    });
  });
  afterEach(() => store.db.shutdown({ timeoutMs: 0 }));
  after(() => node.stop());
  return store;
}

export async function eventually(holds: () => unknown): Promise<void> {
  for (const until = Date.now() + PATIENT.timeoutMs; !(await holds()); await setTimeout(10)) {
    ok(Date.now() < until, `never true: ${holds}`);
  }
}

/** Holds a handler at `pass` until the test opens it. */
export class Gate {
  isReached = false;
  readonly #opened = Promise.withResolvers<void>();
  readonly open = this.#opened.resolve;

  pass(): Promise<void> {
    this.isReached = true;
    return this.#opened.promise;
  }
}
