// Which screen is shown, the line below it, and the keys.

import * as cluster from "./cluster.js";
import * as deletions from "./deletions.js";
import * as figures from "./figures.js";
import * as find from "./find.js";
import * as groups from "./groups.js";
import {lookAtHolds} from "./holds.js";
import * as live from "./live.js";
import {read} from "./metrics.js";
import * as events from "./names.js";
import {ask, look, node, verdict} from "./node.js";
import * as now from "./now.js";
import {copyable, decoded, make, show} from "./parts.js";
import * as streams from "./streams.js";
import * as transaction from "./transaction.js";
import {lookAtGroups} from "./workers.js";

// A screen has title, open(main, argument) -> close, update(main), and shell(argument).
const screens = {
  overview: now,
  cluster,
  streams,
  events,
  live,
  groups,
  metrics: figures,
  deletions,
  find,
  transaction
};
const names = Object.keys(screens).filter(name => !screens[name].unlisted);
const $ = id => document.getElementById(id);
let name, argument, close, line, turns = 0;

function route() {
  const [wanted, ...rest] = location.hash.slice(1).split("/");
  const before = name;
  name = Object.hasOwn(screens, wanted) ? wanted : "overview";
  argument = decoded(rest.join("/"));
  document.title = `${screens[name].title} · SierraDB`;
  show(document.querySelector("nav"),
    names.map(n => make("a", {href: "#" + n, "aria-current": n === name && "page"}, screens[n].title)));
  if (document.activeElement !== $("find") || name !== "find") $("find").value = find.asked().text;
  if (before === name && screens[name].move?.($("main"), argument)) return tick();
  close?.();
  $("main").className = name;
  $("main").replaceChildren();
  close = screens[name].open?.($("main"), argument);
  if (before) {
    if (name !== "find" || document.activeElement !== $("find")) $("main").focus({preventScroll: true});
    scrollTo(0, 0);
  }
  tick();
}

function tick() {
  const {level, title} = verdict();
  show($("state"), make("span.sign." + level), make("span", title.replace(/\.$/, "")));
  screens[name].update?.($("main"), argument);
  const text = screens[name].shell(argument);
  if (text + node.login === line) return;
  line = text + node.login;
  $("shell").replaceChildren(make("span", "From a shell"), ...copyable(text),
    make("button.quiet.keys", {type: "button", onclick: help}, "Shortcuts"),
    node.login ? make("button.quiet", {type: "button", onclick: logOut}, "Log out") : "");
}

async function watch() {
  const turn = turns++;
  await Promise.all([look(), turn % 2 === 0 && read()]);
  // Buckets that don't answer mustn't hold up the verdict on them.
  if (node.status) lookAtHolds();
  if (node.status && turn % 5 === 0) await Promise.race([lookAtGroups(), new Promise(done => setTimeout(done, 500))]);
  tick();
  setTimeout(
    () => (document.hidden ? document.addEventListener("visibilitychange", watch, {once: true}) : watch()), 1000);
}

async function logOut() {
  await ask("/api/logout", {});
  location.reload();
}

// --- the field on every screen ---

let typing;

// All that is typed in one go is one step of the browser's history.
function lookUp() {
  clearTimeout(typing);
  const text = $("find").value.trim(), address = find.address({...find.asked(), text});
  if (name === "find" && text !== find.asked().text) location.replace(address);
  else if (name !== "find" && text) location.hash = address;
}

$("find").oninput = () => {
  clearTimeout(typing);
  typing = setTimeout(lookUp, 250);
};
$("find").form.onsubmit = event => {
  event.preventDefault();
  lookUp();
};
$("find").addEventListener("keydown", event => event.key === "ArrowDown" && step(1));

// --- keys ---

const KEYS = [
  [`1 – ${names.length}`, "switch screens"], ["/", "find"], ["j  k", "next and previous row"],
  ["Enter", "open or close a row"], ["?", "this list"]
];

function help() {
  const box = make("input", {type: "checkbox", checked: localStorage.keys !== "off"});
  box.onchange = () => (localStorage.keys = box.checked ? "on" : "off");
  const dialog = make("dialog.help", {"aria-label": "Shortcuts"}, make("h2", "Shortcuts"),
    make("dl", KEYS.map(([key, what]) => make("div", make("dt", make("kbd", key)), make("dd", what)))),
    make("label", box, " Enable single-key shortcuts"), make("form", {method: "dialog"}, make("button", "Close")));
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}

function step(by) {
  const rows = [...document.querySelectorAll("main .row, main summary")], at = rows.indexOf(document.activeElement);
  rows[Math.max(0, Math.min(rows.length - 1, at + by))]?.focus();
}

addEventListener("keydown", event => {
  if (event.ctrlKey || event.metaKey || event.altKey || /^(INPUT|TEXTAREA|SELECT)$/.test(event.target.tagName) ||
    document.querySelector("dialog[open]"))
    return;
  if (localStorage.keys === "off" && event.key !== "?") return;
  const screen = names[event.key - 1], open = screen && (() => (location.hash = screen));
  const does = {"/": () => $("find").select(), j: () => step(1), k: () => step(-1), "?": help}[event.key] ?? open;
  if (does) {
    event.preventDefault();
    does();
  }
});

addEventListener("hashchange", route);
route();
watch();
