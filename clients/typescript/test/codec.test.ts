// Shows that a codec either reads an event back equal or refuses it, and how it treats schemas and unknown types.
// `givenWith` encodes and decodes events without a server. KEPT has values that survive JSON, and LOST some that don't.

import { deepEqual, equal, ok, rejects, throws } from "node:assert/strict";
import { describe, it } from "node:test";
import { type Codec, DecodingError, jsonCodec } from "../src/index.js";
import { givenWith } from "../src/testing.js";

class Money {
  #cents = 1990;
  get cents() {
    return this.#cents;
  }
}
class Card {
  number = "1";
}

const KEPT = [0, -1.5, 2 ** 60, "", "ä\u0000\ud800", true, null];
const LOST = [Number.NaN, 1n, new Date(0), new Map(), new Money(), new Card(), Buffer.of(1), [undefined], Symbol()];

/** Returns a seeded source of numbers below a limit. */
function chanceOf(seed: number): (limit: number) => number {
  let state = seed;
  return (limit) => {
    state = (Math.imul(state, 1103515245) + 12345) >>> 0;
    return (state >>> 8) % limit;
  };
}

/** Builds a random value: one of KEPT or LOST, an array, an object, or rarely an array with a property. */
function anyValue(chance: (limit: number) => number, depth: number): unknown {
  const parts = () => Array.from({ length: chance(4) }, () => anyValue(chance, depth - 1));
  const kind = chance(depth ? 12 : 8);
  if (kind < 7) return KEPT[kind];
  if (kind === 7) return LOST[chance(LOST.length)];
  if (kind < 10) return parts();
  const object = Object.fromEntries(parts().map((part, index) => [["a", "__proto__", "toString"][index], part]));
  return chance(20) ? object : Object.assign([1], { extra: object });
}

describe("a codec", () => {
  it("reads any value back equal, or refuses it", () => {
    const given = givenWith(jsonCodec({ T: {} }));
    let refused = 0;
    for (let seed = 1; seed <= 2000; seed++) {
      const data = { part: anyValue(chanceOf(seed), 4) };
      let back: unknown;
      try {
        back = given({ stream: "s", type: "T", data }).events[0]?.data;
      } catch (error) {
        ok(error instanceof TypeError, `seed ${seed}: ${error}`);
        refused++;
        continue;
      }
      deepEqual(back, data, `seed ${seed}`);
    }
    // The bounds only show that both outcomes are common.
    ok(refused > 100 && refused < 1000, `${refused} were refused`);
  });

  it("takes a Date that its parse restores", () => {
    type Booked = { type: "Booked"; data: { at: Date } };
    const given = givenWith(jsonCodec<Booked>({ Booked: { parse: ({ at }) => ({ at: new Date(at) }) } }));
    const data = { at: new Date(5) };
    deepEqual(given({ stream: "s", type: "Booked", data }).events[0]?.data, data);
  });

  it("may be the application's own", async () => {
    type Counted = { type: "Counted"; data: bigint };
    const codec: Codec<Counted> = {
      encode: ({ data }) => ({ type: "n", schemaVersion: 3, bytes: Buffer.from(`${BigInt.asUintN(70, data)}`) }),
      typeOf: (stored) => (stored === "n" ? "Counted" : undefined),
      decode: ({ bytes }) => BigInt(`${bytes}`),
    };
    const { events, when } = givenWith(codec)({ stream: "s", type: "Counted", data: 2n ** 65n });
    deepEqual([events[0]?.type, events[0]?.data, events[0]?.metadata], ["Counted", 2n ** 65n, { schema_version: 3 }]);
    await rejects(
      when(() => ({ stream: "s", type: "Counted", data: -1n })),
      /Counted would be read back as another/,
    );
  });

  // An upcaster makes schema version 2. A schema must then say which version it writes, and 1 needs a downcast.
  it("names mistakes in its schemas", () => {
    const same = (json: unknown) => json;
    throws(() => jsonCodec({ T: { upcasters: [same] } }), /T needs writes: { version: 2 }/);
    throws(() => jsonCodec({ T: { upcasters: [same], writes: { version: 1 } } }), /with a downcast/);
    throws(() => jsonCodec({ T: { aliases: ["U"] }, U: {} }), /U is already the type of T/);
    throws(() => jsonCodec({ T: { alias: ["U"] } as never }), /got 'alias'/);
    throws(() => givenWith(jsonCodec({ T: {} }))({ stream: "s", type: "U" }), /U is none of the codec's types: T/);
  });

  // The event is stored while the codec knows its type, and folded when it doesn't. An ignored type doesn't fail the
  // fold, but still reaches `evolve`, so the count is 1.
  it("lets a fold skip only the types that it ignores", async () => {
    const writer = jsonCodec({ T: {}, Old: {} });
    for (const ignores of [[], ["Old"]]) {
      const reader = jsonCodec({ T: {} }, { ignores });
      const codec: Codec = {
        encode: (event) => writer.encode(event),
        typeOf: (type) => (isWriting ? writer : reader).typeOf(type),
        decode: (payload) => writer.decode(payload),
        ignores: (type) => Boolean(reader.ignores?.(type)),
      };
      let isWriting = true;
      const { when } = givenWith(codec)({ stream: "s", type: "Old" });
      isWriting = false;
      const count = when(async (view) =>
        equal(await view.fold("s", { initialState: () => 0, evolve: (n) => n + 1 }), 1),
      );
      await (ignores.length ? count : rejects(count, DecodingError));
    }
  });
});
