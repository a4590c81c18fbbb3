// What all screens are made of: elements, texts and numbers as people read them, charts.

const SVG = new Set(["svg", "path", "circle", "line"]);
const HANDLERS = [
  "onclick", "onsubmit", "oninput", "onchange", "ontoggle", "onkeydown", "onblur", "onpointermove",
  "onpointerleave"
];

// make("p.dim", {title: "..."}, "text", child): texts enter as text nodes, never as markup.
export function make(what, ...rest) {
  const [tag, ...classes] = what.split(".");
  const element =
    SVG.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag || "div");
  if (classes.length) element.setAttribute("class", classes.join(" "));
  const properties = rest[0]?.constructor === Object ? rest.shift() : {};
  for (const [name, value] of Object.entries(properties)) {
    if (HANDLERS.includes(name)) element[name] = value;
    else if (name.startsWith("--")) element.style.setProperty(name, value);
    else if (value !== false && value != null) element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...rest.flat(9)
                   .filter(kid => kid != null && kid !== false)
                   .map(kid => (typeof kid === "number" ? String(kid) : kid)));
  return element;
}

// Makes `old` look like `fresh` and keeps what is equal: focus, selections and animations stay.
export function renew(old, fresh) {
  if (old.nodeName !== fresh.nodeName) return old.replaceWith(fresh);
  if (old.nodeType === Node.TEXT_NODE) {
    if (old.data !== fresh.data) old.data = fresh.data;
    return;
  }
  for (const {name} of [...old.attributes])
    if (name !== "style" && name !== "open" && !fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const {name, value} of fresh.attributes)
    if (name !== "style" && old.getAttribute(name) !== value) old.setAttribute(name, value);
  if (old.style.cssText !== fresh.style.cssText) old.style.cssText = fresh.style.cssText;
  for (const name of HANDLERS)
    if (old[name] !== fresh[name]) old[name] = fresh[name];
  const kids = [...fresh.childNodes];
  while (old.childNodes.length > kids.length) old.lastChild.remove();
  kids.forEach((kid, i) => (old.childNodes[i] ? renew(old.childNodes[i], kid) : old.append(kid)));
}

export const show = (place, ...kids) => renew(place,
  make(place.localName,
    Object.fromEntries([...place.attributes].filter(a => a.name !== "style").map(a => [a.name, a.value])), kids));

// --- texts ---

// What nobody sees, and what changes the order of the letters around it. Not those that join letters and emoji.
const UNSEEN = /[\0-\x1f\x7f-\x9f\u200b\u200e\u200f\u2028-\u202e\u2060-\u2069\ufeff]/g;

function escaped(c) {
  const code = c.charCodeAt(0).toString(16), known = {"\n": "\\n", "\r": "\\r", "\t": "\\t"}[c];
  return known ?? (code.length > 2 ? "\\u" + code.padStart(4, "0") : "\\x" + code.padStart(2, "0"));
}

// Texts that users store, with escapes for what is unseen. lines: line breaks and tabs stay.
export const visible = (text, lines) => text.replace(UNSEEN, c => (lines && "\t\r\n".includes(c) ? c : escaped(c)));

// Tags as people type them, with spaces beside the commas.
export const typedTags = text => text.split(",").map(tag => tag.replace(/^ +| +$/g, "")).join(",");

// A part of an address. People type these, too.
export function decoded(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

// --- numbers ---

// A format takes long to make, and each row needs some.
const NUMBER = new Intl.NumberFormat("en");
const TIME = new Intl.DateTimeFormat("en", {hourCycle: "h23", hour: "2-digit", minute: "2-digit", second: "2-digit"});
const DAY = new Intl.DateTimeFormat("en", {month: "short", day: "numeric", year: "numeric"});

export const count = n => NUMBER.format(Math.round(n));
export const some = (n, word, words = word + "s") => `${count(n)} ${n === 1 ? word : words}`;
export const rate = n => (n == null ? "–" : n > 0 && n < 9.95 ? n.toFixed(1).replace(/\.0$/, "") : count(n));

export function bytes(n) {
  let unit = 0;
  for (; n >= 1000 && unit < 4; unit++) n /= 1024;
  return `${unit && n < 10 ? n.toFixed(1) : Math.round(n)} ${["B", "KiB", "MiB", "GiB", "TiB"][unit]}`;
}

export function seconds(s) {
  if (s < 0.001) return `${Math.round(s * 1e6)} µs`;
  if (s < 1) return `${Number((s * 1000).toPrecision(2))} ms`;
  const [size, word] = [[86400, "day"], [3600, "hour"], [60, "minute"]].find(([size]) => s >= size) ?? [1, "second"];
  return some(Math.floor(s / size), word);
}

export function clock(ms) {
  const time = new Date(ms);
  if (isNaN(time)) return String(ms);
  const day = time.toDateString() === new Date().toDateString() ? "" : DAY.format(time) + ", ";
  return `${day}${TIME.format(time)}.${String(time.getMilliseconds()).padStart(3, "0")}`;
}

// Without parts of a second.
export const clockSeconds = ms => clock(ms).replace(/\.\d+$/, "");

export const day = ms => DAY.format(ms);

// As `clock`, in few letters: what is older is less exact.
export function stamp(ms) {
  const time = new Date(ms), now = new Date();
  if (isNaN(time) || time.toDateString() === now.toDateString()) return clock(ms);
  const date = DAY.format(time);
  return time.getFullYear() === now.getFullYear() ? date.replace(/\d+$/, TIME.format(time)) : date;
}

export function ago(ms) {
  const s = (Date.now() - ms) / 1000;
  return s < -60 ? clockSeconds(ms) : s < 5 ? "just now" : seconds(Math.floor(s)) + " ago";
}

// "in 5 minutes", or "5 minutes ago".
export function fromNow(ms) {
  const s = Math.round((ms - Date.now()) / 1000);
  return s > 0 ? "in " + seconds(s) : s < 0 ? seconds(-s) + " ago" : "now";
}

// --- pieces ---

// A value for each of the times, in seconds; null: not known. from: the left edge.
export function chart(values, times, from = times[0]) {
  const max = Math.max(...values.filter(v => v != null), 1e-9) * 1.15, now = times.at(-1);
  const second = 300 / Math.max(now - from, 8);  // a young one isn't empty
  const points = values.map((v, i) => v != null && [300 - (now - times[i]) * second, 59 - (56 * v) / max])
                   .filter(point => point && point[0] >= 0);
  const line = points.map(([x, y]) => `${x.toFixed(1)} ${y.toFixed(1)}`).join("L");
  return make("svg.chart", {viewBox: "0 0 300 60", preserveAspectRatio: "none", "aria-hidden": "true"},
    points.length > 1 &&
      [make("path.area", {d: `M${points[0][0].toFixed(1)} 60L${line}L300 60Z`}), make("path.stroke", {d: "M" + line})]);
}

// columns: "Name" or "Number#", which stands at the right.
export const table = (caption, columns, rows) =>
  make("div.scroll", {tabindex: "0", role: "region", "aria-label": caption},
    make("table", make("caption", caption),
      make("thead",
        make("tr", columns.map(c => make(c.endsWith("#") ? "th.n" : "th", {scope: "col"}, c.replace("#", ""))))),
      make("tbody",
        rows.map(row => make("tr",
                   row.map((cell, i) => make(i === 0 ? "th" : "td",
                             {scope: i === 0 && "row", class: columns[i].endsWith("#") && "n"}, cell ?? "–")))))));

// text(): what is copied, or a promise of it.
export function copying(text) {
  const button = make("button.quiet", {type: "button"}, "Copy");
  button.onclick = async () => {
    button.textContent = (await text().then(copy, () => false)) ? "Copied" : "Not copied";
    setTimeout(() => (button.textContent = "Copy"), 1500);
  };
  return button;
}

export const copyable = text => [make("code", text), copying(async () => text)];

// Pages over plain HTTP have no navigator.clipboard, but on localhost.
async function copy(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text).then(() => true);
  const area = make("textarea.hidden", {readonly: true});
  area.value = text;
  document.activeElement.after(area);
  area.select();
  const done = document.execCommand("copy");
  area.remove();
  return done;
}
