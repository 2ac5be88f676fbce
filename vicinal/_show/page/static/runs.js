// The list of runs in a folder, with a convergence chart of the selected runs.

import uPlot from "./vendor/uPlot.js";
import { axes, decades, drawFloor, findFloor, liftFinalZeros } from "./curves.js";
import { titleOf } from "./data.js";
import { formatCount, formatNumber } from "./numbers.js";
import { markOverflow } from "./overflow.js";
import { linkToPage, request } from "./requests.js";
import { element } from "./verdict.js";

const $ = (id) => document.getElementById(id);
const MOST = 7; // number of distinguishable line styles
const POLL = 2000; // milliseconds between requests for the list
const LOOKS = [["#0072b2", []], ["#d55e00", [8, 4]], ["#009e73", [3, 3]], ["#cc79a7", [10, 3, 2, 3]], ["#56b4e9", [14, 4]], ["#e69f00", [5, 2]], ["#8a8a8a", []]];
const STATES = {
  kept: "✓ passed", partial: "? passed, but partly not checked", unchecked: "? finished, not checked",
  broken: "✗ checks failed", failed: "✗ failed", interrupted: "✗ interrupted", cut: "? did not finish", live: "● live", unreadable: "? cannot be read",
};
const COLUMNS = [
  ["run", (run) => run.name], ["outcome", (run) => run.state], ["scenario", (run) => run.scenario ?? ""],
  ["mechanism", (run) => run.mechanism ?? ""], ["agents", (run) => run.agents], ["rounds", (run) => run.rounds],
  ["messages", (run) => run.messages], ["welfare", (run) => run.welfare], ["distance", (run) => run.allocation_error ?? run.error],
  ["time", (run) => run.seconds], ["seed", (run) => run.seed], ["started", (run) => run.started ?? ""],
];

class Runs {
  constructor() {
    Object.assign(this, { runs: [], sort: null, ticked: new Map(), listProblem: "" });
    this.remembered = new URLSearchParams(location.search).getAll("compare");
    const head = $("runs").tHead.insertRow();
    COLUMNS.forEach(([title, value], k) => {
      const cell = element("th", title);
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
    new ResizeObserver(() => this.compare()).observe($("plot"));
  }

  // Load the list again and again, because runs begin, end, and are deleted or replaced.
  async follow() {
    const { data, problem } = await request("/runs");
    if (problem !== this.listProblem) showProblem(problem);
    this.listProblem = problem;
    if (data && (this.folder === undefined || JSON.stringify(data.runs) !== JSON.stringify(this.runs))) await this.take(data);
    else if (data) await this.extendLiveCurves();
    setTimeout(() => this.follow(), POLL);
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
    const wanted = $("find").value.trim().toLowerCase();
    const rows = this.runs.filter((run) => [run.name, run.scenario, run.mechanism, STATES[run.state], run.text].join(" ").toLowerCase().includes(wanted));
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
    const state = element("td", STATES[run.state]);
    const look = { kept: "good", partial: "", unchecked: "", live: "" }[run.state] ?? "bad";
    state.className = `text ${look}`;
    if (look === "bad" && run.text) state.append(element("p", run.text, "reason"));
    else state.title = run.text;
    const time = run.seconds == null ? "–" : `${formatNumber(run.seconds, { digits: 3 })} s${run.mode === "virtual" ? " virtual" : ""}`;
    const began = run.started ? new Date(run.started.replace(/(\d\d)(\d\d)$/, "$1:$2")).toLocaleString() : "–";
    const counts = [run.agents, run.rounds, run.messages].map((count) => element("td", formatCount(count)));
    if (run.mechanism === "protocol") counts[2].title = "including empty messages";
    row.append(
      name, state, ...[run.scenario, run.mechanism].map((text) => Object.assign(element("td", text ?? ""), { className: "text" })),
      ...counts, element("td", formatNumber(run.welfare, { digits: 6, isExact: true })), element("td", formatNumber(run.allocation_error ?? run.error, { digits: 2 })), element("td", time), element("td", String(run.seed ?? "–")), element("td", began),
    );
    return row;
  }

  async tick(run, box) {
    showProblem("");
    if (!box.checked) this.ticked.delete(run.name);
    else await this.loadCurve(run.name);
    box.checked = this.ticked.has(run.name);
    this.compare();
  }

  async loadCurve(name) {
    const { data, problem } = await request(`/runs/${encodeURIComponent(name)}/distance`);
    if (problem) showProblem(problem);
    else if (this.ticked.size >= MOST && !this.ticked.has(name)) showProblem(`The chart compares at most ${MOST} runs. Untick another one first.`);
    else this.ticked.set(name, data);
  }

  compare() {
    this.plot?.destroy();
    this.plot = undefined;
    const chosen = [...this.ticked];
    // The address keeps the ticks, for a reload and for the way back from a run.
    const address = new URL(location.href);
    address.searchParams.delete("compare");
    for (const [name] of chosen) address.searchParams.append("compare", name);
    if (address.href !== location.href) history.replaceState(null, "", address);
    document.body.dataset.compared = String(chosen.length);
    $("hint").hidden = chosen.length > 0;
    $("hint").textContent = this.runs.length ? "Select runs below to compare them." : "There is no run yet. A new one appears below as it begins.";
    $("plot").hidden = chosen.length === 0;
    $("keys").replaceChildren(...chosen.map(([name, { of }], k) => {
      const made = element("span", ` ${name}${describeCurve(of)}`);
      const mark = element("i");
      mark.style.borderTop = `3px ${LOOKS[k][1].length ? "dashed" : "solid"} ${LOOKS[k][0]}`;
      made.prepend(mark);
      return made;
    }));
    if (!chosen.length) return;
    const floor = findFloor(chosen.map(([, { values }]) => values));
    const tables = chosen.map(([, { rounds, values }]) => [rounds, liftFinalZeros(values, floor)]);
    this.plot = new uPlot(
      {
        width: Math.max(60, $("plot").clientWidth), height: 300, padding: [8, 8, 0, 0], legend: { show: false },
        cursor: { points: { show: false }, drag: { x: true, y: false }, y: false },
        scales: { x: { time: false }, y: { distr: 3, range: (_, low, high) => decades(low, high) } },
        axes: axes(true, "log scale", "round"),
        hooks: { init: [(plot) => Object.assign(plot, { floor })], draw: [drawFloor] },
        series: [{}, ...chosen.map((_, k) => ({ stroke: LOOKS[k][0], dash: LOOKS[k][1], width: 2, points: { show: false }, spanGaps: true }))],
      },
      uPlot.join(tables),
      $("plot"),
    );
  }
}

// Return what a key adds to the name of a run, given the series that its curve is made of.
function describeCurve(series) {
  if (series === "error") return "";
  return series === null ? " (nothing recorded)" : ` (no target; largest |${titleOf(series)}|)`;
}

function showProblem(text) {
  Object.assign($("problem"), { textContent: text, hidden: !text });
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
