// Renders a stored event for the console's lists: a row that opens to show its payload, metadata and details.
//
// Content is shown as it is stored; only the line breaks and indentation of JSON are the page's own. The node sends
// only the beginning of a long value, which is then called cut, and `textOf` fetches all of it. Throughout, `e` is an
// event with the server's field names, and `visible` escapes invisible characters.
//
// `run` sends a command, and the rows of a read are last in its reply. ESCAN reads a stream by version, and EPSCAN a
// partition, a fixed share of the streams, by sequence. An event with `due` is a schedule, which fires as the type
// `due_name`. `make("span.name", ...)` builds an element with that tag and class.

import {indented, isJson, membersOf} from "./json.js";
import {run, textOf} from "./node.js";
import {bytes, clock, clockSeconds, copying, count, make, stamp, visible} from "./parts.js";

const WHOLE_BYTES = 256 * 1024;  // a cut value up to this size is fetched when its row opens
const COLOURED_CHARS = 256 * 1024, BLOCK_CHARS = 16 * 1024;

// --- values from the node: a string, {text, bytes} for a cut one, or {hex, bytes} for one that isn't UTF-8 ---

export const words = value => typeof value === "string" ? value : (value.text ?? value.hex.replace(/..(?=.)/g, "$& "));
const size = value => (typeof value === "string" ? new Blob([value]).size : value.bytes);
const isCut = value => value.text != null || (value.hex != null && value.hex.length < 2 * value.bytes);

function decode(bytes) {
  try {
    return new TextDecoder("utf-8", {fatal: true, ignoreBOM: true}).decode(bytes);
  } catch {
    return {hex: Array.from(bytes, byte => byte.toString(16).padStart(2, "0")).join(""), bytes: bytes.length};
  }
}

function encode(value) {
  if (value.hex == null) return new TextEncoder().encode(value.text ?? value);
  return Uint8Array.from(value.hex.match(/../g) ?? [], digits => parseInt(digits, 16));
}

// --- entries with fields of their own ---

// XADD without event_name stores an event with this name. Its payload is the RESP array of names and values.
export const ENTRY = "$entry";

// Parses an entry's payload into [[name, value], ...]. Of a cut payload, it returns the fields that are there.
function fieldsOf(payload) {
  const all = encode(payload), texts = [];
  let at = all.indexOf(10) + 1;  // after a first line such as *6\r\n
  for (let end; (end = all.indexOf(13, at)) > 0;) {
    const start = end + 2, length = Number(decode(all.subarray(at + 1, end)));
    texts.push(decode(all.subarray(start, start + length)));
    at = start + length + 2;
  }
  return Array.from({length: Math.floor(texts.length / 2)}, (_, i) => texts.slice(2 * i, 2 * i + 2));
}

// Writes fields as `sierradb tail --json` does: as an object if the names are unique strings, or else as an array.
function fieldsJson(fields) {
  const json = value => JSON.stringify(value.hex == null ? value : {hex: value.hex});
  const names = new Set(fields.map(([name]) => name));
  return fields.every(([name]) => typeof name === "string") && names.size === fields.length ?
    `{${fields.map(field => field.map(json).join(":")).join(",")}}` :
    `[${fields.flat().map(json).join(",")}]`;
}

// --- JSON ---

// Returns the [key, value] pairs, both as JSON text, of a payload that is a JSON object or of an entry's fields. An
// empty payload has none, and any other gives null.
export async function members(e) {
  const mayBe = e.event_name === ENTRY || /^\s*\{/.test(e.payload.text ?? "");
  const payload = isCut(e.payload) && mayBe ? decode(await textOf(e.event_id, "payload")) : e.payload;
  if (e.event_name === ENTRY) return membersOf(fieldsJson(fieldsOf(payload)));
  return payload === "" ? [] : typeof payload === "string" ? membersOf(payload) : null;
}

// Makes spans of [text, kind] parts. The kind is a CSS class.
export const coloured = parts => parts.map(([part, kind]) => make(kind ? "span." + kind : "span", visible(part, true)));

function shown(value) {
  const parts = typeof value === "string" && isJson(value) ? indented(value) : [[words(value)]];
  const text = visible(parts.map(([part]) => part).join(""), true);
  return make("pre", {tabindex: "0"}, text.length > COLOURED_CHARS ? blocks(text) : coloured(parts));
}

// Splits a long text into blocks, which a browser lays out when they are scrolled to. A text of some MiB in one piece
// would stop it for seconds.
function blocks(text) {
  const found = [];
  for (let at = 0, end; at < text.length; at = end + (text[end] === "\n")) {
    end = text.indexOf("\n", at + BLOCK_CHARS);
    if (end < 0 || end > at + 2 * BLOCK_CHARS) end = at + 2 * BLOCK_CHARS;
    if (/[\udc00-\udfff]/.test(text[end])) end++;  // the second half of a character
    found.push(make("span.block", text.slice(at, end)));
  }
  return found;
}

// --- rows ---

const quoted = text => (/^[^\s"']+$/.test(text) ? text : JSON.stringify(text));

// Returns an event's payload, or an entry's fields, as the text that follows its type in a row.
export function brief(e) {
  if (e.event_name !== ENTRY) return words(e.payload);
  return fieldsOf(e.payload).flat().map(text => quoted(words(text))).join(" ");
}

// Returns the beginning of an event's line or, if it contains `wanted`, that place with the match marked.
function excerpt(e, wanted) {
  const plain = text => visible(text.replace(/\s+/g, " ")),
        lower = text => text.replace(/[A-Z]/g, c => c.toLowerCase());
  for (const [label, text] of wanted ? [["", brief(e)], ["metadata: ", words(e.metadata)]] : []) {
    const at = lower(text).indexOf(lower(wanted)), end = at + wanted.length, from = at > 40 ? at - 24 : 0;
    if (at >= 0)
      return [
        label, from > 0 && "…", plain(text.slice(from, at)), make("mark", plain(text.slice(at, end))),
        plain(text.slice(end, end + 200))
      ];
  }
  return plain(brief(e).slice(0, 200));
}

// Returns an event's row, which opens. If `stream` is true, it names the stream too. `wanted` is a text to mark.
export function eventRow(e, stream, wanted) {
  const time = make("time", stamp(e.timestamp)), isEntry = e.event_name === ENTRY, text = excerpt(e, wanted);
  const what = [
    make("span.version", {title: "version"}, e.stream_version),
    !isEntry && (e.event_name ? make("span.name", visible(e.event_name)) : make("span.name.dim", "without a name")),
    make(isEntry ? "span.payload.fields" : "span.payload",
      e.due != null && make("span.due", `${visible(words(e.due_name))} due ${clockSeconds(e.due)}`, " "),
      isCut(e.payload) && bytes(e.payload.bytes) + "  ", text)
  ];
  const row = make("details.event",
    make("summary", stream ? [time, make("span.stream", visible(words(e.stream_id))), what] : [what, time]));
  row.ontoggle = () => row.open && row.children.length === 1 && row.append(inside(e, stream));
  return row;
}

// Links to the event's stream. If the bare name doesn't lead to this event, the stream has an explicit partition key,
// which must precede its name.
function streamLink(e) {
  const address = name => "#streams/" + encodeURIComponent(name);
  const link = make("a", {href: address(e.stream_id)}, visible(e.stream_id));
  run("ESCAN", e.stream_id, e.stream_version, e.stream_version, "FIELDS", 1, "event_id").then(reply => {
    if (reply.at(-1)[0]?.[0] !== e.event_id) link.href = address(`{${e.partition_key}}${e.stream_id}`);
  }, () => {});
  return link;
}

// Links to the transaction's events, and shows their number if there are several.
function transactionOf(e) {
  const place = make("span", make("a", {href: "#transaction/" + e.event_id}, e.transaction_id));
  const at = e.partition_sequence;
  run("EPSCAN", e.partition_id, at, at, "FIELDS", 1, "transaction_events").then(reply => {
    const [events] = reply.at(-1)[0] ?? [];
    if (events > 1) place.append(`, ${count(events)} events`);
  }, () => {});
  return place;
}

// Returns facts that link the ids in an event's metadata to the Find screen, which shows the event with such an id, and
// all events that name it.
function causesOf(e) {
  const members = new Map(typeof e.metadata === "string" ? membersOf(e.metadata) : []);
  return [["Caused by", "\"causation_id\""], ["Correlation", "\"correlation_id\""]].map(([label, key]) => {
    const json = members.get(key) ?? "", id = json[0] === "\"" ? JSON.parse(json) : /^-?\d/.test(json) && json;
    return id &&
      [label, make("a", {href: "#find/" + encodeURIComponent(id.replace(/\p{Cs}/gu, "\ufffd"))}, visible(id))];
  });
}

function inside(e, stream) {
  const facts = [
    e.event_name.length > 20 && ["Event type", visible(e.event_name)], stream && ["Stream", streamLink(e)],
    ["Event id", e.event_id], ["Transaction", transactionOf(e)], ...causesOf(e),
    ["Partition", `${e.partition_id}, sequence ${count(e.partition_sequence)}`], e.position && ["Position", e.position],
    ["Stored", clock(e.timestamp)], e.due != null && ["Due", clock(e.due)],
    e.due != null && ["Due as", `${visible(words(e.due_name))}, if this is then the last event of its stream`]
  ];
  return make("div.inside", e.tags && tagList(e),
    e.event_name === ENTRY ? part(e, "payload", "Fields") : size(e.payload) > 0 && part(e, "payload", "Payload"),
    size(e.metadata) > 0 && part(e, "metadata", "Metadata"),
    size(e.payload) === 0 && make("p.dim", "It has no payload."),
    make("dl", facts.filter(Boolean).map(([name, value]) => make("div", make("dt", name), make("dd", value)))));
}

const tagAddress = tag => "#find/?" + new URLSearchParams({tag});

// Lists the tags, each linked to its events. The last tag of a cut list may be incomplete, so it waits for the rest.
function tagList(e) {
  const list = make("ul.tags", {"aria-label": "Tags"});
  const draw = tags =>
    list.replaceChildren(...tags.map(tag => make("li", make("a", {href: tagAddress(tag)}, visible(tag)))));
  const fail = error => list.append(make("li.wrong", `There are more: ${error.message}`));
  draw(words(e.tags).split(",").slice(0, isCut(e.tags) ? -1 : undefined));
  if (isCut(e.tags)) textOf(e.event_id, "tags").then(all => draw(decode(all).split(",")), fail);
  return list;
}

const line = ([name, value]) => make("div", make("dt", visible(words(name))), make("dd", shown(value)));

// Shows the payload or the metadata, as `of` says. A large one stays cut until the user asks for the rest.
function part(e, of, title) {
  const place = make("section"), isEntry = e.event_name === ENTRY;
  const whole = async () => {
    if (isCut(e[of])) e[of] = decode(await textOf(e.event_id, of));
    return e[of];
  };
  const copy = copying(async () => {
    const value = await whole();
    return isEntry ? fieldsJson(fieldsOf(value)) : (value.hex ?? value);
  });
  const save = make("button.quiet", {type: "button"}, "Save");
  save.onclick = () => whole().then(value => saveAs(e, of, value), () => (save.textContent = "Not saved"));
  const draw = () => {
    const value = e[of], more = make("button.quiet", {type: "button"}, "Show all");
    const notes =
      [bytes(size(value)), value.hex != null && !isEntry && "not text: in hex", isCut(value) && "truncated"];
    const fail = error => more.replaceWith(make("span.wrong", {role: "alert"}, error.message));
    more.onclick = () => whole().then(draw, fail);
    place.replaceChildren(make("div.head", make("h3", title, make("small", notes.filter(Boolean).join(", "))),
                            isCut(value) && more, copy, save),
      isEntry ? make("dl.fields", fieldsOf(value).map(line)) : shown(value));
  };
  draw();
  if (isCut(e[of]) && e[of].bytes <= WHOLE_BYTES) whole().then(draw, () => {});  // the cut value stays
  return place;
}

// Downloads a value's bytes as a file, exactly as they are stored.
function saveAs(e, of, value) {
  const kind = value.hex != null || e.event_name === ENTRY ? "bin" : isJson(value) ? "json" : "txt";
  const name = `${e.stream_id}-${e.stream_version}-${of}.${kind}`.replace(/[^\w.-]/g, "_");
  const href = URL.createObjectURL(new Blob([encode(value)], {type: "application/octet-stream"}));
  make("a", {href, download: name}).click();
  setTimeout(() => URL.revokeObjectURL(href), 60e3);
}
