// Step charts of a member's ledger against time.

import uPlot from "./vendor/uPlot.js";
import { axes } from "./curves.js";
import { colour } from "./data.js";
import { element } from "./verdict.js";

const PALETTE = ["playing", "setup", "rest", "two", "down", "aim", "faint"];

// A ledger has the price of one kW during one interval.
export function priceOfKilowattHour(ledger, decision, resource) {
  const price = decision.price[resource];
  return price === undefined ? null : (price * 3600) / ledger.interval;
}

// Return the charts of a ledger as {label, lines}. A line has a name, a colour and a value for each decision.
function listCharts(ledger, resource) {
  if (ledger.resources.length) {
    const confirmed = (value) => (d) => (d.status === "confirmed" ? value(d) : null);
    return [
      {
        label: "limit (kW)",
        lines: [
          { name: "limit", colour: "playing", value: (d) => d.limit[resource], fill: true },
          { name: "fallback share", colour: "aim", value: (d) => d.fallback[resource], dash: [6, 4] },
        ],
      },
      { label: "price per kWh", lines: [{ colour: "two", value: confirmed((d) => priceOfKilowattHour(ledger, d, resource)) }] },
      { label: "payment", lines: [{ colour: "rest", value: confirmed((d) => d.payment), fill: true }] },
    ];
  }
  const names = listOutcomes(ledger);
  const money = names.filter((name) => name === "price" || name === "payment");
  const line = (name, k) => ({ name, colour: PALETTE[k], value: (d) => d.outcome[name] });
  const prices = names.filter((name) => /^price( of |\.)/.test(name));
  const amounts = names.filter((name) => !money.includes(name) && !prices.includes(name));
  return [
    { label: "outcome", lines: amounts.slice(0, PALETTE.length).map(line) },
    { label: "price", lines: prices.slice(0, PALETTE.length).map(line).map(({ name, ...rest }) => rest) },
    ...money.map((name) => ({ label: name, lines: [{ colour: name === "price" ? "two" : "rest", value: (d) => d.outcome[name] }] })),
  ].filter(({ lines }) => lines.length);
}

export function listOutcomes(ledger) {
  return [...new Set(ledger.decisions.flatMap((decision) => Object.keys(decision.outcome)))];
}

// Return one entry per interval, with null where the agent recorded nothing.
function fillGaps({ decisions }) {
  const first = decisions[0].number;
  const all = Array(decisions.at(-1).number - first + 1).fill(null);
  for (const decision of decisions) all[decision.number - first] = decision;
  return all;
}

export class LedgerCharts {
  constructor(box, keys) {
    Object.assign(this, { box, keys, plots: [] });
    new ResizeObserver(() => this.plots.forEach((plot) => plot.setSize({ width: box.clientWidth, height: plot.height }))).observe(box);
  }

  draw(ledger, resource) {
    for (const plot of this.plots) plot.destroy();
    this.plots = [];
    const charts = ledger.decisions.length ? listCharts(ledger, resource) : [];
    const named = charts.flatMap(({ lines }) => lines).filter(({ name }) => name);
    this.keys.replaceChildren(...named.map(key));
    if (!charts.length) return;
    const entries = fillGaps(ledger);
    if (entries.some((entry) => entry?.status !== "confirmed")) this.keys.append(key({ name: "not confirmed", area: true }));
    // Each interval has a point at its start and one at its end, which makes a step.
    const start = ledger.decisions[0].start;
    const times = entries.flatMap((_, k) => [k, k + 1].map((edge) => start + edge * ledger.interval));
    this.plots = charts.map((chart, k) => this.make(chart, times, entries, k === 0 ? 190 : 110));
  }

  make({ label, lines }, times, entries, height) {
    const [x, y] = axes(false, label, undefined);
    const values = lines.map(({ value }) => entries.flatMap((entry) => Array(2).fill(entry === null ? null : (value(entry) ?? null))));
    return new uPlot(
      {
        width: this.box.clientWidth, height, padding: [8, 28, 0, 0], legend: { show: false },
        cursor: { show: false },
        scales: { y: { range: (_, low, high) => (low || high ? uPlot.rangeNum(Math.min(low, 0), Math.max(high, 0), 0.1, true) : [0, 1]) } },
        axes: [{ ...x, filter: (_, splits) => splits, space: 90, values: (_, splits, __, ___, step) => splits.map((time) => tick(time, step)) }, y],
        series: [{}, ...lines.map((line) => ({
          stroke: colour(line.colour), width: line.dash ? 1 : 2, dash: line.dash, points: { show: false },
          fill: line.fill ? `${colour(line.colour)}30` : undefined,
        }))],
        hooks: { drawClear: [(plot) => shade(plot, times, entries)] },
      },
      [times, ...values],
      this.box,
    );
  }
}

function tick(time, step) {
  const date = new Date(time * 1000);
  const clock = date.toLocaleTimeString("en-GB").slice(0, step < 60 ? 8 : 5);
  return step >= 86400 || /^00:00(:00)?$/.test(clock) ? date.toLocaleDateString("en-GB", { day: "numeric", month: "short" }) : clock;
}

// Shade the intervals that are not confirmed.
function shade(plot, times, entries) {
  const { ctx, bbox } = plot;
  ctx.save();
  ctx.beginPath();
  entries.forEach((entry, k) => {
    if (entry?.status === "confirmed") return;
    const [left, right] = [times[2 * k], times[2 * k + 1]].map((time) => plot.valToPos(time, "x", true));
    ctx.rect(left, bbox.top, Math.max(right - left, 1), bbox.height);
  });
  ctx.fillStyle = `${colour("down")}30`;
  ctx.fill();
  ctx.restore();
}

function key(line) {
  const mark = element("i");
  mark.className = line.area ? "area" : line.dash ? "dash" : "";
  if (line.area) mark.style.background = `${colour("down")}50`;
  else mark.style.color = colour(line.colour);
  const made = element("span", line.name);
  made.prepend(mark);
  return made;
}
