// Figures that only /metrics has: times and disks. Where the node has none, the screens do without.

import {KEPT_S} from "./node.js";
import {bytes, seconds} from "./parts.js";

const samples = [];  // {at, values: name -> [[labels, value], ...]}
let rests = 0;

function parse(text) {
  const values = new Map();
  for (const line of text.split("\n")) {
    const [, name, labels, value] = line.match(/^sierradb_(\w+)(?:\{(.*)\})? (\S+)/) ?? [];
    if (!name) continue;
    if (!values.has(name)) values.set(name, []);
    const pairs = [...(labels ?? "").matchAll(/(\w+)="(.*?)"/g)].map(([, label, is]) => [label, is]);
    values.get(name).push([Object.fromEntries(pairs), Number(value)]);
  }
  return values;
}

// Called every 2 s.
export async function read() {
  if (rests-- > 0) return;
  const answer = await fetch("/metrics").catch(() => null);
  if (!answer?.ok) return void (rests = 15);
  rests = 0;
  const now = Date.now() / 1000;
  samples.push({at: now, values: parse(await answer.text())});
  while (samples[0].at < now - KEPT_S) samples.shift();
}

export const newest = name => samples.at(-1)?.values.get(name) ?? [];
const sum = (sample, name, wanted = () => true) =>
  (sample.values.get(name) ?? []).reduce((all, [labels, value]) => all + (wanted(labels) ? value : 0), 0);

// The 99th percentile of a histogram in the time between two samples; null: nothing happened.
function p99(before, after, name) {
  const bounds = new Map();
  const add = (sample, sign) => {
    for (const [{le}, value] of sample.values.get(name + "_bucket") ?? [])
      bounds.set(le, (bounds.get(le) ?? 0) + sign * value);
  };
  add(after, 1);
  add(before, -1);
  const all = bounds.get("+Inf");
  if (!(all > 0)) return null;
  let low = 0, below = 0;
  for (const [le, many] of [...bounds].sort((a, b) => (a[0] === "+Inf") - (b[0] === "+Inf") || a[0] - b[0])) {
    if (many >= all * 0.99)
      return le === "+Inf" ? low : low + ((le - low) * (all * 0.99 - below)) / Math.max(many - below, 1e-9);
    [low, below] = [Number(le), many];
  }
  return low;
}

export const readAt = () => samples.map(sample => sample.at);
export const times = name =>
  samples.map((sample, i) => (i === 0 ? null : p99(samples[Math.max(0, i - 5)], sample, name)));

// How much of one processor a process uses.
export function processor(process) {
  const [before, after] = [samples.at(-6) ?? samples[0], samples.at(-1)];
  if (!after || before === after) return null;
  const used = sample => sum(sample, "process_cpu_seconds_total", labels => labels.process === process);
  return Math.max(0, used(after) - used(before)) / (after.at - before.at);
}

export function facts(isCluster) {
  const value = name => newest(name)[0]?.[1], slowest = times("append_seconds").findLast(t => t != null), found = [];
  if (slowest != null && !isCluster) found.push(["Append latency, p99", seconds(slowest)]);
  if (value("disk_size_bytes"))
    found.push([
      "Disk free",
      `${bytes(value("disk_free_bytes"))}, ${Math.round((100 * value("disk_free_bytes")) / value("disk_size_bytes"))} %`
    ]);
  if (value("last_backup_timestamp_seconds") > 0 && value("archive_lag_seconds") == null)
    found.push(["Last backup", seconds(Date.now() / 1000 - value("last_backup_timestamp_seconds")) + " ago"]);
  return found;
}
