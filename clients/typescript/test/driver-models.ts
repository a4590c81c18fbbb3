// Serves the conformance suite's calls for read models (clients/SCENARIOS.md). The handlers live in the suite: each
// announces its call, and then takes the steps that the suite answers with.
//
// The SQL drivers are loaded when they are first needed, since most scenarios start a driver without using them.

import { inspect } from "node:util";
import type { Client as Postgres } from "pg";
import * as sierradb from "../src/index.js";

// biome-ignore lint/suspicious/noExplicitAny: the suite's lines are untyped JSON
type Json = any;
type Sql = Postgres | import("libsql").Database;
/** Announces a handler's call, and resolves to its steps. */
export type Ask = (name: string, item?: sierradb.RecordedEvent | sierradb.Erasure | string) => Promise<Json[]>;

class SampleError extends Error {}

const definitions = new Map<number, (ask?: Ask) => sierradb.ReadModel>();
const models = new Map<number, sierradb.ReadModel>();

export async function runModel(db: sierradb.Client, request: Json, options: Json, ask: Ask): Promise<unknown> {
  const [handle, argument] = request.args;
  const model = models.get(handle) as sierradb.ReadModel;
  const position = typeof argument === "number" ? BigInt(argument) : (argument ?? undefined);
  switch (request.do) {
    case "model_define":
      return define(db, request.args, options);
    case "model_run":
      await Promise.all([definitions.get(handle)?.(ask).start({ signal: options.signal }), ask("started")]);
      return;
    case "model_wait_for":
      return model.waitFor(position, options).catch((error) => {
        if (error instanceof sierradb.ModelTimeoutError && error.status) return statusOf(error.status);
        throw error;
      });
    case "model_status":
      return statusOf(await model.status());
    case "model_skip":
      return model.skip(position);
    default:
      return model.reset();
  }
}

function define(db: sierradb.Client, [handle, name, [kind, address]]: Json, options: Json): void {
  const { key, types, tags, match, stall, forgets, handlers = true } = options;
  const make = (ask?: Ask) =>
    db.readModel(name, () => connect(kind, address), {
      ...{ key, types, tags, match, stallMs: stall && 1000 * stall },
      ...(ask &&
        handlers && {
          setup: async (sql: Sql) => take(sql, await ask("setup")),
          apply: async (sql: Sql, event: sierradb.RecordedEvent) => take(sql, await ask("apply", event), event),
          erase: async (sql: Sql, erasure: sierradb.Erasure) => take(sql, await ask("erase", erasure)),
          ...(forgets && { forget: async (sql: Sql, subject: string) => take(sql, await ask("forget", subject)) }),
        }),
    });
  models.set(handle, make());
  definitions.set(handle, make);
}

async function connect(kind: string, address: string): Promise<Sql> {
  if (kind === "sqlite") return new (await import("libsql")).default(address, { timeout: 5000 });
  const client = new (await import("pg")).Client(address);
  // The server may end the session in the packet that opens it, before the library has the client and can listen.
  const ignore = () => {};
  await client.on("error", ignore).connect();
  return client.off("error", ignore);
}

async function take(sql: Sql, steps: Json[], event?: sierradb.RecordedEvent): Promise<void> {
  const execute = async (text: string) => ("query" in sql ? sql.query(text) : sql.exec(text));
  for (const [step, text] of steps) {
    if (step === "sql") await execute(text);
    else if (step === "swallow") await execute(text).catch(() => {});
    else if (step === "decode") decode(event as sierradb.RecordedEvent);
    else if (step === "throw") throw new SampleError(text);
    else if (step === "strange") throw Object.assign(Object.create(null), { [inspect.custom]: () => text.no.such });
    else await execute(step);
  }
}

/** A client without a codec gives the bytes of a malformed payload, where one with a codec throws. */
function decode(event: sierradb.RecordedEvent): void {
  if (Buffer.isBuffer(event.data)) throw new sierradb.DecodingError(event, "it isn't JSON");
}

function statusOf({ state, lagMs, position, failure, failedAt, skipped }: sierradb.ModelStatus) {
  const lag = lagMs === undefined ? null : lagMs / 1000;
  return { state, lag, position: position ?? null, failure: failure ?? null, failed_at: failedAt ?? null, skipped };
}
