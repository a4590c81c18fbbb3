// The console's Events screen: all event types with their counts, sizes and times, or the newest events of one type.
//
// The server calls an event's type its name. A Search runs a command page by page until its `go` condition holds, and
// reports each page. `open` fills the screen and returns a function that ends its search, and `shell` gives the
// equivalent command line. Other screens use `counting` and `eventList` too.
//
// `make("p.lead", ...)` builds an element with that tag and class, and `show` replaces an element's children. A # after
// a column's name aligns it as a number. ENTRY is the type of events that Redis clients append without one.

import {ENTRY, eventRow} from "./events.js";
import {sierradb} from "./node.js";
import {ago, bytes, clockSeconds, count, make, show, some, table, visible} from "./parts.js";
import {Find, progress, Search} from "./search.js";

export const title = "Events";
const ROWS = 200, EVENTS = 50;
const NAMELESS = "\"\"";  // stands for the empty type in the page's address

const nameOf = argument => (argument === NAMELESS ? "" : argument);
export const shell = name => (name ? sierradb("find", "--event", nameOf(name), "-n", EVENTS) : sierradb("events"));

const label = name => (name === ENTRY ? "Entries with custom fields" : visible(name) || "Without a type");
export const nameLink = (name, ...rest) =>
  make("a.row", {href: "#events/" + encodeURIComponent(name || NAMELESS)}, make("span", label(name)), rest);

// Returns a search that sums the pages of ENAMES into the map `names`, by event type.
export function counting(names, changed) {
  const take = row => {
    const sum = names.get(row.event_name) ?? {...row, events: 0, bytes: 0};
    sum.events += row.events;
    sum.bytes += row.bytes;
    sum.first_timestamp = Math.min(sum.first_timestamp, row.first_timestamp);
    sum.last_timestamp = Math.max(sum.last_timestamp, row.last_timestamp);
    names.set(row.event_name, sum);
  };
  return new Search(["ENAMES"], page => page.forEach(take), changed);
}

export const open = (main, name) => (name ? openNewest(main, nameOf(name)) : openAll(main));

function openAll(main) {
  const names = new Map(), search = counting(names, () => draw());
  let rows = ROWS;
  const more = () => {
    rows += ROWS;
    draw();
  };
  function draw() {
    const all = [...names.values()].sort((a, b) => b.events - a.events), sum = of => all.reduce((n, e) => n + e[of], 0);
    const summary = `${some(sum("events"), "event")} of ${some(all.length, "type")} take ${bytes(sum("bytes"))}`;
    const row = e => [nameLink(e.event_name), count(e.events),
      make("span.share", {"aria-hidden": "true", "--part": (e.events / all[0].events).toFixed(3)}), bytes(e.bytes),
      bytes(e.bytes / e.events), clockSeconds(e.first_timestamp),
      make("span", {title: clockSeconds(e.last_timestamp)}, ago(e.last_timestamp))];
    const columns = ["Type", "Events#", "Share", "Size#", "Average#", "First#", "Latest#"];
    show(main, make("div.top", make("h1", title), make("div", progress([search], "events can be counted"))),
      make("p.lead", all.length > 0 && summary + (search.done ? " in the log." : " so far.")),
      all.length > 0 && table("Event types", columns, all.slice(0, rows).map(row)),
      all.length > rows && make("button.quiet.more", {type: "button", onclick: more}, "More"),
      search.done && all.length === 0 &&
        make("div.empty", make("h2", "There are no events yet"),
          make("p", "An event's type says what happened, such as OrderPaid. All types will be listed here.")));
  }
  search.go(() => false);
  return () => search.close();
}

// Returns a list of the events that a search finds: {element, search, found(), go()}. Each call of `go`, or a click on
// its button, adds at least EVENTS more, or else all that are left. The default search is EFIND, which goes through all
// events, newest first. `text` is marked in them.
export function eventList(args, changed, text, Kind = Find) {
  const rows = make("div.events"), more = make("button.quiet", {type: "button", hidden: true}, "Older events");
  const found = () => rows.childElementCount;
  const search =
    new Kind([...args, "COUNT", EVENTS], page => rows.append(...page.map(e => eventRow(e, true, text))), () => {
      more.hidden = search.done || search.running || search.stopped || search.error !== null;
      changed();
    });
  const go = (more.onclick = () => {
    const wanted = found() + EVENTS;
    search.go(() => found() >= wanted);
  });
  return {element: make("div.of-all", rows, more), search, found, go};
}

function openNewest(main, name) {
  const how = make("div"), end = make("div");
  const list = eventList(["EVENT", 1, name], () => {
    show(how, progress([list.search]));
    show(end, list.search.done && list.found() === 0 && make("p.empty", {role: "status"}, "No event has this type."));
  });
  main.append(make("a", {href: "#events"}, "All events"), make("div.top", make("h1", label(name)), how),
    make("p.lead", "Newest first. ",
      /^[^,*]+$/.test(name) && make("a", {href: "#live/?events=" + encodeURIComponent(name)}, "Watch them live")),
    list.element, end);
  list.go();
  return () => list.search.close();
}
