// Tests what only TypeScript's read models have, on SQLite: shared handles, handlers that wait, signals, and checks of
// arguments. read-model-postgresql.ts has `pg` and PGlite, and the conformance suite what all libraries share.
//
// The tests share one node. Each has a model, a table and streams under a name of its own.

import { deepEqual, equal, match, ok, rejects, throws } from "node:assert/strict";
import { getEventListeners } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import Sqlite, { type Database } from "libsql";
import { Client, jsonCodec, type ModelOptions, ModelTimeoutError, type RecordedEvent } from "../src/index.js";
import { eventually, Gate, PATIENT, type Person, useStore } from "./read-model-support.js";

const insert = (sql: Database, stream: string) => sql.prepare("INSERT INTO seen VALUES (?)").run(stream);
const seen = (sql: Database) => sql.prepare("SELECT stream FROM seen").pluck().all();

describe("a read model on SQLite", () => {
  const store = useStore();
  const folder = mkdtempSync(join(tmpdir(), "sierradb-models-"));
  const open = (name: string) => new Sqlite(join(folder, name), { timeout: 60_000 });
  after(() => rmSync(folder, { recursive: true }));

  function define(name: string, connect: () => Database, options?: ModelOptions<Person, Database>) {
    return store.db.readModel(name, connect, {
      match: [`${name}-*`],
      setup: (sql) => sql.exec("DROP TABLE IF EXISTS seen; CREATE TABLE seen (stream)"),
      apply: (sql, { stream }) => insert(sql, stream),
      erase: (sql, { stream }) => sql.prepare("DELETE FROM seen WHERE stream = ?").run(stream),
      ...options,
    });
  }

  it("lets no other code into a batch on a shared handle, and leaves that open", async () => {
    const sql = new Sqlite(":memory:");
    const glimpses: boolean[] = [];
    const apply = (own: Database, { stream }: { stream: string }) => {
      queueMicrotask(() => glimpses.push(sql.inTransaction));
      insert(own, stream);
    };
    const model = define("shared", () => sql, { apply });
    await store.db.append(["shared-1", "shared-2"].map((stream) => ({ stream, type: "Left" as const })));
    const ended = model.start();
    await model.waitFor(undefined, PATIENT);
    store.db.close();
    await ended;
    deepEqual([glimpses, seen(sql).sort(), store.log], [[false, false], ["shared-1", "shared-2"], []]);
  });

  it("refuses an instance that disagrees with setup about forget, until reset", async (test) => {
    const db = new Client<Person>(store.url, { ...PATIENT, secrets: [], logger: { warn() {}, error() {} } });
    test.after(() => db.shutdown({ timeoutMs: 0 }));
    const sql = new Sqlite(":memory:");
    const handlers = { match: ["agrees-*"], setup() {}, apply() {}, erase() {} };
    const modelOf = (forgets: boolean) =>
      db.readModel("agrees", () => sql, { ...handlers, ...(forgets && { forget() {} }) });
    for (const forgets of [false, true, false]) {
      const [model, stop] = [modelOf(forgets), new AbortController()];
      const ended = model.start({ signal: stop.signal });
      await model.waitFor(await store.add("agrees-1"), PATIENT);
      await rejects(modelOf(!forgets).start(), forgets ? /built with a forget.*new name/ : /built without a forget/);
      deepEqual(sql.prepare("SELECT forgets FROM sierradb_models").raw().all(), [[forgets ? 1 : null]]);
      stop.abort();
      await ended;
      await model.reset();
    }
    // The update stands for another instance's reset and setup between two batches.
    const refused = rejects(modelOf(true).start(), /built without a forget/);
    await modelOf(true).waitFor(await store.add("agrees-2"), PATIENT);
    sql.exec("UPDATE sierradb_models SET forgets = NULL");
    await store.add("agrees-3");
    await refused;
  });

  it("neither joins nor ends the application's transaction on a shared handle", async () => {
    const sql = new Sqlite(":memory:");
    const model = define("busy", () => sql, { stallMs: 20 });
    void model.start();
    await model.waitFor(await store.add("busy-1"), PATIENT);
    sql.exec("BEGIN; INSERT INTO seen VALUES ('uncommitted')");
    const position = await store.add("busy-2");
    await eventually(() => store.log.some((line) => /locked by another transaction/.test(line)));
    await rejects(model.reset(), /locked by another transaction/);
    deepEqual(seen(sql), ["busy-1", "uncommitted"]);
    sql.exec("ROLLBACK");
    await model.waitFor(position, PATIENT);
    deepEqual(seen(sql), ["busy-1", "busy-2"]);
  });

  it("refuses handlers that wait on a shared handle, and keeps none of their rows", async () => {
    const sql = new Sqlite(":memory:");
    await rejects(define("waits", () => sql, { erase: async () => {} }).start(), /make the handlers synchronous/);
    await store.add("waits-1");
    const apply = (own: Database) => Promise.resolve(insert(own, "early")).then(() => insert(own, "late"));
    await rejects(define("waits", () => sql, { apply }).start(), /make the handlers synchronous/);
    deepEqual([seen(sql), sql.inTransaction], [[], false]);
  });

  it("lets a handler wait on a handle of its own, while the same process waits for the lock", async () => {
    const [gate, handles] = [new Gate(), [] as Database[]];
    let setups = 0;
    const connect = () => handles[handles.push(open("own")) - 1] as Database;
    const setup = (sql: Database) =>
      sql.exec(`DROP TABLE IF EXISTS seen; CREATE TABLE seen (stream DEFAULT ${++setups})`);
    const model = define("own", connect, { setup, apply: (sql) => gate.pass().then(() => insert(sql, "own")) });
    const ended = model.start();
    const position = await store.add("own-1");
    await eventually(() => gate.isReached);
    // SQLite's own wait for the lock would block the handler too.
    deepEqual(handles.at(-1)?.prepare("PRAGMA busy_timeout").pluck().all(), [0]);
    const reset = model.reset();
    await rejects(model.waitFor(position, { timeoutMs: 20 }), ModelTimeoutError);
    gate.open();
    await reset;
    await model.waitFor(position, PATIENT);
    store.db.close();
    await ended;
    deepEqual([setups, seen(open("own")), handles.filter((one) => one.open).length], [2, ["own"], 0]);
  });

  it("waits for another handle's lock, and keeps none while it is idle", async () => {
    const [other, sql] = [open("locks"), new Sqlite(join(folder, "locks"), { timeout: 0 })];
    const model = define("locks", () => sql, { stallMs: PATIENT.timeoutMs });
    void model.start();
    await model.waitFor(await store.add("locks-1"), PATIENT);
    other.exec("BEGIN EXCLUSIVE");
    const status = model.status();
    const position = await store.add("locks-2");
    other.exec("COMMIT");
    await Promise.all([status, model.waitFor(position, PATIENT)]);
    other.exec("PRAGMA busy_timeout = 0; BEGIN EXCLUSIVE; COMMIT");
    deepEqual([seen(other), store.log], [["locks-1", "locks-2"], []]);
  });

  it("fails at an event that the codec can't read only if a handler uses its data", async () => {
    const sql = new Sqlite(":memory:");
    using typed = new Client(store.url, {
      codec: jsonCodec<Person>({ Named: {}, Left: {} }),
      logger: { warn() {}, error() {} },
    });
    const append = (type: string) => new Client(store.url).append({ stream: "bad-1", type, data: Buffer.from("{bad") });
    const [, { position }] = [await append("Left"), await append("Named")];
    const apply = (_: Database, event: RecordedEvent<Person>) => event.type === "Named" && event.data.name;
    const model = typed.readModel("bad", () => sql, { match: ["bad-*"], setup() {}, apply, erase() {} });
    void model.start();
    await eventually(async () => (await model.status()).state === "failing");
    const { failure, failedAt } = await model.status();
    deepEqual([failure, failedAt], ["DecodingError", position]);
  });

  it("erases although the codec has aliases that are the types of the server's records", async () => {
    const sql = new Sqlite(":memory:");
    const codec = jsonCodec<Person>({ Named: { aliases: ["Erased"] }, Left: { aliases: ["Deleted"] } });
    using typed = new Client(store.url, { ...PATIENT, codec });
    const erased: string[] = [];
    const erase = (_: Database, { stream }: { stream: string }) => void erased.push(stream);
    const model = typed.readModel("alias", () => sql, { match: ["alias-*"], setup() {}, apply() {}, erase });
    void model.start();
    await store.add("alias-1");
    await model.waitFor(await store.add("alias-2"), PATIENT);
    await typed.erase("alias-1");
    await typed.erase("alias-2", { versions: [0] });
    await model.waitFor(await store.add("alias-3"), PATIENT);
    deepEqual(erased, ["alias-1", "alias-2"]);
  });

  it("commits nothing that a handler writes after its own rollback", async () => {
    const sql = new Sqlite(":memory:");
    const apply = (own: Database) => {
      own.exec("ROLLBACK");
      insert(own, "after");
    };
    const model = define("undone", () => sql, { apply });
    await store.add("undone-1");
    void model.start();
    await eventually(async () => (await model.status()).failure === "TransactionEndedError");
    deepEqual(seen(sql), []);
  });

  it("commits nothing that a handler writes after a shutdown has cut it off", async () => {
    const gate = new Gate();
    let handled: Promise<unknown> | undefined;
    const apply = (sql: Database) => {
      insert(sql, "early");
      handled = gate.pass().then(() => insert(sql, "late"));
      return handled;
    };
    const ended = define("cut", () => open("cut"), { apply }).start();
    await store.add("cut-1");
    await eventually(() => gate.isReached);
    equal(await store.db.shutdown({ timeoutMs: 0 }), false);
    await ended;
    gate.open();
    await rejects(handled as Promise<unknown>, { name: "TransactionEndedError" });
    deepEqual([seen(open("cut")), (await define("cut", () => open("cut")).status()).state], [[], "behind"]);
  });

  for (const isShared of [true, false]) {
    it(`is torn before a late call throws, on ${isShared ? "a shared handle" : "its own handle"}`, async () => {
      const name = isShared ? "tears" : "rips";
      const [other, lates] = [open(name), [] as (() => unknown)[]];
      const checkpoint = () => other.prepare("SELECT checkpoint FROM sierradb_models").pluck().all().join();
      const apply = (sql: Database) => {
        const statement = sql.prepare("INSERT INTO seen VALUES ('late')");
        lates.push(isShared ? () => insert(sql, "late") : () => statement.run());
      };
      const model = define(name, () => (isShared ? other : open(name)), { apply });
      void model.start();
      const position = await store.add(`${name}-1`);
      await model.waitFor(position, PATIENT);
      throws(lates[0] as () => unknown, { name: "TransactionEndedError" });
      match(checkpoint(), /^torn-/);
      deepEqual([(await model.status()).state, seen(other)], ["torn", []]);
      await rejects(model.waitFor(position, { timeoutMs: 0 }), /is torn/);
      match(store.log[0] as string, /await every query/);
      await model.reset();
      await model.waitFor(position, PATIENT);
    });
  }

  it("lets handlers keep a prepared statement for later batches", async () => {
    const sql = new Sqlite(":memory:");
    let statement: Sqlite.Statement | undefined;
    const apply = (own: Database, { stream }: { stream: string }) => {
      statement ??= own.prepare("INSERT INTO seen VALUES (?)");
      statement.run(stream);
    };
    const model = define("keeps", () => sql, { apply });
    void model.start();
    for (const stream of ["keeps-1", "keeps-2"]) await model.waitFor(await store.add(stream), PATIENT);
    deepEqual([seen(sql), store.log], [["keeps-1", "keeps-2"], []]);
  });

  it("is torn before the rejection of a late call is noticed, also within a later batch", async () => {
    const [gate, lent, other] = [new Gate(), [] as Database[], open("during")];
    const apply = (sql: Database) => (lent.push(sql) === 1 ? undefined : gate.pass());
    const model = define("during", () => open("during"), { apply });
    void model.start();
    await model.waitFor(await store.add("during-1"), PATIENT);
    await store.add("during-2");
    await eventually(() => gate.isReached);
    throws(() => insert(lent[0] as Database, "late"), { name: "TransactionEndedError" });
    await new Promise(process.nextTick); // Node.js looks for unhandled rejections after this
    match(other.prepare("SELECT checkpoint FROM sierradb_models").pluck().all().join(), /^torn-/);
  });

  it("finishes its batch after an abort, and leaves no listener", async () => {
    const [gate, stop] = [new Gate(), new AbortController()];
    const model = define("stops", () => open("stops"), { apply: (sql) => gate.pass().then(() => insert(sql, "a")) });
    const ended = model.start({ signal: stop.signal });
    const waited = model.waitFor(await store.add("stops-1"), { ...PATIENT, signal: stop.signal });
    await eventually(() => gate.isReached);
    stop.abort(new Error("enough"));
    await rejects(waited, /enough/);
    await rejects(model.status({ signal: stop.signal }), /enough/);
    gate.open();
    await ended;
    deepEqual([seen(open("stops")), getEventListeners(stop.signal, "abort")], [["a"], []]);
  });

  it("stops while connect hangs, and closes what comes late", async () => {
    const [gate, stop, late] = [new Gate(), new AbortController(), [] as Database[]];
    const connect = () => gate.pass().then(() => late[late.push(open("late")) - 1] as Database);
    const ended = store.db
      .readModel("late", connect, { setup() {}, apply() {}, erase() {} })
      .start({ signal: stop.signal });
    stop.abort();
    await ended;
    gate.open();
    await eventually(() => late.length && late.every((one) => !one.open));
  });

  it("names whatever a handler throws, and logs none of an event's content", async () => {
    const sql = new Sqlite(":memory:");
    const revoked = Proxy.revocable({}, {});
    revoked.revoke();
    let thrown: unknown;
    const model = define("throws", () => sql, {
      apply() {
        throw thrown;
      },
    });
    const position = await store.add("throws-1", "a secret");
    const odd = new (class Größe$ extends Error {})("a secret\n    at a secret");
    for (const [value, failure] of [
      [odd, "Gr__e_"],
      [revoked.proxy, "unknown"],
      ["a secret", "String"],
      [null, "unknown"],
    ]) {
      thrown = value;
      const stop = new AbortController();
      const ended = model.start({ signal: stop.signal });
      await eventually(async () => (await model.status()).failure === failure);
      stop.abort();
      await ended;
    }
    match(store.log[0] as string, /apply has failed on throws-1 at position \d+: Gr__e_ \n +at .*read-model\.test/);
    ok(!store.log.join().includes("secret"));
    await model.skip(position);
    deepEqual(JSON.parse(JSON.stringify(await model.status())).skipped, [`${position}`]);
  });

  it("times out with the reason if the database can't be reached", async () => {
    const cause = new Error("no route");
    const model = store.db.readModel("away", (): Promise<Database> => Promise.reject(cause));
    await rejects(model.waitFor(undefined, { timeoutMs: 0 }), { name: "ModelTimeoutError", status: undefined, cause });
    await rejects(model.status(), cause);
  });

  it("refuses wrong arguments", async () => {
    const { db } = store;
    const sql = new Sqlite(":memory:");
    const connect = () => sql;
    throws(() => db.readModel("it's", connect), /1 to 64 letters/);
    throws(() => db.readModel("a", sql as never), /a function that returns a connection/);
    throws(() => db.readModel("a", connect, { key: "person-1" }), /reads \$all/);
    throws(() => db.readModel("a", connect, { key: "$ce-" }), /lacks a name/);
    throws(() => db.readModel("a", connect, { stallMs: Infinity }), RangeError);
    throws(() => db.readModel("a", connect, { type: ["Left"] } as never), /but got 'type'/);
    for (const filter of [{ types: "Left" }, { tags: [""] }, { match: [undefined] }, { types: null, match: "" }]) {
      throws(() => db.readModel("a", connect, filter as never), TypeError);
      await rejects(db.project("$all", filter as never).next(), TypeError);
      await rejects(db.read("$all", filter as never).next(), TypeError);
    }
    await rejects(db.read("person-1", { types: ["Left"] }).next(), /otherwise use a query/);
    await rejects(define("a", connect, { erase: undefined }).start(), /check erase/);
    await rejects(define("a", connect, { *apply() {} }).start(), /check apply/);
    await rejects(define("a", (() => {}) as never).start(), /connect must return a connection/);
    await rejects(define("a", connect).waitFor(Number(await store.add("a-1")) as never), /is a bigint/);
    await rejects(define("a", connect).skip("1 OR true" as never), /is a bigint/);
    define("typed", connect, {
      // @ts-expect-error: only a Named has a name
      apply: (_, event) => event.type === "Left" && event.data.name,
    });
    // @ts-expect-error: SQLite has no query
    db.readModel("typed", connect, { setup: (own) => own.query("") });
  });
});
