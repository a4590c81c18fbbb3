// A command with a cursor, asked page by page: how far it is, and a way to stop it.

import {ask, buckets, glob, isStuck, pairs, run} from "./node.js";
import {make, visible} from "./parts.js";

const AGAIN_MS = 1000;
// Asking again wouldn't help.
const FINAL = /^(This user|INVALIDARG|ERR|READERR|TRYAGAIN node \d+ runs)/;

export class Search {
  // command: without its cursor. take(rows) gets each page; changed() is called whenever there is news.
  // complete(rows) gives what is taken instead; it may ask the node.
  constructor([name, ...args], take, changed, complete = name === "ESTREAMS" ? withLengths : rows => rows) {
    Object.assign(this, {name, args, take, changed, complete, cursor: "0", percent: 0});
    Object.assign(this, {running: false, asking: false, done: false, stopped: false, closed: false, error: null});
  }

  // Goes on until enough() or the end. Who doesn't answer is asked again.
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
      this.error = error.message;
      this.running &&= !FINAL.test(error.message);
    }
  }

  // The next page. The cursor "0" says that it is the last.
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

  // Nobody looks any more.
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

// The events of $all or a part of it, newest first. Its cursor is the position to go on at.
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

// Versions also count trimmed events. A row gets no length where XLEN is refused.
export async function withLengths(rows) {
  if (rows.length === 0) return rows;
  const lengths = await ask("/api/run", rows.map(row => ["XLEN", row.stream])).catch(() => []);
  return rows.map((row, i) => (typeof lengths[i] === "number" ? {...row, length: lengths[i]} : row));
}

// A search goes through all buckets, so it waits for each.
function stuck() {
  const which = buckets().map(p => p.index).filter(isStuck);
  if (which.length === 0) return "";
  return which.length === 1 ? `bucket ${which[0]} isn't responding` : `buckets ${which.join(", ")} aren't responding`;
}

// How far some searches are together; null where they are neither at work nor stopped. what: "streams can be listed".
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

// Names that have the text in them. With a *, which stands for anything, the whole name must fit.
export const namesLike = text => (text.includes("*") ? glob(text) : `*${glob(text)}*`.replace("**", "*"));

// The same, in capital or small letters, as far as a pattern has room for that.
export function anyCase(pattern) {
  const both = pattern.replace(/[a-z]/gi, c => `[${c.toLowerCase()}${c.toUpperCase()}]`);
  return new Blob([both]).size <= 256 ? both : pattern;
}
