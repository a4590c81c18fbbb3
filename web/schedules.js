// Lists the scheduled events that are due next, on the console's Groups screen.
//
// ESCHEDULES gives only each waiting schedule's partition and sequence. One batch of EPSCAN commands then reads their
// due times, streams and types.
//
// A partition is a fixed share of the streams, and a sequence numbers its events. `due_name` is the type as which a
// schedule fires. `ask("/api/run", ...)` sends one command or a list of them, and gives a refusal as {error}.
// `make("p", ...)` builds an element.

import {ask, pairs} from "./node.js";
import {clockSeconds, fromNow, make, some, table, visible} from "./parts.js";
import {textOf} from "./workers.js";

const SHOWN_MAX = 20;

let mayAsk = true;  // false after a refusal, since each one is a line in the node's log

// Returns [[due, stream, type]]. The list is empty if this user may not list schedules, or a node is too old for it.
export async function nextSchedules() {
  const places = mayAsk ? await ask("/api/run", ["ESCHEDULES", "COUNT", String(SHOWN_MAX)]) : [];
  mayAsk &&= !/^NOPERM/.test(places.error);
  if (!places.length) return [];
  const read = ([, partition, at]) => ["EPSCAN", partition, at, at, "FIELDS", 3, "due", "stream_name", "due_name"];
  const pages = await ask("/api/run", places.map(place => read(place).map(String)));
  return pages.flatMap(page => (page.error ? [] : pairs(page).events)).filter(([due]) => due != null);
}

const row = ([due, stream,
  type]) => [make("a", {href: "#streams/" + encodeURIComponent(textOf(stream))}, visible(textOf(stream))),
  visible(textOf(type)), fromNow(due), clockSeconds(due)];

export const scheduled = ({waiting, next_due_ms: due}, next) =>
  make("section.schedules", make("h2", "Scheduled events"),
    make("p",
      `${some(waiting, "event waits", "events wait")}. The next is due ${fromNow(due)}, at ${clockSeconds(due)}. `,
      make("a", {href: "#events/" + encodeURIComponent("$scheduled")}, "The latest schedules"),
      " include those that have fired or were cancelled."),
    next.length > 0 && table("Next schedules", ["Stream", "Type", "Due#", "At#"], next.map(row)));
