// The agent table, with sorting, search and paging. Private columns are loaded only on request.

import { nameOf, titleOf } from "./data.js";
import { formatValue } from "./numbers.js";
import { writeReading } from "./readings.js";
import { STATES } from "./states.js";

const ROWS = 20;
const DIGITS = 5;

export class Table {
  constructor(card, run, readings, choose) {
    Object.assign(this, { card, run, readings, data: readings.data, choose });
    this.head = card.querySelector("thead");
    this.body = card.querySelector("tbody");
    this.find = card.querySelector("#find");
    this.page = 0;
    this.sort = { key: "agent", down: false };
    this.own = null; // agent -> private input, once requested
    // Labels and roles of the agents, if the scenario defines any.
    this.about = new Map();
    run.ids.forEach((id, i) => {
      const text = [run.labels[id], run.roles[id]].filter(Boolean).join(", ");
      if (text) this.about.set(i, text);
    });
    this.degrees = new Array(run.ids.length).fill(0);
    for (const [i, j] of run.links) [this.degrees[i], this.degrees[j]] = [this.degrees[i] + 1, this.degrees[j] + 1];
    card.querySelector("#before").addEventListener("click", () => this.turn(-1));
    card.querySelector("#after").addEventListener("click", () => this.turn(1));
    this.find.addEventListener("input", () => this.turn(-this.page));
    this.cells = new Map();
  }

  turn(pages) {
    this.page += pages;
    this.draw();
  }

  setOwn(own) {
    this.own = own;
    this.rebuild();
  }

  rebuild() {
    const own = this.own === null ? [] : ownColumns(this.own);
    this.columns = [
      { key: "agent", title: "agent", text: true },
      ...(this.about.size ? [{ key: "about", title: "", text: true }] : []),
      { key: "state", title: "state", text: true },
      ...this.data.names.map((name) => ({ key: name, title: titleOf(name) })),
      { key: "degree", title: "neighbours" },
    ];
    const titles = new Set(this.columns.map(({ title }) => title));
    for (const name of own) {
      const title = name === "optimum" ? "x* (optimum)" : name;
      this.columns.push({ key: `own ${name}`, title: titles.has(title) ? `private ${title}` : title, own: name });
    }
    const row = document.createElement("tr");
    for (const column of this.columns) {
      const cell = document.createElement("th");
      cell.textContent = column.title;
      cell.className = [column.text ? "text" : "", column.own ? "own" : ""].join(" ").trim();
      cell.scope = "col";
      cell.tabIndex = 0;
      const order = () => {
        this.sort = { key: column.key, down: this.sort.key === column.key ? !this.sort.down : !column.text };
        this.turn(-this.page);
      };
      cell.addEventListener("click", order);
      cell.addEventListener("keydown", (event) => event.key === "Enter" && order());
      row.append(cell);
    }
    this.head.replaceChildren(row);
    this.body.replaceChildren();
    this.draw();
  }

  // Show the states and values of a frame. The caller limits this to a few calls per second.
  show(frame, states, chosen) {
    this.states = states;
    this.chosen = chosen;
    this.values = new Map(this.data.names.map((name) => [name, this.readings.at(name, frame)]));
    const sizeOf = this.readings.sizesAt(frame);
    this.styles = new Map(this.data.names.map((name) => [name, { digits: this.data.digitsOf(name, DIGITS), beside: sizeOf(name) }]));
    this.draw();
  }

  value(i, column) {
    if (column.key === "agent") return nameOf(this.run, i);
    if (column.key === "about") return this.about.get(i) ?? "";
    if (column.key === "state") return STATES[this.states[i]].title;
    if (column.key === "degree") return this.degrees[i];
    if (column.own) return this.own[this.run.ids[i]]?.[column.own];
    return this.values.get(column.key)?.[i].value ?? NaN;
  }

  order() {
    const wanted = this.find.value.trim().toLowerCase();
    const rows = [...this.run.ids.keys()].filter((i) => nameOf(this.run, i).toLowerCase().includes(wanted) || this.about.get(i)?.toLowerCase().includes(wanted));
    const column = this.columns.find(({ key }) => key === this.sort.key) ?? this.columns[0];
    const sign = this.sort.down ? -1 : 1;
    const keys = new Map(rows.map((i) => [i, sortable(this.value(i, column))]));
    return rows.sort((a, b) => sign * compare(keys.get(a), keys.get(b)) || a - b);
  }

  draw() {
    if (this.states === undefined || this.columns === undefined) return;
    const rows = this.order();
    const pages = Math.max(1, Math.ceil(rows.length / ROWS));
    this.page = Math.max(0, Math.min(this.page, pages - 1));
    const shown = rows.slice(this.page * ROWS, (this.page + 1) * ROWS);
    this.card.querySelector("#page").textContent = `${this.page * ROWS + Math.min(1, shown.length)}–${this.page * ROWS + shown.length} of ${rows.length}`;
    this.card.querySelector("#before").disabled = this.page === 0;
    this.card.querySelector("#after").disabled = this.page === pages - 1;
    [...this.head.rows[0].cells].forEach((cell, k) => {
      if (this.columns[k].key === this.sort.key) cell.ariaSort = this.sort.down ? "descending" : "ascending";
      else cell.ariaSort = null;
    });
    while (this.body.rows.length > shown.length) this.body.deleteRow(-1);
    while (this.body.rows.length < shown.length) this.body.append(this.makeRow());
    shown.forEach((i, k) => this.fill(this.body.rows[k], i));
  }

  makeRow() {
    const row = document.createElement("tr");
    for (const column of this.columns) {
      const cell = row.insertCell();
      cell.className = [column.text ? "text" : "", column.own ? "own" : ""].join(" ").trim();
      if (column.key === "degree") cell.className = "fact";
      if (column.key === "state") cell.append(document.createElement("i"), "");
    }
    row.tabIndex = 0;
    const choose = () => this.choose({ agent: Number(row.dataset.agent) });
    row.addEventListener("click", choose);
    row.addEventListener("keydown", (event) => event.key === "Enter" && choose());
    return row;
  }

  fill(row, i) {
    row.dataset.agent = i;
    row.classList.toggle("chosen", i === this.chosen);
    row.classList.toggle("old", "sign" in STATES[this.states[i]]);
    this.columns.forEach((column, k) => {
      const cell = row.cells[k];
      const reading = column.text || column.key === "degree" ? undefined : this.values.get(column.key)?.[i];
      const style = { ...this.styles.get(column.key), isExact: reading?.isExact };
      const text = reading ? writeReading(reading, (value) => formatValue(value, style)) : shown(this.value(i, column));
      if (column.key === "state") {
        const look = STATES[this.states[i]];
        cell.firstChild.style.borderColor = `var(--${look.variable})`;
        cell.firstChild.style.background = look.hollow ? "none" : `var(--${look.variable})`;
        if (cell.lastChild.data !== text) cell.lastChild.data = text;
      } else if (cell.textContent !== text) cell.textContent = text;
    });
  }
}

function ownColumns(own) {
  const names = new Set();
  for (const utility of Object.values(own)) for (const name of Object.keys(utility)) names.add(name);
  names.delete("family");
  names.delete("class");
  return [...names];
}

// Write a cell that holds no measurement.
function shown(value) {
  if (typeof value === "number") return formatValue(value, { digits: DIGITS, isExact: true });
  if (Array.isArray(value)) return value.map((entry) => shown(entry)).join("  ");
  if (value !== null && typeof value === "object") return Object.entries(value).map(([k, v]) => `${k} ${shown(v)}`).join(", ");
  return value === undefined || value === null ? "–" : String(value);
}

function sortable(value) {
  if (Array.isArray(value)) return sortable(value[0]);
  return typeof value === "number" || typeof value === "string" ? value : shown(value);
}

// Compare two cells, treating NaN as the largest value.
function compare(a, b) {
  if (typeof a === "string" || typeof b === "string") return String(a).localeCompare(String(b), "en", { numeric: true });
  if (Number.isNaN(a)) return Number.isNaN(b) ? 0 : 1;
  return Number.isNaN(b) ? -1 : a - b || 0; // two equal infinities differ by NaN
}
