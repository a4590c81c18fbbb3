// Starts a node for an application's tests, on a free port and in a temporary folder. A shell script keeps the node, so
// it is stopped and its folder removed even if the test's process is killed.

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
// This script runs the node until its own standard input closes, as it does at `stop` or with the test's process. The
// file `ended` tells that the node has exited. The folder, with the log, stays until the input closes.
const KEEPER = `
exec 3<&0
"$1" --dir "$2/data" --client-address "$3" 2>"$2/log" & node=$!
(read -r _ <&3; kill $node) 2>/dev/null &
wait $node; touch "$2/ended"; wait; rm -r "$2"
`;

export interface NodeOptions extends CallOptions {
  /** The server's program. The default is `sierradb` in the PATH. */
  program?: string;
  /**
   * Configuration keys, such as `{ "deletion.within_ms": 1000 }`. Pass your real node's `deletion.streams` to test with
   * its limits on erasure: "", a real node's default, allows none.
   */
  settings?: Record<string, string | number | boolean>;
}

export interface TemporaryNode extends AsyncDisposable {
  url: string;
  /** Stops the node and removes its data. The end of the process does both, too. */
  stop(): Promise<void>;
}

/** Starts an empty node with one bucket (shard) and no web console, which allows the erasure of any stream. */
export async function temporaryNode({
  program = "sierradb",
  settings,
  signal,
}: NodeOptions = {}): Promise<TemporaryNode> {
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("SIERRADB_")));
  Object.assign(env, variablesOf(settings));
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
  const logIfEnded = () => (existsSync(join(folder, "ended")) ? `${readFileSync(join(folder, "log"))}` : undefined);
  return awaitStart({ url: `redis://${address}`, stop, [Symbol.asyncDispose]: stop }, logIfEnded, signal);
}

/** Returns the environment of a node for tests. */
export function variablesOf(settings: NodeOptions["settings"]): Record<string, string> {
  const entries = Object.entries({ ...DEFAULTS, ...settings });
  return Object.fromEntries(
    entries.map(([key, value]) => [`SIERRADB_${key.replaceAll(".", "_").toUpperCase()}`, `${value}`]),
  );
}

/** Waits until the node replies. If it doesn't start, stops it and throws. */
export async function awaitStart(
  node: TemporaryNode,
  logIfEnded: () => string | undefined,
  signal?: AbortSignal,
): Promise<TemporaryNode> {
  const db = new Client(node.url);
  try {
    for (const until = now() + START_MS_MAX; !(await answers(db, signal)); await sleepUntil(now() + 10)) {
      const log = logIfEnded() ?? (now() >= until ? "it doesn't answer" : undefined);
      if (log !== undefined)
        throw new UnavailableError(`The node didn't start. Check its program and settings: ${log}`);
    }
    return node;
  } catch (error) {
    await node.stop();
    throw error;
  } finally {
    db.close();
  }
}

async function answers(db: Client, signal?: AbortSignal): Promise<boolean> {
  try {
    await db.ping({ signal });
  } catch (error) {
    if (error instanceof UnavailableError) return false;
    if (!hasCode(error, "NOAUTH")) throw error;
  }
  return true;
}

async function freePort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return port;
}
