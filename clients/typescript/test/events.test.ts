// Tests that events are plain objects, and what JSON.stringify makes of them. `given` stores events without a server.

import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { describe, it } from "node:test";
import type { NewEvent, RecordedEvent } from "../src/index.js";
import { given } from "../src/testing.js";

async function stored(fields: Partial<NewEvent>): Promise<RecordedEvent> {
  let event: RecordedEvent | undefined;
  await given({ stream: "order-1", type: "Placed", ...fields }).when(async (view) => {
    [event] = await view.read("order-1");
  });
  ok(event);
  return event;
}

describe("a stored event", () => {
  it("is a plain object with nothing but its fields", async () => {
    const event = await stored({ data: { cents: 1 } });
    equal(Object.getPrototypeOf(event), Object.prototype);
    deepEqual(event, { ...event });
    equal(Object.keys(event).join(" "), Object.keys(structuredClone(event)).join(" "));
    ok(!Object.keys(event).includes("toJSON"));
  });

  it("has its bytes and the application's own fields in its JSON", async () => {
    const [data, metadata] = [Buffer.from('{"customer":9007199254740993}'), Buffer.from("signed")];
    const event = Object.assign(await stored({ data, metadata }), { tenant: "north", offset: 7n });
    const json = JSON.parse(JSON.stringify(event));
    deepEqual(Object.keys(json), Object.keys(event));
    deepEqual([Buffer.from(json.payload), Buffer.from(json.rawMetadata)], [data, metadata]);
    deepEqual([json.tenant, json.offset, json.position], ["north", "7", `${event.position}`]);
  });

  it("has no field in its JSON that the application has removed", async () => {
    const event: Partial<RecordedEvent> = await stored({ data: "secret" });
    for (const name of ["data", "payload"] as const) delete event[name];
    deepEqual(Object.keys(JSON.parse(JSON.stringify(event))), Object.keys(event));
  });

  it("has its payload in its JSON if it can't be decoded", async () => {
    const event = await stored({ data: Buffer.from("{}"), metadata: { schema_version: 2 } });
    throws(() => event.data, /schema version 2/);
    const json = JSON.parse(JSON.stringify(event));
    deepEqual(["data" in json, `${Buffer.from(json.payload)}`], [false, "{}"]);
  });

  it("follows a toJSON that the application has given to BigInt", async (test) => {
    test.after(() => Reflect.deleteProperty(BigInt.prototype, "toJSON"));
    Reflect.set(BigInt.prototype, "toJSON", function (this: bigint) {
      return `${this}n`;
    });
    const event = await stored({ data: { cents: 5n }, metadata: { after: 6n } });
    const { data, metadata, position } = JSON.parse(JSON.stringify(event));
    deepEqual([data, metadata, position], [{ cents: "5n" }, { after: "6n" }, `${event.position}n`]);
  });
});
