import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readFileSync } from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client } from "./client.js";
import { UnavailableError } from "./errors.js";
import type { CallOptions } from "./options.js";
import { hasCode } from "./session.js";
import { now, sleepUntil } from "./waiting.js";

const START_MS_MAX = 120_000;
const DEFAULTS = { "bucket.count": 1, "deletion.streams": "*", "segment.size_bytes": 8 << 20, "http.address": "" };
// Its standard input ends with the test's process, however that ends.
const KEEPER = `
exec 3<&0
"$1" --dir "$2/data" --client-address "$3" 2>"$2/log" & node=$!
(read -r _ <&3; kill $node) 2>/dev/null &
wait $node; touch "$2/ended"; wait; rm -r "$2"
`;

export interface NodeOptions extends CallOptions {
  /** The server's program: `sierradb` in the PATH. */
  program?: string;
  /** Configuration keys, such as `{ "deletion.within_ms": 1000 }`. */
  settings?: Record<string, string | number | boolean>;
}

export interface TemporaryNode extends AsyncDisposable {
  url: string;
  /** Also removes its data. The end of the process does both, too. */
  stop(): Promise<void>;
}

/** Starts an empty node with one bucket, which allows erasure. */
export async function temporaryNode({
  program = "sierradb",
  settings,
  signal,
}: NodeOptions = {}): Promise<TemporaryNode> {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("SIERRADB_")));
  for (const [key, value] of Object.entries({ ...DEFAULTS, ...settings })) {
    env[`SIERRADB_${key.replaceAll(".", "_").toUpperCase()}`] = `${value}`;
  }
  const address = `127.0.0.1:${await freePort()}`;
  const folder = mkdtempSync(join(tmpdir(), "sierradb-"));
  const words = ["-c", KEEPER, "keeper", program, folder, address];
  const keeper = spawn("/bin/sh", words, { env, detached: true, stdio: ["pipe", "ignore", "ignore"] });
  const ended = once(keeper, "exit");
  keeper.unref();
  (keeper.stdin as Socket).unref();
  const stop = async () => {
    keeper.ref();
    keeper.stdin.destroy();
    await ended;
  };
  const url = `redis://${address}`;
  const db = new Client(url);
  try {
    await awaitStart(db, folder, signal);
  } catch (error) {
    await stop();
    throw error;
  } finally {
    db.close();
  }
  return { url, stop, [Symbol.asyncDispose]: stop };
}

async function awaitStart(db: Client, folder: string, signal?: AbortSignal): Promise<void> {
  for (const until = now() + START_MS_MAX; now() < until && !existsSync(join(folder, "ended")); ) {
    try {
      return await db.ping({ signal });
    } catch (error) {
      if (hasCode(error, "NOAUTH")) return;
      if (!(error instanceof UnavailableError)) throw error;
    }
    await sleepUntil(now() + 10);
  }
  throw new UnavailableError(
    `The node didn't start. Check its program and settings: ${readFileSync(join(folder, "log"))}`,
  );
}

async function freePort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return port;
}
