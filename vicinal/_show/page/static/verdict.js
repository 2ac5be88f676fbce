// The result card at the top of the page: the verdict, the checks, the notices and a summary of the outcome.

import { formatCount } from "./numbers.js";
import { fillBox } from "./overflow.js";
import { showPeriodCharts } from "./periods.js";

const LOOKS = {
  kept: ["✓", "Passed"],
  partial: ["?", "Passed, but partly not checked"],
  unchecked: ["?", "Finished, not checked"],
  broken: ["✗", "Checks failed"],
  failed: ["✗", "The run failed"],
  interrupted: ["✗", "The run was interrupted"],
  cut: ["?", "The run did not finish"],
  live: ["…", "The run is in progress"],
  unreachable: ["?", "The server stopped answering before the run ended"],
};

export function stateOf(sketch) {
  if (sketch.live) return sketch.silence ? "unreachable" : "live";
  if (sketch.outcome === null) return "cut";
  if (sketch.outcome.failed !== undefined) return sketch.outcome.interrupted ? "interrupted" : "failed";
  return sketch.verdict.state;
}

export function showVerdict(box, sketch) {
  const state = stateOf(sketch);
  const [sign, title] = LOOKS[state];
  const said = {
    failed: sketch.outcome?.failed,
    interrupted: sketch.outcome?.failed?.replace(/^interrupted by /, ""),
    cut: "the record is partial and no checks were run",
    live: "the result will be checked when it finishes",
  }[state] ?? sketch.verdict?.details;
  box.className = `card verdict ${state}`;
  box.querySelector(".sign").textContent = sign;
  const isInfeasible = state === "broken" && sketch.verdict.converged;
  box.querySelector("h2").textContent = isInfeasible ? `The problem is ${said}` : said ? `${title}: ${said}` : title;
  const { summary = [], notices = [], checks = [], groups = [] } = sketch.verdict ?? {};
  const lines = sketch.seeds ? [sketch.seeds, ...summary] : summary;
  box.querySelector(".summary").replaceChildren(...lines.map((line) => element("li", line)));
  box.querySelector(".notices").replaceChildren(...notices.map((text) => element("li", `Notice: ${text}`)));
  showPeriodCharts(box, sketch.verdict?.charts ?? []);
  showOutcome(box.querySelector(".outcome"), sketch.verdict?.table);
  showOutcome(box.querySelector(".by-period"), sketch.verdict?.more_table);
  box.querySelector(".laws").replaceChildren(...checks.map(law));
  const all = box.querySelector("details");
  all.hidden = groups.length === 0;
  all.querySelector("div").replaceChildren(...groups.map(group));
}

function showOutcome(box, outcome) {
  box.hidden = !outcome?.rows.length;
  if (box.hidden) return;
  const table = element("table");
  const fill = (row, tag, cells) => row.append(...cells.map((text, k) =>
    Object.assign(element(tag, text), { className: outcome.numeric[k] ? "amount" : "" })));
  fill(table.createTHead().insertRow(), "th", outcome.header);
  const body = table.createTBody();
  const withInfinity = (text, k) => (k > 0 ? text.replace(/(?<=^|, )(-?)inf(?=$|,| and )/g, "$1∞") : text);
  for (const cells of outcome.rows) fill(body.insertRow(), "td", cells.map(withInfinity));
  const notes = outcome.omitted ? [element("p", `and ${formatCount(outcome.omitted, "more agent")}; vicinal export writes all`)] : [];
  fillBox(box, table, ...notes);
}

function law({ name, value, remark, holds }) {
  const made = element("li", `${holds ? "✓" : "✗"} ${name} `);
  made.className = holds ? "good" : "bad";
  made.append(element("span", value));
  made.title = remark;
  return made;
}

// Render one section of the terminal's result table.
function group({ title, rows }) {
  const table = element("table");
  table.append(element("caption", title));
  for (const { name, value, remark, holds } of rows) {
    const row = table.insertRow();
    row.className = holds === null ? "" : holds ? "good" : "bad";
    row.append(element("td", holds === null ? "" : holds ? "✓" : "✗"), element("th", name), element("td", value), element("td", remark));
  }
  return table;
}

export function element(name, text = "", className = "") {
  const made = document.createElement(name);
  made.textContent = text;
  if (className) made.className = className;
  return made;
}
