// Charts of an outcome over periods of time: stacked bars and stepped lines.

import { formatLimit, formatNumber } from "./numbers.js";
import { shape, widthOf } from "./svg.js";

const COLOURS = ["#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00", "#888888"];
const DASHES = [["solid", "none"], ["dashed", "6 3"], ["dotted", "2 3"]]; // in the key, and in the chart
const TOP = 8; // pixels; horizontal positions are in per cent, so that texts keep their size at any width
const BOTTOM = 152;
const HEIGHT = 186;
const LIMIT_LINES = ["lower", "upper"];
const SAME_HEIGHT = 1e-4; // of the axis; a plan meets its limit, or zero, only within its tolerance
const ROUNDING = 1e-6; // of a sum of widths, as a share of the largest

export function showPeriodCharts(box, charts) {
  box.querySelector(".periods")?.remove();
  if (charts.length === 0) return;
  const holder = document.createElement("div");
  holder.className = "periods";
  const show = (subject) => {
    for (const old of holder.querySelectorAll("figure")) old.remove();
    holder.append(...charts.filter((chart) => chart.subject === subject).map(draw));
  };
  const subjects = [...new Set(charts.map((chart) => chart.subject))].filter(Boolean);
  if (subjects.length > 1) holder.append(chooser(subjects, show));
  show("");
  box.append(holder);
}

// Build a menu that switches between the overview and the charts of one subject, such as a power line.
function chooser(subjects, show) {
  const menu = document.createElement("select");
  menu.append(new Option("overview", ""), ...subjects.map((subject) => new Option(subject, subject)));
  menu.addEventListener("change", () => show(menu.value));
  const label = document.createElement("label");
  label.append("Charts: ", menu);
  return label;
}

function draw(chart) {
  const { title, unit, stacked, lines, colours = {}, widths = [] } = chart;
  const periods = Object.values(lines)[0].length;
  const above = Array(periods).fill(0), below = Array(periods).fill(0);
  const layers = Object.entries(stacked).map(([name, values]) => [name, values.map((value, t) => {
    const edge = value < 0 ? below : above;
    return [edge[t], edge[t] += value];
  })]);
  const all = [above, below, ...Object.values(lines)].flat();
  const low = Math.min(...all), high = Math.max(...all);
  const edges = [0];
  for (let t = 0; t < periods; t++) edges.push(edges[t] + (widths[t] ?? 1));
  const x = (t) => 100 * edges[t] / edges[periods];
  const y = (value) => BOTTOM - (BOTTOM - TOP) * (value - low) / (high - low || 1);
  const plot = shape("svg", { viewBox: `0 0 100 ${HEIGHT}`, preserveAspectRatio: "none" });
  const key = Object.assign(document.createElement("div"), { className: "keys" });
  layers.forEach(([name, bars], k) => {
    const d = bars.map(([from, to], t) => `M${x(t)},${y(from)} V${y(to)} H${x(t + 1)} V${y(from)} Z`).join(" ");
    const fill = COLOURS[(Object.hasOwn(colours, name) ? colours[name] : k) % COLOURS.length];
    plot.append(shape("path", { d, fill, opacity: 0.7 }));
    key.append(explain(name, "area", { background: fill, opacity: 0.7 }));
  });
  Object.entries(lines).forEach(([name, values], k) => {
    const d = values.map((value, t) => `${t ? "L" : "M"}${x(t)},${y(value)} H${x(t + 1)}`).join(" ");
    const stroke = layers.length ? "var(--text)" : COLOURS[k % COLOURS.length];
    const [border, dashes] = DASHES[k % DASHES.length];
    plot.append(shape("path", { d, class: "steps", stroke, "stroke-dasharray": dashes }));
    key.append(explain(name, "dash", { borderTop: `2px ${border} ${stroke}` }));
  });
  const limits = layers.length ? LIMIT_LINES.flatMap((name) => lines[name] ?? []) : [];
  const values = labelValues(low, high, limits, y);
  const figure = document.createElement("figure");
  figure.style.setProperty("--values", `${Math.max(...values.map((label) => widthOf(label.textContent)))}px`);
  figure.append(
    Object.assign(document.createElement("figcaption"), { textContent: `${title} (${unit})` }),
    shape("svg", { height: HEIGHT, role: "img", "aria-label": title }, plot, ...values, ...labelPeriods(chart, edges, x)),
    key,
  );
  return figure;
}

// Return an entry of a chart's key.
function explain(name, className, style) {
  const sample = Object.assign(document.createElement("i"), { className });
  Object.assign(sample.style, style);
  const entry = document.createElement("span");
  entry.append(sample, name);
  return entry;
}

function labelValues(low, high, limits, y) {
  const middle = Math.min(-low, high) > 0.1 * (high - low) ? 0 : (low + high) / 2;
  return [low, middle, high].map((value) => {
    const exact = [0, ...limits].find((limit) => Math.abs(value - limit) < SAME_HEIGHT * (high - low));
    const text = exact === undefined ? formatNumber(value) : formatLimit(exact);
    return shape("text", { x: -6, y: y(value) + 4, "text-anchor": "end" }, text);
  });
}

function labelPeriods({ times = [], widths = [] }, edges, x) {
  const label = (left, top, text) => shape("text", { x: `${left}%`, y: top, "text-anchor": "middle" }, text);
  const labels = [];
  // A whole number of the longest periods leads from one full hour to another.
  const longest = widths.length ? Math.max(...widths) : 1;
  const most = times[0]?.length > 5 ? 3 : 6; // so many fit on a phone
  const distance = longest * Math.ceil(edges.at(-1) / longest / most - ROUNDING);
  for (let t = 0, next = 0; t < edges.length - 1; t++) {
    if (edges[t] < next - ROUNDING * longest) continue;
    labels.push(label(times.length ? x(t) : (x(t) + x(t + 1)) / 2, BOTTOM + 17, times[t] ?? String(t)));
    next = edges[t] + distance;
  }
  return [...labels, label(50, BOTTOM + 31, times.length ? "time" : "period")];
}
