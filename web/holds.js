// Lists stuck transactions on the console's Overview screen. The page calls `lookAtHolds` regularly, and `holds` draws
// the last result.
//
// A transaction over several buckets (shards) locks its partition keys until its deciding bucket, which has the commit
// record, tells the outcome. While that bucket is down, the locks stay.
//
// `node.cluster` is the status that the page polls. `run` sends a command, and words a lack of permission as "This user
// ...". `pairs` turns a flat reply into an object. `make("p.dim", ...)` builds an element with that tag and class.

import {node, pairs, run, sierradb} from "./node.js";
import {copyable, count, make, seconds, table, visible} from "./parts.js";

const OLD_MS = 1000, ROWS = 20;  // a younger transaction is about to end anyway

let asking = false, refused = false, held = [], unlisted = 0, silent = [], failure = "";

// Fetches the old transactions. A cluster without problems has none, so it isn't asked. After a refusal for lack of
// permission, it is never asked again.
export async function lookAtHolds() {
  if (asking || refused) return;
  asking = true;
  try {
    const isWell = !node.cluster?.problems.length;
    const list = isWell ? {transactions: [], total: 0, unreachable: []} : pairs(await run("ETRANSACTIONS", "LIST"));
    const old = list.transactions.map(pairs).filter(one => one.age_ms >= OLD_MS);
    held = old.slice(0, ROWS);
    // The reply has only the oldest ones. If all of those are old, the rest may be too.
    unlisted = (old.length === list.transactions.length ? list.total : old.length) - held.length;
    silent = list.unreachable;
    failure = "";
  } catch (error) {
    refused = error.message.startsWith("This user");
    [held, unlisted, silent] = [[], 0, []];
    failure = refused ? "" : error.message;
  }
  asking = false;
}

const streamLink = name =>
  typeof name === "string" && [make("a", {href: "#streams/" + encodeURIComponent(name)}, visible(name)), " "];

const row =
  one => [one.transaction_id, seconds(one.age_ms / 1000), one.bucket, one.deciding_bucket, one.streams.map(streamLink)];

export const holds = () => (held.length > 0 || silent.length > 0 || failure !== "") &&
  make("section.holds", make("h2", "Held transactions"),
    held.length > 0 &&
      [
        make("p.dim", "Appends to their streams wait. They finish automatically when the deciding bucket is back."),
        table("Held transactions", ["Transaction", "Age#", "Bucket#", "Deciding bucket#", "Streams"], held.map(row))
      ],
    failure !== "" && make("p.dim", `They can't be listed now: ${failure}`),
    silent.map(bucket => make("p.dim", `Bucket ${bucket} didn't reply, so its holds aren't listed.`)),
    unlisted > 0 && make("p.line", `${count(unlisted)} more: `, copyable(sierradb("transactions"))));
