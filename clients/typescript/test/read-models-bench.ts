// This library's side of tests/bench/read_models. The arguments are SIDE WORK NUMBER STORE-URL DATABASE-URL, which
// tests/bench/read_models_program.py describes. The program prints one number, and exits when its input ends.

import { setTimeout as sleep } from "node:timers/promises";
import { Pool, type PoolClient } from "pg";
import { Client, type Erasure, type RecordedEvent } from "../src/index.js";

type EmailAdded = { type: "EmailAdded"; data: { address: string } };
type Wait = (position: bigint) => Promise<unknown>;

const PAUSE_MS = 20;
const PATIENCE_MS = 3_600_000;
const [side, work, appends, storeUrl = "", connectionString] = process.argv.slice(2);
const db = new Client<EmailAdded>(storeUrl);
const pool = new Pool({ connectionString });

function apply(sql: PoolClient, { stream, version, data }: RecordedEvent<EmailAdded>) {
  return sql.query("INSERT INTO emails VALUES ($1, $2, $3)", [stream, version, (data as EmailAdded["data"]).address]);
}

function erase(sql: PoolClient, { stream, below, versions }: Erasure) {
  const text = "DELETE FROM emails WHERE stream = $1 AND (version < $2 OR version = ANY($3))";
  return sql.query(text, [stream, below, versions]);
}

async function loopByHand(onCommit: (position: bigint) => void) {
  const sql = await pool.connect();
  for await (const batch of db.project("$all", { after: "0", name: "emails" })) {
    await sql.query("BEGIN");
    const move = "UPDATE progress SET checkpoint = $1 WHERE checkpoint = $2";
    if (!(await sql.query(move, [batch.checkpoint, batch.after])).rowCount)
      throw new Error("another instance is ahead");
    for (const item of batch.items) await (item.kind === "erasure" ? erase(sql, item) : apply(sql, item));
    await sql.query("COMMIT");
    onCommit(batch.position);
  }
}

function startByHand(): Wait {
  let committed = 0n;
  let wake = () => {};
  void loopByHand((position) => {
    committed = position;
    wake();
  });
  return async (position) => {
    while (committed < position) await new Promise<void>((resolve) => (wake = resolve));
  };
}

function startModel(): Wait {
  const setup = (sql: PoolClient) => sql.query("TRUNCATE emails");
  const model = db.readModel("emails-1", () => pool.connect(), { setup, apply, erase });
  void model.start();
  return (position) => model.waitFor(position, { timeoutMs: PATIENCE_MS });
}

async function measure() {
  const [last] = await db.execute([["EPOSITION"]]);
  const begun = performance.now();
  const wait = side === "hand" ? startByHand() : startModel();
  if (work === "rebuild") {
    await wait(BigInt(`${last}`));
    return (performance.now() - begun) / 1000;
  }
  const times = [];
  for (let count = 0; count < 2 * Number(appends); count++) {
    await sleep(PAUSE_MS);
    const sent = performance.now();
    const { position } = await db.append({
      stream: "person-0",
      type: "EmailAdded",
      data: { address: "a@example.org" },
    });
    await wait(position);
    times.push(performance.now() - sent);
  }
  const measured = times.slice(Number(appends)).sort((one, other) => one - other);
  return measured[measured.length >> 1];
}

process.stdin.on("end", () => process.exit()).resume();
void measure().then(console.log);
