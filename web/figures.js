// Charts of the last hour, day and week, which the node keeps; below them what the page has seen itself. Prometheus
// keeps the rest: it reads /metrics.

import {plot} from "./charts.js";
import {processor, readAt, times} from "./metrics.js";
import {ask, node, rates} from "./node.js";
import {bytes, chart, clockSeconds, count, day, make, rate, seconds, show, table} from "./parts.js";

export const title = "Metrics";
export const shell = () => `curl ${location.origin}/metrics`;

const PERIODS = {
  hour: "Last hour",
  day: "Last day",
  week: "Last week"
};
const ASK_MS = 5000, MARKS = 10;
const HOUR_MS = 3600e3, YEAR_MS = 365 * 24 * HOUR_MS;

// past: of the period that is shown. week: for the disk's end. pointed: when the slot under the pointer begins.
let period, past, week, pointed = null;

export function open(main, wanted) {
  let timer, closed = false;
  past = week = null;
  async function read() {
    try {
      const ofWeek = await ask("/api/figures?period=week");
      // Of a young node a day says little.
      const chosen = wanted in PERIODS ? wanted : ofWeek.slots?.length > 3 ? "day" : "hour";
      const ofPeriod = chosen === "week" ? ofWeek : await ask("/api/figures?period=" + chosen);
      if (closed) return;
      if (ofPeriod.slots) [period, week, past] = [chosen, ofWeek, fitted(ofPeriod)];
      update(main);
    } catch {
      // What is shown stays, and the top of the page says that the node doesn't answer.
    }
    if (!closed) timer = setTimeout(read, past?.slots.length ? ASK_MS : 1000);
  }
  read();
  return () => {
    closed = true;
    clearTimeout(timer);
  };
}

// A chart begins where the figures do, so that those of a young node fill it, too.
function fitted(past) {
  const first = Math.min(past.slots[0]?.at ?? past.now, ...past.marks.map(mark => mark.at));
  past.marks.sort((a, b) => b.at - a.at);
  return {...past, from: Math.max(past.from, Math.min(first, past.now - 12 * past.step))};
}

export function update(main) {
  const tab = ([name, text]) =>
    make("a", {href: "#metrics/" + name, "aria-current": past && name === period && "true"}, text);
  if (node.missing) return show(main, make("h1", title), make("p.lead", node.why));
  show(main, make("div.top", make("h1", title), make("div.tabs", Object.entries(PERIODS).map(tab))),
    node.cluster?.node_count > 1 && make("p.lead", "Of this node only: its replicas, and the requests of its clients."),
    make("div", past ? [make("div.past", cards(() => update(main))), happened()] : make("p.lead.late", "Loading …")),
    seen(), usage());
}

// --- what the node has kept ---

const perSecond = name => slot => (1000 * slot[name]) / slot.measured;
const micros = us => (us == null ? "–" : us >= 1e6 ? `${Number((us / 1e6).toPrecision(2))} s` : seconds(us / 1e6));
const brief = n => (n >= 1e6 ? `${n / 1e6} M` : n >= 1e4 ? `${n / 1e3} k` : rate(n));

function cards(draw) {
  const slot = past.slots.find(slot => slot.at === pointed) ?? null;
  const point = chosen => {
    if (pointed === (chosen?.at ?? null)) return;
    pointed = chosen?.at ?? null;
    draw();
  };
  const marks = past.marks.filter(mark => slot && mark.at >= slot.at - past.step && mark.at < slot.at + 2 * past.step);
  const when = slot && [clockSeconds(slot.at), ...marks.map(mark => mark.text)].join(" · ");
  // Without a pointer: the latest value.
  const card = (chart, big, note) => {
    const of = slot ?? past.slots.findLast(slot => chart.lines[0].value(slot) != null);
    return make("section", make("div.head", make("h2", chart.label), make("small.when", when)),
      make("p.value", make("span.big", of ? big(of) : "–"), make("span.dim", note(of))),
      plot(past, chart, slot, point));
  };
  const events = (label, name) => {
    const all = past.slots.reduce((sum, slot) => sum + slot[name], 0);
    return card({label, lines: [{value: perSecond(name)}], text: brief}, slot => rate(perSecond(name)(slot)),
      () => `per second; ${count(all)} in total`);
  };
  const time = (label, name) => {
    const p50 = slot => slot[name + "_p50_us"], p99 = slot => slot[name + "_p99_us"];
    return card({label, lines: [{value: p50}, {value: p99, faint: true}], text: micros, least: 100},
      slot => micros(p50(slot)), slot => !slot || p50(slot) == null ? "no requests" : [
        make("i.swatch"), "p50", make("i.swatch.faint"), `p99 ${micros(p99(slot))}`
      ]);
  };
  const size = (label, name, note) =>
    card({label, lines: [{value: slot => slot[name]}], text: bytes, base: 1024}, slot => bytes(slot[name]), note);
  return [
    events("Events appended", "appended"), events("Events read", "read"), time("Append latency", "append"),
    time("Read latency", "read"), size("Disk free", "disk_free", diskEnd),
    size("Stored", "stored", () => "on this node")
  ];
}

// By the straight line that fits the free space of the week best.
function diskEnd() {
  const {slots, now} = week, mean = name => slots.reduce((sum, slot) => sum + slot[name], 0) / slots.length;
  if (slots.length < 2 || slots.at(-1).at - slots[0].at < HOUR_MS) return "a forecast needs an hour of data";
  const at = mean("at"), free = mean("disk_free"), sum = of => slots.reduce((sum, slot) => sum + of(slot), 0);
  const slope = sum(slot => (slot.at - at) * (slot.disk_free - free)) / sum(slot => (slot.at - at) ** 2);
  const left = slots.at(-1).disk_free / -slope;
  if (slope >= 0) return "not decreasing";
  if (left > 10 * YEAR_MS) return "lasts more than ten years at this rate";
  return make(left < 30 * 24 * HOUR_MS ? "span.wrong" : "span", `full on ${day(now + left)} at this rate`);
}

function happened() {
  const item = mark => make("li", make("time", clockSeconds(mark.at)), mark.text), {marks} = past;
  return marks.length > 0 &&
    make("section.happened", make("h2", "Restarts and elections"), make("ul", marks.slice(0, MARKS).map(item)),
      marks.length > MARKS &&
        make("details", make("summary", `${marks.length - MARKS} more`), make("ul", marks.slice(MARKS).map(item))));
}

// --- what the page has seen ---

const last = values => values.findLast(v => v != null);

function seen() {
  const counted = node.samples.map(sample => sample.at), measured = readAt();
  const kept = name => node.samples.map(sample => sample[name] ?? null);
  const section = (what, unit, values, text, at) => {
    const now = last(values) == null ? "–" : text(last(values));
    return make("section", make("h3", what), make("p.big", now), make("p.dim", unit), chart(values, at, counted[0]));
  };
  const growth = (what, name) => section(what, "per second", rates(name), rate, counted);
  const time = (what, name) => section(what, "p99", times(name), seconds, measured);
  return [
    make("h2", "Since this page was opened"),
    make("div.charts", growth("Events sent to subscribers", "events_pushed"), growth("Commands", "commands"),
      section("Clients", "connections", kept("clients"), count, counted),
      section("Memory", "all processes", kept("memory"), bytes, counted), time("Commit latency", "commit_seconds"),
      time("Disk sync latency", "fsync_seconds"))
  ];
}

function usage() {
  const list = node.status?.processes ?? [], used = list.map(p => processor(p.name));
  if (used.every(part => part == null)) return null;
  const rows = list.map((p, i) => [p.name, used[i] == null ? "–" : `${(100 * used[i]).toFixed(1)} %`,
                          p.rss_bytes != null && bytes(p.rss_bytes)]);
  return [make("h2", "CPU and memory"), table("CPU and memory", ["Process", "CPU (of one core)#", "Memory#"], rows)];
}
