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

// Eight tasks with connections of the client's pool. Each wants 30 of the 100 that there are.
async function checkTransfers(client, stream) {
  const accounts = Array.from({ length: 9 }, (_, i) => `${stream}-${i}`), [source, ...targets] = accounts;
  const opening = accounts.reduce((all, account) => all.xAdd(account, "*", { cents: "100" }), client.multi());
  assert.deepStrictEqual(await opening.exec(), accounts.map(() => "0-1"));
  const balance = async (connection, account) =>
    (await connection.xRange(account, "-", "+")).reduce((sum, entry) => sum + Number(entry.message.cents), 0);
  await Promise.all(targets.map((target) => client.executeIsolated(async (own) => {
    for (;;) {
      await own.watch(source);
      if (await balance(own, source) < 30) return own.unwatch();
      try {
        return await own.multi().xAdd(source, "*", { cents: "-30" }).xAdd(target, "*", { cents: "30" }).exec();
      } catch (error) {
        if (!(error instanceof WatchError)) throw error;
      }
    }
  })));
  const balances = await Promise.all(accounts.map((account) => balance(client, account)));
  assert.deepStrictEqual(balances.sort((a, b) => a - b), [10, 100, 100, 100, 100, 100, 130, 130, 130]);
}

// Eight tasks, half of them with the client's pool and half on one connection. Each wants one of three places.
async function checkCourse(client, school) {
  const key = `{${school}}`, query = ["EVENT", "1", "Joined", "TAGS", school];
  const join = async (connection, student) => {
    for (;;) {
      const page = map(await connection.sendCommand(["EQUERY", key, ...query]));
      if (page.events.length === 3) return false;
      try {
        return await connection.multi().addCommand(["EUNLESS", key, "AFTER", page.position, ...query])
          .xAdd(school, "*", { event_name: "Joined", tags: `${school},student:${student}` }).exec();
      } catch (error) {
        if (!(error instanceof WatchError)) throw error;
      }
    }
  };
  const joined = await Promise.all(Array.from({ length: 8 },
    (_, i) => i % 2 ? join(client, i) : client.executeIsolated((own) => join(own, i))));
  assert(joined.filter(Boolean).length === 3 && (await client.xRange(`$tag-${school}`, "-", "+")).length === 3);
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
  const socket = { host: "localhost", port: Number(port), ...tls };
  const client = createClient({ socket, isolationPoolOptions: { max: 4 } });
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
  await checkTransfers(client, stream + "-account");
  await checkCourse(client, stream + "-school");
  await checkDeletion(client, stream + "-deleted");
  await checkOrder(client, stream + "-all");
  await client.quit();
  console.log("ok");
}

main(process.argv.slice(2)).catch((error) => { console.error(error); process.exit(1); });
