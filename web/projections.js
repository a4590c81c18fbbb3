// Shows the cluster's projections on the console: a table for the Groups screen, and their worst lag for the Overview.
//
// A projection is a client that reads events from a checkpoint of its own. The server knows only those that give a name
// with their reads, at any node, and lists them as `readers` in the status that the page polls.
//
// A checkpoint says how far a projection has read. `lag_ms` is how far that is behind the store, and `idle_ms` the time
// since its last read. Names are percent-encoded. `make("span.sign.soon")` builds an element with that tag and those
// classes: here a warning sign.

import {node} from "./node.js";
import {decoded, make, seconds, table, visible} from "./parts.js";

const LATE_MS = 60000;
const ACTIVE_MS = 10000;  // one that has caught up asks every few seconds

const readers = () => node.status?.readers ?? [];
const lag = ms => (ms > 0 ? seconds(ms / 1000) : "none");

function row({name, checkpoint, lag_ms, idle_ms}) {
  const sign = make(Math.max(lag_ms, idle_ms) > LATE_MS ? "span.sign.soon" : "span.sign.good");
  return [
    make("span.who", sign, make("span", visible(decoded(name)))), lag(lag_ms),
    idle_ms < ACTIVE_MS ? "just now" : seconds(idle_ms / 1000) + " ago", make("code", checkpoint)
  ];
}

export const projections = () => readers().length > 0 &&
  make("section.projections", make("h2", "Projections"),
    make("p.dim", "They keep their own checkpoints. Each is listed until a day after its last read."),
    table("Projections", ["Projection", "Lag#", "Last seen#", "Checkpoint#"],
      [...readers()].sort((a, b) => a.name.localeCompare(b.name)).map(row)));

export const projectionFacts = () => readers().length === 0 ?
  [] :
  [["Projection lag", make("a", {href: "#groups"}, lag(Math.max(...readers().map(one => one.lag_ms))))]];
