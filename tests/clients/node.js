// node-redis. What each of these programs does: tests/clients/run.
const assert = require("assert");
const { readFileSync } = require("fs");
const { createClient, WatchError } = require("redis");

function map(flat) {
  assert(Array.isArray(flat), String(flat));
  const out = {};
  for (let i = 0; i < flat.length; i += 2) out[flat[i]] = flat[i + 1];
  return out;
}

async function checkStreams(client, stream) {
  assert.strictEqual(await client.xAdd(stream, "*", { event_name: "Made", payload: "a\0b" }), "0-1");
  const entries = await client.xRange(stream, "-", "+");
  assert(entries.length === 1 && entries[0].id === "0-1" && entries[0].message.payload === "a\0b");
  const news = await client.xRead({ key: stream, id: "0" }, { COUNT: 10, BLOCK: 1000 });
  assert.deepStrictEqual(news, [{ name: stream, messages: entries }]);
  const addNext = () => client.multi().xAdd(stream, "*", { event_name: "Counted" }).exec();
  await client.watch(stream);
  await client.xAdd(stream, "*", { event_name: "Faster" });
  await assert.rejects(addNext(), WatchError);
  await client.watch(stream);
  assert.deepStrictEqual(await addNext(), ["2-1"]);
}

async function checkDeletion(client, stream) {
  const TRIM = { strategy: "MAXLEN", strategyModifier: "~", threshold: 3, limit: 10 };
  for (let i = 0; i < 5; i++) await client.xAdd(stream, "*", { a: "b" }, { TRIM });
  assert.strictEqual(await client.xTrim(stream, "MINID", 3), 1);
  assert.strictEqual(await client.xDel(stream, ["2-1", "4-1"]), 1);
  assert.strictEqual(await client.xLen(stream), 2);
  assert.strictEqual(await client.del(stream), 1);
}

async function checkOrder(client, stream) {
  const [{ id: start }] = await client.xRevRange("$all", "+", "-", { COUNT: 1 });
  const ids = [];
  for (let i = 0; i < 8; i++) {
    const position = BigInt(map(await client.sendCommand(["EAPPEND", `${stream}-${i}`, "Made"])).position);
    ids.push(`${position / 1000000n}-${position % 1000000n}`);
  }
  const entries = await client.xRange("$all", "(" + start, "+");
  assert.deepStrictEqual(entries.map((entry) => entry.id), ids);
  const news = await client.xRead({ key: "$all", id: ids[5] }, { BLOCK: 1000 });
  assert.deepStrictEqual(news, [{ name: "$all", messages: entries.slice(6) }]);
}

async function main([port, stream]) {
  const tls = process.env.CA ? { tls: true, ca: readFileSync(process.env.CA) } : {};
  const client = createClient({ socket: { host: "localhost", port: Number(port), ...tls } });
  client.on("error", (error) => { throw error; });
  await client.connect();
  const made = map(await client.sendCommand(["EAPPEND", stream, "Made", "PAYLOAD", "a\0b"]));
  assert(made.event_id.length === 36 && made.stream_version === 0);
  const event = map(await client.sendCommand(["EGET", made.event_id]));
  assert(event.payload === "a\0b" && event.stream_id === stream);
  await assert.rejects(client.sendCommand(["EAPPEND", stream, "Made", "EXPECTED_VERSION", "empty"]), /WRONGVER /);
  const page = map(await client.sendCommand(["ESCAN", stream, "-", "+"]));
  assert(page.has_more === 0 && page.events.length === 1);
  assert.strictEqual(await client.sendCommand(["ESVER", stream]), 0);
  await checkStreams(client, stream + "-redis");
  await checkDeletion(client, stream + "-deleted");
  await checkOrder(client, stream + "-all");
  await client.quit();
  console.log("ok");
}

main(process.argv.slice(2)).catch((error) => { console.error(error); process.exit(1); });
