// Measures this library against plain ioredis, for tests/bench/library. The arguments are a URL, the number of streams
// `order-N` that the store has, and the number of cycles. A cycle reads a random stream and appends to it.
//
// Each input line is "SIDE WORK NUMBER", and is answered by one number. SIDE is library, plain or apart. WORK is:
//
// * cycles: cycles a second, with NUMBER concurrent callers.
// * replay: events a second, in a read of `$all`.
// * memory: the library's live bytes after NUMBER events of such a read.
// * encode: microseconds for each of NUMBER events, with the codec's checks only on the side library.

import { randomInt, randomUUID } from "node:crypto";
import { createInterface } from "node:readline";
import { Redis } from "ioredis";
import { Converter } from "../src/converting.js";
import { ALL_FIELDS, type Row, STREAM_FIELDS } from "../src/events.js";
import { Client, jsonCodec } from "../src/index.js";

const [url = "", streams, cycles] = process.argv.slice(2);
// The JSON has 200 bytes.
const data = { text: "x".repeat(189) };
const db = new Client<{ type: "Added"; data: typeof data }>(url);
// As usual with ioredis, all callers share one connection. On the side "apart", each has its own.
const shared = new Redis(url, { protocol: 2 });
const apart = Array.from({ length: 64 }, () => shared.duplicate());
// A row's columns 2 and 3 are its event's type and payload.
const sizeOf = (row: Row) => (row[2].toString() === "Added" ? JSON.parse(row[3].toString()).text.length : 0);

const library = {
  cycle: (stream: string) =>
    db.decide(async (view) => {
      const events = await view.read(stream);
      const size = events.reduce((sum, event) => sum + (event.type === "Added" ? event.data.text.length : 0), 0);
      return size ? { stream, type: "Added", data } : Promise.reject(new Error(`${stream} is empty`));
    }),
  async replay() {
    let size = 0;
    for await (const event of db.read("$all")) if (event.type === "Added") size += event.data.text.length;
    return size;
  },
};

// Sends the library's commands by hand. Replies are flat maps. A stream's page ends with its token against erasures and
// its events, and a page of `$all` has has_more, next and events. ECOMMIT fails with WRONGVER if the stream has
// changed.
const plain = {
  async cycle(stream: string, redis = shared): Promise<unknown> {
    const page = await redis.callBuffer(
      "ESCAN",
      stream,
      "-",
      "+",
      "STATE",
      "CONSISTENCY",
      "NODE",
      "COUNT",
      1000,
      ...STREAM_FIELDS,
    );
    const [token, , rows] = (page as unknown[]).slice(-3) as [Buffer, Buffer, Row[]];
    if (!rows.reduce((sum, row) => sum + sizeOf(row), 0)) throw new Error(`${stream} is empty`);
    const guards = ["EXPECT", stream, rows.length - 1, "INTACT", stream, token.toString()];
    return redis
      .callBuffer("ECOMMIT", "REQUEST", randomUUID(), ...guards, "EVENT", stream, "Added", JSON.stringify(data))
      .catch((error) => (error.message.startsWith("WRONGVER") ? plain.cycle(stream, redis) : Promise.reject(error)));
  },
  async replay() {
    let size = 0;
    for (let [hasMore, start] = [1, "-"]; hasMore;) {
      const page = (await shared.callBuffer("ESCAN", "$all", start, "+", "COUNT", 1000, ...ALL_FIELDS)) as unknown[];
      [hasMore, start] = [Number(page[1]), `${page[3]}`];
      for (const row of page[5] as Row[]) size += sizeOf(row);
    }
    return size;
  },
};

async function liveBytesAfter(events: number) {
  for await (const _ of db.read("$all")) {
    if (--events > 0) continue;
    gc?.();
    gc?.(); // the first one frees buffers in the background
    return process.memoryUsage().heapUsed + process.memoryUsage().external;
  }
}

/** Returns the microseconds for one event. */
function encode(checks: boolean, count: number) {
  const converter = new Converter({ codec: jsonCodec({ Added: {} }), checks });
  const begun = performance.now();
  for (let done = 0; done < count; done++) converter.encode({ stream: "order-1", type: "Added", data });
  return (1000 * (performance.now() - begun)) / count;
}

async function measure(name: string, work: string, number: number) {
  const side: typeof plain = name === "library" ? library : plain;
  if (work === "encode") return encode(side === library, number);
  if (work === "memory") return liveBytesAfter(number);
  const begun = performance.now();
  let count = 0;
  const caller = async (own: Redis) => {
    while (count < Number(cycles)) {
      count++;
      await side.cycle(`order-${randomInt(Number(streams))}`, name === "apart" ? own : shared);
    }
  };
  if (work === "replay") count = (await side.replay()) / data.text.length;
  else await Promise.all(apart.slice(0, number).map(caller));
  return (1000 * count) / (performance.now() - begun);
}

createInterface(process.stdin)
  .on("close", () => process.exit())
  .on("line", async (line) => {
    const [side = "", work = "", number] = line.split(" ");
    console.log(await measure(side, work, Number(number)));
  });
