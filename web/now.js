// Is all well, and how do events flow?

import {archiveFacts, archiveNotes} from "./archive.js";
import {holds} from "./holds.js";
import {facts} from "./metrics.js";
import {buckets, isStuck, netd, node, rates, redisCli, run, sierradb, verdict} from "./node.js";
import {bytes, chart, copyable, count, make, rate, seconds, show, some} from "./parts.js";
import {projectionFacts} from "./projections.js";

export const title = "Overview";
export const shell = () => sierradb("status");

const SIGNS = {
  good: "M7 12.5l3.4 3.4L17 9",
  soon: "M12 7v6M12 16.6v.1",
  bad: "M8.5 8.5l7 7M15.5 8.5l-7 7"
};
const FIRST = ["EAPPEND", "hello", "Greeted", "PAYLOAD", "{\"text\":\"Hello, world\"}"];

export function update(main) {
  const {level, title: how, meaning, problems} = verdict();
  show(main,
    make("section.verdict." + level,
      make("svg", {viewBox: "0 0 24 24", "aria-hidden": "true"}, make("circle", {cx: 12, cy: 12, r: 11}),
        make("path", {d: SIGNS[level]})),
      make("div", make("h1", how), make("p", meaning || (node.status ? calm() : "")),
        problems.length > 0 && list(problems))),
    node.status && [netd()?.stats && isEmpty() && first(), holds(), archiveNotes(), flow(), small()]);
}

const stored = () => buckets().reduce((sum, b) => sum + (b.events ?? 0), 0);
// A node that lacks some buckets can't tell.
const isEmpty = () => stored() === 0 && (!isCluster() || buckets().length === node.cluster.buckets.length);

function calm() {
  const {node_count: nodes, replication_factor: copies} = node.cluster;
  const up = seconds(node.status.processes[0].uptime_ms / 1000);
  const spare = Math.floor((copies - 1) / 2);
  const may = spare > 0 ? `Any ${spare === 1 ? "one of them" : spare + " of them"} may fail.` : "";
  return nodes === 1 ? `This node accepts appends, and has been up for ${up}.` :
                       `${nodes} nodes keep ${copies} replicas of every event. ${may}`;
}

function list(problems) {
  const items =
    problems.map(p => make("li", p.replace(/^(the|node|bucket) /, word => word[0].toUpperCase() + word.slice(1))));
  return [
    make("ul", items.slice(0, 3)),
    items.length > 3 && make("details", make("summary", `${items.length - 3} more`), make("ul", items.slice(3)))
  ];
}

// --- programs append, the buckets store, programs read and follow ---

const isCluster = () => node.cluster?.node_count > 1;
const traffic = (counter, gauge) => isCluster() ? node.samples.map(sample => (sample[gauge] == null ? null : sample[gauge] / 1000)) : rates(counter);

function flow() {
  const appended = traffic("events", "cluster_appended_per_ks"), read = traffic("events_read", "cluster_read_per_ks");
  const pushed = traffic("events_pushed", "cluster_pushed_per_ks");
  const subscriptions = netd()?.stats?.subscriptions ?? 0;
  const counted = buckets().filter(b => b.events != null).length, part = counted < buckets().length;
  const here = isCluster() ? " on this node" : "";  // others may have other buckets
  const where = `events in ${part ? counted + " of " : ""}${some(buckets().length, "bucket")}${here}`;
  const unit = "events per second" + (isCluster() ? ", on all nodes" : "");
  return make("section.flow", {"aria-label": "How events flow"},
    station("in", "Appends", appended, unit), pipe("a", appended.at(-1)),
    make("div.station.store", make("h2", "Stored"), make("p.big", count(stored())),
      make("p.dim", buckets().length > 0 ? where : "events here: this node holds no replica"), columns()),
    pipe("b", read.at(-1)), pipe("c", pushed.at(-1)), station("out", "Reads", read, unit),
    station("out", "Subscribers", pushed,
      isCluster() ? unit : subscriptions ? `${unit}, ${some(subscriptions, "subscription")}` : "no subscriptions"));
}

const station = (where, what, values, unit) => make("div.station." + where, make("h2", what),
  make("p.big", rate(values.at(-1))), make("p.dim", unit), chart(values, node.samples.map(sample => sample.at)));

// Dots that travel: faster with more events, none where nothing moves.
function pipe(place, events) {
  const speed = events > 0 ? Math.max(0.35, 2.4 - 0.45 * Math.log10(events + 1)) : 0;
  return make(
    `div.pipe.${place}${speed ? ".moves" : ""}`, {"aria-hidden": "true", "--time": speed.toFixed(1) + "s"}, make("i"));
}

function columns() {
  const list = buckets().slice(0, 64), most = Math.max(...list.map(b => b.events ?? 0), 1);
  return make("div.columns", {"aria-hidden": "true"},
    list.map(b => make(isStuck(b.index) ? "i.away" : "i", {"--part": ((b.events ?? 0) / most).toFixed(3)})));
}

// --- below ---

const scheduled = () => node.schedules ?
  [["Scheduled events", make("a", {href: "#groups"}, `${count(node.schedules.waiting)} waiting`)]] :
  [];

function latency() {
  const us = isCluster() && netd()?.stats?.cluster_append_p99_us;
  return us ? [["Commit latency, p99, all nodes", seconds(us / 1e6)]] : [];
}

const small = () => make("dl.facts", [
  ["Node", `${node.status.node}, ${node.status.client_address}`], ["Version", node.status.version],
  ["Clients", count(netd()?.stats?.clients ?? 0)], ["Memory", bytes(node.samples.at(-1)?.memory ?? 0)], ...latency(), ...facts(isCluster()),
  ...archiveFacts(), ...projectionFacts(), ...scheduled()
].map(([name, value]) => make("div", make("dt", name), make("dd", value))));

const first = () => make("section.first", make("h2", "Append your first event"),
  make("p", "An event records something that happened. This command appends one to the stream hello."),
  make("div", make("p.line", copyable(redisCli(...FIRST))),
    make("button", {type: "button", onclick: () => run(...FIRST)}, "Run it")));
