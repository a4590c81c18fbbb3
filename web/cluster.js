// Which node holds what, what moves, and the processes of this node.

import {isStuck, node, sierradb} from "./node.js";
import {bytes, count, make, rate, seconds, show, some, table} from "./parts.js";

export const title = "Cluster";
export const shell = () => sierradb("cluster", "status");

// What a copy can be: the class of its cell, and the same in words.
const ROLES = {
  leads: "leader",
  level: "in sync",
  behind: "lagging",
  away: "unreachable",
  comes: "being copied",
  goes: "leaving",
  spare: "non-voting",
};
const LAG_MAX = 100;

export function update(main) {
  const {cluster, status} = node;
  show(main, make("h1", title),
    cluster ? [make("p.lead", summary(cluster)), notes(cluster), splitting(cluster), moving(cluster), map(cluster),
               legend(cluster)]
            : make("p.lead", unknown(status)),
    status && [make("h2", "Processes of this node"), processes(status)]);
}

function unknown(status) {
  if (node.missing) return node.why;
  return status ? "netd isn't responding, so the other nodes are unknown." : "Loading …";
}

const copies = c => c.buckets.flatMap(bucket => bucket.replicas.map(replica => ({bucket, replica})));

function summary(c) {
  const add = make("code", sierradb("cluster", "add"));
  if (c.node_count === 1) {
    return ["Single node. With three, each has a replica of every event, and any one may fail. ", add,
      " shows how to start the next one."];
  }
  const shared = `${c.node_count} nodes share ${some(c.buckets.length, "bucket")}. ` +
    `Each bucket has ${c.replication_factor} replicas; its leader accepts the appends.`;
  if (!copies(c).some(({replica}) => replica.change === "spare")) return shared;
  return [shared, " The second node has no vote. With a third one, any one may fail: ", add];
}

// Advice, as `cluster status` prints it.
const notes = c => c.notes.map(text => make("p.advice", make("span.sign.soon"), make("span", `Note: ${text}`)));

function moving(c) {
  if (!c.moving) return null;
  const {copies: number, bytes: all, bytes_done: done, left_ms: left} = c.moving;
  return make("div.moving",
    make("p", make("strong", `${some(number, "replica")} ${number === 1 ? "is" : "are"} being built`),
      `: ${bytes(done)} of ${bytes(all)} done`, left > 0 && `, about ${seconds(Math.ceil(left / 1000))} left`),
    make("progress", {max: Math.max(all, 1), value: done, "aria-label": "Copy progress"}));
}

// One of the notes says it in words.
const splitting = c => c.split?.phase === "open" &&
  make("div.moving", make("progress", {max: 100, value: c.split.percent, "aria-label": "Split progress"}));

function roleOf(bucket, replica) {
  const leads = bucket.leader === replica.node;
  const there = node.cluster.nodes.some(n => n.node === replica.node && n.alive);
  if (there && replica.change === "comes") return "comes";
  if (!replica.alive || (leads && replica.node === node.cluster.node && isStuck(bucket.bucket))) return "away";
  if (leads) return "leads";
  if (replica.change in ROLES) return replica.change;
  return replica.ready && !replica.damaged && replica.lag < LAG_MAX ? "level" : "behind";
}

function cell({bucket, replica}) {
  const role = roleOf(bucket, replica);
  const far = role === "comes" ? ` (${replica.percent} %)` : "";
  return make(`span.cell.${role}`,
    {title: `bucket ${bucket.bucket}: ${ROLES[role]}${far}`, "--done": `${replica.percent ?? 0}%`}, bucket.bucket);
}

// What a node is doing, where it isn't just there.
function noteOf(n, held) {
  const changes = change => held.filter(({replica}) => replica.change === change).length;
  if (n.removed && held.length === 0) return "removed: it may be stopped";
  if (n.removed) return changes("goes") < held.length ? "removed: no other node can take its replicas" : "leaving";
  return n.alive && held.length > 0 && changes("comes") === held.length ? "joining" : null;
}

function reach(n) {
  if (n.self) return "here";
  if (n.alive) return n.rtt_us ? seconds(n.rtt_us / 1e6) : "–";
  if (n.refusal) return make("span.wrong", "refused");
  if (!n.boot && n.listed) return make("span.wrong", `unreachable for at least ${seconds(n.since_ms / 1000)}`);
  return make("span.wrong", n.boot ? `unreachable for ${seconds(n.since_ms / 1000)}` : "never seen");
}

const zoneOf = n => make("span.zone", n.zone || "none", n.preferred && make("small", "preferred for leaders"));

// The nodes of a zone stand together, and those without one last.
const byZone = (a, b) => !a.zone - !b.zone || a.zone.localeCompare(b.zone) || a.node - b.node;

function map(c) {
  const all = copies(c);
  const zoned = c.nodes.some(n => n.zone);
  const columns = ["Node", ...(zoned ? ["Zone"] : []), "Buckets", "Leads#", "Round trip#"];
  return table("Nodes and their buckets", columns, [...c.nodes].sort(byZone).map(n => {
    const held = all.filter(({replica}) => replica.node === n.node);
    const note = noteOf(n, held);
    const sign = note ? "soon" : "good";
    return [
      make("span.who", make(`span.sign.${n.alive ? sign : "bad"}`), `Node ${n.node}`,
        make("small", n.name || node.status?.client_address), note && make("small", note)),
      ...(zoned ? [zoneOf(n)] : []),
      make("span.cells", held.map(cell)),
      held.filter(({bucket, replica}) => roleOf(bucket, replica) === "leads").length,
      reach(n),
    ];
  }));
}

// Changes stand in it only while there are some.
function legend(c) {
  const usual = c.node_count > 1 ? ["leads", "level", "behind", "away"] : ["leads", "away"];
  const shown = new Set([...usual, ...copies(c).map(({bucket, replica}) => roleOf(bucket, replica))]);
  return make("p.legend", Object.entries(ROLES).filter(([role]) => shown.has(role)).map(([role, what]) =>
    make("span", make(`span.cell.${role}`, {"aria-hidden": "true", "--done": "50%"}, "0"), what)));
}

function stateOf(p) {
  const well = p.state === "up" && !p.waits_for ? "good" : "soon";
  return make("span", make(`span.sign.${p.state === "down" ? "bad" : well}`),
    p.waits_for ? p.waits_for.replace(`${p.name} `, "") : p.state);
}

function processes(status) {
  const known = (value, text) => (value == null ? "" : text(value));
  const columns = ["Process", "State", "Events#", "Appends/s#", "Reads/s#", "Memory#", "Uptime#", "Restarts#"];
  return table("Processes of this node", columns, status.processes.map(p => [
    p.name,
    stateOf(p),
    known(p.events, count),
    p.kind === "bucket" ? known(p.appends_per_s, rate) : "",
    p.kind === "bucket" ? known(p.reads_per_s, rate) : "",
    known(p.rss_bytes, bytes),
    known(p.uptime_ms, ms => seconds(ms / 1000)),
    p.restarts,
  ]));
}
