// Runs the console's searches: server commands with a cursor, which are fetched page by page, with a progress bar.
//
// A search fetches until its caller has enough, and can go on from its cursor later. At most one page is in flight. A
// failed page is asked for again after AGAIN_MS, unless its error is FINAL. `running` means that more pages are wanted,
// and `asking` that the loop in `go` is active. `stopped` is the user's pause, and `closed` is the end, after which
// nothing is reported.

import {ask, buckets, glob, isStuck, pairs, run} from "./node.js";
import {make, visible} from "./parts.js";

const AGAIN_MS = 1000;
// Matches the errors after which asking again wouldn't help. `run` words a lack of permission as "This user ...".
const FINAL = /^(This user|INVALIDARG|ERR|READERR)/;
// A cursor has a place for each bucket (shard), so the server refuses it once the buckets have been split.
const OUTDATED = /^INVALIDARG .*the cursor of the last reply/;

export class Search {
  // The command is given without its cursor. take(rows) gets each page; changed() is called whenever there is news.
  // complete(rows) may transform a page before it is taken, and may ask the node for that.
  constructor([name, ...args], take, changed, complete = name === "ESTREAMS" ? withLengths : rows => rows) {
    Object.assign(this, {name, args, take, changed, complete, cursor: "0", percent: 0});
    Object.assign(this, {running: false, asking: false, done: false, stopped: false, closed: false, error: null});
  }

  // Fetches pages until enough() is true or the cursor ends.
  async go(enough = this.enough) {
    Object.assign(this, {enough, running: true, stopped: false, error: null});
    if (this.asking) return this.changed();  // it was stopped and goes on before its page has come
    this.asking = true;
    this.changed();
    while (this.running && !this.done && !this.enough()) {
      await this.page();
      if (this.closed) return;
      this.changed();
      if (this.error && this.running) await new Promise(done => setTimeout(done, AGAIN_MS));
    }
    this.running = this.asking = false;
    if (!this.closed) this.changed();
  }

  async page() {
    try {
      const {cursor, percent, found} = await this.fetch();
      const rows = await this.complete(found);
      if (this.closed) return;
      Object.assign(this, {cursor, percent: Math.max(percent, this.percent), done: cursor === "0", error: null});
      this.take(rows);
    } catch (error) {
      this.error = OUTDATED.test(error.message) ? "The store has more buckets now: reload the page." : error.message;
      this.running &&= !FINAL.test(error.message);
    }
  }

  // Fetches the next page. The cursor "0" says that it is the last. Except for SCAN, the reply is a flat map of
  // `cursor`, `percent` and, last, the rows. EFIND finds events, and ESTREAMS streams. `pairs` turns a flat map into an
  // object.
  async fetch() {
    const reply = await run(this.name, this.cursor, ...this.args);
    if (this.name === "SCAN") return {cursor: reply[0], found: reply[1].map(stream => ({stream}))};
    return {...pairs(reply), found: reply.at(-1).map(pairs)};
  }

  stop() {
    this.stopped = this.running;
    this.running = false;
    this.changed();
  }

  // Ends the search for good, as when its screen is left.
  close() {
    this.running = false;
    this.closed = true;
  }
}

export class Find extends Search {
  constructor(args, take, changed) {
    super(["EFIND", ...args], take, changed);
  }
}

// Reads the events of $all or a part of it, newest first. Its cursor is the position at which to continue.
export class OrderedScan extends Search {
  constructor([key, ...args], take, changed) {
    super(["ESCAN", ...args], take, changed);
    this.key = key;
  }

  async fetch() {
    const reply = pairs(await run(this.name, this.key, this.cursor === "0" ? "+" : this.cursor, "-", ...this.args));
    return {cursor: reply.has_more ? reply.next : "0", found: reply.events.map(pairs)};
  }
}

// Adds each stream's length to its row, since versions also count trimmed events. A row gets none if XLEN is refused.
export async function withLengths(rows) {
  if (rows.length === 0) return rows;
  const lengths = await ask("/api/run", rows.map(row => ["XLEN", row.stream])).catch(() => []);
  return rows.map((row, i) => (typeof lengths[i] === "number" ? {...row, length: lengths[i]} : row));
}

// Names the buckets (shards) that aren't responding. A search goes through all buckets, so it waits for each.
function stuck() {
  const which = buckets().map(p => p.index).filter(isStuck);
  if (which.length === 0) return "";
  return which.length === 1 ? `bucket ${which[0]} isn't responding` : `buckets ${which.join(", ")} aren't responding`;
}

// Returns one progress bar for these searches, or their final error, or null if none is running or stopped. `what`
// completes the sentence "Not all ...".
export function progress(searches, what = "events can be searched") {
  const open = searches.filter(search => search.running || search.stopped);
  const failed = searches.find(search => search.error && !search.stopped);
  const button = (text, does) => make("button.quiet", {type: "button", onclick: () => open.forEach(does)}, text);
  if (failed && !failed.running)
    return make("p.progress.wrong", {role: "alert"}, visible(failed.error.replace(/^[A-Z]{3,} /, "")));
  if (open.length === 0) return null;
  const percent = Math.min(...open.map(search => search.percent)), known = !Number.isNaN(percent);
  const running = open.some(search => search.running), far = known ? ` ${percent} %` : "";
  const text = failed ? `Not all ${what}: ${stuck() || visible(failed.error)}. Trying again …` :
    running ? `Searching …${far}` :
              `Stopped${known ? " at" : ""}${far}.`;
  return make(running && !failed ? "div.progress.late" : "div.progress",
    make("progress", {max: 100, value: known && percent, "aria-label": "Searched"}),
    make("span", {role: "status"}, text),
    running ? button("Stop", search => search.stop()) : button("Resume", search => search.go()));
}

// Returns a pattern for the names that contain the text. If the text has the wildcard *, the whole name must match.
export const namesLike = text => (text.includes("*") ? glob(text) : `*${glob(text)}*`.replace("**", "*"));

// Makes a pattern ignore case, unless it would then be longer than the server's limit of 256 bytes.
export function anyCase(pattern) {
  const both = pattern.replace(/[a-z]/gi, c => `[${c.toLowerCase()}${c.toUpperCase()}]`);
  return new Blob([both]).size <= 256 ? both : pattern;
}
