// The newest events, and then those that come. The node sends only those of the streams, types and tags that are
// asked for; the page looks for the text in them. They are in the global order, if the user may read it.

import {brief, eventRow, words} from "./events.js";
import {follow, glob, pairs, run, sierradb} from "./node.js";
import {clockSeconds, count, decoded, make, show, some, typedTags, visible} from "./parts.js";
import {Find, OrderedScan, progress} from "./search.js";

export const title = "Live";
// So many stored events come first.
const EARLIER = 50;
const ROWS = 500, ROWS_AT_ONCE = 60, DRAW_MS = 200;  // nobody reads more in that time
// From the floor on, a position is a time (common/position.h).
const POSITION_FLOOR = 2n ** 57n, POSITIONS_PER_MS = 1000000n;

// --- what is asked for: #live/cart-*?events=Paid,Shipped&tags=shop:oslo&text=tea ---

function asked() {
  const [, stream, rest] = location.hash.match(/^#live\/?([^?]*)\??(.*)$/) ?? ["", "", ""];
  const {events = "", tags = "", text = ""} = Object.fromEntries(new URLSearchParams(rest));
  return {stream: decoded(stream), events, tags, text};
}

function address({stream, events, tags, text}) {
  const query = new URLSearchParams(Object.entries({events, tags, text}).filter(([, value]) => value));
  const where = stream || String(query) ? "/" + encodeURIComponent(stream) : "";
  return "#live" + where + (String(query) && "?" + query);
}

// A subscription to one stream takes no tags, so with them its name is a pattern.
const isOneStream = ({stream, tags}) => stream !== "" && !stream.includes("*") && tags === "";
const namesOf = events => events.split(",").map(name => name.trim()).filter(Boolean);
// The node compares whole names.
const sent = events => (events.includes("*") ? [] : namesOf(events));

function filterOf({events, tags}) {
  const names = sent(events);
  return [...(names.length ? ["EVENT", names.length, ...names] : []), ...(tags ? ["TAGS", typedTags(tags)] : [])];
}

export function shell() {
  const {stream, events, tags} = asked();
  const which = /[*?[]/.test(stream) ? glob(stream) : stream;
  const only = [...sent(events).flatMap(name => ["--event", name]), ...(tags ? ["--tag", typedTags(tags)] : [])];
  return sierradb("tail", which || "--all", ...only, "-n", EARLIER);
}

// Has the text the wanted one in it? With a *, which stands for anything, the whole text must fit.
function like(wanted) {
  const parts = wanted.split("*").map(part => part.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"));
  const pattern = new RegExp(parts.length > 1 ? `^${parts.join(".*")}$` : parts[0], "is");
  return text => pattern.test(text);
}

// --- one subscription ---

// The position after the newest event, as a BigInt. null: the user may not read $all.
async function endOfAll() {
  try {
    let page;
    do page = pairs(await run("ESCAN", "$all", "+", "-", "COUNT", 1, "FIELDS", 1, "position"));
    while (page.events.length === 0 && page.has_more);
    await run("ESUB", "$all");  // it may be refused, too
    return page.events.length > 0 ? BigInt(page.events[0][0]) + 1n : 0n;
  } catch (error) {
    if (error.message.startsWith("This user")) return null;
    throw error;
  }
}

// What has come, and how many events the node has passed over.
class Following {
  // begun(): it is known from where on events come, or that none will.
  constructor({stream, events, tags}, begun) {
    Object.assign(this, {stream, events, tags, since: clockSeconds(Date.now()).slice(0, 5)});
    Object.assign(this, {fresh: [], seen: 0, first: 0, next: null, connected: null, why: ""});
    // Of each source {from, next}, since the connection was made, and how many events came of these; others before.
    Object.assign(this, {places: new Map(), received: 0, others: 0});
    // In the global order: the position to go on at, and the time up to which the node has skipped events.
    Object.assign(this, {position: null, skippedTo: null});
    this.close = follow(() => this.command(), events => this.take(events), (connected, why) => {
      const isFirst = this.connected === null;
      Object.assign(this, {connected, why});
      if (isFirst) begun();
    }, places => (this.isOrdered() ? this.skip(BigInt(places.stream)) : this.reach(places)));
  }

  // One stream, and $all, go on after the last event seen, so none is missed and none comes twice.
  async command() {
    const only = filterOf(this);
    Object.assign(this, {others: this.passed(), places: new Map(), received: 0});
    if (!isOneStream(this)) {
      const filter = [...(this.stream ? ["MATCH", glob(this.stream)] : []), ...only];
      this.position ??= await endOfAll();
      return this.isOrdered() ? ["ESUB", "$all", "FROM", this.position, ...filter] :
                                ["EPSUB", "*", "FROM", "LATEST", ...filter];
    }
    if (this.next === null) {
      const last = await run("ESVER", this.stream);
      this.first = last === null ? 0 : Number(last) + 1;
      this.next = Math.max(0, this.first - EARLIER);
    }
    this.places.set("stream", {from: this.next, next: this.next});
    return ["ESUB", this.stream, "FROM", this.next, ...only];
  }

  isOrdered() {
    return this.position !== null;
  }

  isNew(e) {
    return !isOneStream(this) || e.stream_version >= this.first;
  }

  take(events) {
    this.seen += events.filter(e => this.isNew(e)).length;
    this.received += events.length;
    for (const e of events) {
      if (this.isOrdered()) this.position = BigInt(e.position) + 1n;
      else if (isOneStream(this)) this.reach({stream: e.stream_version + 1});
      else this.reach({[e.partition_id]: e.partition_sequence + 1}, e.partition_sequence);
    }
    this.fresh.push(...events);
    if (this.fresh.length > 20 * ROWS) this.fresh = this.fresh.slice(-ROWS);
  }

  reach(places, from) {
    for (const [source, next] of Object.entries(places)) {
      const place = this.places.get(source) ?? {from: from ?? next, next};
      this.places.set(source, {from: place.from, next: Math.max(place.next, next)});
    }
    if (isOneStream(this)) this.next = this.places.get("stream").next;
  }

  skip(next) {
    if (next <= this.position) return;
    if (next > POSITION_FLOOR) this.skippedTo = Number(next / POSITIONS_PER_MS);
    this.position = next;
  }

  passed() {
    const looked = [...this.places.values()].reduce((sum, place) => sum + place.next - place.from, 0);
    return this.others + looked - this.received;
  }

  // Positions have gaps: they don't tell how many events were skipped, but up to when.
  skipped() {
    if (this.isOrdered()) return this.skippedTo ? ` Others skipped up to ${clockSeconds(this.skippedTo)}.` : "";
    return this.passed() > 0 ? ` ${some(this.passed(), "other")} skipped.` : "";
  }
}

// --- what was stored before ---

// The search begins after the subscription, so no event lies between them; one may come by both.
class Earlier {
  // passes(e): the page's own tests. add(e): shows one.
  constructor({stream, events, tags, text}, isOrdered, passes, add) {
    // The node looks for a word of the text: an entry's fields are stored without blanks and quotes between them.
    const word = text.split(/[*\s"\\]/).sort((a, b) => b.length - a.length)[0];
    const filter = [...(stream ? ["MATCH", glob(stream)] : []), ...filterOf({events, tags})];
    const wanted = /^[ -~]{1,255}$/.test(word) ? ["TEXT", word] : [];
    // Only EFIND looks for a text.
    this.isOrdered = isOrdered && wanted.length === 0;
    Object.assign(this, {ids: new Set(), firstLive: new Map(), newest: -1});
    const take = e => {
      const [source, number] = this.placeOf(e);
      if (this.ids.size === EARLIER || this.firstLive.get(source) <= number || !passes(e)) return;
      if (this.isOrdered && this.ids.size === 0) this.newest = number;
      this.ids.add(e.event_id);
      add(e);
    };
    const args = [...filter, ...wanted, "COUNT", EARLIER], takePage = page => page.forEach(take);
    this.search =
      this.isOrdered ? new OrderedScan(["$all", ...args], takePage, () => {}) : new Find(args, takePage, () => {});
    this.search.go(() => this.ids.size === EARLIER);
  }

  placeOf(e) {
    return this.isOrdered ? ["$all", BigInt(e.position)] : [e.partition_id, e.partition_sequence];
  }

  // Of an event that comes live. False: it is shown already, or a later one is.
  admits(e) {
    const [source, number] = this.placeOf(e);
    if (this.ids.has(e.event_id) || number <= this.newest) return false;
    if (!this.firstLive.has(source)) this.firstLive.set(source, number);
    return true;
  }
}

// --- the screen ---

let restart;

export function open(main) {
  const field = (label, hint) => make("input",
    {type: "search", placeholder: label, "aria-label": `${label}; ${hint}`, autocomplete: "off", spellcheck: "false"});
  const inputs = {
    stream: field("Stream", "* matches anything"),
    events: field("Event types", "exact types, separated by commas; * matches anything"),
    tags: field("Tags", "separated by commas; an event must have all of them"),
    text: field("Text", "* matches anything")
  };
  const pause = make("button", {type: "button"}, "Pause");
  const state = make("p.dim", {role: "status"}), nothing = make("div.empty.waiting"), rows = make("div.events");
  const how = make("div");
  let following, earlier, typing, shown, recent, paused = false, pausedAt = 0, tests = [], written = null;

  const typed = () => Object.fromEntries(Object.entries(inputs).map(([name, input]) => [name, input.value.trim()]));
  const choose = () => {
    const {events, text} = typed(), names = events.includes("*") ? namesOf(events).map(like) : [];
    tests = [
      names.length && (e => names.some(fits => fits(words(e.event_name)))),
      text && (fits => e => fits(brief(e)))(like(text))
    ].filter(Boolean);
  };

  // One stream's subscription brings its earlier events itself.
  const recall = () => {
    if (isOneStream(following)) return;
    earlier?.search.close();
    rows.replaceChildren();
    earlier = new Earlier(
      asked(), following.isOrdered(), e => tests.every(test => test(e)), e => rows.append(eventRow(e, true)));
  };

  restart = () => {
    following?.close();
    earlier?.search.close();
    earlier = null;
    const wanted = asked();
    // Where the address comes from the fields, somebody may type on already.
    if (location.hash !== written) {
      for (const [name, input] of Object.entries(inputs)) input.value = wanted[name];
      written = null;
    }
    choose();
    rows.replaceChildren();
    shown = recent = pausedAt = 0;
    following = new Following(wanted, recall);
    const {stream, events, tags, since} = following;
    const which = [
      stream && ` of ${stream}`, events && `, of type ${namesOf(events).join(" or ")}`,
      tags && `, tagged ${namesOf(tags).join(" and ")}`
    ];
    nothing.replaceChildren(make("span.pulse", {"aria-hidden": "true"}),
      make("p", visible("Waiting for events" + which.filter(Boolean).join(""))), make("small", `since ${since}`));
    draw();
  };

  const told = () => {
    const {connected, why, seen, since} = following, others = following.skipped();
    if (connected === false) return refusal(why) ?? "The connection was lost. Trying again …";
    if (paused) return `Paused. ${some(seen - pausedAt, "event")} arrived meanwhile.`;
    if (seen) return `${count(shown)} shown of ${count(seen)} since ${since}.${others}`;
    if (rows.childElementCount) return `These were stored earlier. Waiting for the next one since ${since}.${others}`;
    return others.trim();
  };
  const draw = () => {
    const {fresh, connected, why} = following;
    recent = recent * 0.8 + fresh.length;
    if (!paused && fresh.length) {
      const most = isOneStream(following) ? ROWS : ROWS_AT_ONCE;
      const wanted = fresh.filter(e => tests.every(test => test(e))).slice(-most);
      shown += wanted.filter(e => following.isNew(e)).length;
      rows.prepend(...wanted.filter(e => earlier?.admits(e) ?? true).reverse().map(e => eventRow(e, true)));
      while (rows.childElementCount > ROWS) rows.lastChild.remove();
      following.fresh = [];
    }
    rows.classList.toggle("calm", recent > 20);  // too many to move each
    // Where the search is refused, the events that come are shown all the same.
    show(how, earlier?.search.error && !earlier.search.running ? null : progress(earlier ? [earlier.search] : []));
    const isRefused = connected === false && refusal(why) !== null;
    nothing.hidden = rows.childElementCount > 0 || isRefused || connected === null || Boolean(earlier?.search.running);
    const text = told();
    if (state.textContent !== text) state.textContent = text;
  };
  // A page that needs long for its rows draws less often, so that it has time for people.
  let timer, closed = false;
  const turn = () => {
    const began = performance.now();
    draw();
    requestAnimationFrame(() => {
      if (!closed) timer = setTimeout(turn, Math.max(DRAW_MS, 4 * (performance.now() - began)));
    });
  };

  inputs.stream.onchange = inputs.events.onchange = inputs.tags.onchange = () => {
    location.hash = address(typed());
    written = location.hash;
  };
  inputs.text.oninput = () => {
    choose();
    history.replaceState(null, "", address({...asked(), text: typed().text}));
    written = location.hash;
    clearTimeout(typing);
    typing = setTimeout(recall, 250);
  };
  pause.onclick = () => {
    paused = !paused;
    pausedAt = following.seen;
    pause.textContent = paused ? "Resume" : "Pause";
    draw();
  };
  const form = {role: "search", "aria-label": "Live events", onsubmit: event => event.preventDefault()};
  main.append(
    make("h1", title), make("form", form, Object.values(inputs), pause), state, nothing, make("div.of-all", rows), how);
  restart();
  timer = setTimeout(turn);
  return () => {
    following.close();
    earlier?.search.close();
    closed = true;
    clearTimeout(typing);
    clearTimeout(timer);
  };
}

// The address has changed: the fields stay, and who types in one of them goes on.
export function move() {
  restart();
  return true;
}

// Why the node doesn't do what is asked; null: it isn't there.
function refusal(why) {
  if (why?.startsWith("This user")) return why;
  if (why?.startsWith("CLUSTERDOWN")) return "New events can't be shown: a bucket isn't responding. Trying again …";
  const [, code, text] = why?.match(/^(TRYAGAIN|INVALIDARG) (.*)$/s) ?? [];
  return code === "TRYAGAIN" ? `Not yet: ${visible(text)}. Trying again …` : code ? visible(text) : null;
}
