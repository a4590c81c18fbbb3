// Shows the events of many streams in their global order, newest first, within the console's Streams screen.
//
// The key is `$all`, or `$ce-CATEGORY`, `$et-TYPE` or `$tag-TAG`. A stream's category is its name up to the first - or
// :.
//
// `eventList` with an OrderedScan reads pages of the key from its first `go` on. `make("p.dim", ...)` builds an element
// with that tag and class, and `show` replaces an element's children.

import {eventList} from "./names.js";
import {make, show, visible} from "./parts.js";
import {OrderedScan, progress} from "./search.js";

const CATEGORIES_MAX = 8;
const KINDS = {
  ce: "of this category",
  et: "of this type",
  tag: "with this tag"
};

export const isOrdered = key => /^\$(all$|(ce|et|tag)-.)/s.test(key);

// Links to $all, and to the categories of these streams. A leading {UUID} is a partition key, and no part of a name.
export function orderedLinks(streams, current) {
  const categories = streams.map(name => name.replace(/^\{[-0-9a-f]{36}\}/, "").match(/^([^$][^-:]*)[-:]/)?.[1]);
  const chosen = [...new Set(categories.filter(Boolean))].slice(0, CATEGORIES_MAX).sort();
  const link = key =>
    make("a", {href: "#streams/" + encodeURIComponent(key), "aria-current": key === current && "true"}, visible(key));
  return ["$all", ...chosen.map(name => "$ce-" + name)].map(link);
}

// Fills `place` with the key's events. Returns a function that ends the reading.
export function readOrdered(place, key) {
  const how = make("div"), which = KINDS[key.slice(1, key.indexOf("-"))] ?? "of all streams";
  const changed = () => show(how, progress([list.search], "events can be read"),
    list.search.done && list.found() === 0 && make("p.empty", {role: "status"}, "There are no such events."));
  const list = eventList([key], changed, undefined, OrderedScan);
  place.replaceChildren(make("header", make("a.back", {href: "#streams"}, "All streams"), make("h2", visible(key)),
                          make("p.dim", `The events ${which}, newest first`)),
    how, list.element);
  list.go();
  return () => list.search.close();
}
