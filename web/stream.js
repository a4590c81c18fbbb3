// Shows one stream in the console: its events from the newest on, a timeline of them, and its state at any version.
//
// The state is a plain merge of the events' JSON payloads, which the browser computes by reading the stream from its
// start. It keeps the state at each page's start, so a later choice of a version resumes from the nearest one. Each
// choice has a `turn`, and a result is drawn only if its turn is still the newest.
//
// ESCAN reads a range of versions, which count the stream's events from 0, and goes backwards towards "-". To trim is
// to drop the oldest events. `members` gives a payload's keys and values as JSON text, or null if it is no object.
// `make("p.dim", ...)` builds an element with that tag and class, and `show` replaces an element's children.

import {searchDeletions, who} from "./deletions.js";
import {coloured, eventRow, members} from "./events.js";
import {indented} from "./json.js";
import {pairs, redisCli, run} from "./node.js";
import {ago, clock, clockSeconds, copyable, copying, count, make, show, some, stamp, visible} from "./parts.js";
import {write} from "./write.js";

export const EVENTS = 50;
const PAGE = 500;          // events that are merged at a time
const UNASKED_MAX = 2000;  // the user must confirm a state that needs more events
const KEYS_MAX = 1000;     // at most this many keys are shown; a larger state isn't kept
const FIELDS = ["event_id", "stream_version", "event_name", "timestamp", "payload"];

// --- the state ---

// Later payloads replace the keys of earlier ones. A state is {next, keys, others}: the version that comes next, for
// each key [key, value, version that has set it], and how many payloads were no objects.
class Merge {
  constructor(stream) {
    Object.assign(this, {stream, kept: [{next: 0, keys: new Map(), others: 0}], page: []});
  }

  nearest(version) {
    return this.kept.reduce((best, state) => (state.next <= version && state.next > best.next ? state : best));
  }

  // Returns the state after this version, or null if goesOn(next), which is asked before each page, says no.
  async upTo(version, goesOn) {
    const from = this.nearest(version), state = {...from, keys: new Map(from.keys)};
    while (state.next <= version) {
      if (!goesOn(state.next)) return null;
      if (state.keys.size <= KEYS_MAX && !this.kept.some(kept => kept.next === state.next))
        this.kept.push({...state, keys: new Map(state.keys)});
      const page = (await this.read(state.next)).filter(e => e.stream_version <= version);
      if (page.length === 0) break;
      for (const e of page) {
        for (const [key, value] of e.members ?? []) state.keys.set(JSON.parse(key), [key, value, e.stream_version]);
        state.others += e.members === null;
        Object.assign(state, {next: e.stream_version + 1, last: e});
      }
    }
    return state;
  }

  async read(from) {
    if (this.page[0]?.stream_version === from) return this.page;
    const reply = await run("ESCAN", this.stream, from, "+", "COUNT", PAGE, "FIELDS", FIELDS.length, ...FIELDS);
    const page = pairs(reply).events.map(values => Object.fromEntries(FIELDS.map((name, i) => [name, values[i]])));
    for (const e of page) e.members = await members(e);
    return (this.page = page);
  }
}

const jsonOf = state => `{${[...state.keys.values()].map(([key, value]) => `${key}:${value}`).join(",")}}`;

// Renders a state. The keys that the last event has set are marked.
function lines(state) {
  const all = [...state.keys.values()];
  const line = ([key, value, version], i) => make(version === state.next - 1 ? "span.member.set" : "span.member",
    coloured([["  "], [key, "key"], [": "], ...indented(value, 1), [i < all.length - 1 ? "," : ""]]));
  const rest =
    all.length > KEYS_MAX && make("span.member.dim", `  … ${count(all.length - KEYS_MAX)} more: Copy has all`);
  return make("pre", {tabindex: "0"}, "{", all.slice(0, KEYS_MAX).map(line), rest, "}");
}

// Returns the panel of the state as {element, choose(version)}. chosen(version) is called at each choice.
function statePanel(stream, last, chosen) {
  const merge = new Merge(stream), label = make("h3"), body = make("div");
  const slider = make("input", {type: "range", min: 0, max: last, value: last, "aria-label": "Version of the state"});
  let state = null, turn = 0;
  const button = (text, onclick) => make("button.quiet", {type: "button", onclick}, text);
  const ask = version => show(body, make("p.dim", `This requires reading ${some(version + 1, "event")}.`),
    button("Merge them", () => choose(version, true)));

  async function choose(version, asked) {
    const mine = ++turn, first = merge.nearest(version).next;
    slider.value = version;
    label.textContent = `State at version ${count(version)}`;
    chosen(version);
    if (!asked && version - first > UNASKED_MAX) return ask(version);
    const stop = () => {
      turn++;
      ask(version);
    };
    const goesOn = next => {
      if (mine === turn && next > first)
        show(body,
          make("div.progress", make("progress", {max: version, value: next, "aria-label": "Merged"}),
            button("Stop", stop)));
      return mine === turn && element.isConnected;
    };
    try {
      const merged = await merge.upTo(version, goesOn);
      if (mine !== turn || !merged) return;
      if (!merged.last) return body.replaceChildren(make("p.none", "The events up to this version were trimmed."));
      state = merged;
      const {event_name: name, timestamp} = state.last;
      body.replaceChildren(make("p.dim.after", `${stamp(timestamp)}, after ${visible(name) || "an event"}`),
        state.keys.size > 0 ? lines(state) : make("p.none", "No payload so far is a JSON object with keys."),
        make("small", "A plain merge of the payloads: a later value replaces an earlier one. Your code may see it ",
          "otherwise.", state.others > 0 && ` Left out: ${some(state.others, "payload")} without a JSON object.`));
    } catch (error) {
      if (mine === turn) body.replaceChildren(make("p.wrong", {role: "alert"}, error.message));
    }
  }
  slider.oninput = () => choose(Number(slider.value));
  const element = make("section.merged", {"aria-label": "State"},
    make("div.head", label, copying(async () => jsonOf(state))), last > 0 && slider, body);
  return {element, choose};
}

// --- the timeline ---

// Draws a dot for each event that is shown. A click chooses the nearest one; keyboard users have the slider.
function strip(all, version, choose) {
  const times = all.map(e => e.timestamp), first = Math.min(...times), last = Math.max(...times);
  const place = e => (last > first ? (e.timestamp - first) / (last - first) : 0.5);
  const dot = e => make(e.stream_version === version ? "i.chosen" :
      e.stream_version > version                     ? "i.later" :
                                                       "i",
    {"--at": place(e).toFixed(4), title: `${e.stream_version} ${visible(e.event_name)}, ${clock(e.timestamp)}`});
  const onclick = ({clientX, currentTarget}) => {
    const {left, width} = currentTarget.getBoundingClientRect(),
                 off = e => Math.abs(place(e) - (clientX - left) / width);
    choose(all.reduce((best, e) => (off(e) < off(best) ? e : best)).stream_version);
  };
  const part = all.at(-1).stream_version > 0 ? `the last ${count(all.length)} events` : "";
  return [
    make("div", {onclick}, all.map(dot)), make("small", clockSeconds(first)), make("small", part),
    make("small", clockSeconds(last))
  ];
}

// --- the whole view ---

// Fills `place`, unless isShown() says that the user has left meanwhile. written(stream) is called after an append.
export async function read(place, stream, isShown, written) {
  const events = make("div.events"), line = make("div.strip", {"aria-hidden": "true"});
  const older = make("button.quiet", {type: "button"}, "Older events"), all = [];
  let panel, version;
  const mark = chosen => {
    version = chosen;
    all.forEach((e, i) => events.children[i].classList.toggle("chosen", e.stream_version === version));
    if (all.length > 1) show(line, strip(all, version, panel.choose));
  };
  async function page() {
    older.disabled = true;
    const from = all.length > 0 ? all.at(-1).stream_version - 1 : "+";
    const reply = pairs(await run("ESCAN", stream, from, "-", "COUNT", EVENTS));
    for (const e of reply.events.map(pairs)) {
      const row = eventRow(e);
      row.addEventListener("toggle", () => row.open && panel.choose(e.stream_version));
      events.append(row);
      all.push(e);
    }
    older.disabled = false;
    older.hidden = !reply.has_more;
  }
  const fail = error => {
    const again =
      make("button.quiet", {type: "button", onclick: () => read(place, stream, isShown, written)}, "Try again");
    const isDown = error.message.startsWith("CLUSTERDOWN");
    const why = isDown ? "This stream can't be read now: its bucket isn't responding." : error.message;
    const told = make("div.empty", make("p.wrong", {role: "alert"}, why), again);
    if (isShown()) place.replaceChildren(make("header", named(stream)), told);
  };
  older.onclick = () => page().then(() => mark(version), fail);
  place.replaceChildren(make("p.empty.late", {role: "status"}, "Reading …"));
  try {
    await page();
  } catch (error) {
    return fail(error);
  }
  if (!isShown()) return;
  if (all.length === 0) return place.replaceChildren(heading(stream, null, written), nothing(stream, isShown));
  panel = statePanel(stream, all[0].stream_version, mark);
  place.replaceChildren(
    heading(stream, all[0], written), line, make("div.story", make("div", events, older), panel.element));
  panel.choose(all[0].stream_version);
}

const named = stream => [make("a.back", {href: "#streams"}, "All streams"), make("h2", visible(stream))];

const heading = (stream, newest, written) => make("header", named(stream), newest && length(stream, newest),
  make("div.buttons",
    make("button.second", {type: "button", onclick: () => write(stream, newest?.stream_version, written)},
      "Append an event"),
    newest && make("a.button", {href: "#live/" + encodeURIComponent(stream)}, "Watch live")));

// Says how many events the stream has had. Versions also count trimmed events, so XLEN tells how many are left.
function length(stream, newest) {
  const ever = newest.stream_version + 1;
  const line = make("p.dim", `${some(ever, "event")}, the last one ${ago(newest.timestamp)}`);
  const trimmed = left => line.append(`; trimmed to ${some(left, "event")}. `, deletionsLink(stream));
  run("XLEN", stream).then(left => left < ever && trimmed(left), () => {});
  return line;
}

const deletionsLink = stream => make("a", {href: "#deletions/" + encodeURIComponent(stream)}, "Its deletions");

// Describes a stream without events. A deleted stream reads like one that never existed, so the server's log of
// deletions is searched for it. A row with `first` has moved the stream's start, and one with `erased_below` has erased
// all before it.
function nothing(stream, isShown) {
  const told = make("p", {role: "status"}, "This stream has no events. The first append creates it:");
  const element = make(
    "div.empty", told, make("p.line", copyable(redisCli("EAPPEND", stream, "Happened", "EXPECTED_VERSION", "empty"))));
  const rows = [], last = () => rows.find(row => row.first != null && row.type !== "Configured");
  const search = searchDeletions(stream, rows, () => {
    const row = last();
    if (row)
      told.replaceChildren(`This stream was ${row.erased_below != null ? "deleted" : "trimmed"} by ${who(row)}, `,
        `${ago(row.timestamp)}, and has no events left. `, deletionsLink(stream), make("br"),
        "An append continues after its last version:");
    if (search.error || !isShown()) search.close();
  });
  search.go(() => last() || (search.cursor !== "0" && !element.isConnected));
  return element;
}
