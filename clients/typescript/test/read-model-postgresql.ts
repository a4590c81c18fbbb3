// Tests TypeScript's read models on `pg` and PGlite: what becomes of their connections, and who else may use them.
// tests/libraries/test_typescript_models.py runs this file, and passes the URL of a PostgreSQL server.
//
// Each test has a model, a table and streams under a name of its own.

import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { execFile } from "node:child_process";
import { after, before, describe, it } from "node:test";
import { promisify } from "node:util";
import { PGlite } from "@electric-sql/pglite";
import { Client, Pool, type PoolClient } from "pg";
import { ModelTimeoutError } from "../src/index.js";
import { eventually, Gate, PATIENT, useStore } from "./read-model-support.js";

interface Sql {
  query(text: string): Promise<{ rows: unknown[] }>;
}

const connectionString = process.env.SIERRADB_TEST_POSTGRESQL;

function sample(name: string) {
  return {
    match: [`${name}-*`],
    setup: (sql: Sql) => sql.query(`CREATE TABLE ${name} (stream text)`),
    apply: (sql: Sql, { stream }: { stream: string }) => sql.query(`INSERT INTO ${name} VALUES ('${stream}')`),
    erase: (sql: Sql, { stream }: { stream: string }) => sql.query(`DELETE FROM ${name} WHERE stream = '${stream}'`),
  };
}

async function seen(sql: Sql, name: string): Promise<string[]> {
  const { rows } = await sql.query(`SELECT stream FROM ${name} ORDER BY stream`);
  return rows.map((row) => (row as { stream: string }).stream);
}

async function connected(): Promise<Client> {
  const client = new Client({ connectionString });
  await client.connect();
  return client;
}

describe("a read model on pg", () => {
  const store = useStore();
  let admin: Client;
  before(async () => {
    ok(connectionString, "SIERRADB_TEST_POSTGRESQL must have a server's URL");
    admin = await connected();
  });
  after(() => admin.end());

  it("refuses a pool, a shared connection, and a client that isn't connected", async () => {
    const pool = new Pool({ connectionString });
    const [client, pooled] = [await connected(), await pool.connect()];
    const start = (connect: () => Client | PoolClient) => store.db.readModel("no", connect, sample("no")).start();
    // @ts-expect-error: a pool is no connection
    await rejects(store.db.readModel("no", () => pool, sample("no")).start(), /has returned a pool/);
    await rejects(
      start(() => client),
      /the same connection twice/,
    );
    await rejects(
      start(() => pooled),
      /the same connection twice/,
    );
    await rejects(
      start(() => new Client({ connectionString })),
      /isn't connected/,
    );
    deepEqual((await client.query("SELECT to_regclass('no') AS found")).rows, [{ found: null }]);
    await Promise.all([client.end(), pool.end()]);
  });

  it("returns a pool's connections as it got them, and lets no waiting call hold one", async () => {
    const pool = new Pool({ connectionString, max: 2 });
    const model = store.db.readModel("pooled", () => pool.connect(), {
      ...sample("pooled"),
      apply: (sql, event) =>
        sql.query("INSERT INTO pooled VALUES ($1)", [sql.escapeLiteral(event.stream).slice(1, -1)]),
    });
    let removed = 0;
    pool.on("remove", () => removed++);
    const position = await store.add("pooled-1");
    const waits = Array.from({ length: 5 }, () => model.waitFor(position, PATIENT));
    await eventually(async () => (await admin.query("SELECT to_regclass('sierradb_models') AS it")).rows[0].it);
    await rejects(model.waitFor(position, { timeoutMs: 50 }), ModelTimeoutError);
    void model.start();
    await Promise.all(waits);
    equal(await store.db.shutdown(PATIENT), true);
    deepEqual([pool.idleCount, removed, store.log], [pool.totalCount, 0, []]);
    for (const one of await Promise.all([pool.connect(), pool.connect()])) {
      const { rows } = await one.query("SELECT current_setting('idle_in_transaction_session_timeout') AS it");
      deepEqual([rows[0].it, one.getTransactionStatus(), one.listenerCount("error")], ["0", "I", 0]);
      one.release();
    }
    await pool.end();
  });

  for (const kind of ["pool", "client"]) {
    it(`outlives the end of a ${kind}'s connection within a handler, and blames no event`, async () => {
      const [name, pool, gate] = [`lost${kind}`, new Pool({ connectionString }), new Gate()];
      const connect = (): Promise<Client | PoolClient> => (kind === "pool" ? pool.connect() : connected());
      let pid = 0;
      const model = store.db.readModel(name, connect, {
        ...sample(name),
        async apply(sql, event) {
          pid ||= (await sql.query("SELECT pg_backend_pid() AS pid")).rows[0].pid;
          await gate.pass();
          await sample(name).apply(sql, event);
        },
      });
      void model.start();
      const position = await store.add(`${name}-1`);
      await eventually(() => gate.isReached);
      await admin.query("SELECT pg_terminate_backend($1, 60000)", [pid]);
      gate.open();
      await model.waitFor(position, PATIENT);
      deepEqual(await seen(admin, name), [`${name}-1`]);
      ok(store.log.length && !store.log.some((line) => line.includes("has failed")), store.log.join());
      await store.db.shutdown(PATIENT);
      await pool.end();
    });
  }

  it("destroys a pool's connection whose batch a shutdown has cut off", async () => {
    const [pool, gate] = [new Pool({ connectionString, max: 1 }), new Gate()];
    const apply = (sql: Sql) => sql.query("INSERT INTO cut VALUES ('early')").then(() => gate.pass());
    const ended = store.db.readModel("cut", () => pool.connect(), { ...sample("cut"), apply }).start();
    await store.add("cut-1");
    await eventually(() => gate.isReached);
    equal(await store.db.shutdown({ timeoutMs: 0 }), false);
    await ended;
    deepEqual([pool.totalCount, await seen(pool, "cut")], [0, []]);
    await pool.end();
  });

  for (const [name, keepsStatus] of [
    ["undone", true],
    ["older", false],
  ] as const) {
    it(`commits nothing after a handler's rollback, if pg ${keepsStatus ? "keeps" : "lacks"} the status`, async () => {
      const connect = async () =>
        Object.assign(await connected(), keepsStatus ? {} : { getTransactionStatus: undefined });
      const apply = (sql: Sql) => sql.query("ROLLBACK").then(() => sql.query(`INSERT INTO ${name} VALUES ('after')`));
      const model = store.db.readModel(name, connect, { ...sample(name), apply });
      await store.add(`${name}-1`);
      void model.start();
      await eventually(async () => (await model.status()).failure === "TransactionEndedError");
      deepEqual(await seen(admin, name), []);
    });
  }

  it("commits nothing that a failed handler has left running", async () => {
    const gate = new Gate();
    const strays: Promise<unknown>[] = [];
    const apply = (sql: Sql) => {
      strays.push(
        gate
          .pass()
          .then(() => sql.query("INSERT INTO stray VALUES ('late')"))
          .catch((error) => error.name),
      );
      throw new Error();
    };
    const model = store.db.readModel("stray", connected, { ...sample("stray"), apply });
    await store.add("stray-1");
    void model.start();
    await eventually(() => store.log.length);
    gate.open();
    deepEqual([await strays[0], await seen(admin, "stray")], ["TransactionEndedError", []]);
    equal((await model.status()).state, "failing");
  });

  it("rolls a batch back if a handler's query comes during a later handler", async () => {
    const [gate, lent] = [new Gate(), [] as Sql[]];
    const apply = (sql: Sql) => (lent.push(sql) === 1 ? undefined : gate.pass());
    const model = store.db.readModel("mixed", connected, { ...sample("mixed"), apply });
    await store.db.append(["mixed-1", "mixed-2"].map((stream) => ({ stream, type: "Left" as const })));
    void model.start();
    await eventually(() => gate.isReached);
    await rejects((lent[0] as Sql).query("INSERT INTO mixed VALUES ('late')"), { name: "TransactionEndedError" });
    const { state, failure, position } = await model.status();
    deepEqual([state, failure, position, await seen(admin, "mixed")], ["failing", "TransactionEndedError", 0n, []]);
  });

  for (const when of ["commit", "rest", "batch", "end"]) {
    it(`is torn by a late query during the ${when}, with a pool of one connection`, async () => {
      const [name, pool, gate] = [`late${when}`, new Pool({ connectionString, max: 1 }), new Gate()];
      const [stop, lent] = [new AbortController(), [] as Sql[]];
      const late = () => (lent[0] as Sql).query("SELECT 1").catch((error) => error.name);
      let refused: Promise<unknown> | undefined;
      pool.on("connect", (client) => {
        const query = client.query.bind(client) as Sql["query"];
        (client as Sql).query = (text) => {
          if (when === "commit" && text === "COMMIT" && lent.length) refused ??= late();
          return query(text);
        };
      });
      const apply = (sql: Sql) => (lent.push(sql) === 1 ? undefined : gate.pass());
      const ended = store.db
        .readModel(name, () => pool.connect(), { ...sample(name), apply })
        .start({ signal: stop.signal });
      const observer = store.db.readModel(name, connected, { match: sample(name).match });
      const position = await store.add(`${name}-1`);
      await (when === "commit" ? eventually(() => refused) : observer.waitFor(position, PATIENT));
      if (when === "batch") await store.add(`${name}-2`).then(() => eventually(() => gate.isReached));
      if (when === "end") await Promise.all([stop.abort(), ended]);
      equal(await (refused ?? late()), "TransactionEndedError");
      equal((await observer.status()).state, "torn");
      await rejects(observer.waitFor(position, { timeoutMs: 0 }), /is torn/);
      await Promise.all([stop.abort(), ended, pool.end()]);
    });
  }

  it("is torn although the late query ends its process", async () => {
    const script = `
      const db = new (require("../src/index.js").Client)(process.argv[1]);
      const pool = new (require("pg").Pool)({ connectionString: process.env.SIERRADB_TEST_POSTGRESQL });
      const apply = (sql, { position }) => void model.waitFor(position, { timeoutMs: 3600000 }).then(() => sql.query(""));
      const model = db.readModel("crash", () => pool.connect(), { match: ["crash-*"], setup() {}, apply, erase() {} });
      model.start();`;
    await store.add("crash-1");
    const options = { cwd: import.meta.dirname, timeout: PATIENT.timeoutMs };
    await rejects(promisify(execFile)(process.execPath, ["-e", script, store.url], options), { code: 1 });
    equal((await store.db.readModel("crash", connected, { match: ["crash-*"] }).status()).state, "torn");
  });

  it("lets a process exit after a shutdown, and one that has only waited", async () => {
    const script = `
      const db = new (require("../src/index.js").Client)(process.argv[1]);
      const connect = async () => {
        const client = new (require("pg").Client)(process.env.SIERRADB_TEST_POSTGRESQL);
        await client.connect();
        return client;
      };
      const model = db.readModel("exits", connect, { setup() {}, apply() {}, erase() {} });
      const starts = process.argv[2] === "start";
      if (starts) model.start();
      model.waitFor(undefined, { timeoutMs: 3600000 }).then(() => starts && db.shutdown()).then(console.log);`;
    const options = { cwd: import.meta.dirname, timeout: PATIENT.timeoutMs };
    const run = (mode: string) => promisify(execFile)(process.execPath, ["-e", script, store.url, mode], options);
    deepEqual([(await run("start")).stdout, (await run("wait")).stdout], ["true\n", "false\n"]);
  });
});

describe("a read model on PGlite", () => {
  const store = useStore();
  let pg: PGlite;
  before(async () => {
    pg = await PGlite.create();
  });
  after(() => pg.close());

  it("keeps the application's queries out of a batch that fails", async () => {
    const gate = new Gate();
    const model = store.db.readModel("half", () => pg, {
      ...sample("half"),
      async apply(sql) {
        await sql.sql`INSERT INTO half VALUES ('half')`;
        await gate.pass();
        throw new Error();
      },
    });
    void model.start();
    await store.add("half-1");
    await eventually(() => gate.isReached);
    const own = [pg.query("INSERT INTO half VALUES ('own')"), seen(pg, "half"), model.status()] as const;
    gate.open();
    const [, rows, { state }] = await Promise.all(own);
    deepEqual([rows, state === "torn", await seen(pg, "half")], [["own"], false, ["own"]]);
  });

  it("neither joins nor ends a transaction that the application has begun with BEGIN", async () => {
    const model = store.db.readModel("busy", () => pg, { ...sample("busy"), stallMs: 50 });
    void model.start();
    await model.waitFor(await store.add("busy-1"), PATIENT);
    await pg.exec("BEGIN; INSERT INTO busy VALUES ('uncommitted')");
    const position = await store.add("busy-2");
    await eventually(() => store.log.some((line) => /locked by another transaction/.test(line)));
    await pg.exec("ROLLBACK");
    await model.waitFor(position, PATIENT);
    deepEqual(await seen(pg, "busy"), ["busy-1", "busy-2"]);
  });

  it("is torn before a late query is rejected", async () => {
    const lent: Sql[] = [];
    const model = store.db.readModel("tardy", () => pg, { ...sample("tardy"), apply: (sql) => lent.push(sql) });
    void model.start();
    await model.waitFor(await store.add("tardy-1"), PATIENT);
    await rejects((lent[0] as Sql).query("SELECT 1"), { name: "TransactionEndedError" });
    equal((await model.status()).state, "torn");
  });

  it("keeps its row in the current schema, and refuses the name of a later schema's model", async (test) => {
    await pg.exec('CREATE SCHEMA "Blue"');
    const define = (name: string) => store.db.readModel(name, () => pg, sample(name));
    const start = (name: string) => Promise.race([define(name).start(), define(name).waitFor(undefined, PATIENT)]);
    await start("common");
    test.after(() => pg.exec("RESET search_path"));
    await pg.exec('SET search_path = "Blue", public');
    await rejects(start("common"), /of the schema public.*search_path/);
    await start("blue");
    deepEqual((await pg.query('SELECT name FROM "Blue".sierradb_models')).rows, [{ name: "blue" }]);
  });

  it("warns of a handler that waits for its own batch, which a shutdown then rolls back", async () => {
    const apply = (sql: Sql) => sql.query("INSERT INTO stuck VALUES ('early')").then(() => pg.query("SELECT 1"));
    const ended = store.db.readModel("stuck", () => pg, { ...sample("stuck"), apply, stallMs: 50 }).start();
    await store.add("stuck-1");
    await eventually(
      () => pg.isInTransaction() && store.log.some((line) => /only through its own argument/.test(line)),
    );
    equal(await store.db.shutdown({ timeoutMs: 0 }), false);
    await ended;
    deepEqual(await seen(pg, "stuck"), []);
  });
});
