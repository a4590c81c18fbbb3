// Draws the console's charts of past metrics: an SVG plot with its scale, time axis, marks and pointer.
//
// The data is a list of slots, each with the measurements of `step` milliseconds from its time `at`. The axis runs from
// `from` to `now`. The SVG has 1000 by 100 units, and is stretched to fit. A chart keeps no state: its caller says
// which slot is pointed at, and draws the chart again when that changes.
//
// `marks` are the times of notable events in the node's life. `make("div.plot", attributes, ...children)` builds an
// element with that tag and class. The style sheet places an element by `--at`, a fraction of the width, and by `--y`.

import {make} from "./parts.js";

const MINUTE = 60e3, HOUR = 60 * MINUTE, DAY = 24 * HOUR;
const TIME = new Intl.DateTimeFormat("en", {hourCycle: "h23", hour: "2-digit", minute: "2-digit"});
const WEEKDAY = new Intl.DateTimeFormat("en", {weekday: "short"});

// Returns a round top of the scale, at least `most`, whose half is round too. `base` is 1024 for bytes.
function top(most, base) {
  const unit = base ** Math.floor(Math.log(Math.max(most, 1)) / Math.log(base));
  const power = 10 ** Math.floor(Math.log10(Math.max(most / unit, 1)));
  return unit * power * [1, 2, 3, 4, 6, 8, 10].find(step => step * power * unit >= most);
}

// Returns the labels of the time axis, at round times of this browser's zone: [[ms, text], ...].
function ticks(from, to) {
  const steps = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440].map(minutes => minutes * MINUTE);
  const step = steps.find(step => (to - from) / step <= 5.5) ?? DAY, found = [];
  const time = new Date(from);
  for (time.setHours(0, 0, 0, 0); time <= to; time.setMinutes(time.getMinutes() + step / MINUTE)) {
    const isDay = time.getHours() + time.getMinutes() === 0;
    if (time >= from) found.push([+time, (isDay ? WEEKDAY : TIME).format(time)]);
    if (found.length > 10) break;  // clocks were put back
  }
  return found;
}

// Returns the SVG paths of a line and of the area below it. The line has a gap where nothing was measured, and a slot
// without neighbours is a short line.
function paths({slots, step, now}, value, x, y) {
  const runs = [];
  slots.forEach((slot, i) => {
    if (value(slot) == null) return;
    const before = slots[i - 1];
    if (!before || value(before) == null || slot.at - before.at > step) runs.push([[slot.at, value(slot)]]);
    else runs.at(-1).pop();
    runs.at(-1).push([Math.min(slot.at + step / 2, now), value(slot)], [Math.min(slot.at + step, now), value(slot)]);
  });
  const line = run => run.map(([at, v]) => `${(1000 * x(at)).toFixed(1)} ${y(v).toFixed(1)}`).join("L");
  const foot = ([at]) => `${(1000 * x(at)).toFixed(1)} 100`;
  return {
    stroke: runs.map(run => "M" + line(run)).join(""),
    area: runs.map(run => `M${foot(run[0])}L${line(run)}L${foot(run.at(-1))}Z`).join("")
  };
}

// Returns a chart. `past` is the reply of /api/figures, and `lines` is [{value(slot), faint}]. text(value) labels the
// scale, which reaches at least `least`. `pointed` is a slot, or null. point(slot or null) is called when the pointer
// or the arrow keys choose another one.
export function plot(past, {label, lines, text, base = 10, least = 1}, pointed, point) {
  const {from, now, step, slots, marks} = past, x = at => Math.min(1, Math.max(0, (at - from) / (now - from)));
  const most = top(Math.max(least, ...lines.flatMap(({value}) => slots.map(slot => value(slot) ?? 0))), base);
  const y = value => 100 - (100 * value) / most, place = at => ({"--at": x(at).toFixed(4)});
  const onpointermove = ({clientX, currentTarget}) => {
    const {left, width} = currentTarget.getBoundingClientRect(), at = from + ((clientX - left) / width) * (now - from);
    const off = slot => Math.abs(slot.at + step / 2 - at);
    if (slots.length > 0) point(slots.reduce((best, slot) => (off(slot) < off(best) ? slot : best)));
  };
  const onkeydown = event => {
    const by = {ArrowLeft: -1, ArrowRight: 1}[event.key], at = pointed ? slots.indexOf(pointed) : slots.length;
    if (!by) return;
    event.preventDefault();
    point(slots[Math.max(0, Math.min(slots.length - 1, at + by))] ?? null);
  };
  const leave = () => point(null), middle = pointed && place(pointed.at + step / 2);
  const drawn = lines.map(({value, faint}) => {
    const {stroke, area} = paths(past, value, x, y);
    return [!faint && make("path.area", {d: area}), make(faint ? "path.stroke.faint" : "path.stroke", {d: stroke})];
  });
  return make("div.plot",
    make("div.scale", {"aria-hidden": "true"}, [most, most / 2].map(v => make("span", text(v))), make("span", "0")),
    make("div.field", {
      tabindex: "0",
      role: "img",
      "aria-label": `${label}; the arrow keys choose a time`,
      onpointermove,
      onpointerleave: leave,
      onblur: leave,
      onkeydown
    },
      make("svg", {viewBox: "0 0 1000 100", preserveAspectRatio: "none"}, drawn),
      marks.map(mark => make("i.mark", place(mark.at))),
      pointed &&
        [
          make("i.pointer", {...middle}),
          lines.filter(({value}) => value(pointed) != null)
            .map(({value}) => make("i.point", {...middle, "--y": y(value(pointed)).toFixed(1) + "%"}))
        ]),
    make("div.times", {"aria-hidden": "true"},
      ticks(from, now).filter(([at]) => x(at) < 0.97).map(([at, words]) => make("span", place(at), words))));
}
