// Tests what is particular to the TypeScript library's connections: Node's TLS options, a stalled event loop, the
// listeners on signals, and lanes, the pipelined connections that concurrent calls share.
//
// The tests share one temporary node. Each reaches it through a relay of its own, which adds TLS or keeps replies back.

import { deepEqual, equal, ok, rejects } from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { getEventListeners, once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { type AddressInfo, connect, createServer, type LookupFunction, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { type ConnectionOptions, createServer as createTlsServer } from "node:tls";
import { Client, type ClientOptions, UnknownOutcomeError } from "../src/index.js";
import { type TemporaryNode, temporaryNode } from "../src/testing.js";

const LONG_MS = 120_000;
const patient = { timeoutMs: LONG_MS, socketTimeoutMs: LONG_MS, connectTimeoutMs: LONG_MS };
const placed = (stream: string) => ({ stream, type: "Placed" });
const portOf = (server: Server) => (server.address() as AddressInfo).port;

function lookupOf(...addresses: string[]): LookupFunction {
  const found = addresses.map((address) => ({ address, family: 4 }));
  return (_name, _options, callback) => callback(null, found);
}

describe("the connections", () => {
  let node: TemporaryNode;
  let folder: string;
  let identity: { key: Buffer; cert: Buffer };
  const opened: (Server | Socket)[] = [];

  before(async () => {
    node = await temporaryNode({ program: process.env.SIERRADB_TEST_PROGRAM });
    folder = mkdtempSync(join(tmpdir(), "sierradb-"));
    const request =
      "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=sierradb -keyout key -out cert";
    const names = "subjectAltName=DNS:localhost,DNS:store.test";
    execFileSync("openssl", [...request.split(" "), "-addext", names], { cwd: folder, stdio: "ignore" });
    identity = { key: readFileSync(join(folder, "key")), cert: readFileSync(join(folder, "cert")) };
  });
  after(async () => {
    for (const one of opened) "destroy" in one ? one.destroy() : one.close();
    rmSync(folder, { recursive: true });
    await node.stop();
  });

  async function listen(server: Server, port = 0, host = "127.0.0.1"): Promise<number> {
    opened.push(server);
    await once(server.listen(port, host), "listening");
    return portOf(server);
  }

  /** Joins a client's socket to the node, and returns the node's. */
  function relay(near: Socket): Socket {
    const far = connect(Number(new URL(node.url).port), "127.0.0.1");
    opened.push(near, far);
    near.on("error", () => far.destroy()).pipe(far);
    far.on("error", () => near.destroy()).pipe(near);
    return far;
  }

  /** Concurrent calls make the client open lanes. A hash tag keeps all streams in one bucket, and so in one lane. */
  async function withLanes(url: string, tag: string, options: ClientOptions): Promise<Client> {
    const db = new Client(url, options);
    for (let round = 0; round < 3; round++) {
      await Promise.all([1, 2, 3, 4].map((number) => db.append(placed(`warm-${number}{${tag}}`))));
    }
    return db;
  }

  async function countOf(stream: string): Promise<number> {
    using db = new Client(node.url, patient);
    let count = 0;
    for await (const _ of db.read(stream)) count++;
    return count;
  }

  async function pingOverTls(host: string, port: number, tls: ConnectionOptions): Promise<void> {
    using db = new Client(`rediss://${host}:${port}`, { ...patient, tls: { ca: identity.cert, ...tls } });
    await db.ping();
  }

  it("check the certificate against the URL's host, also without a servername", async () => {
    const port = await listen(createTlsServer(identity, relay));
    for (const servername of ["localhost", undefined, ""]) await pingOverTls("localhost", port, { servername });
    for (const servername of [undefined, ""]) {
      await rejects(pingOverTls("other.test", port, { servername, lookup: lookupOf("127.0.0.1") }), { code: "TLS" });
    }
    const names: string[] = [];
    await pingOverTls("localhost", port, { servername: "", checkServerIdentity: (name) => void names.push(name) });
    deepEqual(names, ["localhost"]);
  });

  it("find the node as Node's TLS options say", async () => {
    const port = await listen(createTlsServer(identity, relay));
    await pingOverTls("store.test", port, { lookup: lookupOf("127.0.0.1") });
    await pingOverTls("store.test", port, { host: "127.0.0.1" });
    await pingOverTls("store.test", 1, { host: "localhost", port });
    const asked: unknown[] = [];
    const lookup: LookupFunction = (name, { family }, callback) => {
      asked.push(name, family);
      callback(null, "127.0.0.1", 4);
    };
    await pingOverTls("store.test", port, { lookup, ...{ family: 4 } });
    deepEqual(asked, ["store.test", 4]);
    const path = join(folder, "socket");
    opened.push(createTlsServer(identity, relay).listen(path));
    await pingOverTls("store.test", 1, { path });
  });

  it("refuse a certificate only if no address of the name has a better one", async () => {
    const port = await listen(createTlsServer(identity, relay));
    const hangsUp = createServer((socket) => socket.destroy());
    await listen(hangsUp, port, "127.0.0.2");
    for (const lookup of [lookupOf("127.0.0.1", "127.0.0.2"), lookupOf("127.0.0.2", "127.0.0.1")]) {
      const tls = { ca: identity.cert, lookup };
      using wrong = new Client(`rediss://other.test:${port}`, { ...patient, tls });
      await rejects(wrong.append(placed("refused")), { code: "TLS" });
      await rejects(wrong.ping(), { code: "TLS" });
      using right = new Client(`rediss://store.test:${port}`, { ...patient, timeoutMs: 0, tls });
      await right.append(placed("reached"));
    }
  });

  it("follow a name to its new address", async () => {
    const sockets: Socket[] = [];
    const first = createTlsServer(identity, (socket) => sockets.push(socket, relay(socket)));
    const port = await listen(first);
    await listen(createTlsServer(identity, relay), port, "127.0.0.2");
    let address = "127.0.0.1";
    const lookup: LookupFunction = (...args) => lookupOf(address)(...args);
    using db = new Client(`rediss://store.test:${port}`, { ...patient, tls: { ca: identity.cert, lookup } });
    await db.append(placed("moved"));
    address = "127.0.0.2";
    first.removeAllListeners("secureConnection").on("secureConnection", (socket) => socket.destroy());
    for (const socket of sockets) socket.destroy();
    deepEqual((await db.append(placed("moved"))).versions, [1]);
  });

  it("don't take a stalled event loop for a silent node", async () => {
    const errors: unknown[] = [];
    const hooks = { onRequest: ({ error }: { error?: string }) => void (error && errors.push(error)) };
    using db = await withLanes(node.url, "stall", { timeoutMs: 0, socketTimeoutMs: 2000, hooks });
    using fresh = new Client(node.url, { timeoutMs: 0, hooks });
    await sleep(100); // timers fire in order, so the lane's has then seen the last reply
    errors.length = 0;
    const calls = [db.append(placed("shared{stall}")), fresh.append(placed("connecting{stall}"))];
    // The stall begins after the first call has joined its lane, and before its command is written.
    for (let turn = 0; turn < 100; turn++) await undefined;
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2500);
    for (const { versions } of await Promise.all(calls)) deepEqual(versions, [0]);
    deepEqual(errors, []);
  });

  /** Starts a relay that keeps a connection's replies back once a request has named the stream `slow…`. */
  async function holdingRelay(): Promise<{ url: string; server: Server; release(): void }> {
    const held: [Socket, Socket][] = [];
    const server = createServer((near) => {
      const far = relay(near);
      near.on("data", (bytes) => bytes.includes("slow{") && held.push([far.unpipe(near), near]));
    });
    const release = () => {
      for (const [far, near] of held.splice(0)) far.pipe(near);
    };
    return { url: `redis://127.0.0.1:${await listen(server)}`, server, release };
  }

  it("take calls out of a stalled lane, and store each once", async () => {
    const { url, release } = await holdingRelay();
    const failed: string[] = [];
    const hooks = { onRequest: ({ error }: { error?: string }) => void (error && failed.push(error)) };
    using db = await withLanes(url, "once", { ...patient, timeoutMs: 0, hooks });
    failed.length = 0;
    const streams = ["a{once}", "b{once}", "c{once}"];
    const slow = db.append(placed("slow{once}"));
    const others = await Promise.all(
      streams.map((stream) => db.append(placed(stream), { expected: { [stream]: "empty" } })),
    );
    release();
    for (const { versions } of [await slow, ...others]) deepEqual(versions, [0]);
    deepEqual(await Promise.all(streams.map(countOf)), [1, 1, 1]);
    equal(failed.length, streams.length);
  });

  it("keep a held-up append in doubt if its second copy is refused", async () => {
    const { url, server } = await holdingRelay();
    using db = await withLanes(url, "doubt", { ...patient, timeoutMs: 0, maxConnections: 8 });
    const stop = new AbortController();
    const slow = db.append(placed("slow{doubt}"), { signal: stop.signal });
    // Failed pipelines close the idle connections, so the second copy needs a new one.
    const failing = () => rejects(db.execute([["PING"], ["NO-SUCH-COMMAND"]]));
    const behind = rejects(db.append(placed("a{doubt}")), UnknownOutcomeError);
    server.removeAllListeners("connection").on("connection", (socket) => socket.end("-LOADING not yet\r\n"));
    await Promise.all([...Array.from({ length: 4 }, failing), behind]);
    equal(await countOf("a{doubt}"), 1);
    stop.abort();
    await rejects(slow, UnknownOutcomeError);
  });

  it("leave no listeners on a signal, not even those of handlers", async () => {
    using db = new Client(node.url, patient);
    const { signal } = new AbortController();
    const events = Array.from({ length: 200 }, () => placed("heard"));
    await Promise.all(events.map((event) => db.append(event, { signal })));
    const counts: number[] = [];
    await db.work(
      { key: "heard", name: "listeners" },
      (_view, _event, delivery) => {
        for (const own of [delivery.signal, delivery.stopping] as AbortSignal[]) {
          counts.push(getEventListeners(own, "abort").length);
          own.addEventListener("abort", () => {});
        }
        return [];
      },
      { follow: false, signal },
    );
    ok(counts.length === 400 && Math.max(...counts) <= 1, `a handler's signal had ${Math.max(...counts)} listeners`);
    equal(getEventListeners(signal, "abort").length, 0);
  });
});
