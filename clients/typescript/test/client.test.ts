// Tests what only the TypeScript library has: its types, abort signals, iterators, checks of arguments and test
// helpers. The conformance suite covers what all libraries share.
//
// The tests share one temporary node, and each uses streams of its own. A page of a read has 1000 events, and a
// decision guards at most 1000 streams one by one, so the tests that use 1001 cross those limits.
//
// A version counts a stream's events from 0. An erased event keeps its version, but has no data. `decide` calls its
// function again if what that has read has changed, and stores what it returns. A query sees the streams that have its
// key in braces. `given` encodes events and runs such functions without a server.

import { deepEqual, equal, match, ok, rejects, throws } from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { getEventListeners, once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { Readable } from "node:stream";
import { after, before, describe, it } from "node:test";
import { Client, type Fold, type NewEvent, type Query, UnknownOutcomeError, type View } from "../src/index.js";
import { given, type TemporaryNode, temporaryNode } from "../src/testing.js";

type Account = { type: "Paid"; data: { cents: number } } | { type: "Closed" };

const paid = (stream: string, cents = 1): NewEvent<Account> => ({ stream, type: "Paid", data: { cents } });
const balance: Fold<number, Account> = {
  initialState: () => 0,
  evolve: (sum, event) => sum + (event.type === "Paid" ? event.data.cents : 0),
};
const program = process.env.SIERRADB_TEST_PROGRAM;

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found = [];
  for await (const item of items) found.push(item);
  return found;
}

describe("a client", () => {
  let node: TemporaryNode;
  let db: Client<Account>;
  let untyped: Client;
  const options = { timeoutMs: 120_000 };
  before(async () => {
    node = await temporaryNode({ program });
    [db, untyped] = [new Client(node.url, options), new Client(node.url, options)];
  });
  after(() => node.stop());

  it("folds typed events beside unknown, binary and erased ones", async () => {
    await db.append([paid("typed", 1), paid("typed", 2), { stream: "typed", type: "Closed" }]);
    // @ts-expect-error: a wrong payload
    await db.append({ stream: "wrong", type: "Paid", data: { cents: "1" } });
    await untyped.append({ stream: "typed", type: "Other", data: Uint8Array.of(0x7b, 0xff) });
    await db.erase("typed", { versions: [0] });
    await db.decide(async (view) => paid("typed", 10 * (await view.fold("typed", balance))));
    const data = (await all(untyped.read("typed"))).map((event) => ({ ...event }).data);
    deepEqual(data, [undefined, { cents: 2 }, undefined, Buffer.of(0x7b, 0xff), { cents: 20 }]);
  });

  // A client with an upcaster writes schema version 2. Copied metadata must not carry that into a new event.
  it("upcasts, and refuses only the data of a newer schema", async () => {
    const upcasters = { Paid: [({ euros }: { euros: number }) => ({ cents: 100 * euros })] };
    using newer = new Client<Account>(node.url, { ...options, upcasters });
    await untyped.append({ stream: "schemas", type: "Paid", data: { euros: 1 } });
    await newer.append(paid("schemas", 5));
    await newer.decide(async (view) => equal(await view.fold("schemas", balance), 105));
    const [, second] = await all(untyped.read("schemas"));
    throws(() => second?.data, /schema version 2: upgrade/);
    await untyped.append({ stream: "copied", type: "Other", data: 1, metadata: second?.metadata });
    equal((await all(untyped.read("copied")))[0]?.data, 1);
  });

  // Raw bytes may state any version. One that the client has read counts as a copy, and is replaced.
  it("refuses a schema version of the caller's, which it would replace", async () => {
    using writer = new Client(node.url, options);
    const event = { stream: "stated", type: "Paid", data: { cents: 300 } };
    await rejects(writer.append({ ...event, metadata: { schema_version: 2 } }), /version 1, but its metadata/);
    await writer.append({ ...event, metadata: { schema_version: 1 } });
    await writer.append({ ...event, data: Buffer.from("{}"), metadata: { schema_version: 2 } });
    const [, second] = await all(writer.read("stated"));
    await writer.append({ ...event, metadata: { ...second?.metadata, cause: 1 } });
    deepEqual((await all(writer.read("stated"))).at(-1)?.metadata, { cause: 1 });
  });

  // A snapshot is an event in the stream folded-NAME. Its schema, 2, must not be taken for a newer schema version of an
  // event, which couldn't be read.
  it("reads its own snapshots", async () => {
    await db.append(paid("cached"));
    await db.decide(async (view) => {
      await view.fold("cached", { ...balance, snapshots: { schema: 2, every: 1 } });
    });
    const events = await all(untyped.read("$et-Snapshot"));
    equal(events.find(({ stream }) => stream.endsWith("folded-cached"))?.data, 1);
  });

  it("refuses what JSON would leave out, however deep it lies", () => {
    class Money {
      currency = "EUR";
      #cents = 1990;
      get amount() {
        return this.#cents;
      }
    }
    class Euros extends Money {}
    class Colour {
      static #made = 0;
      number = Colour.#made++; // #not = a field;
      text = " #fff;";
    }
    const open = new (class extends Money {
      toJSON = () => ({ cents: this.amount });
    })();
    const lost = [new Money(), new Euros(), Number.NaN, new Set(), /a/, Symbol(), () => 1, { toJSON: () => new Map() }];
    const kept = [new Colour(), open, new Date(0), Object.create(null), null, "{}"];
    const wrappers = [
      (part: unknown) => ({ part }),
      (part: unknown) => [1, part],
      (part: unknown) => ({ toJSON: () => ({ part }) }),
    ];
    for (const outer of wrappers) {
      for (const inner of wrappers) {
        const store = (part: unknown) => given({ stream: "s", type: "T", data: outer(inner({ field: part })) });
        for (const part of lost) throws(() => store(part), /can't hold .* of 'field'/);
        for (const part of kept) store(part);
      }
    }
  });

  // Both functions change an event and cause a conflict. The second try must see the stored value again.
  it("gives each try events of its own", async () => {
    await db.append(paid("changed"));
    await db.decide(async (view) => {
      const [first, second] = await view.read("changed");
      ok(first?.type === "Paid");
      equal(first.data.cents++, 1);
      if (!second) await db.append(paid("changed"));
    });
    await db.append(paid("job"));
    await db.work(
      { key: "job", name: "g" },
      async (view, event) => {
        ok(event.type === "Paid");
        if (!(await view.read("rules")).length) await db.append(paid("rules"));
        event.data.cents *= 100;
        return { ...event, stream: "effect" };
      },
      { follow: false },
    );
    await db.decide(async (view) => equal(await view.fold("effect", balance), 100));
  });

  it("names mistakes, and stores nothing", async () => {
    const event = paid("mistakes");
    await db.append(event);
    const mistakes: [() => unknown, RegExp][] = [
      [() => db.decide(() => ({ ...event, tag: ["a"] })), /got 'tag'/],
      [() => db.append(event, { unless: { key: "mistakes", tag: ["a"] } as Query }), /got 'tag'/],
      [() => untyped.append({ ...event, data: { at: new Date(Number.NaN) } }), /'at'/],
      [() => untyped.append({ ...event, data: { hash: Uint8Array.of(1) } }), /'hash'/],
      [() => db.append({ ...event, metadata: new Map() }), /an object or bytes/],
      // Each event takes four arguments, and the server allows 2^20 in a command.
      [() => db.append(Array(300_000).fill(event)), /too many/],
      [() => db.execute([["watch", "mistakes"]]), /needs its EXEC/],
      [() => db.execute([["ECONSISTENCY", "NODE"]]), /shared connection/],
      [() => db.append([]), /at least one event/],
      [() => db.append(paid("mistakes", Number.NaN)), /can't hold the value of 'cents'/],
      [() => untyped.append({ ...event, data: [new Map([[1, 2]])] }), /can't hold/],
      [() => db.append({ ...event, tags: ["a,b"] }), /a comma/],
      [() => db.append({ ...event, due: 1000 as never }), /afterMs/],
      [() => db.append(event, { expectedVersion: 7 } as never), /got 'expectedVersion'/],
      [() => db.append(event, { expected: new Map() as never }), /expected must be/],
      [() => db.decide(() => event, "id" as never), /as { command/],
      [() => db.decide(() => event, { command: { id: "1" } as never }), /two strings/],
      [() => db.decide(() => [Promise.resolve(event)] as never), /await missing/],
      [() => db.decide(async (view) => void (await view.read("$all"))), /conditional on/],
      [() => db.erase("mistakes", [7] as never), /as { versions/],
      [() => db.erase("mistakes", { versions: undefined }), /versions is undefined/],
      [() => db.erase("mistakes", { versions: "10" as never }), /a version must be/],
      [() => db.read("$all", { after: 2 ** 60 }).next(), /as a bigint/],
      [() => db.project("$all", { after: 1n as never }).next(), /a string/],
      [() => db.work({ key: "mistakes", name: "g" }, () => {}, { concurrency: 0 }), /concurrency/],
      [() => new Client("redis://ann:se#cret@localhost"), /^(?!.*cret).*Percent-encode/],
      [() => new Client(node.url, { tls: {} }), /rediss/],
      [() => temporaryNode({ program: "no-such-program" }), /no-such-program/],
    ];
    for (const [mistake, text] of mistakes) await rejects(async () => mistake(), text);
    deepEqual(
      (await all(db.read("mistakes"))).map(({ type }) => type),
      ["Paid"],
    );
  });

  // The only connection must be free again, and must not give a later read an earlier one's reply.
  it("leaves neither a reply nor a place behind an aborted call", async () => {
    using narrow = new Client<Account>(node.url, { ...options, maxConnections: 1 });
    await narrow.append([paid("own-0", 0), paid("own-1", 1)]);
    const { signal: lasting } = new AbortController();
    for (let round = 0; round < 30; round++) {
      const stop = new AbortController();
      const calls = [0, 1, 2].map(() =>
        all(narrow.read("own-0", { signal: stop.signal })).catch((error) => equal(error, "stop")),
      );
      await new Promise(setImmediate);
      stop.abort("stop");
      await narrow.decide(async (view) => equal(await view.fold("own-1", balance), 1), { signal: lasting });
      await Promise.all(calls);
    }
    equal(getEventListeners(lasting, "abort").length, 0);
    const signal = AbortSignal.timeout(50);
    await Promise.all([
      rejects(
        narrow.decide(() => new Promise(() => {}), { signal }),
        { name: "TimeoutError" },
      ),
      rejects(narrow.execute([["XREAD", "BLOCK", 0, "STREAMS", "none", 0]], { signal, writes: false }), {
        name: "TimeoutError",
      }),
    ]);
    await rejects(narrow.append(paid("own-1"), { signal }), { name: "TimeoutError" });
    equal((await all(narrow.read("own-1"))).length, 1);
  });

  it("drops the page that it has read ahead", async () => {
    await db.append(Array(1001).fill(paid("long")));
    const stop = new AbortController();
    const events = db.read("long", { signal: stop.signal });
    await events.next();
    stop.abort();
    await rejects(events.next(), { name: "AbortError" });
    equal((await all(db.read("long"))).length, 1001); // an unhandled rejection would fail the test meanwhile
  });

  it("doesn't count the application's time for one page against the next", async (test) => {
    await db.append(Array(1001).fill(paid("slow")));
    const clock = performance.now.bind(performance);
    let skippedMs = 0;
    test.mock.method(performance, "now", () => clock() + skippedMs);
    // The first event takes longer than the timeout, without a turn of the event loop.
    const upcasters = {
      Paid: [
        (data: unknown) => {
          skippedMs = 2 * options.timeoutMs;
          return data;
        },
      ],
    };
    using slow = new Client(node.url, { ...options, upcasters });
    equal((await all(slow.read("slow"))).length, 1001);
  });

  // The proxy swallows the commit's reply. The repeat gets version 0 again, so nothing is stored twice.
  it("reports an aborted append as unknown, and can repeat it", async () => {
    const stop = new AbortController();
    const proxy = createServer((near) => {
      const far = connect(Number(new URL(node.url).port), "127.0.0.1");
      near.pipe(far).on("data", (reply) => (reply.includes("committed") ? stop.abort() : near.write(reply)));
    }).listen(0, "127.0.0.1");
    await once(proxy.unref(), "listening");
    const hooks = { metadata: () => ({ trace: Math.random() }) };
    using lossy = new Client(`redis://127.0.0.1:${(proxy.address() as AddressInfo).port}`, { ...options, hooks });
    const error = await lossy.append(paid("aborted"), { signal: stop.signal }).catch((thrown) => thrown);
    ok(error instanceof UnknownOutcomeError);
    await rejects(db.append(paid("aborted"), { ...error.retry, signal: stop.signal }), UnknownOutcomeError);
    await rejects(db.append(paid("aborted"), { isInDoubt: true }), /needs the key/);
    deepEqual((await db.append(paid("aborted"), error.retry)).versions, [0]);
  });

  it("ends a projection and a worker by a signal, also in an outage", async () => {
    const broken = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
    await once(broken.unref(), "listening");
    for (const url of [node.url, `redis://127.0.0.1:${(broken.address() as AddressInfo).port}`]) {
      using own = new Client(url, { timeoutMs: Infinity });
      const signal = AbortSignal.timeout(100);
      const [batches] = await Promise.all([
        all(own.project("$ce-none", { signal })),
        own.work({ key: "$ce-none", name: "g" }, () => {}, { signal }),
      ]);
      deepEqual([batches.flatMap(({ items }) => items), getEventListeners(signal, "abort")], [[], []]);
    }
  });

  it("ends a projection and a subscription with their iterators", async () => {
    using own = new Client(node.url, options);
    for (const error of [undefined, new Error("the reader has failed")]) {
      for (const iterator of [own.project("$ce-none"), own.follow("none")]) {
        const stream = Readable.from(iterator).resume();
        await own.ping();
        await once(stream.destroy(error), error ? "error" : "close");
      }
    }
    equal(await own.shutdown({ timeoutMs: 0 }), true);
  });

  // Even a projection without events has one batch, which says that it has caught up.
  it("waits for a projection's batch when it is shut down", async () => {
    const own = new Client(node.url, options);
    let shutdown: Promise<unknown> | undefined;
    const steps: string[] = [];
    for await (const _ of own.project("$ce-none")) {
      shutdown = own.shutdown({ timeoutMs: options.timeoutMs }).then((isClean) => steps.push(`shut down: ${isClean}`));
      await db.ping();
      steps.push("applied");
    }
    await shutdown;
    deepEqual(steps, ["applied", "shut down: true"]);
  });

  it("gives each concurrent call its own reply, also beside aborted ones", async () => {
    using shared = new Client<Account>(node.url, options);
    await shared.append(Array.from({ length: 20 }, (_, number) => paid(`lane-${number}`, number)));
    for (let round = 0; round < 30; round++) {
      const stop = new AbortController();
      const calls = Array.from({ length: 20 }, async (_, number) => {
        const signal = number % 2 ? stop.signal : undefined;
        const events = await all(shared.read(`lane-${number}`, { signal })).catch((error) => equal(error, "stop"));
        if (events || !signal) equal(events?.reduce(balance.evolve, 0), number);
      });
      await new Promise(setImmediate);
      stop.abort("stop");
      await Promise.all(calls);
    }
  });

  it("gets replies of any size and depth", async () => {
    for (const size of [0, 1, 65_530, 3 << 20]) {
      const [bytes, text] = [randomBytes(size), "ä\r\n".repeat(size / 4)];
      deepEqual(
        await db.execute([["ECHO", bytes], ["ECHO", text], ["PING"]]),
        [bytes, text, "PONG"].map((one) => Buffer.from(one)),
      );
    }
    const transaction = await db.execute([["MULTI"], ["XRANGE", "none", "-", "+"], ["ESVER", "none"], ["EXEC"]]);
    deepEqual(transaction[3], [[], null]);
  });

  // Positions are bigints, which JSON.stringify refuses. The second event can't be decoded.
  it("has results that JSON.stringify takes", async () => {
    const outcome = await db.decide(() => paid("json"), { command: { scope: "json", id: "1" } });
    await untyped.append({ stream: "json", type: "Paid", data: Buffer.from("{}"), metadata: { schema_version: 2 } });
    await db.erase("json", { versions: [0] });
    const conflict = await db.append(paid("json"), { unless: { key: "json" } }).catch((error) => error);
    const results = [outcome, conflict, await all(db.read("json")), await all(db.project("$all", { follow: false }))];
    const [first, second, events, batches] = JSON.parse(JSON.stringify(results));
    deepEqual([first.position, events[0].position], [`${outcome.position}`, `${outcome.position}`]);
    deepEqual([second.kind, typeof second.position, batches.at(-1).isCaughtUp], ["position", "string", true]);
    deepEqual(outcome, { events: [paid("json")], versions: [0], position: outcome.position, isRepeat: false });
  });

  it("warns once of upcasters without a codec, and can store unchecked", async () => {
    const seen: unknown[] = [];
    const logger = { warn: (text: string) => void seen.push(text), error: () => {} };
    using own = new Client(node.url, { ...options, logger, checks: false, upcasters: { Paid: [(json) => json] } });
    for (const cents of [1, Number.NaN]) await own.append(paid("unchecked", cents));
    match(seen.join("|"), /^Paid is written in schema version 2[^|]*$/);
  });

  // An event's own metadata wins, and an append with a key gets none from hooks. The handler hangs on version 0.
  it("calls its hooks and its logger", async () => {
    const seen: string[] = [];
    const note = (text: string, error?: unknown) => void seen.push(text, `[${(error as Error)?.name}]`);
    using hooked = new Client(node.url, {
      ...options,
      logger: { warn: note, error: note },
      hooks: {
        metadata: () => ({ trace: "hook" }),
        handling: (event, next) => next().finally(() => note(`handled ${event.version}`)),
        onRequest: async ({ command }) => ok(command !== "ECOMMIT", "a broken hook"),
      },
    });
    await hooked.append([paid("hooked"), { ...paid("hooked"), metadata: { trace: "own" } }]);
    await hooked.append(paid("hooked"), { key: "k" });
    deepEqual(
      (await all(db.read("hooked"))).map(({ metadata }) => metadata.trace),
      ["hook", "own", undefined],
    );
    const group = { key: "hooked", name: "g", maxDeliveries: 1 };
    await hooked.work(group, (_, event) => (event.version ? undefined : new Promise(() => {})), {
      follow: false,
      handlerTimeoutMs: 10,
    });
    match(
      seen.join(),
      /a broken hook.*handled 0.*failed on version 0 of hooked.*took over 10 ms.*\[TimeoutError\].*handled 2/s,
    );
  });

  // The first try erases an event that it has read, so it conflicts, and the second sums 1000.
  it("guards a query of many streams against erasures", async () => {
    await db.append(Array.from({ length: 1001 }, (_, number) => paid(`${number}{wide}`)));
    const { events } = await db.decide(async (view) => {
      const sum = await view.fold({ key: "wide" }, balance);
      if (sum === 1001) await db.erase("7{wide}", { versions: [0] });
      return paid("wide", sum);
    });
    deepEqual(events, [paid("wide", 1000)]);
  });

  // The lengths are those of the read after version 0, and then of each filter. The stream "apart" has another key.
  it("decides without a server as with one", async () => {
    const history: NewEvent<Account>[] = [
      { ...paid("a.1{given}"), tags: ["x", "y"] },
      { stream: "a.1{given}", type: "Closed", tags: ["x"] },
      { ...paid("ab2{given}"), due: { afterMs: 3_600_000 } },
      { ...paid("apart"), tags: ["x", "y"] },
    ];
    const filters: Partial<Query>[] = [
      {},
      { tags: ["x", "y"] },
      { or: [{ types: ["Closed"] }, { tags: ["y"] }] },
      { match: ["a.*"] },
      { match: ["a?[^1]*"] },
    ];
    const decide = async (view: View<Account>) => {
      const reads = [
        view.read("a.1{given}", { after: 0 }),
        ...filters.map((filter) => view.read({ key: "given", ...filter })),
      ];
      const found = await Promise.all(reads);
      deepEqual(
        found.map(({ length }) => length),
        [1, 3, 1, 2, 2, 1],
      );
      return {
        ...paid("given"),
        metadata: { seen: found.flat().map(({ stream, type, version }) => [stream, type, version]) },
      };
    };
    await db.append(history);
    deepEqual(await given<Account>(...history).when(decide), (await db.decide(decide)).events);
  });
});
