// Lets the conformance suite (clients/SCENARIOS.md) drive this library. It asserts nothing.
//
// Both sides write lines of JSON with an `id`. A line with `do` starts a call of a client's method, which ends with a
// line of `ok` or `error`. Further lines with that id abort the call, or ask an iterator for its `next` items. When the
// library calls a decider or a handler, the driver announces a `call` under a new id. The suite then tells it what to
// read, and what to return or throw. Values that JSON lacks are objects with a `$` tag. The suite uses Python's names
// and seconds, which are converted here.

import { createRequire } from "node:module";
import { createInterface } from "node:readline";
import { inspect } from "node:util";
import { context, SpanKind } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import type { InMemorySpanExporter } from "@opentelemetry/sdk-trace";
import * as sierradb from "../src/index.js";
import { tracingHooks } from "../src/opentelemetry.js";
import { runModel } from "./driver-models.js";
import { built, builtWithCodec, codecFor, lineOf, twinsOf } from "./driver-personal.js";
import { faulty } from "./faulty.js";
import { codecOf, Payments } from "./payments.js";

// biome-ignore lint/suspicious/noExplicitAny: the suite's lines are untyped JSON
type Json = any;

const require = createRequire(import.meta.url);

const ERRORS = [
  ["conflict", sierradb.ConflictError],
  ["unavailable", sierradb.UnavailableError],
  ["unknown", sierradb.UnknownOutcomeError],
  ["restored", sierradb.RestoredError],
  ["refused", sierradb.RefusedError],
  ["forgotten", sierradb.ForgottenError],
  ["undecodable", sierradb.DecodingError],
  ["missing", sierradb.MissingEventsError],
  ["invalid", TypeError],
  ["invalid", RangeError],
] as const;
const clients = new Map<number, sierradb.Client>();
// For each client, what returns one like it with the codec that a new event needs.
const twins = new Map<number, (draft: Json) => sierradb.Client>();
const services = new Map<number, Payments>();
const exporters = new Map<number, InMemorySpanExporter>();
// The outcomes of repeated commands, by client and position, for `events_of`.
const repeats = new Map<string, sierradb.Outcome>();
// The options that repeat the appends whose outcome is unknown, by their keys.
const doubts = new Map<string, sierradb.AppendOptions>();
const calls = new Map<unknown, Call>();
let numbers = 0;

/** The exchange of lines with one id. */
class Call {
  readonly stop = new AbortController();
  readonly #lines: Json[] = [];
  #wake = () => {};

  constructor(readonly id: unknown) {
    calls.set(id, this);
  }

  put(line: Json) {
    if (line.abort) this.stop.abort();
    this.#lines.push(line);
    this.#wake();
  }

  async hear() {
    if (!this.#lines.length) await new Promise<void>((resolve) => (this.#wake = resolve));
    return this.#lines.shift();
  }

  say(line: object) {
    console.log(JSON.stringify({ id: this.id, ...line }, encode));
  }

  fail(thrown: Json) {
    this.say(errorOf(thrown));
  }

  async iterate<T>(iterator: AsyncIterator<T>, convert: (item: T) => unknown) {
    for (;;) {
      const { next = 0 } = await this.hear();
      const items = [];
      while (items.length < next) {
        const { done, value } = await iterator.next();
        if (done) break;
        items.push(convert(value));
      }
      if (!items.length) return;
      this.say({ items });
    }
  }

  /** Stands for a read model's handler, and resolves to the steps that it should take. */
  async askSteps(...args: unknown[]): Promise<Json[]> {
    const own = new Call(`${this.id}.${numbers++}`);
    this.say({ call: own.id, args });
    const { steps } = await own.hear();
    calls.delete(own.id);
    return steps;
  }

  /**
   * Stands for the application's function. It serves the suite's `read`, `fold` and `stopping`, until a line has the
   * `decided` events or an error to `fail` with. "again" throws the last read's, and "strange" a value that can't
   * describe itself.
   */
  async callBack(view: sierradb.View, stopping?: AbortSignal, ...args: unknown[]) {
    const own = new Call(`${this.id}.${numbers++}`);
    this.say({ call: own.id, args });
    let line = await own.hear();
    let lastError: unknown;
    for (; line.read || line.fold || line.stopping; line = await own.hear()) {
      try {
        own.say({
          ok: line.stopping ? stopping?.aborted : await (line.read ? read(view, line.read) : fold(view, line.fold)),
        });
      } catch (error) {
        lastError = error;
        own.fail(error);
      }
    }
    calls.delete(own.id);
    if (line.decided) return [line.decided].flat().map((event) => (event?.stream ? builtWithCodec(event) : event));
    if (line.fail === "later") throw new sierradb.RetryLater(line.with.afterMs);
    if (line.fail === "unavailable") throw new sierradb.UnavailableError(line.with);
    if (line.fail === "strange") throw Object.assign(Object.create(null), { [inspect.custom]: () => line.no.such });
    throw line.fail === "again" ? lastError : new (line.fail === "park" ? sierradb.Park : Error)(line.with);
  }
}

function errorOf(thrown: Json) {
  const { code, text, kind, source, version, position, isFinal, retry, stream, type, subject } = thrown;
  const [error = "own"] = ERRORS.find(([, known]) => thrown instanceof known) ?? [];
  const fields = { code, text, kind, source, version, position, is_final: isFinal, key: retry?.key, stream, type };
  return { error, message: thrown.stack, ...(thrown instanceof sierradb.SierraError && { ...fields, subject }) };
}

async function read(view: sierradb.View, [source, after]: Json) {
  return (await view.read(source, { after: after ?? undefined })).map((event) => eventOf(event));
}

/** Folds a stream's payloads into a list. The count of applied events shows whether a snapshot was used. */
async function fold(view: sierradb.View, [source, every, schema, isReversed]: Json) {
  let count = 0;
  const evolve = (state: string[], event: sierradb.RecordedEvent) => {
    count++;
    return [...state, `${event.payload}`];
  };
  const reversed = (state: string[], event: sierradb.RecordedEvent) => [...evolve([], event), ...state];
  const snapshots = { every, schema, ...(schema === "faulty" && faulty) };
  return [
    await view.fold(source, { initialState: () => [], evolve: isReversed ? reversed : evolve, snapshots }),
    count,
  ];
}

/** Makes a client. With `release`, it gets the codec of that release of the test service Payments. */
function connect(name: number, urls: string[], { release, tracing, ...options }: Json) {
  if (release !== undefined) options.codec = codecOf(release);
  if (tracing) {
    const sdk = require("@opentelemetry/sdk-trace") as typeof import("@opentelemetry/sdk-trace");
    const exporter = new sdk.InMemorySpanExporter();
    const provider = new sdk.TracerProvider({ spanProcessors: [new sdk.SimpleSpanProcessor({ exporter })] });
    context.setGlobalContextManager(new AsyncLocalStorageContextManager());
    exporters.set(name, exporter);
    options.hooks = tracingHooks(provider);
  }
  clients.set(name, new sierradb.Client(urls, options));
  twins.set(name, twinsOf(urls, options));
  services.set(name, new Payments(clients.get(name) as Json, release));
}

function spansOf(name: number) {
  return exporters
    .get(name)
    ?.getFinishedSpans()
    .map((span) => {
      const { traceId, spanId } = span.spanContext();
      return [span.name, SpanKind[span.kind], traceId, spanId, span.parentSpanContext?.spanId, span.attributes];
    });
}

function encode(this: Json, name: string, value: unknown) {
  const original = this[name];
  if (Buffer.isBuffer(original)) return { $: "bytes", value: original.toString("hex") };
  if (original instanceof sierradb.Personal) return lineOf(original);
  if (original instanceof Date) return { $: "datetime", value: +original };
  return typeof value === "bigint" ? { $: "long", value: `${value}` } : value;
}

function decode(_: string, it: Json) {
  switch (it?.$) {
    case "bytes":
      return Buffer.from(it.value, "hex");
    case "long":
      return BigInt(it.value);
    case "datetime":
      return new Date(it.value);
    case "timedelta":
      return { afterMs: it.value };
    case "NewEvent":
      return {
        stream: it.stream,
        type: it.type,
        tags: it.tags,
        data: it.encoding ? it.data : it.payload,
        encoding: it.encoding,
        metadata: it.metadata ?? undefined,
        due: it.due ?? undefined,
      };
    case "Query":
      return {
        key: it.key,
        types: it.types,
        tags: it.tags,
        match: it.match,
        elsewhere: it.elsewhere,
        or: it.others.map(({ types, tags }: Json) => ({ types, tags })),
      };
    case "Group":
      return {
        ...camelCase(it),
        leaseMs: it.lease.afterMs,
        backoffMs: it.backoff.afterMs,
        backoffMaxMs: it.backoff_max.afterMs,
      };
    default:
      return it;
  }
}

/** Renames the suite's options to camel case, and turns timeouts into milliseconds. */
function camelCase(options: Json): Json {
  const entries = Object.entries<Json>(options).map(([name, value]) => {
    const own = name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
    return name.endsWith("timeout") ? [`${own}Ms`, 1000 * (value ?? Infinity)] : [own, value ?? undefined];
  });
  return Object.fromEntries(entries);
}

function eventOf(event: sierradb.RecordedEvent, deliveries = 0) {
  const { stream, version, position, type, payload, rawMetadata: metadata, tags, id, due = null, fields = {} } = event;
  const rest = { timestamp: +event.timestamp, due, fields, deliveries };
  return { $: "Event", stream, version, position, type, payload, metadata, tags, id, ...rest, ...dataOf(event) };
}

function dataOf(event: sierradb.RecordedEvent) {
  if (!event.rawMetadata.includes("sealed_version")) return {};
  try {
    return { data: event.data ?? null };
  } catch (error) {
    return { data_error: errorOf(error) };
  }
}

function itemOf(item: sierradb.RecordedEvent | sierradb.Erasure) {
  if (item.kind === "event") return eventOf(item);
  const versions = [...Array(item.below).keys(), ...item.versions];
  return { $: "Erasure", stream: item.stream, position: item.position, versions };
}

function versionsOf({ versions, position }: sierradb.Appended) {
  return { $: "Versions", value: versions, position };
}

/** The suite's option `retry` names the key of an unknown outcome, which is then repeated as the manual says. */
async function append(db: sierradb.Client, events: Json, { retry, ...options }: Json) {
  try {
    return await db.append(events, { ...options, ...doubts.get(retry) });
  } catch (error) {
    if (error instanceof sierradb.UnknownOutcomeError && error.retry) doubts.set(error.retry.key, error.retry);
    throw error;
  }
}

async function run(call: Call, request: Json): Promise<unknown> {
  const { args } = request;
  const options = { ...camelCase(request.options), signal: call.stop.signal };
  const db = clients.get(request.client) as sierradb.Client;
  if (request.do.startsWith("model_")) {
    return runModel(db, request, options, (name, item) =>
      call.askSteps(name, ...(item ? [typeof item === "string" ? item : itemOf(item)] : [])),
    );
  }
  switch (request.do) {
    case "connect":
      return connect(request.client, args, options);
    case "pay":
    case "tally":
    case "store_incomplete":
      return (services.get(request.client) as Json)[request.do](...args);
    case "spans":
      return spansOf(request.client);
    case "shutdown":
      return db.shutdown({ timeoutMs: options.timeoutMs });
    case "shut_down_on_sigterm":
      // Without its input, the process exits only if the library has left nothing running.
      return void process.once("SIGTERM", () =>
        db.shutdown({ timeoutMs: options.timeoutMs }).then(() => process.stdin.unref()),
      );
    case "events_of": {
      const outcome = repeats.get(`${request.client} ${args[0]}`) ?? { versions: [], position: BigInt(args[0]) };
      return (await db.eventsOf(outcome, args[1])).map((event) => eventOf(event));
    }
    case "follow":
      return call.iterate(db.follow(args[0], { after: args[1] ?? undefined, signal: options.signal }), eventOf);
    case "read":
      return call.iterate(db.read(args[0], { after: args[1] ?? undefined, ...options }), eventOf);
    case "append": {
      for (const stream in options.expected) options.expected[stream] ??= "empty";
      const draft = args.find(codecFor);
      return versionsOf(await append((draft && twins.get(request.client)?.(draft)) ?? db, args.map(built), options));
    }
    case "decide": {
      const id = args[1] ?? options.commandId;
      const outcome = await db.decide((view) => call.callBack(view), { command: id && { id, scope: options.scope } });
      if (outcome.isRepeat) repeats.set(`${request.client} ${outcome.position}`, outcome);
      const events = outcome.events.map(({ stream, type, data }) => ({
        $: "NewEvent",
        stream,
        type,
        payload: Buffer.isBuffer(data) ? data : "",
      }));
      return { $: "Outcome", events, versions: versionsOf(outcome), is_repeat: outcome.isRepeat };
    }
    case "project":
      return call.iterate(db.project(args[0], { after: `${args[1] ?? 0}`, ...options }), (batch) => ({
        $: "Batch",
        items: batch.items.map(itemOf),
        forgotten: batch.forgotten,
        after: typeof args[1] === "string" ? batch.after : BigInt(batch.after.replace(/@.*/, "")),
        checkpoint: batch.position,
        full_checkpoint: batch.checkpoint,
        is_caught_up: batch.isCaughtUp,
      }));
    case "work":
      return db.work(
        args[0],
        (view, event, { count, stopping }) => call.callBack(view, stopping, eventOf(event, count)),
        options,
      );
    case "erase":
      return { $: "Erased", ...(await db.erase(args[0], args[1] && { versions: args[1].value ?? args[1] })) };
    case "forget":
      return { $: "Erased", ...(await db.forget(args[0])) };
    case "erase_tag":
      // A wait would skip a stream without a receipt, so that doesn't count.
      return (await db.eraseTag(args[0])).flatMap(({ stream, receipt }) => (receipt ? [stream] : [])).sort();
    case "wait_until_gone":
      return db.waitUntilGone(args, options);
    case "execute":
      return db.execute(args, options);
    default:
      return db[request.do as "cancel" | "ping" | "close"](args[0]);
  }
}

createInterface(process.stdin)
  .on("close", () => process.exit())
  .on("line", async (text) => {
    const line = JSON.parse(text, decode);
    if (!line.do) return calls.get(line.id)?.put(line);
    const call = new Call(line.id);
    try {
      call.say({ ok: (await run(call, line)) ?? null });
    } catch (error) {
      call.fail(error);
    }
    calls.delete(call.id);
  });
