// Fuzzes the scanner of personal fields against JSON.parse, with fixed seeds. A reviver sees each object of a text, so it
// tells which fields the scanner must find, and which texts it must refuse.

import { deepEqual, equal, ok, throws } from "node:assert/strict";
import { isUtf8 } from "node:buffer";
import { describe, it } from "node:test";
import { scan, withVersion } from "../src/scanning.js";
import { Drawing } from "./drawing.js";

const ROUNDS = 1200;
const RESERVED = /"\$(personal|sealed)":/;

/** Returns a field, or now and then something that only looks like one. */
function fieldFrom(draw: Drawing): unknown {
  const [$personal, value] = [draw.oneOf(["c1", "c-2{t}"]), draw.value(2)];
  if (draw.below(6)) return draw.oneOf([{ $personal, value }, { $sealed: `${$personal}:Ab+/` }]);
  return draw.oneOf([
    { $personal },
    { $personal, value, more: 1 },
    { $personal: "c 1", value },
    { $personal: 1, value },
    { $personal, value: [{ $personal, value }] },
    { $personal, $sealed: "c1:" },
    { $sealed: "c1" },
    { $sealed: ["c1:"] },
  ]);
}

/** Parses a text with the array ["field", subject, content] for each field. Returns nothing if it must be refused. */
function expected(text: string): { json: unknown } | undefined {
  const fields = new Set<unknown>();
  const hasField = (json: unknown): boolean =>
    fields.has(json) || Object.values(json instanceof Object ? json : {}).some(hasField);
  const json = JSON.parse(text, (_, it) => {
    const names = Object.keys(it ?? {}).sort();
    const sealed = names.length === 1 && typeof it.$sealed === "string" && /^([\w.{}-]+):(.*)$/s.exec(it.$sealed);
    const isOpen = names.length === 2 && `${names}` === "$personal,value" && typeof it.$personal === "string";
    if (!sealed && !(isOpen && /^[\w.{}-]+$/.test(it.$personal) && !hasField(it.value))) return it;
    const field = sealed ? ["field", sealed[1], sealed[2]] : ["field", it.$personal, it.value];
    fields.add(field);
    return field;
  });
  return RESERVED.test(JSON.stringify(json).replace(/\\./g, "_")) ? undefined : { json };
}

/** Compares the scanner with JSON.parse, and returns what kind of bytes these are. */
function compare(bytes: Buffer): string {
  const text = bytes.toString();
  let wanted: ReturnType<typeof expected>;
  try {
    ok(isUtf8(bytes));
    wanted = expected(text);
  } catch {
    equal(scan(bytes), undefined, text);
    return "malformed";
  }
  if (!wanted) {
    throws(() => scan(bytes), TypeError, text);
    return "refused";
  }
  const found = scan(bytes);
  const replaced = found?.replacing(({ subject, content, isSealed }) => {
    equal(content, isSealed ? content : content.trim());
    return `["field","${subject}",${isSealed ? JSON.stringify(content) : content}]`;
  });
  deepEqual(JSON.parse(replaced ?? text), wanted.json, text);
  return found ? "fields" : "none";
}

describe("the scanner of personal fields", () => {
  it("agrees with JSON.parse on any spelling, and on corrupt bytes", () => {
    const kinds = new Map<string, number>();
    for (let [round, draw] = [0, new Drawing(1)]; round < ROUNDS; round++) {
      const bytes = Buffer.from(draw.spelling(draw.value(3, () => fieldFrom(draw))));
      const corrupt = Buffer.from(bytes);
      corrupt[draw.below(bytes.length)] = draw.oneOf([...Buffer.from('"\\{}[],: $u'), 0, 0xff]);
      for (const kind of [bytes, corrupt, bytes.subarray(0, draw.below(bytes.length))].map(compare)) {
        kinds.set(kind, (kinds.get(kind) ?? 0) + 1);
      }
    }
    for (const kind of ["malformed", "refused", "fields", "none"]) ok(Number(kinds.get(kind)) > ROUNDS / 20, kind);
  });

  it("refuses a repeated name, which JSON.parse hides", () => {
    for (const text of [
      '{"$personal":"c1","value":"Ann","value":null}',
      '{"$personal":"c1","$personal":"c2"}',
      '{"$sealed":"c1:","$sealed":"c2:"}',
      '{"a":{"$sealed":1},"a":2}',
    ]) {
      throws(() => scan(text), /reserved/);
    }
  });

  it("takes any depth", () => {
    const text = `${'[{"a":'.repeat(30_000)}{"$personal":"c1","value":7}${"}]".repeat(30_000)}`;
    deepEqual(
      scan(text)?.fields.map(({ content }) => content),
      ["7"],
    );
  });

  it("changes nothing in metadata but sealed_version", () => {
    for (let [round, draw] = [0, new Drawing(2)]; round < ROUNDS / 3; round++) {
      const rest = { a: draw.value(2), value: draw.value(2) };
      const text = draw.spelling({
        a: rest.a,
        ...(draw.below(2) && { sealed_version: draw.value(1) }),
        value: rest.value,
      });
      deepEqual(JSON.parse(`${withVersion(Buffer.from(text), false)}`), rest);
      deepEqual(JSON.parse(`${withVersion(text, true)}`), { ...rest, sealed_version: 1 });
    }
    equal(withVersion('{"id":12345678901234567890,"sealed_version":1}', false), '{"id":12345678901234567890}');
  });
});
