// What the page knows of its node, and how it asks.

import {clockSeconds, make, visible} from "./parts.js";

export const KEPT_S = 600;  // so long the figures of the past are kept

// samples: {at, ...counters}, from the time when the page was opened on, also before it was loaded again.
export const node = {
  status: null,
  cluster: null,
  samples: JSON.parse(sessionStorage.samples ?? "[]"),
  groupProblems: [],
  schedules: null,
  lost: null
};
addEventListener("pagehide", () => (sessionStorage.samples = JSON.stringify(node.samples)));

// --- requests ---

let login = null, logins = 0;

// Who isn't logged in gets the form, and the request goes on when it is done.
async function request(path, body) {
  const headers = {"Content-Type": "application/json"};
  for (;;) {
    const loginsBefore = logins;
    const answer = await fetch(path, body === undefined ? {} : {method: "POST", headers, body: JSON.stringify(body)});
    if (answer.ok) return answer;
    if (answer.status !== 401) {
      const {error} = await answer.json().catch(() => ({error: `the console returned ${answer.status}`}));
      throw new Error(error);
    }
    if (logins !== loginsBefore) continue;  // it was sent before the last login
    await (login ??= logIn().finally(() => (login = null)));
  }
}

export const ask = async (path, body) => (await request(path, body)).json();

export async function run(...command) {
  const reply = await ask("/api/run", command.map(String));
  if (reply?.error) throw new Error(missing(reply.error, command));
  return reply;
}

// Which right a user of this node lacks, where that is the reason.
function missing(error, [name, ...args]) {
  if (!error.startsWith("NOPERM")) return error;
  const [, command] = error.match(/run the '(.+)' command/) ?? [];
  const pattern = args[args.indexOf("MATCH") + 1];
  const key = name !== "EPSUB" ? args[0] : args.includes("MATCH") ? pattern : "$partition-*";
  const right = command ? "+" + command : "%R~" + key;
  return `This user has no permission to see this. It requires ${visible(right)} in network.users_file.`;
}

// All bytes of an event's payload or metadata.
export async function textOf(event, of) {
  const answer = await request(`/api/text?event=${event}&of=${of}`);
  return new Uint8Array(await answer.arrayBuffer());
}

// What commands answer for an object: names and values in turn.
export const pairs = list =>
  Object.fromEntries(Array.from({length: list.length / 2}, (_, i) => [list[2 * i], list[2 * i + 1]]));

function logIn() {
  const wrong = make("p.wrong", {role: "alert"}), unready = make("p.wrong", {role: "status"});
  const button = make("button", "Log in");
  const form = make("form", {method: "dialog"}, make("img", {src: "icon.svg", alt: "", width: 44, height: 44}),
    make("h1", "SierraDB"),
    make("label", "User",
      make("input", {name: "user", value: "default", autocomplete: "username", required: true, spellcheck: "false"})),
    make("label", "Password",
      make("input",
        {name: "password", type: "password", autocomplete: "current-password", required: true, autofocus: true})),
    button, wrong, unready,
    make("p.dim", "Log in like any client: with ", make("code", "network.password"), ", or as a user of ",
      make("code", "network.users_file"), "."));
  const dialog = make("dialog.login", {"aria-label": "Log in"}, form);
  document.body.append(dialog);
  dialog.addEventListener("cancel", event => event.preventDefault());
  dialog.showModal();
  tellUnready(unready);
  return new Promise(done => (form.onsubmit = async event => {
    event.preventDefault();
    button.disabled = true;
    const answer = await fetch("/api/login", {
      method: "POST",
      headers: {"Content-Type": "application/json"},
      body: JSON.stringify(Object.fromEntries(new FormData(form)))
    }).catch(() => null);
    button.disabled = false;
    if (answer?.ok) {
      logins++;
      dialog.remove();
      done();
    } else {
      const {error} = (await answer?.json().catch(() => null)) ?? {};
      wrong.textContent = answer?.status !== 403 ? "The node isn't responding. Try again in a moment." :
        error?.startsWith("WRONGPASS")           ? "Wrong user or password." :
                                                   error;
      form.elements.password.select();
      tellUnready(unready);
    }
  }));
}

// Where nobody can log in, the form is all that the console can show.
async function tellUnready(place) {
  const answer = await fetch("/readyz").catch(() => null);
  const why = answer?.status === 503 ? (await answer.text().catch(() => "")).split("\n")[0] : "";
  place.textContent = why && `This node isn't ready: ${why}. On its machine, sierradb status says more.`;
}

// --- events as they come ---

// command(): the subscription, from where the page has got to. Goes on by itself after any interruption.
// onPlaces({source: position}): a filter has passed over all events before these.
export function follow(command, onEvents, onState, onPlaces) {
  let source, timer, closed = false;
  async function open() {
    try {
      const args = await command();
      await run(...args);  // an EventSource doesn't tell why it was refused
      if (closed) return;
      source = new EventSource("/api/follow?run=" + encodeURIComponent(JSON.stringify(args.map(String))));
      source.onopen = () => onState(true);
      source.onmessage = message => onEvents(JSON.parse(message.data).map(pairs));
      source.addEventListener("position", message => onPlaces(JSON.parse(message.data)));
      source.onerror = again;
    } catch (error) {
      again(error);
    }
  }
  function again(error) {
    source?.close();
    if (closed) return;
    onState(false, error.message);
    clearTimeout(timer);
    timer = setTimeout(open, 1000);
  }
  open();
  return () => {
    closed = true;
    clearTimeout(timer);
    source?.close();
  };
}

// --- the node, once a second ---

const COUNTERS = ["events", "events_read", "events_pushed", "commands", "cluster_appended_per_ks", "cluster_read_per_ks", "cluster_pushed_per_ks"];

export const netd = () => node.status?.processes.find(p => p.kind === "netd");
export const buckets = () => node.status?.processes.filter(p => p.kind === "bucket") ?? [];

// This node's process of a bucket doesn't work. Where it leads, others may not know yet.
// With a full disk, or without an older part of its log, it still responds.
export const isStuck = bucket => buckets().some(p => p.index === bucket &&
    (p.state !== "up" || (p.waits_for && !p.disk_full && !(p.stats?.holed && !p.stats.damaged))));

export async function look() {
  try {
    const {login, user, missing, status = {}, cluster = {}} = await ask("/api/watch");
    if (missing)
      status.error = cluster.error = `This user has no permission to see the node's status. It requires ${missing}.`;
    Object.assign(node, {
      login,
      user,
      missing,
      status: status.error ? null : status,
      cluster: cluster.error ? null : cluster,
      lost: null,
      why: status.error ?? cluster.error
    });
    const stats = netd()?.stats;
    node.samples.push({
      at: (Date.now() - (netd()?.stats_age_ms ?? 0)) / 1000,
      boot: netd()?.boot,
      ...(stats && Object.fromEntries(COUNTERS.map(name => [name, stats[name]]))),
      memory: node.status?.processes.reduce((sum, p) => sum + (p.rss_bytes ?? 0), 0),
      clients: stats?.clients
    });
    while (node.samples[0]?.at < Date.now() / 1000 - KEPT_S) node.samples.shift();
  } catch {
    node.lost ??= Date.now();
  }
}

// A counter's growth each second, over about 3 s.
export function rates(name) {
  return node.samples.map((sample, i) => {
    const before = node.samples[Math.max(0, i - 3)], time = sample.at - before.at;
    return time > 0.5 && sample.boot === before.boot && sample[name] >= before[name] ?
      (sample[name] - before[name]) / time :
      null;
  });
}

// --- in words ---

// Faults of netd that keep new clients out (proto/faults.c).
const SHUT = ["locked_out", "no_certificate", "certificate_invalid", "no_connections", "fenced"];

const takesAppends = (bucket, own) => bucket.leader != null && !(bucket.leader === own && isStuck(bucket.bucket)) &&
  !bucket.replicas.some(replica => replica.node === bucket.leader && replica.disk_full);

// How it is: {level: "good", "soon" or "bad", title, meaning, problems}.
export function verdict() {
  const {status, cluster, lost} = node;
  if (lost)
    return {
      level: "bad",
      title: "This node isn't responding.",
      meaning:
        "Its console has been unreachable since " + clockSeconds(lost) + ". This page reconnects automatically.",
      problems: []
    };
  if (!status)
    return {
      level: "soon",
      title: node.missing ? `You are logged in as ${node.user}.` :
        node.why ? "The node's status is unavailable." :
                   "Loading …",
      meaning: node.why ?? "",
      problems: []
    };
  const told = cluster?.problems ?? [];
  const own = [...status.problems, ...status.waits_for].filter(text => !told.some(other => other.includes(text)));
  const problems = [...new Set([...told, ...own, ...node.groupProblems])];
  if (!cluster && !problems.some(p => p.startsWith("netd"))) problems.push(node.why);
  const leaderless = cluster?.buckets.filter(bucket => !takesAppends(bucket, cluster.node)).length ?? 0;
  if (problems.length === 0 && leaderless === 0 && cluster)
    return {level: "good", title: "All is well.", meaning: "", problems};
  const all = cluster?.buckets.length, alone = cluster?.node_count === 1;
  if (!cluster)
    return {
      level: "bad",
      problems,
      title: "Clients can't reach this node.",
      meaning: "Their requests wait, or go to another node."
    };
  if (SHUT.some(fault => netd()?.stats?.["fault_" + fault]))
    return {
      level: "bad",
      problems,
      title: "New clients can't use this node.",
      meaning: "It isn't ready, so load balancers avoid it."
    };
  if (leaderless)
    return {
      level: "bad",
      problems,
      title: leaderless === all ? "No bucket accepts appends." :
                                  `${leaderless} of ${all} buckets can't accept appends.`,
      meaning: alone ? (leaderless === all ? "" : "The others are unaffected.") : "Reads continue."
    };
  const spare = Math.min(
    ...cluster.buckets.map(b => b.replicas.filter(r => r.alive).length - Math.floor(b.replicas.length / 2) - 1));
  return {
    level: "soon",
    problems,
    title: problems.length === 1 ? "1 problem." : `${problems.length} problems.`,
    meaning: "All buckets accept appends" + (!alone && spare === 0 ? ". If one more node fails, some won't." : ".")
  };
}

// --- the same from a shell ---

// A pattern as commands take it. In the console only * stands for anything.
export const glob = text => text.replace(/[\\?[\]]/g, "\\$&");

// Names may hold what a terminal would obey, or show in another order.
function quote(text) {
  text = String(text);
  if (/^[\w.:+\-\/@=,]+$/.test(text)) return text;
  const plain = visible(text) === text;
  return plain ? `'${text.replaceAll("'", `'\\''`)}'` : `$'${visible(text.replace(/[\\']/g, "\\$&"))}'`;
}

// A command that works in a shell on the node's machine, also without knowing the password.
export function redisCli(...command) {
  if (node.login) return sierradb("run", ...command);
  const [, host, port] = (node.status?.client_address ?? "0.0.0.0:9090").match(/^\[?(.*?)\]?:(\d+)$/);
  const where = ["0.0.0.0", "127.0.0.1", "::", "::1"].includes(host) ? [] : ["-h", host];
  return ["redis-cli", ...where, "-p", port, ...command].map(quote).join(" ");
}
export const sierradb = (...command) => ["sierradb", "-d", node.status?.dir ?? "data", ...command].map(quote).join(" ");
