// An application as it was written for the TypeScript library of 0.6.0. It uses each method and each option by name.
// Never adapt it: if it fails, so do the programs of users. Its argument is the URL of an empty store.

import {
  type Appended,
  type Batch,
  Client,
  ConflictError,
  type Decider,
  DecodingError,
  type Erased,
  type Erasure,
  type Fold,
  type Group,
  type Handler,
  type Hooks,
  jsonCodec,
  MissingEventsError,
  type NewEvent,
  type Outcome,
  Park,
  type Query,
  type RecordedEvent,
  RefusedError,
  RestoredError,
  RetryLater,
  SierraError,
  UnavailableError,
  UnknownOutcomeError,
} from "sierradb";
import { given, givenWith } from "sierradb/testing";

type Shop =
  | { type: "Opened"; data: { owner: string } }
  | { type: "Paid" | "Done"; data: number }
  | { type: "Taken" | "Expired" | "Broken" | "Early" | "Fine" | "Skipped" };

const handled: string[] = [];
const commands = new Set<string>();
const hooks: Hooks = {
  metadata: () => ({ traceparent: "00-1" }),
  handling(event, next) {
    handled.push(event.type);
    return next();
  },
  onRequest: ({ command }) => commands.add(command),
};
const db = new Client<Shop>(process.argv[2], {
  timeoutMs: 120_000,
  socketTimeoutMs: 120_000,
  connectTimeoutMs: 120_000,
  turnTimeoutMs: 1000,
  idleTimeoutMs: 60_000,
  checks: true,
  maxConnections: 4,
  routes: true,
  clientName: "shop",
  upcasters: { Opened: [(old) => ({ owner: old.name })] },
  hooks,
  logger: { warn() {}, error() {} },
});
const signal = new AbortController().signal;

function print(what: string, ...values: unknown[]): void {
  console.log(`${what}:`, ...values.map((value) => JSON.stringify(value)));
}

/** Leaves out ids, times and positions, which differ from run to run. */
async function show(what: string, items: AsyncIterable<RecordedEvent<Shop>> | (RecordedEvent<Shop> | Erasure)[]) {
  print(what);
  for await (const item of items) {
    if (item.kind === "erasure") print("  erasure", item.stream, item.below, item.versions);
    else print(`  ${item.type}`, item.stream, item.version, `${item.payload}`, Object.keys(item.metadata), item.tags);
  }
}

async function failure(call: Promise<unknown>): Promise<unknown> {
  try {
    await call;
    return "none";
  } catch (error) {
    if (error instanceof ConflictError) {
      return [error.kind, error.source, error.version, !!error.position, error.isFinal];
    }
    if (error instanceof RefusedError) return [error.code, !!error.text, !!error.address];
    return (error as Error).name;
  }
}

function told({ events, versions, position, isRepeat }: Outcome<Shop>): unknown {
  return [events.map((event) => event.type), versions, position > 0n, isRepeat];
}

async function appends(): Promise<void> {
  const opened: NewEvent<Shop> = { stream: "account-1", type: "Opened", data: { owner: "ann" }, tags: ["person:ann"] };
  for (const _ of [1, 2]) {
    const options = { expected: { "account-1": "empty" }, key: "open-1", metadata: { by: "web" }, signal } as const;
    const { versions, position }: Appended = await db.append(opened, options);
    print("append", versions, position > 0n);
  }
  await db.append([
    { stream: "account-1", type: "Paid", data: 5, metadata: { by: "ann" } },
    { stream: "account-2", type: "Paid", data: 7 },
  ]);
  print("stale", await failure(db.append(opened, { expected: { "account-1": 0 } })));
  print("another append", await failure(db.append({ ...opened, data: { owner: "bob" } }, { key: "open-1" })));
  const seat: NewEvent<Shop> = { stream: "{show}seat-1", type: "Taken", tags: ["seat:1"] };
  const taken: Query = { key: "{show}", types: ["Taken"], tags: ["seat:1"] };
  for (const _ of [1, 2]) print("unless", await failure(db.append(seat, { unless: taken })));
  print("another key", await failure(db.append(opened, { unless: taken })));
  const unless = { key: "{show}", tags: ["no"], elsewhere: true };
  print("elsewhere", await failure(db.append({ stream: "note-1", type: "Taken" }, { unless })));
  await show("query", db.read({ ...taken, or: [{ types: ["Paid"] }], match: ["*seat-*"] }));
}

async function reads(): Promise<void> {
  await db.execute([["EAPPEND", "old-1", "Opened", "PAYLOAD", '{"name":"cy"}']], { stream: "old-1", writes: true });
  await db.execute([["XADD", "old-1", "*", "colour", "red"]]);
  await db.append({ stream: "old-1", type: "Expired", due: new Date(Date.now() + 86_400_000) });
  for await (const event of db.read("old-1", { linearizable: true, signal })) {
    const { type, id, timestamp, position, due, fields, rawMetadata } = event;
    const owner = event.type === "Opened" && event.data.owner;
    print(type, owner, id.length, +timestamp > 0, position > 0n, !!due, `${fields?.colour}`, `${rawMetadata}`);
  }
  print("cancel", await db.cancel("old-1", { signal }), await db.cancel("old-1"));
  await show("after", db.read("account-1", { after: 0 }));
  await show("last", db.read("account-1", { backwards: true, limit: 1 }));
  await show("tag", db.read("$tag-person:ann"));
}

async function decisions(): Promise<void> {
  const evolved: number[] = [];
  const total: Fold<{ sum: number }, Shop> = {
    initialState: () => ({ sum: 0 }),
    evolve(state, event) {
      evolved.push(event.version);
      return { sum: state.sum + (event.type === "Paid" ? event.data : 0) };
    },
    snapshots: { schema: "a", every: 2, dump: ({ sum }) => sum, load: (sum) => ({ sum }) },
  };
  const pay: Decider<Shop> = async (view) => {
    return { stream: "account-1", type: "Paid", data: (await view.fold("account-1", total)).sum };
  };
  for (const id of ["a", "b", "b"]) {
    print("decide", told(await db.decide(pay, { command: { scope: "account-1", id }, signal })));
  }
  print("evolved", evolved);
  print("nothing", told(await db.decide(() => undefined)));
  const beyond: Decider<Shop> = async (view) => void (await view.read("account-1", { after: 99 }));
  print("no such version", await failure(db.decide(beyond)));
  print("given", await given<Shop>({ stream: "account-1", type: "Paid", data: 3 }).when(pay));
}

async function workers(): Promise<void> {
  const types = ["Broken", "Early", "Fine", "Skipped"] as const;
  await db.append(types.map((type) => ({ stream: `job-${type}`, type, tags: ["job"] })));
  const handle: Handler<Shop> = (_view, event, delivery) => {
    if (event.type === "Broken") throw new Park("it is broken");
    if (event.type === "Early") throw new RetryLater(86_400_000);
    return { stream: "results", type: "Done", data: delivery.count };
  };
  const times = { leaseMs: 600_000, backoffMs: 1000, backoffMaxMs: 2000, maxDeliveries: 3, appliesSettings: true };
  const group: Group = { key: "$all", name: "g", types: types.slice(0, 3), tags: ["job"], match: ["job*"], ...times };
  for (const each of [group, group, { key: "$et-Paid", name: "late", skipsHistory: true, orderByStream: true }]) {
    const options = { follow: false, concurrency: 1, batch: 5, handlerTimeoutMs: 120_000, correlate: true, signal };
    await db.work(each, handle, options);
  }
  await show("results", db.read("results"));
  print("hooks", handled.sort(), commands.has("ECOMMIT"));
  await db.append({ stream: "deadline-1", type: "Expired", due: { afterMs: 0 } });
  for await (const { items } of db.project("$et-Expired", { erasures: false, signal })) {
    if (!items.length) continue;
    await show("fired", items);
    break;
  }
}

async function erasures(): Promise<void> {
  const batches: Batch<Shop>[] = [];
  const options = { follow: false, name: "accounts", wholeTransactions: true };
  for await (const batch of db.project("$ce-account", options)) batches.push(batch);
  const { checkpoint, position, isCaughtUp } = batches.at(-1) as Batch<Shop>;
  print("project", batches.flatMap(({ items }) => items).length, batches[0]?.after, position > 0n, isCaughtUp);
  const erased: Erased[] = [await db.erase("account-1", { versions: [1], signal }), await db.erase("account-2")];
  erased.push(...(await db.eraseTag("person:ann", { signal })));
  print("erased", ...erased.map(({ stream, count, receipt }) => [stream, count, receipt > 0]));
  const since = [];
  for await (const { items } of db.project("$ce-account", { after: checkpoint, follow: false })) since.push(...items);
  await show("since", since);
  print("gone", await db.waitUntilGone([...erased, "account-2"], { timeoutMs: 120_000 }));
  await show("left", db.read("account-1"));
}

type Shelf = { type: "Counted"; data: { amount: number } } | { type: "Summed"; data: number };

async function schemas(): Promise<void> {
  const reads = { upcasters: [(old: { count: number }) => ({ amount: old.count })], aliases: ["Tally"] };
  const downcast = ({ amount }: { amount: number }) => ({ count: amount });
  const first = jsonCodec<Shelf>({ Counted: { ...reads, writes: { version: 1, downcast, type: "Tally" } }, Summed: {} });
  const schemas = { Counted: { ...reads, writes: { version: 2 } }, Summed: { parse: Number } };
  const codec = jsonCodec<Shelf>(schemas, { ignores: ["Noted"] });
  const older = new Client(process.argv[2], { codec: first, timeoutMs: 120_000 });
  const newer = new Client(process.argv[2], { codec, timeoutMs: 120_000 });
  const counted = (amount: number) => ({ stream: "shelf-1", type: "Counted", data: { amount } }) as const;
  await older.append(counted(2));
  await db.execute([["EAPPEND", "shelf-1", "Noted"]]);
  await newer.append(counted(3));
  await show("schemas", db.read("shelf-1"));
  const total: Fold<number, Shelf> = {
    initialState: () => 0,
    evolve: (sum, event) => sum + (event.type === "Counted" ? event.data.amount : 0),
  };
  const count: Decider<Shelf> = async (view) => {
    return { stream: "shelf-1", type: "Summed", data: await view.fold("shelf-1", total) };
  };
  print("givenWith", await givenWith(codec)(counted(7)).when(count));
  for (const _ of [1, 2]) {
    const outcome = await newer.decide(count, { command: { scope: "shelf-1", id: "sum-1" } });
    const events = await newer.eventsOf(outcome, "shelf-1", { signal });
    print("eventsOf", ...events.map(({ data }) => data), typeof JSON.parse(JSON.stringify(outcome)).position);
  }
  await older.decide(count).catch((error) => {
    if (error instanceof DecodingError) print("unknown type", error.stream, error.version, error.type);
  });
  older.close();
  newer.close();
}

async function service(): Promise<void> {
  await db.append([
    { stream: "outbox", type: "Taken" },
    { stream: "letters", type: "Fine" },
  ]);
  for await (const { items } of db.project("$all", { after: "now", follow: false })) print("from now", items.length);
  const send: Handler<Shop> = (_view, _event, { stopping }) => {
    return { stream: "outbox", type: "Done", data: Number(stopping?.aborted) };
  };
  const ended = db.work({ key: "letters", name: "senders" }, send);
  for await (const event of db.follow("outbox", { after: 0, signal })) {
    await show("follow", [event]);
    break;
  }
  print("shutdown", await db.shutdown({ timeoutMs: 120_000 }));
  await ended;
}

const kinds = [ConflictError, MissingEventsError, RestoredError, UnavailableError, UnknownOutcomeError];
print("errors", ...kinds.map((kind) => kind.prototype instanceof SierraError));
await db.ping();
for (const part of [appends, reads, decisions, workers, erasures, schemas, service]) await part();
db.close();
