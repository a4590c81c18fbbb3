// The console's Deletions screen, which shows who erased, deleted or trimmed what, newest first.
//
// The server records each deletion as an event of a stream `$deletions` in the partition. Its payload has the user and
// the address, and its metadata lists the streams. This screen finds those events with EFIND, page by page. To erase is
// to remove events' content; to trim is to drop a stream's oldest events. `open` fills the screen and returns a
// function that ends its search, and `shell` gives the equivalent command line.
//
// A Search fetches pages until the condition of its `go` holds, and calls its third argument on each change. A long
// metadata value arrives cut short, and `textOf` fetches all of it. `make("p.lead", ...)` builds an element with that
// tag and class, and `visible` escapes invisible characters. An `unlisted` screen has no entry in the menu.

import {sierradb, textOf} from "./node.js";
import {clockSeconds, count, make, show, some, table, visible} from "./parts.js";
import {progress, Search} from "./search.js";

export const title = "Deletions";
export const unlisted = true;
export const shell = stream => sierradb("deletions", ...(stream ? ["--stream", stream] : []));
const ROWS = 50;
const TYPES = ["Erased", "Deleted", "Trimmed", "Configured"];
const VERSIONS_MAX = 5;  // a row names at most this many erased versions

// Returns a search that adds to `rows`: {timestamp, user, address, type, retention, stream, erased, first,
// erased_below}. One record may name many streams. Unless `stream` is empty, only its rows are added.
export function searchDeletions(stream, rows, changed) {
  // The text only narrows the search, so it may end before a character that JSON escapes.
  const text = stream.match(/^[\w{}.:@-]{0,64}/)[0];
  const args = ["MATCH", "$deletions", "EVENT", TYPES.length, ...TYPES, ...(text ? ["TEXT", text] : [])];
  const take = page => page.flat().forEach(row => (!stream || row.stream === stream) && rows.push(row));
  return new Search(["EFIND", ...args, "COUNT", ROWS], take, changed, events => Promise.all(events.map(rowsOf)));
}

async function rowsOf(event) {
  const whole = typeof event.metadata === "string" ? event.metadata :
                                                     new TextDecoder().decode(await textOf(event.event_id, "metadata"));
  const {user, address} = parsed(event.payload), {streams, ...retention} = parsed(whole);
  const common = {user, address, retention, type: event.event_name, timestamp: event.timestamp};
  return Array.isArray(streams) ? streams.map(done => ({...done, ...common})) : [];
}

// Clients of the first release could write anything to a stream of this name.
function parsed(text) {
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}

function kept({max_len: length, max_age: age, acked}) {
  const limits = [length > 0 && some(length, "event"), age > 0 && some(age, "second")].filter(Boolean);
  if (limits.length === 0) return "Retention removed";
  return `Retention set: at most ${limits.join(" and ")}${acked ? ", and all that groups need" : ""}`;
}

// Describes a row. `erased` lists single versions, all versions below `erased_below` are erased, and `first` is the
// version at which the stream now starts. The type Configured is a change of the stream's retention policy.
function what({type, retention, erased, erased_below: below, first}) {
  if (type === "Configured") return kept(retention);
  if (type === "Erased" && below != null)
    return `Erased all before version ${count(below)}${erased?.length ? ", and " + versions(erased) : ""}`;
  if (!erased)
    return below != null ? `Deleted: erased all before version ${count(below)}` :
                           `Trimmed: starts at version ${count(first)}`;
  return "Erased " + versions(erased);
}

function versions(erased) {
  const more = erased.length > VERSIONS_MAX ? ` and ${count(erased.length - VERSIONS_MAX)} more` : "";
  return `version${erased.length === 1 ? "" : "s"} ${erased.slice(0, VERSIONS_MAX).join(", ")}${more}`;
}

// Retention policies have no user.
export const who = ({user}) => (user ? visible(String(user)) : "a retention policy");

export function open(main, stream) {
  const rows = [], search = searchDeletions(stream, rows, () => draw());
  let shown = 0;
  const more = () => {
    shown += ROWS;
    search.go(() => rows.length > shown);
  };
  const cells =
    row => [make("a.row", {href: "#streams/" + encodeURIComponent(row.stream)}, visible(String(row.stream))), what(row),
      who(row), row.address ? visible(String(row.address)) : null, clockSeconds(row.timestamp)];
  function draw() {
    const columns = ["Stream", "Change", "By", "Address", "Time#"];
    show(main, make("a", {href: stream ? "#deletions" : "#streams"}, stream ? "All deletions" : "All streams"),
      make("div.top", make("h1", stream ? `Deletions in ${visible(stream)}` : title), make("div", progress([search]))),
      make("p.lead", "Newest first. Trims by XADD or by a count policy aren't recorded. ",
        make("code", "sierradb deletions"),
        " also tells whether erased content has left every disk, and prints the commands to repeat after a restore."),
      rows.length > 0 && table(title, columns, rows.slice(0, shown).map(cells)),
      rows.length > shown && make("button.quiet.more", {type: "button", onclick: more}, "Older deletions"),
      search.done && rows.length === 0 && make("p.empty", {role: "status"}, "There is no deletion that you may see."));
  }
  more();
  return () => search.close();
}
