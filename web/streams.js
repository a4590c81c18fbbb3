// The streams that changed last, and beside them the one that is chosen.

import {redisCli, run, sierradb} from "./node.js";
import {isOrdered, orderedLinks, readOrdered} from "./ordered.js";
import {ago, copyable, make, show, some, visible} from "./parts.js";
import {anyCase, namesLike, progress, Search, withLengths} from "./search.js";
import {EVENTS, read} from "./stream.js";
import {write} from "./write.js";

export const title = "Streams";
const NAMES = 100;
const LOOKS_MAX = 10000;  // names that one SCAN looks at

// names: by name, in the order in which they were found. rows: so many are shown. all: how many there are.
let typed = "", names = new Map(), rows = 0, all, search, keys, list, detail, shown, closeOrdered;

export const shell = stream => stream ? redisCli("ESCAN", stream, "+", "-", "COUNT", EVENTS) :
                                        sierradb("streams", ...(typed ? [namesLike(typed)] : []), "--latest");

export function open(main, stream) {
  const find = make("input", {
    type: "search",
    placeholder: "Filter by name",
    "aria-label": "Filter streams: a name or a part of it; * matches anything",
    value: typed,
    autocomplete: "off",
    spellcheck: "false"
  });
  let timer;
  find.oninput = () => {
    clearTimeout(timer);
    timer = setTimeout(() => {
      typed = find.value.trim();
      begin();
    }, 200);
  };
  const deletions = make("a.deletions", {href: "#deletions"}, "Deleted and trimmed streams");
  keys = make("div.ordered");
  list = make("div.names");
  detail = make("section.detail");
  main.append(make("h1.hidden", title), make("div.finder", find, keys, list, deletions), detail);
  begin();
  move(main, stream);
  return () => {
    clearTimeout(timer);
    search.close();
    closeOrdered?.();
  };
}

export function move(main, stream) {
  shown = stream;
  main.classList.toggle("one", Boolean(stream));
  draw();
  list.querySelector("[aria-current]")?.scrollIntoView({block: "nearest"});
  closeOrdered?.();
  if (isOrdered(stream)) closeOrdered = readOrdered(detail, stream);
  else if (stream) read(detail, stream, () => shown === stream, written);
  return true;
}

export const update = () => draw();

function written(stream) {
  begin();
  if (stream === shown) read(detail, stream, () => shown === stream, written);
  else location.hash = "streams/" + encodeURIComponent(stream);
}

// --- names ---

// The stream of exactly this name, as ESTREAMS tells of streams; null: there is none.
export async function exactly(stream) {
  const fields = ["FIELDS", 3, "stream_version", "event_name", "timestamp"];
  const reply = await run("ESCAN", stream, "+", "-", "COUNT", 1, ...fields).catch(() => null);
  const [stream_version, event_name, timestamp] = reply?.at(-1)[0] ?? [];
  return timestamp === undefined ? null : (await withLengths([{stream, stream_version, event_name, timestamp}]))[0];
}

function begin(command = "ESTREAMS") {
  const found = (names = new Map()), match = typed ? ["MATCH", anyCase(namesLike(typed))] : [];
  const take = page => page.forEach(row => found.has(row.stream) || found.set(row.stream, row));
  // SCAN still tells the names to a user who may not run ESTREAMS.
  const changed = () => (command === "ESTREAMS" && /^This user/.test(search.error) ? begin("SCAN") : draw());
  search?.close();
  search = new Search([command, ...match, "COUNT", command === "SCAN" && typed ? LOOKS_MAX : NAMES], take, changed);
  rows = 0;
  all = Infinity;
  if (!typed) run("DBSIZE").then(count => found === names && (all = count), () => {});
  else
    exactly(typed).then(row => {
      if (!row || found !== names) return;
      const others = [...found.values()].filter(other => other.stream !== typed);
      found.clear();
      take([row, ...others]);
      draw();
    });
  more();
}

// A few streams may have millions of events: when all of them are known, nothing is left to look for.
function more() {
  rows += NAMES;
  search.go(() => names.size >= Math.min(rows, all));
}

// isEarlier: the version is that of an event that was found, perhaps not the last one.
export const streamRow = ({stream, stream_version: version, timestamp, length, isEarlier}, current) => make("a.row",
  {href: "#streams/" + encodeURIComponent(stream), "aria-current": current && "true"}, make("span", visible(stream)),
  timestamp !== undefined &&
    make("small", `${isEarlier || length == null ? "version " + version : size(length, version)} · ${ago(timestamp)}`));

const size = (length, version) => some(length, "event") + (length <= version ? " left" : "");

function draw() {
  const isLong = search.error?.startsWith("INVALIDARG");  // longer than any name
  const how = !isLong && progress([search], "streams can be listed");
  const isMore = !how && !isLong && (names.size > rows || (!search.done && names.size < all));
  const none = typed ? "No stream has such a name." : "There are no streams yet.";
  show(keys, names.size > 0 && orderedLinks([...names.keys()].slice(0, rows), shown));
  show(list, [...names.values()].slice(0, rows).map(row => streamRow(row, row.stream === shown)), how,
    isMore && make("button.quiet", {type: "button", onclick: more}, "More"),
    !how && names.size === 0 && make("p.empty", {role: "status"}, none));
  if (!shown) show(detail, names.size > 0 || typed || how ? choose() : first());
}

const HISTORY = "A stream is the history of one entity, such as an order. The most recently changed come first.";
const writing = () =>
  make("button.second", {type: "button", onclick: () => write("", null, written)}, "Append an event");
const choose = () => make("div.empty", make("h2", "Choose a stream"), make("p", HISTORY), writing());

const first = () => make("div.empty", make("h2", "Nothing is stored yet"),
  make("p", "The first append creates a stream:"),
  make("p.line", copyable(redisCli("EAPPEND", "order-17", "OrderPlaced", "PAYLOAD", "{\"item\":\"tea\"}"))), writing());
