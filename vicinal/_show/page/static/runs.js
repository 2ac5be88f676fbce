// The list of runs in a folder, with convergence charts of the selected runs.

import uPlot from "./vendor/uPlot.js";
import { axes, decades, drawFloor, findFloor, liftFinalZeros } from "./curves.js";
import { formatCount, formatNumber } from "./numbers.js";
import { markOverflow } from "./overflow.js";
import { linkToPage, request, requestNews, showProblem } from "./requests.js";
import { element } from "./verdict.js";

const $ = (id) => document.getElementById(id);
const MOST = 7; // number of distinguishable line styles
const POLL = 2000; // milliseconds between requests for the list
const LOOKS = [["#0072b2", []], ["#d55e00", [8, 4]], ["#009e73", [3, 3]], ["#cc79a7", [10, 3, 2, 3]], ["#56b4e9", [14, 4]], ["#e69f00", [5, 2]], ["#8a8a8a", []]];
const STATES = {
  kept: "✓ passed", partial: "? passed, but partly not checked", unchecked: "? finished, not checked",
  broken: "✗ checks failed", failed: "✗ failed", interrupted: "✗ interrupted", cut: "? did not finish", live: "● live", unreadable: "? cannot be read",
  unheard: "? not known",
};
const COLUMNS = [
  ["run", (run) => run.name], ["outcome", (run) => run.state], ["scenario", (run) => run.scenario ?? ""],
  ["mechanism", (run) => run.mechanism ?? ""], ["agents", (run) => run.agents], ["rounds", (run) => run.rounds],
  ["messages", (run) => run.messages], ["welfare", (run) => run.welfare],
  ["distance", (run) => run.distance, "the largest distance from the target, in the unit of the run's values"],
  ["relative", (run) => run.relative_distance, "that distance, divided by the size of the target"],
  ["time", (run) => run.seconds], ["seed", (run) => run.seed], ["started", (run) => run.started ?? ""],
];

class Runs {
  constructor() {
    Object.assign(this, { runs: [], sort: null, ticked: new Map(), plots: [], silence: "" });
    this.remembered = new URLSearchParams(location.search).getAll("compare");
    const head = $("runs").tHead.insertRow();
    COLUMNS.forEach(([title, value, meaning = ""], k) => {
      const cell = element("th", title);
      cell.title = meaning;
      cell.tabIndex = 0;
      cell.className = k < 4 ? "text" : "";
      const order = () => {
        this.sort = { value, k, down: this.sort?.k === k ? !this.sort.down : false };
        this.draw();
      };
      cell.addEventListener("click", order);
      cell.addEventListener("keydown", (event) => event.key === "Enter" && order());
      head.append(cell);
    });
    $("find").addEventListener("input", () => this.draw());
    new ResizeObserver(() => {
      for (const plot of this.plots) plot.setSize({ width: Math.max(60, plot.root.parentElement.clientWidth), height: plot.height });
    }).observe($("charts"));
  }

  // Load the list again and again, because runs begin, end, and are deleted or replaced.
  async follow() {
    const data = await requestNews("/runs", {}, (problem) => this.setSilence(problem));
    if (data) this.setSilence("");
    if (data && (this.folder === undefined || JSON.stringify(data.runs) !== JSON.stringify(this.runs))) await this.take(data);
    else if (data) await this.extendLiveCurves();
    setTimeout(() => this.follow(), POLL);
  }

  // Say why there is no news, or with "" that there is.
  setSilence(problem) {
    if (problem === this.silence) return;
    this.silence = problem;
    showProblem(problem);
    if (this.folder !== undefined) this.draw();
  }

  // A run that was live when the server last answered may have ended since.
  stateOf({ state }) {
    return state === "live" && this.silence ? "unheard" : state;
  }

  async take({ folder, runs }) {
    const before = new Map(this.runs.map((run) => [run.name, run]));
    Object.assign(this, { folder, runs });
    for (const name of [...this.ticked.keys()]) {
      const run = runs.find((each) => each.name === name);
      if (run?.run !== before.get(name)?.run) this.ticked.delete(name);
      else if (run?.state !== before.get(name)?.state) await this.loadCurve(name);
    }
    for (const name of this.remembered.splice(0)) {
      if (runs.some((run) => run.name === name)) await this.loadCurve(name);
    }
    this.draw();
    this.compare();
  }

  async extendLiveCurves() {
    const growing = this.runs.filter(({ name, state }) => state === "live" && this.ticked.has(name));
    for (const { name } of growing) {
      const { data } = await request(`/runs/${encodeURIComponent(name)}/distance`);
      if (data && this.ticked.has(name)) this.ticked.set(name, data);
    }
    if (growing.length) this.compare();
  }

  draw() {
    const order = this.sort === null ? "the newest first" : `sorted by ${COLUMNS[this.sort.k][0]}`;
    $("facts").textContent = `${this.runs.length} in ${this.folder}, ${order}`;
    const noRuns = this.silence ? "" : "There is no run yet. A new one appears below as it begins.";
    $("hint").textContent = this.runs.length ? "Select runs below to compare their distances from the target." : noRuns;
    const wanted = $("find").value.trim().toLowerCase();
    const rows = this.runs.filter((run) => [run.name, run.scenario, run.mechanism, STATES[this.stateOf(run)], run.text].join(" ").toLowerCase().includes(wanted));
    if (this.sort !== null) rows.sort((a, b) => compare(this.sort.value(a), this.sort.value(b), this.sort.down));
    [...$("runs").tHead.rows[0].cells].forEach((cell, k) => {
      cell.ariaSort = this.sort?.k === k ? (this.sort.down ? "descending" : "ascending") : null;
    });
    $("runs").tBodies[0].replaceChildren(...rows.map((run) => this.row(run)));
  }

  row(run) {
    const row = element("tr");
    const tick = element("input");
    Object.assign(tick, { type: "checkbox", checked: this.ticked.has(run.name), ariaLabel: `compare ${run.name}` });
    tick.addEventListener("change", () => this.tick(run, tick));
    const link = element("a", run.name);
    linkToPage(link, `/runs/${encodeURIComponent(run.name)}/`);
    const name = element("td");
    name.className = "text";
    name.append(tick, " ", link);
    const state = element("td", STATES[this.stateOf(run)]);
    const look = { kept: "good", partial: "", unchecked: "", live: "" }[run.state] ?? "bad";
    state.className = `text ${look}`;
    if (look === "bad" && run.text) state.append(element("p", run.text, "reason"));
    else state.title = run.text;
    const time = run.seconds == null ? "–" : `${formatNumber(run.seconds, { digits: 3 })} s${run.mode === "virtual" ? " virtual" : ""}`;
    const began = run.started ? new Date(run.started.replace(/(\d\d)(\d\d)$/, "$1:$2")).toLocaleString() : "–";
    const counts = [run.agents, run.rounds, run.messages].map((count) => element("td", formatCount(count)));
    if (run.messages === undefined && run.rounds) counts[1].title = "as far as they were recorded";
    const distances = [run.distance, run.relative_distance].map((distance) => element("td", formatNumber(distance, { digits: 3 })));
    if (run.mechanism === "protocol") counts[2].title = "including empty messages";
    row.append(
      name, state, ...[run.scenario, run.mechanism].map((text) => Object.assign(element("td", text ?? ""), { className: "text" })),
      ...counts, element("td", formatNumber(run.welfare, { digits: 6, isExact: true })), ...distances, element("td", time), element("td", String(run.seed ?? "–")), element("td", began),
    );
    return row;
  }

  async tick(run, box) {
    showProblem(this.silence);
    if (!box.checked) this.ticked.delete(run.name);
    else await this.loadCurve(run.name);
    box.checked = this.ticked.has(run.name);
    this.compare();
  }

  async loadCurve(name) {
    const { data, problem } = await request(`/runs/${encodeURIComponent(name)}/distance`);
    if (problem) showProblem(this.silence || problem);
    else if (this.ticked.size >= MOST && !this.ticked.has(name)) showProblem(`The charts compare at most ${MOST} runs. Untick another one first.`);
    else this.ticked.set(name, data);
  }

  compare() {
    for (const plot of this.plots) plot.destroy();
    const chosen = [...this.ticked];
    // The address keeps the ticks, for a reload and for the way back from a run.
    const address = new URL(location.href);
    address.searchParams.delete("compare");
    for (const [name] of chosen) address.searchParams.append("compare", name);
    if (address.href !== location.href) history.replaceState(null, "", address);
    document.body.dataset.compared = String(chosen.length);
    $("hint").hidden = chosen.length > 0;
    // An axis has one measure, so only curves that agree in both axes share a chart.
    const curves = chosen.map(([name, curve], k) => ({ name, look: LOOKS[k], ...curve }));
    const groups = [...Map.groupBy(curves, ({ measure, by }) => `${measure} by ${by}`).values()];
    const figures = groups.map(buildFigure);
    $("charts").replaceChildren($("hint"), ...figures);
    this.plots = groups.map((group, k) => drawCurves(group, figures[k].querySelector(".plot")));
  }
}

// Return the title, the keys and an empty box for a chart of these curves.
function buildFigure(curves) {
  const [{ measure, by }] = curves;
  const keys = element("span", "", "keys");
  for (const { name, look: [colour, dashes] } of curves) {
    const mark = element("i");
    mark.style.borderTop = `3px ${dashes.length ? "dashed" : "solid"} ${colour}`;
    keys.appendChild(element("span", ` ${name}`)).prepend(mark);
  }
  const bar = element("figcaption", "", "bar");
  bar.append(element("h2", measure === null ? "Nothing recorded" : `${measure}, by ${by}`), keys);
  const figure = element("figure");
  figure.append(bar, element("div", "", "plot"));
  return figure;
}

function drawCurves(curves, box) {
  const [{ measure, by }] = curves;
  box.hidden = measure === null;
  const floor = findFloor(curves.map(({ values }) => values));
  return new uPlot(
    {
      width: Math.max(60, box.clientWidth), height: 300, padding: [8, 8, 0, 0], legend: { show: false },
      cursor: { points: { show: false }, drag: { x: true, y: false }, y: false },
      scales: { x: { time: false }, y: { distr: 3, range: (_, low, high) => decades(low, high) } },
      axes: axes(true, "log scale", by === "time" ? "seconds" : by),
      hooks: { init: [(plot) => Object.assign(plot, { floor })], draw: [drawFloor] },
      series: [{}, ...curves.map(({ look: [stroke, dash] }) => ({ stroke, dash, width: 2, points: { show: false }, spanGaps: true }))],
    },
    uPlot.join(curves.map(({ positions, values }) => [positions, liftFinalZeros(values, floor)])),
    box,
  );
}

// Compare two cells. Missing values come last in either direction.
function compare(a, b, isDescending) {
  const [lacksA, lacksB] = [a, b].map((value) => (value ?? "") === "");
  if (lacksA || lacksB) return lacksA - lacksB;
  const order = typeof a === "string" ? a.localeCompare(String(b), "en", { numeric: true }) : a - b;
  return isDescending ? -order : order;
}

markOverflow();
await new Runs().follow();
document.body.dataset.ready = "1";
