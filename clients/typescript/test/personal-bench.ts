// Replays events with and without personal fields, for tests/bench/personal. The arguments are a URL and a secret in hex.
//
// Each input line is "TYPE KEY", where TYPE is Plain or Sealed. It is answered by the seconds that a read of KEY has
// taken, and the sum of each order's cents and its street's length.

import { createInterface } from "node:readline";
import { Client, jsonCodec, type Personal } from "../src/index.js";

type Address = { name: string; street: string; city: string };
type Order =
  | { type: "Plain"; data: { cents: number; to: Address } }
  | { type: "Sealed"; data: { cents: number; to: Personal<Address> } };

const [url, secret = ""] = process.argv.slice(2);
const codec = jsonCodec<Order>({ Plain: {}, Sealed: {} });
const [plain, sealed] = [new Client(url, { codec }), new Client(url, { codec, secrets: [Buffer.from(secret, "hex")] })];

async function main(): Promise<void> {
  for await (const line of createInterface(process.stdin)) {
    const [type, key = ""] = line.split(" ");
    const begun = performance.now();
    let sum = 0;
    for await (const event of (type === "Plain" ? plain : sealed).read(key)) {
      if (event.type === "Plain") sum += event.data.cents + event.data.to.street.length;
      if (event.type === "Sealed") sum += event.data.cents + (event.data.to.value?.street.length ?? 0);
    }
    console.log(`${(performance.now() - begun) / 1000} ${sum}`);
  }
}

void main();
