// The console's Transaction screen, which shows the events that were stored together with one event.
//
// The page's address has that event's id. The server has no index of transactions, so the screen looks near the event,
// and widens its search until it has as many events as the transaction had: first in the event's stream, then in its
// partition, and last in the global order, where the parts under other partition keys lie. It says how many it lacks,
// because events may be deleted, or hidden from this user.

import {eventRow} from "./events.js";
import {pairs, run, sierradb} from "./node.js";
import {count, make, show, some, visible} from "./parts.js";

export const title = "Transaction";
export const unlisted = true;
const PAGE_EVENTS = 500, PAGES_MAX = 20;  // of one search in one direction
const ROWS_MAX = 1000;
const FIELDS = [
  "event_id", "transaction_id", "transaction_events", "stream_id", "stream_version", "partition_key", "partition_id",
  "partition_sequence", "position", "timestamp", "event_name", "payload", "metadata", "tags", "due", "due_name"
];

export const shell = id => sierradb("run", "EGET", id);

export function open(main, id) {
  const place = make("div", make("p.empty", {role: "status"}, "Searching …"));
  const fail = error => show(place, make("p.progress.wrong", {role: "alert"}, visible(error.message)));
  main.append(make("h1", title), place);
  search(id, () => place.isConnected).then(found => show(place, listed(found)), fail);
}

const eventOf = row => Object.fromEntries(FIELDS.map((name, i) => [name, row[i]]));
const fields = ["FIELDS", FIELDS.length, ...FIELDS];

// Returns the `anchor` event, the transaction's `events` by id, and the last error of a search that failed.
async function search(id, isOpen) {
  const stored = await run("EGET", id);
  if (!stored) throw new Error("No event has this id. It may have been deleted.");
  const e = pairs(stored), stream = `{${e.partition_key}}${e.stream_id}`;
  const [row] = pairs(await run("ESCAN", stream, e.stream_version, e.stream_version, ...fields)).events;
  const anchor = eventOf(row), found = {anchor, events: new Map([[anchor.event_id, anchor]]), error: null};
  const ranges = [
    ["ESCAN", stream, "stream_version"], ["EPSCAN", anchor.partition_id, "partition_sequence"],
    ["ESCAN", "$all", "position"]
  ];
  for (const range of ranges) await widen(found, range, isOpen).catch(error => (found.error = error));
  return found;
}

// Reads away from the anchor, forwards and backwards in turn. Within a stream or a partition, a transaction's events
// are neighbours, so such a search ends at the first page that has another one.
async function widen({anchor, events}, [command, key, column], isOpen) {
  const starts = new Map(anchor[column] == null ? [] : [["+", anchor[column]], ["-", anchor[column]]]);
  for (let pages = 0; pages < PAGES_MAX; pages++) {
    for (const [end, start] of starts) {
      if (events.size >= (anchor.transaction_events ?? Infinity) || !isOpen()) return;
      const page = pairs(await run(command, key, start, end, "COUNT", PAGE_EVENTS, ...fields));
      const all = page.events.map(eventOf), own = all.filter(e => e.transaction_id === anchor.transaction_id);
      for (const e of own) events.set(e.event_id, e);
      if (page.has_more && (key === "$all" || own.length === all.length))
        starts.set(end, page.next ?? all.at(-1)[column]);
      else starts.delete(end);
    }
  }
}

const rank = e => BigInt(e.position ?? e.partition_sequence);

function listed({anchor, events, error}) {
  const total = anchor.transaction_events, sorted = [...events.values()].sort((a, b) => Number(rank(a) - rank(b)));
  const size = total == null ? " is older than the counts of events, so some may be missing here." :
                               ` stored ${some(total, "event")}.`;
  const why = error?.message ?? "They may be deleted, or far from this one in the global order.";
  return [
    make("p.lead", make("code", anchor.transaction_id), size),
    events.size < total &&
      make("p.progress.wrong", {role: "status"}, `Not found: ${count(total - events.size)} of them. ${visible(why)}`),
    events.size > ROWS_MAX && make("p.dim", `These are the first ${count(ROWS_MAX)}.`),
    make("div.of-all", make("div.events", sorted.slice(0, ROWS_MAX).map(e => eventRow(e, true))))
  ];
}
