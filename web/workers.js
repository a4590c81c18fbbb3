// Fetches the state of all consumer groups, and judges which are in trouble. The console's Groups screen shows this,
// and the page's summary of the node's health includes the problems.
//
// The numbers come from INFO groups. `lag` counts the events not yet delivered, and `pending` those not yet
// acknowledged, among them the `delayed` ones that wait for a retry. A parked event is a dead letter, which the group
// keeps under the pseudo-consumer PARKED. `full` means that the server's limit on pending events is reached, and
// `oldest_ms` is the time since the oldest pending or parked event was first delivered. The buckets, the store's
// shards, each report their part.

import {ask, node, pairs} from "./node.js";
import {decoded, seconds, some, visible} from "./parts.js";

export const PARKED = "$parked";
const OLD_MS = 600000;       // the threshold of the alert GroupStuck
const IDLE_MS = 60000;       // while events wait, a worker reads far more often
const ASKED_MAX = 500;       // groups whose consumers are looked at: one request takes this many commands
const CONSUMERS_MAX = 1000;  // a group with more isn't asked for all of them

// Runs a command. A refusal names the permissions that it needs: the command itself, and `right` for its key.
export async function command(right, ...words) {
  const reply = await ask("/api/run", words.map(String));
  if (!reply?.error) return reply;
  const needs = `+${words[0].toLowerCase()}${right && " and " + visible(right)}`;
  const refusal = `This user has no permission to do this. It requires ${needs} in network.users_file.`;
  throw new Error(String(reply.error).startsWith("NOPERM") ? refusal : textOf(reply.error));
}

// Returns a value from the node as a string. A long one arrives cut short, and one that isn't UTF-8 arrives in hex.
export function textOf(value) {
  if (value.hex == null) return value.text ?? value;
  return new TextDecoder().decode(Uint8Array.from(value.hex.match(/../g), digits => parseInt(digits, 16)));
}

// Returns {groups: [{address, idle_ms, and the fields of INFO}], silent: buckets that aren't counted, schedules:
// {waiting, next_due_ms} or null}. `idle_ms` is the time since any consumer has read, and is known only for groups
// whose events wait.
export async function overview() {
  const text = textOf(await command("", "INFO", "groups"));
  const groups = [...text.matchAll(/(?<=\n)group\d+:([^\r]*)\r\n/g)].map(([, line]) => figuresOf(line));
  await addIdle(groups.filter(g => hasWork(g) && g.consumers > 0 && g.consumers <= CONSUMERS_MAX).slice(0, ASKED_MAX));
  const [, waiting, next] = text.match(/\nschedules:waiting=(\d+),next_due_ms=(\d+)/) ?? [];
  const schedules = waiting ? {waiting: Number(waiting), next_due_ms: Number(next)} : null;
  return {groups, schedules, silent: Number(text.match(/\nbuckets_not_counted:(\d+)/)?.[1] ?? 0)};
}

function figuresOf(line) {
  const {key, name, order, filter = "", ...numbers} =
    Object.fromEntries(line.split(",").map(field => field.split("=")));
  const figures = Object.entries(numbers).map(([field, value]) => [field, Number(value)]);
  const texts = {address: `${key} ${name}`, key: decoded(key), name: decoded(name), order, filter: decoded(filter)};
  return {delayed: 0, ...texts, ...Object.fromEntries(figures)};
}

// A worker that blocks on an idle group doesn't read either, so only waiting events tell that it has ended.
const hasWork = group => group.lag > 0 || group.pending > group.delayed;

let mayAskConsumers = true;  // false after a refusal, since each one is a line in the node's log

async function addIdle(groups) {
  if (groups.length === 0 || !mayAskConsumers) return;
  const replies = await ask("/api/run", groups.map(g => ["XINFO", "CONSUMERS", g.key, g.name])).catch(() => []);
  groups.forEach((group, i) => {
    mayAskConsumers &&= !/^NOPERM.*'xinfo/.test(replies[i]?.error ?? "");
    const workers = Array.isArray(replies[i]) ? replies[i].map(pairs).filter(c => c.name !== PARKED) : [];
    if (workers.length > 0) group.idle_ms = Math.min(...workers.map(c => c.idle));
  });
}

// Says what is wrong with a group, in words that follow its name. Returns null if nothing is.
export function trouble(group) {
  if (group.parked) return `has ${some(group.parked, "parked event")}`;
  if (group.full) return "delivers no new events, because too many are pending";
  if (hasWork(group) && group.consumers === 0) return "has no worker";
  if (group.idle_ms > IDLE_MS) return `has had no active worker for ${seconds(group.idle_ms / 1000)}`;
  if (group.delayed > 0 && group.delayed === group.pending) return null;  // they are meant to wait
  return group.oldest_ms > OLD_MS ? `has had an event pending for ${seconds(group.oldest_ms / 1000)}` : null;
}

let asking = false, refused = false;

// Sets node.groupProblems and node.schedules. If the node doesn't answer, they stay: its status says why.
export async function lookAtGroups() {
  if (asking || refused) return;
  asking = true;
  try {
    const {groups, schedules} = await overview();
    node.schedules = schedules;
    node.groupProblems = groups.filter(trouble).map(
      group => `the group ${visible(group.name)} on ${visible(group.key)} ${trouble(group)}`);
  } catch (error) {
    refused = error.message.startsWith("This user");
  }
  asking = false;
}
