// The console's Groups screen. List shows all consumer groups, with the projections and the scheduled events. Detail
// shows one group, and lets the user retry or skip its parked events, rewind it, or delete it.
//
// A parked event is a dead letter: the group has given up on it, and keeps it pending under the pseudo-consumer PARKED.
// A group's key is the stream that it consumes, or a key such as `$ce-order` that spans streams and is delivered in
// order. A view's `read` fetches its data and returns a function that draws it, so a reply that a newer read has
// overtaken is never drawn. The first argument of `command` is the permission to name if the server refuses.
//
// `overview` returns the numbers of all groups, and how many buckets (shards) were `silent`. `trouble` says what is
// wrong with a group, or returns null. `make("p.dim", ...)` builds an element with that tag and class, and `show`
// replaces an element's children. A # after a column's name aligns it as a number.

import {eventRow} from "./events.js";
import {pairs, redisCli} from "./node.js";
import {copyable, count, decoded, make, seconds, show, some, table, visible} from "./parts.js";
import {projections} from "./projections.js";
import {nextSchedules, scheduled} from "./schedules.js";
import {command, overview, PARKED, textOf, trouble} from "./workers.js";

export const title = "Groups";
const PARKED_MAX = 50, CONSUMERS_MAX = 200;  // at most this many are shown
const LATE_MAX = 5;                          // this many warnings are spelled out
const GROUPS_STEP = 500;                     // this many are shown at first, and added by each click
const DELAYED_MAX = 50;                      // at most this many are shown
const TIME_MS_MIN = 1e12;                    // the server takes an id from here on for a time
const EVER_MS = 1e15;                        // only an event without a consumer counts as idle for this long

// An address names a group as INFO does: key and name with their escapes, and a space between them.
const groupOf = address => address.split(" ").map(decoded);

export function shell(address) {
  return address ? redisCli("XPENDING", ...groupOf(address), "-", "+", PARKED_MAX, PARKED) : redisCli("INFO", "groups");
}

// Fills the screen, and reads it again each second and after each button. Returns a function that ends that.
export function open(main, address) {
  const view = address ? new Detail(main, ...groupOf(address), look) : new List(main, look);
  let timer, turn = 0;
  async function look() {
    const mine = ++turn;
    clearTimeout(timer);
    const draw = document.hidden ? null : await view.read().catch(error => () => view.fail(error));
    if (mine !== turn) return;
    draw?.();
    timer = setTimeout(look, 1000);
  }
  look();
  return () => {
    turn++;
    clearTimeout(timer);
  };
}

const byName = new Intl.Collator("en", {numeric: true}).compare;
const level = group => (group.parked ? "bad" : trouble(group) ? "soon" : "good");
const oldest = group => (group.pending || group.parked ? seconds(Math.max(group.oldest_ms, 1) / 1000) : "–");
const parked = group => (group.parked ? make("span.wrong", count(group.parked)) : "0");
const problem = error => make("p.wrong", {role: "alert"}, visible(error.message));

// --- all groups ---

class List {
  constructor(main, look) {
    Object.assign(this, {main, look, shown: GROUPS_STEP});
    show(main, make("h1", title));
  }

  async read() {
    const {groups, silent, schedules} = await overview();
    const next = schedules ? await nextSchedules() : [];
    groups.sort((a, b) => !a.parked - !b.parked || byName(a.name, b.name) || byName(a.key, b.key));
    const more = () => {
      this.shown += GROUPS_STEP;
      this.look();
    };
    return () => show(this.main, make("h1", title), silent > 0 && incomplete(silent),
             groups.length ? listed(groups, this.shown, more) : silent === 0 && nothing(), projections(),
             schedules && scheduled(schedules, next));
  }

  fail(error) {
    show(this.main, make("h1", title), problem(error));
  }
}

function listed(groups, shown, more) {
  const stuck = groups.filter(group => group.parked).length;
  const who = group => make("span.who", make("span.sign." + level(group)),
    make("a.row", {href: "#groups/" + encodeURIComponent(group.address)}, visible(group.name) || "without a name"),
    make("small", visible(group.key)));
  const hasDelays = groups.some(group => group.delayed), delayed = cell => (hasDelays ? [cell] : []);
  const row = group => [who(group), count(group.lag), count(group.pending), ...delayed(count(group.delayed)),
    parked(group), oldest(group), count(group.consumers)];
  const late = groups.filter(group => level(group) === "soon");
  return [
    make("p.lead", stuck ? `${some(stuck, "group has", "groups have")} parked events, which need your attention. ` : "",
      "Lag counts events not yet delivered; pending counts those delivered but not acknowledged.",
      hasDelays && " Delayed events are pending, and wait for their next delivery."),
    late.length > 0 &&
      make("ul.late-groups", late.slice(0, LATE_MAX).map(g => make("li", `${visible(g.name)} ${trouble(g)}.`)),
        late.length > LATE_MAX && make("li", `${some(late.length - LATE_MAX, "more group")} with a warning.`)),
    table("Consumer groups", ["Group", "Lag#", "Pending#", ...delayed("Delayed#"), "Parked#", "Oldest#", "Consumers#"],
      groups.slice(0, shown).map(row)),
    groups.length > shown &&
      make("p.act", make("span.dim", `These are the first ${count(shown)} of ${count(groups.length)}.`),
        make("button.quiet", {type: "button", onclick: more}, "Show more"))
  ];
}

const incomplete = silent => make("p.lead.wrong", {role: "status"},
  `${some(silent, "bucket isn't", "buckets aren't")} responding: groups may be missing here, and numbers too low.`);

const nothing = () => make("div.empty", make("h2", "There are no groups yet"),
  make("p", "A consumer group shares events among workers, and the server keeps its checkpoint:"),
  make("p.line", copyable(redisCli("XGROUP", "CREATE", "$ce-order", "billing", 0))));

// --- one group ---

class Detail {
  constructor(main, key, name, look) {
    Object.assign(this, {key, name: name ?? "", look});
    this.items = new Map();          // by id: a parked event's element stays, so that it stays open
    this.delayedEvents = new Map();  // by id: each is read once
    this.facts = make("div");
    this.parkedHead = make("div");
    this.refusal = make("div");
    this.parked = make("div.events");
    this.delayed = make("div");
    this.consumers = make("div");
    this.settings = make("div");
    this.changes = changes(key, this.name, look);
    main.append(make("p", make("a", {href: "#groups"}, "All groups")), make("h1", visible(this.name)),
      make("p.dim", "consumes ", make("code", visible(key))), this.facts, this.settings, this.parkedHead, this.refusal,
      this.parked, this.delayed, this.consumers, this.changes);
  }

  async read() {
    const {key, name} = this, right = "%R~" + key;
    const [consumers, held, all] = await Promise.all([
      // An entry of XPENDING has id, consumer, idle time, deliveries, and with REASONS the last failure's text.
      command(right, "XINFO", "CONSUMERS", key, name),
      command(right, "XPENDING", key, name, "REASONS", "-", "+", PARKED_MAX, PARKED), overview().catch(() => null)
    ]);
    const items =
      await Promise.all(held.map(async ([id, , , tries, why]) => [id, await this.item(id, tries, textOf(why))]));
    const group = all?.groups.find(group => group.key === key && group.name === name);
    const waiting = group?.delayed ? await this.readDelayed(right) : [];
    return () => {
      show(this.facts, group && facts(group),
        group && level(group) === "soon" && make("p.wrong", {role: "status"}, `This group ${trouble(group)}.`));
      this.drawParked(new Map(items), group?.parked ?? items.length, group?.order);
      show(this.delayed, waiting.length > 0 && delayedEvents(waiting, group.delayed));
      show(this.consumers, make("h2", "Consumers"), workers(consumers.map(pairs).filter(c => c.name !== PARKED)));
      show(this.settings, group && settings(group));
      this.changes.hidden = false;
    };
  }

  // Returns the delayed events as [[id, deliveries, event]]. The event is null if this user may not read it.
  async readDelayed(right) {
    const {key, name, delayedEvents: known} = this;
    const lines = await command(right, "XPENDING", key, name, "IDLE", EVER_MS, "-", "+", DELAYED_MAX);
    this.delayedEvents = new Map(lines.map(([id]) => [id, known.get(id) ?? eventOf(key, id).catch(() => null)]));
    const events = await Promise.all(this.delayedEvents.values());
    return lines.map(([id, , , tries], i) => [id, tries, events[i]]);
  }

  fail(error) {
    const isGone = /^(NOGROUP|ERR no such key)/.test(error.message);
    show(this.facts, isGone ? make("p.empty", "There is no such group.") : problem(error));
    for (const place of [this.parkedHead, this.parked, this.delayed, this.consumers, this.settings])
      place.replaceChildren();
    this.changes.hidden = true;
  }

  drawParked(items, total, order) {
    // Deleting the pseudo-consumer releases all its events for another delivery.
    const again = () => this.act("XGROUP", "DELCONSUMER", this.key, this.name, PARKED);
    const shown = items.size < total ? ` These are the first ${items.size} of ${count(total)}.` : "";
    const blocked = order === "stream" ? "streams" : "partition keys";
    const effect = isOrdered(this.key) ? `They block later events of their ${blocked}.` : "They block no other event.";
    show(this.parkedHead, items.size > 0 && [
      make("h2", "Parked events"),
      make("p.act", make("span.dim", "The group has given up on them. " + effect + shown),
        total > 1 && make("button.quiet", {type: "button", onclick: again}, "Retry all"))
    ]);
    const wanted = [...items.values()];
    for (const element of [...this.parked.children])
      if (!wanted.includes(element)) element.remove();
    wanted.forEach((element, i) => this.parked.children[i] === element ||
        this.parked.insertBefore(element, this.parked.children[i] ?? null));
    this.items = items;
  }

  async item(id, tries, reason) {
    if (this.items.get(id)?.dataset.reason === reason) return this.items.get(id);
    const {key, name} = this, event = await eventOf(key, id).catch(() => null);
    // SILENT releases a parked event, and resets its count of deliveries.
    const again = () => this.act("XNACK", key, name, "SILENT", "IDS", 1, id);
    const skip = () =>
      confirm(`Skip the event ${id}? This group will never receive it.`) && this.act("XACK", key, name, id);
    const button = (text, onclick) =>
      make("button.quiet", {type: "button", "aria-label": `${text}: ${id}`, onclick}, text);
    return make("div.parked", {"data-reason": reason}, event && eventRow(event, true),
      reason && make("p.reason.wrong", visible(reason)),
      make("p.act", make("span.dim", make("code", id), ` was delivered ${tries === 1 ? "once" : some(tries, "time")}`),
        button("Retry", again), button("Skip", skip)));
  }

  async act(...words) {
    try {
      await command("%W~" + this.key, ...words);
      show(this.refusal);
      this.facts.closest("main")?.focus({preventScroll: true});  // the button is about to go
    } catch (error) {
      show(this.refusal, problem(error));
    }
    this.look();
  }
}

// Returns the form that rewinds or deletes the group, after a confirmation. The form isn't drawn again, so what is
// typed stays.
function changes(key, name, look) {
  const starts = {first: "the first event", time: "a time", end: "new events only"};
  const to = make("select", Object.entries(starts).map(([value, text]) => make("option", {value}, text)));
  const time = make("input", {type: "datetime-local", step: 1, required: true, disabled: true});
  const timeField = make("label", {hidden: true}, "Local time", time), outcome = make("div");
  to.onchange = () => (timeField.hidden = time.disabled = to.value !== "time");

  async function send(done, ...words) {
    try {
      await command("%W~" + key, "XGROUP", words[0], key, name, ...words.slice(1));
      done();
    } catch (error) {
      show(outcome, problem(error));
    }
  }

  function rewind(event) {
    event.preventDefault();
    const where = to.value === "time" ? time.value.replace("T", " ") : starts[to.value];
    const id = {first: "0", end: "$"}[to.value] ?? idBefore(new Date(time.value).getTime());
    const effect = isOrdered(key) ? " It forgets its pending and parked events." : "";
    const done = () => {
      show(outcome, make("p.dim", {role: "status"}, `The group continues at ${where}.`));
      look();
    };
    if (confirm(`Let the group ${visible(name)} continue at ${where}?${effect}`)) send(done, "SETID", id);
  }

  const remove = () =>
    confirm(`Delete the group ${visible(name)}, with its checkpoint and its parked events? The events stay.`) &&
    send(() => (location.hash = "#groups"), "DESTROY");
  return make("div.changes", {hidden: true}, make("h2", "Rewind or delete"),
    make("form.narrow", {onsubmit: rewind}, make("label", "Continue at", to), timeField,
      make("button.quiet", {type: "submit"}, "Rewind"),
      make("button.quiet", {type: "button", onclick: remove}, "Delete group")),
    outcome);
}

// A group starts after an id, and the time itself is meant to be included. The server would take a small number for an
// event's id, so an early time becomes the start.
const idBefore = ms => (ms > TIME_MS_MIN ? `${ms - 1}-999999` : "0");

const isOrdered = key => /^\$(?!deletions-)/.test(key);

// Reads the event with this id in a group. The id begins with the version for a stream, and with the sequence for one
// partition. For many partitions, it is the partition and the sequence plus 1.
async function eventOf(key, id) {
  const [first, second] = id.split("-").map(Number), [, only] = key.match(/^\$partition-(\d+)$/) ?? [];
  if (!isOrdered(key)) return pairs(pairs(await command("", "ESCAN", key, first, first)).events[0]);
  const [partition, sequence] = only ? [only, first] : [first, second - 1];
  return pairs(pairs(await command("", "EPSCAN", partition, sequence, sequence)).events[0]);
}

const terms = list => list.filter(Boolean).map(([name, value]) => make("div", make("dt", name), make("dd", value)));

const facts = group => make("dl.facts", terms([
  ["Lag", count(group.lag)], ["Pending", count(group.pending)], group.delayed > 0 && ["Delayed", count(group.delayed)],
  ["Parked", parked(group)], ["Oldest", oldest(group)]
]));

// Formats a duration without rounding, since it is a setting.
function exact(ms) {
  const units = [[86400000, "day"], [3600000, "hour"], [60000, "minute"], [1000, "second"]];
  const [size, word] = units.find(([size]) => ms >= size && ms % size === 0) ?? [];
  return word ? some(ms / size, word) : `${count(ms)} ms`;
}

function settings(group) {
  const {lease, max_deliveries: most, backoff_first: first = 0, backoff_max: max, order, filter} = group;
  const ordered = isOrdered(group.key), byDefault = (key, none) => (ordered ? `default (groups.${key})` : none);
  return [
    make("h2", "Settings"), make("dl.facts.settings", terms([
      ["Order",
        !ordered             ? "none" :
          order === "stream" ? "per stream" :
                               "per partition key"],
      ["Lease", lease ? exact(lease) : byDefault("lease_ms", "none")],
      ["Max deliveries", most ? count(most) : byDefault("max_deliveries", "no limit")],
      ["Backoff", max ? `${exact(first)}, doubling up to ${exact(max)}` : "none"],
      ["Filter", filter ? make("code", visible(filter)) : "none"]
    ]))
  ];
}

// XPENDING doesn't tell a delayed event from one that was released without a delay.
function delayedEvents(events, total) {
  const shown = events.length < total ? ` These are the first ${events.length} of ${count(total)}.` : "";
  const released = events.length > total ? " The list also has released events, which the next read gets." : "";
  const row = ([id, tries,
    e]) => [make("code", id), e && visible(textOf(e.stream_id)), e && visible(textOf(e.event_name)), count(tries)];
  return [
    make("h2", "Delayed events"),
    make("p.dim", "No consumer gets them until their backoff or delay has passed." + shown + released),
    table("Delayed events", ["Event", "Stream", "Type", "Deliveries#"], events.map(row))
  ];
}

function workers(consumers) {
  if (consumers.length === 0) return make("p.dim", "No consumer has been active in the last day.");
  consumers.sort((a, b) => b.pending - a.pending);
  const row =
    ({name, pending, idle}) => [visible(textOf(name)), count(pending), idle < 2000 ? "active" : seconds(idle / 1000)];
  return [
    table("Consumers", ["Consumer", "Pending#", "Idle#"], consumers.slice(0, CONSUMERS_MAX).map(row)),
    consumers.length > CONSUMERS_MAX &&
      make("p.dim", `${count(consumers.length - CONSUMERS_MAX)} more have fewer events.`)
  ];
}
