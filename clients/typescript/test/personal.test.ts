// Tests the ways of JavaScript in which a personal value could leak: toJSON, getters, spreads, clones, validators, custom
// codecs, printing, and a second copy of the package. The conformance suite covers what all libraries share.
//
// The tests share one temporary node, and each uses streams and subjects of its own.

import { deepEqual, equal, match, notDeepEqual, ok, rejects, throws } from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { cpSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { format, inspect } from "node:util";
import type { Json } from "../src/events.js";
import * as sierradb from "../src/index.js";
import {
  Client,
  type ClientOptions,
  type Codec,
  DecodingError,
  ForgottenError,
  jsonCodec,
  Personal,
  type Schema,
} from "../src/index.js";
import { snapshotStreamOf } from "../src/keys.js";
import { given, givenWith, type TemporaryNode, temporaryNode } from "../src/testing.js";
import { Drawing } from "./drawing.js";

const VALUE = "Quince Yard";
const secrets = [randomBytes(32)];
const ann = () => new Personal("ann", VALUE);
const placed = (data: unknown, stream = "refused") => ({ stream, type: "Placed", data });
const openForm = ({ subject, value }: Personal) => ({ $personal: subject, value });
const codecOf = (schema: Schema<Json>) => jsonCodec({ Placed: schema });
const downcasting = (downcast: (data: Json) => unknown, plain?: boolean) =>
  codecOf({ upcasters: [(json) => json], writes: { version: 1, downcast, plain } });

function customCodec(write: (data: Json) => string | Buffer): Codec {
  return {
    encode: ({ type, data }) => ({ type, schemaVersion: 1, bytes: Buffer.from(write(data)) }),
    typeOf: (type) => type,
    decode: ({ bytes }) => JSON.parse(`${bytes}`),
  };
}

function dump(data: unknown, convert: (field: Personal) => unknown = openForm, indent = 0): string {
  return JSON.stringify(data, (_, it) => (it instanceof Personal ? convert(it) : it), indent);
}

/** Returns all that the usual ways to print show of a value. */
function printed(it: unknown): string {
  const json = JSON.stringify(it, (_, part) => (part?.type === "Buffer" ? `${Buffer.from(part.data)}` : part));
  const text = `${json} ${it} ${inspect(it, { depth: null, getters: true })} ${format("%o", it)}`;
  return text.replace(/<Buffer ([\da-f ]+)/g, (_, hex) => `${Buffer.from(hex.replaceAll(" ", ""), "hex")}`);
}

function isRefusal(error: unknown): boolean {
  return error instanceof TypeError && !printed(error).includes("Quince");
}

/** Loads the package once more, as when two dependencies each have their own. */
function secondCopy(): typeof sierradb {
  using folder = mkdtempDisposableSync(join(tmpdir(), "sierradb-copy-"));
  cpSync(join(import.meta.dirname, "../src"), folder.path, { recursive: true });
  writeFileSync(join(folder.path, "package.json"), '{ "type": "module" }');
  return createRequire(import.meta.url)(join(folder.path, "index.js"));
}

describe("personal fields", () => {
  let node: TemporaryNode;
  const clients: Client[] = [];
  const connect = (options: ClientOptions = {}) => {
    const logger = { warn() {}, error() {} };
    clients.push(new Client(node.url, { secrets, timeoutMs: 120_000, logger, ...options }));
    return clients.at(-1) as Client;
  };
  const listening = (options: ClientOptions = {}) => {
    const warnings: string[] = [];
    const logger = { warn: (text: string) => void warnings.push(text), error() {} };
    return { db: connect({ ...options, logger }), warnings };
  };
  const first = async (db: Client, stream: string) => (await db.read(stream).next()).value;
  before(async () => {
    node = await temporaryNode({ program: process.env.SIERRADB_TEST_PROGRAM });
  });
  after(() => {
    for (const client of clients) client.close();
    return node.stop();
  });

  it("are refused, or none of their values is stored, for any data and serialiser", async () => {
    const draw = new Drawing(3);
    const hiding = (data: Json) => (draw.below(2) ? JSON.stringify(dump(data)) : Buffer.from(dump(data), "utf16le"));
    const sound = [
      undefined,
      codecOf({}),
      downcasting((data) => (Array.isArray(data) ? [...data] : data)),
      customCodec((data) => dump(data, openForm, draw.below(3))),
      customCodec((data) => draw.spelling(JSON.parse(dump(data)))),
    ];
    const leaking = [
      customCodec(hiding),
      customCodec((data) => dump(data, (field) => (draw.below(2) ? field.value : openForm(field)))),
      customCodec((data) => dump(data, (field) => [openForm(field), field.value])),
      customCodec((data) => dump(data, (field) => ({ ...openForm(field), more: 1 }))),
      downcasting((data) => JSON.parse(dump(data))),
    ];
    const dbs = [...sound, ...leaking].flatMap((codec) =>
      [true, false].map((checks) => ({ db: connect({ codec, checks }), isSound: sound.includes(codec) })),
    );
    const [stored, appends]: [unknown[], Promise<unknown>[]] = [[], []];
    for (let round = 0; round < 200; round++) {
      const field = () => new Personal(`drawn${draw.below(3)}`, draw.below(8) ? [VALUE, draw.value(2)] : null);
      const [data, { db, isSound }] = [[draw.value(3, field), field()], draw.oneOf(dbs)];
      const appended = db.append(placed(data, "drawn"));
      appends.push(
        appended.then(
          ({ versions: [version = -1] }) => (stored[version] = data),
          (error) => ok(!isSound && isRefusal(error), error),
        ),
      );
    }
    await Promise.all(appends);
    ok(stored.length > 80 && stored.length < 140, `${stored.length}`);
    const read = [];
    for await (const { payload, data } of connect().read("drawn")) {
      ok(!JSON.stringify(JSON.parse(`${payload}`)).includes(VALUE));
      read.push(data);
    }
    deepEqual(read, stored);
  });

  it("are refused after any ordinary mistake, with checks and without", async () => {
    const mistakes: Record<string, () => unknown> = {
      spread: () => ({ to: { ...ann() } }),
      "spread with the value": () => ({ to: { ...ann(), value: VALUE } }),
      structuredClone: () => structuredClone({ to: ann() }),
      "a clone by JSON": () => JSON.parse(JSON.stringify({ to: ann() })),
      "a toJSON that unwraps": () => ({ toJSON: () => ({ to: ann().value }) }),
      "a toJSON that builds the form": () => ({ toJSON: () => [openForm(ann())].map((to) => [to, to.value]) }),
      "a getter": () => Object.defineProperty({ to: ann() }, "short", { get: () => ann().value, enumerable: true }),
      "a toJSON that throws": () => ({ toJSON: () => JSON.parse(`${ann().value}`) }),
      NaN: () => ({ to: new Personal("ann", Number.NaN) }),
      "an invalid Date": () => ({ to: new Personal("ann", new Date(VALUE)) }),
      "a function": () => ({ to: new Personal("ann", () => VALUE) }),
      "a bigint": () => ({ to: new Personal("ann", { [VALUE]: 1n }) }),
    };
    for (const db of [true, false].flatMap((checks) => [
      connect({ checks }),
      connect({ checks, codec: codecOf({}) }),
    ])) {
      for (const [name, data] of Object.entries(mistakes)) await rejects(db.append(placed(data())), isRefusal, name);
    }
    for (const db of [connect(), connect({ codec: codecOf({}) })]) {
      for (const to of [new Map([["home", ann()]]), new Personal("ann", { [VALUE]: new Set([1]) })]) {
        await rejects(db.append(placed({ to })), isRefusal);
      }
    }
    const by = { toJSON: () => ann().value };
    await rejects(connect().append({ ...placed({}), metadata: { by } }), isRefusal);
    await rejects(connect({ hooks: { metadata: () => ({ by: ann() }) } }).append(placed({})), isRefusal);
    equal(await first(connect(), "refused"), undefined);
    throws(() => new Personal(VALUE, "ann"), isRefusal);
    throws(() => new Personal("ann", undefined), /TypeError.*null would read as forgotten/);
    for (const wrong of [secrets[0], "x".repeat(32), ["x".repeat(32)], null]) {
      throws(() => connect({ secrets: wrong as Json }), /an array of 32 bytes each/);
    }
  });

  it("let a downcast move a field, but read it only if it is declared plain", async () => {
    const copying = ({ to }: Json) => [openForm(to)].map((form) => ({ to: form, copy: form.value }))[0];
    for (const downcast of [copying, ({ to }: Json) => ({ to, initial: to.value[0] })]) {
      await rejects(connect({ codec: downcasting(downcast), checks: false }).append(placed({ to: ann() })), isRefusal);
    }
    const upcasters = [({ address }: Json) => ({ to: typeof address === "string" ? openForm(ann()) : address })];
    for (const plain of [false, true]) {
      const writes = { version: 1, plain, downcast: ({ to }: Json) => ({ address: plain ? to.value : to }) };
      const db = connect({ codec: codecOf({ upcasters, writes }) });
      await db.append(placed({ to: ann() }, `downcast-${plain}`));
      const { payload, data } = await first(db, `downcast-${plain}`);
      deepEqual([payload.includes(VALUE), data], [plain, { to: ann() }]);
    }
  });

  it("pass through a validator, whose errors lose their text", async () => {
    const parse = ({ born }: Json) => ({ born: new Personal(born.subject, born.value && new Date(born.value)) });
    const [data, db] = [{ born: new Personal("parsed", new Date(0)) }, connect({ codec: codecOf({ parse }) })];
    await db.append([placed(data, "parsed")]);
    deepEqual((await first(db, "parsed")).data, data);
    await rejects(connect({ codec: codecOf({}) }).append(placed(data)), /Placed.born would be read back as another/);
    const stripping = codecOf({ parse: ({ to }) => ({ to: { value: to.value } }) });
    await rejects(connect({ codec: stripping }).append(placed({ to: ann() })), isRefusal);

    const strict = connect({ codec: codecOf({ parse: ({ to }) => JSON.parse(to.value) }) });
    await rejects(strict.append(placed({ to: ann() })), isRefusal);
    await connect().append(placed({ to: ann() }, "invalid"));
    const event = await first(strict, "invalid");
    throws(
      () => event.data,
      (error) => error instanceof DecodingError && /SyntaxError/.test(`${error}`) && !/Quince/.test(printed(error)),
    );
  });

  it("stay sealed for an upcaster without a secret, and can't be appended so", async () => {
    await connect().append(placed({ cents: 5, to: ann() }, "sealed"));
    const { data } = await first(connect({ secrets: [], upcasters: { Placed: [(json) => json] } }), "sealed");
    deepEqual([data.cents, data.to.subject, data.to.isSealed], [5, "ann", true]);
    for (const name of ["value", "isForgotten"]) throws(() => data.to[name], DecodingError);
    await rejects(connect().append(placed(data)), isRefusal);
    for (const upcaster of [({ to }: Json) => to.value ?? null, ({ to }: Json) => ({ ...to })]) {
      const event = await first(connect({ secrets: [], upcasters: { Placed: [upcaster] } }), "sealed");
      throws(() => event.data, DecodingError);
    }
  });

  it("show in nothing that is printed, and are sealed anew in a copy of their event", async () => {
    const db = connect();
    const outcome = await db.decide(() => placed({ to: ann() }, "printed-1"));
    const [event, batch] = [await first(db, "printed-1"), (await db.project("$ce-printed").next()).value];
    const payload = codecOf({}).encode(placed(ann()));
    for (const it of [ann(), { ...ann() }, outcome, event, batch, payload, db, given(placed(ann())).events]) {
      ok(!printed(it).includes("Quince"), printed(it));
    }
    equal(JSON.stringify(event.data), '{"to":{"$personal":"ann"}}');
    await db.append({ ...event, stream: "printed-2" });
    const copy = await first(db, "printed-2");
    deepEqual([copy.data, copy.metadata], [{ to: ann() }, { sealed_version: 1 }]);
    await rejects(db.append(placed(event.payload)), isRefusal);
  });

  it("are compared by subject and value, also in tests without a server", async () => {
    for (const other of [new Personal("bob", VALUE), new Personal("ann", "Elm Street"), new Personal("ann", null)]) {
      notDeepEqual(ann(), other);
    }
    for (const history of [given(placed(ann(), "s")), givenWith(codecOf({}))(placed(ann(), "s"))]) {
      const events = await history.when(async (view) => placed((await view.read("s"))[0]?.data));
      deepEqual(events, [placed(ann())]);
      await rejects(
        history.when(() => placed({ ...ann() })),
        isRefusal,
      );
    }
  });

  it("are counted across two copies of the package", async () => {
    const other = secondCopy();
    ok(other.Personal !== Personal);
    const data = { to: new other.Personal("ann", VALUE) };
    for (const [index, codec] of [undefined, other.jsonCodec({ Placed: {} })].entries()) {
      const db = connect({ codec });
      await db.append(placed(data, `copy-${index}`));
      const event = await first(db, `copy-${index}`);
      deepEqual([event.payload.includes(VALUE), event.data.to.value], [false, VALUE]);
    }
    const codec = customCodec(({ to }) => JSON.stringify(to.value));
    await rejects(connect({ codec, checks: false }).append(placed(data)), isRefusal);
  });

  it("keep a state out of snapshots, even if its events are plain", async () => {
    const warnings: string[] = [];
    const db = connect({ logger: { warn: (text) => void warnings.push(text), error() {} } });
    await db.append(placed(1, "state"));
    const conversions = [{}, { dump: (state: Personal) => state.value, load: ann }];
    for (const [schema, conversion] of conversions.entries()) {
      const snapshots = { schema, every: 1, ...conversion };
      await db.decide(async (view) => void (await view.fold("state", { initialState: ann, evolve: ann, snapshots })));
      match(`${warnings[schema]}`, /with personal fields/);
    }
    equal(await first(db, "$ce-folded"), undefined);
  });

  it("keep a state out of snapshots if any step of its fold reads a value", async () => {
    const upcasting = (upcaster: (json: Json) => unknown) => ({ upcasters: [upcaster], writes: { version: 2 } });
    const evolve = (_: unknown, { data }: Json) => data.value ?? data;
    const cases: Record<string, [Schema<Json>, object?]> = {
      upcaster: [upcasting(ann)],
      form: [upcasting((value) => ({ $personal: "ann", value }))],
      parse: [{ parse: ann }],
      unwrapping: [{ parse: () => ann().value }],
      closure: [{}, { evolve: () => ann().value }],
      initial: [{}, { initialState: () => ann().value, evolve: (state: unknown) => state }],
      unread: [upcasting(ann), { evolve: () => 1 }],
    };
    // The folds run at once, and the readings of the others must not cost the last one its snapshot.
    const folds = Object.entries(cases).map(async ([name, [schema, steps]]) => {
      const [stream, { db, warnings }] = [`steps-${name}`, listening({ codec: codecOf(schema) })];
      await connect().append(placed(VALUE, stream));
      const fold = { initialState: () => 0, evolve, snapshots: { schema: "s", every: 1 }, ...steps };
      for (const _ of [1, 2]) await db.decide(async (view) => void (await view.fold(stream, fold)));
      const stored = await first(connect(), snapshotStreamOf(stream) as string);
      deepEqual([stored?.data, warnings.length], name === "unread" ? [1, 0] : [undefined, 1], name);
    });
    await Promise.all(folds);
  });

  it("aren't stored by a plain downcast once their subject is forgotten, with or without a secret", async () => {
    const writes = { version: 1, plain: true, downcast: (to: Personal) => [to.value] };
    const codec = codecOf({ upcasters: [(json) => json], writes });
    for (const [index, own] of [secrets, [], undefined].entries()) {
      const [subject, db] = [`plain${index}`, connect({ codec, checks: false, secrets: own })];
      const event = placed(new Personal(subject, VALUE), subject);
      await db.append(event);
      equal(await first(db, `sealkey-${subject}`), undefined);
      await connect().append(event);
      await db.append(event);
      await db.forget(subject);
      await rejects(db.append(event), ForgottenError);
      await rejects(
        db.decide(() => event),
        ForgottenError,
      );
      deepEqual((await db.append(placed(new Personal(subject, null), subject))).versions, [3]);
    }
  });

  it("are refused in the shape that a validator makes of them, if the client has a secret", async () => {
    const [db, to] = [connect({ checks: false }), { value: VALUE, subject: "ann" }];
    const escaped = Buffer.from('{ "s\\u0075bject" : "ann", "value": null }');
    for (const event of [placed([{ to }, ann()]), placed(escaped), { ...placed(1), metadata: { to } }]) {
      await rejects(db.append(event), (error) => isRefusal(error) && /a further member/.test(`${error}`));
    }
    const genuine = [{ ...to, id: 1 }, { ...to, subject: "Re: hello" }, new Personal("ann", to), JSON.stringify(to)];
    await db.append(genuine.map((data) => placed(data, "genuine")));
    await connect({ secrets: [] }).append(placed(to, "genuine"));
  });

  it("get one warning for a copy of a value, and one for a Personal within a string", async () => {
    const [to, copy, lost] = [new Personal("ann", { lines: [VALUE, 'a "b" c d', "Zwolle"] }), /copy/, /serialised/];
    const cases: [object, RegExp?][] = [
      [{ data: { to, search: `at ${VALUE.toLowerCase()}` } }, copy],
      [{ data: { to, search: 'a "b" c d' } }, copy],
      [{ metadata: { by: VALUE } }, copy],
      [{ tags: [`street:${VALUE}`] }, copy],
      [{ stream: VALUE }, copy],
      [{ data: JSON.stringify({ to }) }, lost],
      [{ data: Buffer.from("\xff$Personal", "latin1") }, lost],
      [{ metadata: { by: `${to}` } }, lost],
      [{ data: { to, again: to, city: "Zwolle", note: new Personal("ann", "$personal") } }],
    ];
    for (const [parts, wanted] of cases) {
      const [{ db, warnings }, event] = [listening(), { ...placed({ to }, "traces"), ...parts }];
      await db.append([event, event]);
      equal(warnings.length, wanted ? 1 : 0, inspect(parts));
      if (wanted) ok(wanted.test(`${warnings}`) && !/quince/i.test(`${warnings}`), `${warnings}`);
    }
    const { db, warnings } = listening({ secrets: [] });
    await db.append(placed(`${to}`, "traces"));
    deepEqual(warnings, []);
  });

  it("don't print in an upcaster, which can't drop a value in silence", async () => {
    await connect().append([placed({ to: ann() }, "upcast-sealed"), placed({}, "upcast-plain")]);
    const read = (stream: string, step: (json: Json) => unknown) =>
      first(connect({ upcasters: { Placed: [step] } }), stream);
    ok(!(await read("upcast-sealed", printed)).data.includes("Quince"));
    const { data } = await read("upcast-sealed", ({ to }) => ({ ...to, value: [to.value] }));
    deepEqual(data, new Personal("ann", [VALUE]));
    for (const stream of ["upcast-sealed", "upcast-plain"]) {
      for (const form of [{ $personal: "ann" }, { $personal: "ann", value: undefined }]) {
        const event = await read(stream, () => ({ to: form }));
        throws(() => event.data, /DecodingError.*without a value/);
      }
    }
  });

  it("are refused with advice for a clone, NaN, and a secret of equal bytes", async () => {
    const clone = Object.assign(Object.create(Personal.prototype), ann()); // as lodash's cloneDeep makes it
    for (const db of [connect({ checks: false }), connect({ codec: codecOf({}) })]) {
      await rejects(db.append(placed({ clone })), /a clone or proxy of a Personal has no value/);
      await rejects(db.append(placed(new Personal("ann", Number.NaN))), /would be stored as null/);
    }
    throws(() => connect({ secrets: [...secrets, Buffer.alloc(32, 7)] }), /equal bytes/);
  });

  it("are demanded at the paths that a schema declares, when writing and reading", async () => {
    const personal = ["email", "lines.*.to"];
    const db = connect({ codec: codecOf({ personal }), checks: false });
    const sound = [{ email: ann(), lines: [{ to: ann() }, {}] }, { email: null, lines: { a: { to: ann() } } }, {}];
    for (const [index, data] of sound.entries()) {
      await db.append(placed(data, `declared-${index}`));
      deepEqual((await first(db, `declared-${index}`)).data, data);
    }
    const plain = [
      { email: VALUE },
      { email: "" },
      { lines: [{}, { to: {} }] },
      { lines: { [VALUE]: { to: 1 } } },
      { lines: VALUE },
      [{ email: VALUE }],
    ];
    const isNamed = (error: unknown) => /declared personal/.test(`${error}`) && !printed(error).includes("Quince");
    for (const [index, data] of plain.entries()) {
      await rejects(db.append(placed(data)), (error) => error instanceof TypeError && isNamed(error));
      await connect().append(placed(data, `undeclared-${index}`));
      const event = await first(db, `undeclared-${index}`);
      throws(
        () => event.data,
        (error) => error instanceof DecodingError && isNamed(error),
      );
    }
    const upcasters = [({ email }: Json) => ({ email: { $personal: "ann", value: email } })];
    const upcasting = connect({ codec: codecOf({ personal, upcasters, writes: { version: 2 } }) });
    deepEqual((await first(upcasting, "undeclared-0")).data, { email: ann() });
    for (const wrong of ["email", [""], ["a..b"], ["lines[*].to"], ["lines[].to"], ["lines[0]"], ["a."], [1]]) {
      throws(() => codecOf({ personal: wrong as Json }), /an array of paths/);
    }
  });

  it("are refused at a path that a schema with paths doesn't name, but are still read there", async () => {
    const shared = { to: ann() };
    const cases: [string[], unknown, string][] = [
      [["adress"], { address: ann() }, "Placed.address"],
      [["to.street"], { to: ann() }, "Placed.to"],
      [["lines.0.to"], { lines: [shared, shared] }, "Placed.lines.1"],
      [[], { lines: [shared] }, "Placed"],
    ];
    for (const [index, [personal, data, place]] of cases.entries()) {
      const db = connect({ codec: codecOf({ personal }), checks: false });
      await rejects(db.append(placed(data)), (error) => isRefusal(error) && `${error}`.includes(`${place} has a P`));
      await connect().append(placed(data, `unnamed-${index}`));
      deepEqual((await first(db, `unnamed-${index}`)).data, data);
    }
  });

  it("are refused if a toJSON returns a plain value at a declared path, also without checks", async () => {
    const db = connect({ codec: codecOf({ personal: ["order.to"] }), checks: false });
    for (const data of [{ toJSON: () => ({ order: { to: VALUE } }) }, { order: { toJSON: () => ({ to: VALUE }) } }]) {
      await rejects(db.append(placed(data)), /TypeError.*declared personal/);
    }
    const order = { to: ann(), toJSON: () => ({ to: order.to }) } as { to: Personal };
    await db.append(placed({ order }, "own-json"));
    deepEqual((await first(db, "own-json")).data, { order: { to: ann() } });
  });

  it("get one warning for each path that has never led to a field", async () => {
    const { db, warnings } = listening({ codec: codecOf({ personal: ["adress", "note", "lines.*.to", "read"] }) });
    await connect().append(placed({ read: ann() }, "unmatched"));
    await first(db, "unmatched");
    await db.append(placed({ address: "Elm Street", note: null, lines: [{}, { to: ann() }] }, "unmatched"));
    await db.append(placed({}, "unmatched"));
    equal(warnings.length, 1);
    match(`${warnings}`, /^Placed.adress is declared personal, but no event/);
  });

  it("are refused if they couldn't be read after forget", async () => {
    const data = [ann(), new Personal("bob", "Elm Street")];
    const cases: [(all: Json[]) => unknown, RegExp][] = [
      [(all) => all.map((one) => one.value.length && one), /couldn't be read after forget/],
      [(all) => (all[1].isForgotten && all[0].value ? JSON.parse(all[0].value) : all), /after forget.*SyntaxError/],
      [(all) => all.filter((one) => one.value), /would lose personal fields/],
      [(all) => [...new Map(all.map((one) => [one.value, one])).values()], /would lose personal fields/],
    ];
    for (const [parse, wanted] of cases) {
      const decode = ({ bytes }: Json) =>
        parse(JSON.parse(`${bytes}`).map((form: Json) => new Personal(form.$personal, form.value)));
      for (const codec of [codecOf({ parse }), { ...customCodec(dump), decode }]) {
        await rejects(connect({ codec }).append(placed(data)), (error) => isRefusal(error) && wanted.test(`${error}`));
        await connect({ codec, checks: false }).append(placed(data, "unchecked"));
      }
    }
  });

  it("cost the check at most five further decodings, and none without a value", async () => {
    const seen: string[] = [];
    const parse = (all: Personal[]) => seen.push(all.map(({ value }) => value ?? "-").join("")) && all;
    const db = connect({ codec: codecOf({ parse }) });
    for (const values of [[], [null], [1], [1, 2, 3, 4, 5]]) {
      const data = values.map((value) => new Personal(`tried${value}`, value));
      await db.append(placed(data, "tried"));
    }
    deepEqual(seen, ["", "-", "1", "-", "12345", "-----", "-2345", "1-345", "12-45", "123-5"]);
  });

  it("can't be wrapped twice by an upcaster or a codec", async () => {
    await connect().append([placed(ann(), "twice"), placed(new Personal("ann", null), "twice-null")]);
    const wrappers = [
      (value: Json) => new Personal("ann", value),
      (value: Json) => [{ $personal: "ann", value: { lines: [value] } }],
      () => new Personal("ann", new Map([[1, openForm(ann())]])),
    ];
    for (const wrap of wrappers) {
      const codec = { ...customCodec(dump), decode: () => wrap(ann()) };
      const upcasters = { Placed: [wrap] };
      for (const options of [{ upcasters }, { upcasters, secrets: [] }, { codec }]) {
        for (const stream of ["twice", "twice-null"]) {
          const event = await first(connect(options), stream);
          throws(() => event.data, /DecodingError.*within another/);
        }
      }
    }
  });

  it("keep their subjects and their state through upcasters", async () => {
    const db = connect();
    await db.append(placed({ to: new Personal("kept", VALUE), by: new Personal("gone", VALUE) }, "upcast"));
    await db.forget("gone");
    const [kept, gone, other] = [new Personal("kept", VALUE), new Personal("gone", null), new Personal("other", 1)];
    const cases: [(json: Json) => unknown, unknown][] = [
      [({ to, by }) => [new Personal("other", to.value), by], /another subject/],
      [(json) => Object.assign(json, { by: other }), /another subject/],
      [({ to }) => new Personal("kept", to.value.street ?? null), /isn't forgotten/],
      [({ by }) => new Map([[1, new Personal("gone", { street: by.value })]]), /is forgotten/],
      [({ by }) => new Personal("gone", { street: by.value }), gone],
      [({ to }) => [to, { by: { $personal: "gone", value: "unknown" } }], [kept, { by: gone }]],
      [({ to, by }) => [to, by, other], [kept, gone, other]],
      [({ to }) => to, kept],
    ];
    for (const [upcaster, wanted] of cases) {
      const codec = codecOf({ upcasters: [upcaster], writes: { version: 2 } });
      for (const options of [{ codec }, { upcasters: { Placed: [upcaster] } }]) {
        const event = await first(connect(options), "upcast");
        const isWanted = (error: unknown) => error instanceof DecodingError && (wanted as RegExp).test(error.message);
        if (wanted instanceof RegExp) throws(() => event.data, isWanted);
        else deepEqual(event.data, wanted);
      }
    }
  });

  it("can't be moved to another stored subject by an upcaster", async () => {
    const pairOf = (a: unknown, b: unknown) => [new Personal("ann", a), new Personal("bob", b)];
    async function upcast(stream: string, stored: unknown, upcaster: (json: Json) => unknown) {
      await connect().append(placed(stored, stream));
      return (await first(connect({ upcasters: { Placed: [upcaster] } }), stream)).data;
    }
    const [pair, twins] = [pairOf(VALUE, { street: VALUE }), pairOf(VALUE, VALUE)];
    const move = ([, b]: Json) => new Personal("ann", b.value);
    await rejects(upcast("moved", pair, move), /DecodingError.*another subject/);
    const swap = ([a, b]: Json) => pairOf(b.value, a.value);
    await rejects(upcast("swapped", pair, swap), /DecodingError.*another subject/);
    deepEqual(await upcast("twins", twins, move), twins[0]);
    const grow = ([a, b]: Json) => pairOf(a.value + 1, b.value + 1);
    deepEqual(await upcast("ages", pairOf(30, 31), grow), pairOf(31, 32));
    const enlarge = ([a, b]: Json) => pairOf(BigInt(a.value), b.value);
    deepEqual(await upcast("bigint", pairOf(30, 31), enlarge), pairOf(30n, 31));
  });

  it("are refused if the subject comes from a missing id", async () => {
    const db = connect();
    const plain = connect({ codec: downcasting((to) => to.value, true), checks: false });
    for (const subject of ["undefined", "user-null", "user_None", "a.undefined{acme}", "{acme}null", "cundefined"]) {
      for (const client of [db, plain]) {
        await rejects(client.append(placed(new Personal(subject, VALUE))), /TypeError.*id is missing/);
      }
      await db.append(placed(new Personal(subject, null), "missing-id"));
      await db.forget(subject);
    }
    deepEqual((await first(db, "missing-id")).data, new Personal("undefined", null));
    for (const subject of ["x7null", "null-7", "c7{null}"]) await db.append(placed(new Personal(subject, 1), "ids"));
  });

  it("get a warning for a copy in another event of the commit", async () => {
    const { db, warnings } = listening();
    const noted = { stream: "copies", type: "Noted", data: { to: VALUE } };
    await db.append(placed(ann(), "copies"));
    await db.append(noted);
    equal(warnings.length, 0);
    await db.append([noted, placed(ann(), "copies")]);
    const many = Array.from({ length: 100 }, (_, index) => placed(new Personal("ann", `Street ${index}.`), "copies"));
    await db.append([...many, placed([ann(), VALUE], "copies")]);
    equal(warnings.length, 2);
    match(`${warnings}`, /type Noted has a text from a personal value.*type Placed has a text/);
  });

  it("get a warning for a printed Personal within a value", async () => {
    for (const text of [`Dear ${ann()}`, JSON.stringify(ann())]) {
      const { db, warnings } = listening();
      await db.append(placed(new Personal("ann", { text }), "printed-within"));
      match(`${warnings}`, /serialised into a string/);
    }
  });

  it("need their upcasters in an array", () => {
    for (const wrong of [ann, { 1: ann }] as Json[]) {
      throws(() => codecOf({ upcasters: wrong, writes: { version: 2 } }), /upcasters of Placed must be an array/);
      throws(() => connect({ upcasters: { Placed: wrong } }), /upcasters of Placed must be an array/);
    }
  });

  it("give hooks and loggers no text of the application's errors, and callers the error itself", async () => {
    const seen: unknown[] = [];
    const watch = <T>(_: unknown, next: () => Promise<T>) =>
      next().catch((error) => seen.push(error) && Promise.reject(error));
    const log = (...all: unknown[]) => void seen.push(...all);
    const db = connect({
      hooks: { calling: watch as Json, handling: watch as Json },
      logger: { warn: log, error: log },
    });
    const thrown = new RangeError(`no such street\n    at ${VALUE}`, { cause: VALUE });
    await rejects(
      db.decide(() => Promise.reject(thrown)),
      (error) => error === thrown,
    );
    const errors = [thrown, VALUE, new sierradb.Park("no such street", { cause: thrown })];
    await db.append(errors.map(() => placed(ann(), "failing")));
    const group = { key: "failing", name: "g", maxDeliveries: 1 };
    await db.work(group, (_, { version }) => Promise.reject(errors[version]), { follow: false });
    equal(seen.length, 1 + 3 * errors.length);
    match(printed(seen), /RangeError\s+at .*personal\.test\.js.*Park: no such street/s);
    ok(!printed(seen).includes("Quince"), printed(seen));
  });

  it("fetch the keys of more subjects than a pipeline has", async () => {
    const db = connect();
    const data = Array.from({ length: 1001 }, (_, index) => new Personal(`many${index}`, index));
    await db.append(placed(data, "many"));
    await db.forget("many1000");
    data[1000] = new Personal<number>("many1000", null);
    deepEqual((await first(db, "many")).data, data);
  });
});
