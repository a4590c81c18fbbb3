// Transactions that have held their partition keys for long, and the bucket that each waits for.

import {node, pairs, run, sierradb} from "./node.js";
import {copyable, count, make, seconds, table, visible} from "./parts.js";

const OLD_MS = 1000, ROWS = 20;  // younger ones are about to end

let asking = false, refused = false, held = [];

// A node without problems has none, so it isn't asked.
export async function lookAtHolds() {
  if (asking || refused) return;
  asking = true;
  try {
    const isWell = !node.cluster?.problems.length;
    const all = isWell ? [] : pairs(await run("ETRANSACTIONS", "LIST")).transactions;
    held = all.map(pairs).filter(one => one.age_ms >= OLD_MS);
  } catch (error) {
    refused = error.message.startsWith("This user");
    held = [];
  }
  asking = false;
}

const streamLink = name =>
  typeof name === "string" && [make("a", {href: "#streams/" + encodeURIComponent(name)}, visible(name)), " "];

const row =
  one => [one.transaction_id, seconds(one.age_ms / 1000), one.bucket, one.deciding_bucket, one.streams.map(streamLink)];

export const holds = () => held.length > 0 &&
  make("section.holds", make("h2", "Held transactions"),
    make("p.dim", "Appends to their streams wait. They finish automatically when the deciding bucket is back."),
    table("Held transactions", ["Transaction", "Age#", "Bucket#", "Deciding bucket#", "Streams"],
      held.slice(0, ROWS).map(row)),
    held.length > ROWS && make("p.line", `${count(held.length - ROWS)} more: `, copyable(sierradb("transactions"))));
