// The console's Find screen, which looks for one text in every way at once: as a stream's name or a part of one, as an
// event's id, as a tag, as a part of an event type, and in payloads and metadata.
//
// The page's address holds the text and the filters. The form only writes the address; the router then calls `move`,
// which starts the searches again. Each Search runs a server command page by page, and calls `draw` when it has news.
// `open` fills the screen and returns a function that ends its searches, and `shell` gives the equivalent command line.
//
// ESTREAMS finds streams by name, `eventList` events by text or filter, and `counting` all event types. `exactly` looks
// up the stream with just this name, and EGET an event by id. `make("p.empty", ...)` builds an element with that tag
// and class, and `show` replaces an element's children. An `unlisted` screen has no entry in the menu.

import {eventRow} from "./events.js";
import {counting, eventList, nameLink} from "./names.js";
import {pairs, run, sierradb} from "./node.js";
import {decoded, make, show, some, typedTags, visible} from "./parts.js";
import {anyCase, namesLike, progress, Search} from "./search.js";
import {exactly, streamRow} from "./streams.js";

export const title = "Find";
export const unlisted = true;
const STREAMS = 12, NAMES = 12, TEXT_BYTES_MAX = 255;
const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i;
const NO_TAG = /^INVALIDARG/;
const PERIODS = {
  "": "At any time",
  "1h": "In the last hour",
  "1d": "In the last day",
  "7d": "In the last week"
};

// --- what is asked for: #find/tea?event=Paid&tag=shop:oslo&since=1d, or since and until as 2026-12-24T18:30 ---

export function asked() {
  const [, text = "", rest] = location.hash.match(/^#find\/?([^?]*)\??(.*)$/) ?? [];
  const {event = "", tag = "", since = "", until = ""} = Object.fromEntries(new URLSearchParams(rest));
  return {text: decoded(text), event, tag, since, until};
}

export function address({text, ...rest}) {
  const query = String(new URLSearchParams(Object.entries(rest).filter(([, value]) => value)));
  return `#find/${encodeURIComponent(text)}${query && "?" + query}`;
}

export function shell() {
  const {text, ...rest} = asked();
  const options = Object.entries(rest).flatMap(([name, value]) => (value ? ["--" + name, value] : []));
  return sierradb("find", ...options, ...(text.startsWith("-") ? ["--"] : []), ...(text ? [text] : []));
}

function moment(text) {
  const [, number, unit] = text.match(/^(\d+)([hd])$/) ?? [];
  return Math.max(0, number ? Date.now() - number * (unit === "h" ? 3600e3 : 86400e3) : new Date(text).getTime());
}

// Returns the filters as arguments of a search command.
const narrowing = ({event, tag, since, until}) => [event ? ["EVENT", 1, event] : [], tag ? ["TAGS", tag] : [],
  since ? ["SINCE", moment(since)] : [], until ? ["UNTIL", moment(until)] : []]
                                                    .flat();

// --- the screen ---

let restart;

export function open(main) {
  const field = placeholder => make("input", {type: "search", placeholder, autocomplete: "off", spellcheck: "false"});
  const event = field("Any type"), tag = field("Any tags");
  const period = make("select", Object.entries(PERIODS).map(([value, text]) => make("option", {value}, text)),
    make("option", {value: "range"}, "From … to …"));
  const since = make("input", {type: "datetime-local"}), until = make("input", {type: "datetime-local"});
  const range = [make("label", "From", since), make("label", "To", until)];
  const heading = make("h1"), how = make("div"), results = make("div");
  let close, written;
  const narrow = () => {
    const isRange = period.value === "range";
    range.forEach(label => (label.hidden = !isRange));
    const times = isRange ? {since: since.value, until: until.value} : {since: period.value};
    location.hash = address({text: asked().text, event: event.value.trim(), tag: typedTags(tag.value), ...times});
    written = location.hash;
  };
  const fill = wanted => {
    const isRange = wanted.until !== "" || !(wanted.since in PERIODS);
    [event.value, tag.value] = [wanted.event, wanted.tag];
    const isBegun = period.value === "range" && !since.value && !until.value && !wanted.since;  // no time is typed yet
    period.value = isRange || isBegun ? "range" : wanted.since;
    [since.value, until.value] = isRange ? [wanted.since, wanted.until] : ["", ""];
    range.forEach(label => (label.hidden = period.value !== "range"));
    written = null;
  };
  restart = () => {
    const wanted = asked();
    // The address that the form wrote arrives a moment later, when the next field may have been typed in.
    if (location.hash !== written) fill(wanted);
    heading.textContent = visible(wanted.text ? `Find “${wanted.text}”` :
        wanted.tag ? `Tagged “${wanted.tag}”` :
                     title);
    close?.();
    how.replaceChildren();
    close = look(results, how, wanted);
  };
  main.append(heading,
    make("form.narrow", {onchange: narrow, onsubmit: event => event.preventDefault()},
      make("label", "Event type", event), make("label", "Tags", tag), make("label", "Time", period), range, how),
    results);
  restart();
  return () => close?.();
}

export function move() {
  restart();
  return true;
}

// Starts the searches. Fills `place` with their results and `how` with their progress. Returns a function that ends
// them, or nothing if there is nothing to search for.
function look(place, how, wanted) {
  const {text} = wanted, narrowed = narrowing(wanted);
  const empty = (...words) => place.replaceChildren(make("p.empty", {role: "status"}, words));
  if (!text && narrowed.length === 0)
    return empty("Type a stream, an event id, a tag, part of a name, or text in payloads.");
  if (new Blob([text]).size > TEXT_BYTES_MAX) return empty(`This is too long: the limit is ${TEXT_BYTES_MAX} bytes.`);
  // With filters, a stream's row describes the matching event, which may be earlier than its last one.
  const streams = new Map(), names = new Map(), isEarlier = narrowed.length > 0;
  const [exact, byId, tagHeading, lists, heading, end] = Array.from({length: 6}, () => make("div"));
  let rows = STREAMS, pending = Boolean(text), theStream = null;
  const take = page => page.forEach(row => streams.has(row.stream) || streams.set(row.stream, {...row, isEarlier}));
  const pattern = anyCase(namesLike(text));
  const events = eventList([...(text ? ["TEXT", text] : []), ...narrowed], draw, text);
  // The server takes a pattern of at most 256 bytes.
  const byName = text && pattern.length <= 256 && new Search(["ESTREAMS", "MATCH", pattern, ...narrowed], take, draw);
  const kinds = text && narrowed.length === 0 && counting(names, draw);
  const tagged =
    text ? eventList(narrowing({...wanted, tag: [text, wanted.tag].filter(Boolean).join(",")}), draw) : null;
  const searches = [events.search, tagged?.search, byName, kinds].filter(Boolean);
  // The node refuses a text that can't be a tag. No event has that tag, so the refusal isn't shown as an error.
  const counted = () => searches.filter(search => search !== tagged?.search || !NO_TAG.test(search.error));
  const more = () => {
    rows += 4 * STREAMS;
    byName.go();
  };

  function draw() {
    const others = [...streams.values()].filter(row => row.stream !== theStream?.stream);
    const named = [...names.values()].filter(e => e.event_name.toLowerCase().includes(text.toLowerCase()));
    const isTag = Boolean(tagged) && tagged.found() > 0;
    const nothing =
      !theStream && !byId.hasChildNodes() && !isTag && others.length + named.length + events.found() === 0;
    show(how, progress(counted()));
    show(tagHeading, isTag && make("h2", "Events with this tag, newest first"));
    show(exact, theStream && [make("h2", "The stream with this name"), make("div.hits.exact", streamRow(theStream))]);
    show(lists,
      others.length > 0 &&
        [
          make("h2", "Streams with this in their names"),
          make("div.hits", others.slice(0, rows).map(row => streamRow(row))),
          others.length > rows && make("button.quiet.more", {type: "button", onclick: more}, "More streams")
        ],
      named.length > 0 && [
        make("h2", "Event types"),
        make("div.hits", named.slice(0, NAMES).map(e => nameLink(e.event_name, make("small", some(e.events, "event")))))
      ]);
    show(heading, events.found() > 0 && make("h2", text ? "Events with this text, newest first" : "Newest first"));
    show(end,
      nothing && !pending && counted().every(search => search.done) &&
        make("div.empty", {role: "status"}, make("h2", "Nothing was found"),
          make("p",
            narrowed.length > 0 ? "Try another time range, event type or tag." :
                                  "No stream, event id, tag, type, payload or metadata has this text.")));
  }

  place.replaceChildren(exact, byId, tagHeading, tagged ? tagged.element : "", lists, heading, events.element, end);
  if (text)
    Promise.all([exactly(text), UUID.test(text) && run("EGET", text).catch(() => null)]).then(([stream, event]) => {
      if (!exact.isConnected) return;
      [theStream, pending] = [stream, false];
      if (event) {
        const row = eventRow(pairs(event), true);
        byId.append(make("h2", "The event with this id"), make("div.of-all", make("div.events", row)));
        row.open = true;
      }
      draw();
    });
  events.go();
  if (tagged) tagged.go();
  if (byName) byName.go(() => streams.size > rows + 1);
  if (kinds) kinds.go(() => false);
  return () => searches.forEach(search => search.close());
}
