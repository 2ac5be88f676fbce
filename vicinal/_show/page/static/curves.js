// Charts against rounds: overall convergence, one selected series for all agents, and one of the world's.

import uPlot from "./vendor/uPlot.js";
import { nameOf, aboutOf, axisOf, colour, onResize } from "./data.js";
import { formatLimit, formatNumber, largestSize } from "./numbers.js";

const LINES = 64; // with more agents, draw quantile bands instead of individual lines
const NAMED_LINES = 10; // up to this many lines are named in the key
const NAMED_ENDINGS = 4; // and so many agents or values at which lines end beyond the chart
const FALL_RATIO = 1000; // a positive series that ends this factor below its peak gets a log axis
const MAX_TICK_DIGITS = 12;
const QUANTILES = [0, 0.1, 0.25, 0.5, 0.75, 0.9, 1];

// Format the ticks of a linear axis, with the digits that tell them apart.
function writeTicks(values) {
  const beside = largestSize(values);
  const needed = 2 + Math.floor(Math.log10(beside)) - Math.floor(Math.log10(values[1] - values[0]));
  const digits = Math.min(MAX_TICK_DIGITS, Math.max(4, needed || 0));
  return values.map((value) => formatNumber(value, { digits, beside }));
}

// Return at most about `count` powers of ten from `low` to `high`, evenly spaced.
function powersBetween(low, high, count) {
  if (!(low > 0 && high >= low)) return [];
  const first = Math.ceil(Math.log10(low) - 1e-9);
  const last = Math.floor(Math.log10(high) + 1e-9);
  const step = Math.max(1, Math.ceil((last - first) / count));
  const powers = [];
  for (let exponent = last; exponent >= first + step - 1; exponent -= step) powers.unshift(10 ** exponent);
  return powers;
}

// The ticks of a log axis. uPlot's own search for them never ends if values are very small.
const POWER_TICKS = { filter: (_, splits) => splits, splits: (plot, _, low, high) => powersBetween(low, high, Math.max(2, Math.min(8, Math.floor((plot.height - 50) / 18)))).filter((at) => !(at < 3 * plot.floor)) };

export const axes = (log, label, unit) => [
  {
    filter: (_, splits) => splits.map((round) => (unit?.startsWith("seconds") || Number.isInteger(round) ? round : null)),
    ...(unit && { values: (_, splits) => splits.map((round) => (round === null ? "" : round === -1 ? "start" : formatNumber(round, { digits: MAX_TICK_DIGITS }))) }),
    label: unit, labelSize: 15, labelFont: "11px system-ui", labelGap: 0,
    stroke: () => colour("dim"), grid: { stroke: () => colour("grid"), width: 1 }, ticks: { show: false }, size: 24, font: "11px system-ui",
  },
  {
    label, labelSize: 22, labelFont: "11px system-ui", labelGap: 0,
    stroke: () => colour("dim"),
    ...(log ? POWER_TICKS : {}),
    grid: { stroke: () => colour("grid"), width: 1 },
    ticks: { show: false },
    size: (_, texts) => Math.max(56, 8 + 7 * Math.max(0, ...(texts ?? []).map((text) => text.length))),
    font: "11px system-ui",
    values: (_, splits) => (log ? splits.map((value) => (value === null ? "" : power(value))) : writeTicks(splits)),
  },
];

// Format a power of ten with a superscript exponent.
function power(value) {
  const exponent = Math.round(Math.log10(value));
  const signs = "⁰¹²³⁴⁵⁶⁷⁸⁹";
  return `10${String(exponent).replace("-", "⁻").replace(/\d/g, (digit) => signs[digit])}`;
}

class Chart {
  constructor(box, data, run) {
    Object.assign(this, { box, data, run });
    this.plot = null;
    this.scale = "auto"; // or "linear" or "log", if the reader chooses
    this.head = document.createElement("div");
    this.head.className = "head";
    this.label = box.appendChild(document.createElement("span")); // unlike uPlot's own label, it can wrap
    this.label.className = "axis";
    onResize(box, () => this.resize());
  }

  // Create the plot. `note` follows the label of the x axis.
  make(log, series, extra = {}, label = "", note = "") {
    this.plot?.destroy();
    Object.assign(this, { log, note });
    this.label.textContent = label;
    const range = log ? (_, low, high) => decades(low, high) : undefined;
    this.plot = new uPlot(
      {
        ...this.size(),
        padding: [8, 8, 0, 0],
        legend: { show: false },
        cursor: { points: { show: false }, drag: { x: true, y: false }, y: false },
        scales: { x: { time: false }, y: log ? { distr: 3, range } : {} },
        axes: axes(log, "", (this.run.tick ? "seconds" : this.run.synchrony === "free" ? "tick" : "round") + note),
        series: [{}, ...series],
        ...extra,
      },
      [[], ...series.map(() => [])],
      this.box,
    );
    this.plot.over.append(this.head);
  }

  size() {
    return { width: Math.max(60, this.box.clientWidth), height: Math.max(60, this.box.clientHeight) };
  }

  resize() {
    if (this.plot !== null) this.plot.setSize(this.size());
  }

  mark(round) {
    if (this.plot === null || round === null) return void (this.head.hidden = true);
    const { min, max } = this.plot.scales.x;
    this.head.hidden = !(round >= min && round <= max);
    if (!this.head.hidden) this.head.style.left = `${(100 * (round - min)) / (max - min)}%`;
  }
}

// Widen a range to the enclosing powers of ten.
export function decades(low, high) {
  if (!(low > 0) || !(high > 0)) return [1e-3, 1];
  const floor = 10 ** Math.floor(Math.log10(low));
  return [floor, Math.max(10 ** Math.ceil(Math.log10(high)), floor * 10)];
}

// Return whether a series needs a log axis, given its values in each round. The rule is that of the figures.
function fallsByDecades(rows) {
  if (rows.some((row) => row.some((value) => value < 0))) return false;
  const first = rows.find((row) => row.some((value) => value >= 0)) ?? [];
  if (2 * first.filter((value) => value === 0).length > first.length) return false;
  const peaks = rows.map((row) => row.reduce((peak, value) => (value > peak ? value : peak), 0)).filter((peak) => peak > 0);
  return !peaks.every(Number.isInteger) && Math.max(...peaks) > FALL_RATIO * peaks.at(-1);
}

// Return the two points that stand for a frame of several rounds: the ends of its range, with the one that is
// nearer to its last value second. A swing then fills its range, and a slope stays as it is.
function sweep([low, high], last) {
  if (known(low) === null || known(last) === null) return [last, last];
  return last - low < high - last ? [high, Math.min(low, last)] : [low, Math.max(high, last)];
}

const RANGE_NOTE = " (thinned; lines cover the range left out)";
const BAND_NOTE = " (thinned; the widest band has all values)";
const PEAK_NOTE = " (thinned to the highest values)";
const SAMPLE_NOTE = " (thinned record; swings may be missing or false)";

// Join the points of a line by steps if they are whole numbers, such as ids, flags and counts.
const [STEPS, SLOPES] = [uPlot.paths.stepped({ align: 1 }), uPlot.paths.linear()];
const paths = (plot, k, ...rest) => (plot.data[k].every((value) => value === null || value === undefined || Number.isInteger(value)) ? STEPS : SLOPES)(plot, k, ...rest);

// Draw a marker for a series with a single value, which would otherwise be invisible.
const points = { show: (plot, k) => plot.data[k].reduce((count, value) => count + (value !== null && value !== undefined), 0) === 1, size: 7 };

const positive = (value) => (value > 0 && value < Infinity ? value : null);
const known = (value) => (Number.isFinite(value) ? value : null);

// Upper chart: the largest distance and residual, by default on a log axis unless `run.linear` is set.
export class Above extends Chart {
  constructor(box, keys, data, run) {
    super(box, data, run);
    this.keys = keys;
    this.columns = [];
  }

  get thinning() {
    if (this.run.sampled) return SAMPLE_NOTE;
    return this.data.stride > 1 ? PEAK_NOTE : "";
  }

  rebuild() {
    const { data } = this;
    this.names = ["error", "residual"].filter((name) => data.series.has(name));
    const looks = { error: ["one", 2.4], residual: ["two", 1.4] };
    const log = this.scale === "auto" ? !this.run.linear : this.scale === "log";
    this.make(
      log,
      this.names.map((name) => ({
        stroke: () => colour(looks[name][0]),
        width: looks[name][1],
        points: { show: false },
        spanGaps: true,
      })),
      { hooks: { draw: [(plot) => this.levels(plot)] } },
      log ? "log scale" : "",
      this.thinning,
    );
    this.keys.replaceChildren(
      ...this.names.map((name) => key(looks[name][0], name === "error" ? "largest distance" : "largest residual")),
      ...(this.names.includes("error") && this.run.tolerance ? [key("aim", `tolerance ${formatLimit(this.run.tolerance)}`, "dash")] : []),
    );
    this.columns = null;
  }

  // Draw the line of the tolerance, and that on which a log axis shows the final zeros.
  levels(plot) {
    if (this.names.includes("error")) level(plot, this.run.tolerance, "aim", [6, 4]);
    drawFloor(plot);
  }

  update(begin) {
    const { data } = this;
    if (this.plot === null) return;
    if (this.note !== this.thinning) this.rebuild();
    if (this.columns === null) {
      this.first = data.first;
      this.columns = [[], ...this.names.map(() => [])];
      begin = this.first;
    }
    for (let frame = Math.max(begin, this.first); frame < data.used; frame++) {
      const at = frame - this.first;
      this.columns[0][at] = data.positionOf(frame);
      this.names.forEach((name, k) => (this.columns[k + 1][at] = known(data.largest(name, frame))));
    }
    const [x, ...lines] = this.columns;
    this.plot.floor = this.log ? findFloor(lines) : null;
    this.plot.setData([x, ...(this.log ? lines.map((line) => liftFinalZeros(line, this.plot.floor)) : lines)]);
  }
}

// Return the height at which a log axis shows final zeros, below all other values, or null if no line ends at 0.
// A plot keeps it as `floor`, and has no tick there, which would seem to be its value.
export function findFloor(lines) {
  const endsAtZero = lines.some((line) => line.findLast((value) => value !== null) === 0);
  return endsAtZero ? Math.min(1, ...lines.flat().filter(positive)) / 10 : null;
}

export function drawFloor(plot) {
  level(plot, plot.floor, "dim", [], "exactly 0");
}

// Return a line for a log axis, with its final zeros at `floor`. Other zeros are gaps, or it would be a comb.
export function liftFinalZeros(line, floor) {
  const last = line.findLastIndex(positive);
  return line.map((value, k) => (value === 0 && k > last ? floor : positive(value)));
}

// Draw a horizontal line across a plot, if the axis shows its height.
function level(plot, at, variable, dashes, text = "") {
  const { min, max } = plot.scales.y;
  if (!at || at < min || at > max) return;
  const pen = plot.ctx;
  const y = plot.valToPos(at, "y", true);
  pen.save();
  Object.assign(pen, { strokeStyle: colour(variable), fillStyle: colour(variable), lineWidth: devicePixelRatio });
  Object.assign(pen, { font: `${11 * devicePixelRatio}px system-ui`, textAlign: "left", textBaseline: "bottom" });
  pen.setLineDash(dashes.map((length) => length * devicePixelRatio));
  pen.beginPath();
  pen.moveTo(plot.bbox.left, y);
  pen.lineTo(plot.bbox.left + plot.bbox.width, y);
  pen.stroke();
  pen.fillText(text, plot.bbox.left + 4, y);
  pen.restore();
}

// Lower chart: one series, as a line per agent or as quantile bands.
export class Below extends Chart {
  constructor(box, keys, readings, run) {
    super(box, readings.data, run);
    this.readings = readings;
    this.keys = keys;
    this.name = null;
    this.chosen = -1;
  }

  get bands() {
    return this.data.agents > LINES;
  }

  get thinning() {
    if (this.run.sampled) return SAMPLE_NOTE;
    if (this.data.stride === 1) return "";
    return !this.data.ranges.has(this.name) ? PEAK_NOTE : this.bands ? BAND_NOTE : RANGE_NOTE;
  }

  rebuild(name) {
    this.name = name;
    const log = this.needsLog();
    this.columns = null;
    if (this.bands) this.makeBands(log);
    else this.makeLines(log);
  }

  needsLog() {
    const { data, name } = this;
    if (this.scale !== "auto") return this.scale === "log";
    if (name === "error" || name === "residual") return true;
    const { share, money } = aboutOf(name);
    return !share && !money && fallsByDecades(Array.from({ length: data.used - data.first }, (_, k) => data.row(name, data.first + k)));
  }

  // Return legend notes on the final values that the curves lack, and on the scale and sign of the y axis.
  notes() {
    const { share, money } = aboutOf(this.name);
    const nameAll = (agents) => (agents.length > NAMED_ENDINGS ? `${agents.length} agents` : agents.map((i) => nameOf(this.run, i)).join(", "));
    return [
      ...Array.from(this.readings.listEndings(this.name), ([word, agents]) => `ends as ${word}: ${nameAll(agents)}`).slice(0, NAMED_ENDINGS),
      !this.log ? "" : this.scale === "log" ? "log scale, positive values only" : "log scale",
      share ? "below 0: given away" : money ? "above 0: paid, below: received" : "",
    ].filter(Boolean).map(plain);
  }

  makeLines(log) {
    const ids = this.run.nodes ?? this.run.ids;
    const sorted = ids.toSorted((a, b) => a.localeCompare(b, "en", { numeric: true }));
    const shadeOf = (id, dimmed) => shade(sorted.indexOf(id) / Math.max(1, ids.length - 1), dimmed);
    const look = { points, spanGaps: !this.run.tick, ...(ids.length <= NAMED_LINES ? { paths } : {}) };
    const line = (id, i) => ({ ...look, stroke: () => (i === this.chosen ? colour("chosen") : shadeOf(id, this.chosen >= 0)), width: 1 });
    // Draw the selected agent again, on top of the others.
    const top = { ...look, stroke: () => colour("chosen"), width: 2.6 };
    this.make(log, [...ids.map(line), top], {}, axisOf(this.name), this.thinning);
    this.keys.replaceChildren(
      ...(this.chosen >= 0 ? [key("chosen", ids[this.chosen])] : []),
      ...(ids.length > NAMED_LINES ? [scale(sorted[0], sorted.at(-1))] : sorted.map((id) => swatch(shadeOf(id, false), id))),
      ...this.notes(),
    );
  }

  makeBands(log) {
    const edge = { stroke: "transparent", width: 0, points: { show: false }, spanGaps: true };
    const series = QUANTILES.map((q) => (q === 0.5 ? { ...edge, stroke: () => colour("band"), width: 2 } : { ...edge }));
    series.push({ ...edge, stroke: () => colour("chosen"), width: 2.2 });
    const fill = (opacity) => () => `color-mix(in srgb, ${colour("band")} ${opacity}%, transparent)`;
    this.make(log, series, {
      bands: [
        { series: [7, 1], fill: fill(12) },
        { series: [6, 2], fill: fill(18) },
        { series: [5, 3], fill: fill(26) },
      ],
    }, axisOf(this.name), this.thinning);
    this.keys.replaceChildren(
      key("band", "median"), area(50, "middle half"), area(30, "10–90 %"), area(12, "all"), ...this.notes(),
      ...(this.chosen >= 0 ? [key("chosen", nameOf(this.run, this.chosen))] : []),
    );
  }

  update(begin) {
    const { data } = this;
    if (this.plot === null || !data.series.has(this.name)) return;
    if (this.needsLog() !== this.log || this.note !== this.thinning) this.rebuild(this.name);
    if (this.columns === null) {
      this.first = data.first;
      this.columns = Array.from({ length: (this.bands ? QUANTILES.length : data.agents) + 2 }, () => []);
      begin = this.first;
    }
    const keep = this.log ? positive : known;
    for (let frame = Math.max(begin, this.first); frame < data.used; frame++) {
      const rows = this.bands ? [this.quantilePoint(frame)] : this.linePoints(frame);
      rows.forEach(([x, ...values], n) => {
        const at = (frame - this.first) * rows.length + n;
        this.columns[0][at] = x;
        // The line of an async agent bridges undefined, and breaks at null.
        const isBroken = (k) => this.columns[k + 1][at - 1] === null || data.isAway(k < data.agents ? k : this.chosen, frame);
        const missing = (k) => (!data.tick || this.bands || isBroken(k) ? null : undefined);
        values.forEach((value, k) => (this.columns[k + 1][at] = keep(value) ?? missing(k)));
      });
    }
    this.plot.setData(this.columns);
  }

  // Return a frame's position, its quantiles and the selected agent's value.
  quantilePoint(frame) {
    const { data, name } = this;
    const row = data.row(name, frame);
    const sorted = row.filter((value) => !Number.isNaN(value)).sort();
    const values = QUANTILES.map((q) => sorted[Math.round(q * (sorted.length - 1))]);
    if (data.ranges.has(name)) {
      const [low, high] = data.extremes(name, frame, 0);
      if (low < values[0]) values[0] = low;
      if (high > values.at(-1)) values[values.length - 1] = high;
    }
    return [data.positionOf(frame), ...values, row[this.chosen]];
  }

  // Return a frame's one or two points, each with its position, all agents' values and the selected one's.
  linePoints(frame) {
    const { data, name } = this;
    const row = [...data.row(name, frame)];
    if (!data.ranges.has(name)) return [[data.positionOf(frame), ...row, row[this.chosen]]];
    const pairs = row.map((last, i) => sweep(data.extremes(name, frame, i), last));
    const positions = [(frame * data.stride - data.lead) * (data.tick ?? 1), data.positionOf(frame)];
    return positions.map((x, n) => [x, ...pairs.map((pair) => pair[n]), pairs[this.chosen]?.[n]]);
  }
}

// The chart of one of the world's measurements, with a line for each entry and a tab for each measurement.
export class WorldChart extends Chart {
  constructor(card, run) {
    super(card.querySelector(".plot"), null, run);
    this.card = card;
  }

  show(curves, name = this.name) {
    this.card.hidden = curves.length === 0;
    if (curves.length === 0) return;
    const chosen = curves.find((curve) => curve.name === name) ?? curves[0];
    this.name = chosen.name;
    this.card.querySelector(".tabs").replaceChildren(...curves.map((curve) => {
      const tab = document.createElement("button");
      Object.assign(tab, { type: "button", role: "tab", textContent: curve.name, ariaSelected: String(curve === chosen) });
      tab.addEventListener("click", () => this.show(curves, curve.name));
      return tab;
    }));
    const { ranges, stride } = chosen;
    let { lines, rounds } = chosen;
    if (ranges !== undefined) {
      lines = lines.map((values, k) => values.flatMap((last, frame) => sweep(ranges[k][frame], last)));
      rounds = rounds.flatMap((round) => [round - (round % stride), round]);
    }
    const line = (_, k) => ({ stroke: () => shade(k / Math.max(1, lines.length - 1), false), width: 1.6, points, paths, spanGaps: true });
    const entries = lines.length > 1 ? `, entries 0 to ${lines.length - 1}` : "";
    const log = fallsByDecades(rounds.map((_, k) => lines.map((values) => values[k] ?? NaN)));
    this.make(log, lines.map(line), {}, chosen.name + entries, chosen.sampled ? SAMPLE_NOTE : ranges === undefined ? "" : RANGE_NOTE);
    this.plot.setData([rounds, ...lines.map((values) => values.map(log ? positive : known))]);
  }
}

// Colour ramps from blue to amber, which work for colour-blind readers and in greyscale.
const RAMPS = {
  light: [[10, 55, 130], [35, 105, 175], [85, 145, 175], [150, 145, 105], [200, 140, 30], [215, 105, 0]],
  dark: [[95, 150, 235], [110, 185, 235], [150, 205, 215], [200, 205, 160], [235, 195, 95], [255, 165, 50]],
};

function shade(part, dimmed) {
  const ramp = RAMPS[getComputedStyle(document.documentElement).colorScheme === "dark" ? "dark" : "light"];
  const at = part * (ramp.length - 1);
  const low = Math.min(Math.floor(at), ramp.length - 2);
  const mixed = ramp[low].map((value, k) => Math.round(value + (ramp[low + 1][k] - value) * (at - low)));
  return `rgb(${mixed.join(" ")} / ${dimmed ? 0.28 : 0.9})`;
}

function plain(text) {
  const made = document.createElement("span");
  made.textContent = text;
  return made;
}

const key = (variable, text, kind) => swatch(`var(--${variable})`, text, kind);

function swatch(colourOfLine, text, kind = "") {
  const made = plain(text);
  const mark = document.createElement("i");
  mark.className = kind;
  mark.style.borderColor = colourOfLine;
  made.prepend(mark);
  return made;
}

// Build the legend for agent colours, which run from the first id to the last, with numbers in their order.
function scale(first, last) {
  const made = document.createElement("span");
  const mark = document.createElement("i");
  mark.className = "area";
  mark.style.width = "60px";
  mark.style.background = `linear-gradient(90deg, ${[0, 0.25, 0.5, 0.75, 1].map((part) => shade(part, false)).join()})`;
  made.append(`${first} `, mark, last);
  return made;
}

function area(opacity, text) {
  const made = plain(text);
  const mark = document.createElement("i");
  mark.className = "area";
  mark.style.background = `color-mix(in srgb, var(--band) ${opacity}%, transparent)`;
  made.prepend(mark);
  return made;
}
