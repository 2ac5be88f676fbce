// The details panel: the neighbours and measurements of the selected agent, edge or link in the current round.

import { nameOf, titleOf, verbOf, wayOf } from "./data.js";
import { formatCount, formatLoad, formatValue } from "./numbers.js";
import { fillBox } from "./overflow.js";
import { writeReading } from "./readings.js";
import { STATES } from "./states.js";
import { element } from "./verdict.js";

const MOST = 12; // maximum number of neighbours in the table

export class Details {
  constructor(box, run, readings, choose) {
    Object.assign(this, { box, run, readings, data: readings.data, choose });
    this.unrecorded = new Set(run.unrecorded);
    this.givers = new Set(run.givers);
    const sets = () => run.ids.map(() => new Set());
    [this.hears, this.tells] = [sets(), sets()];
    for (const [i, j] of run.links) {
      // Agent i receives from j, and j from i unless the graph is directed.
      this.hears[i].add(j);
      this.tells[j].add(i);
      if (!run.directed) {
        this.hears[j].add(i);
        this.tells[i].add(j);
      }
    }
    box.querySelector("button").addEventListener("click", () => choose(null));
  }

  // `chosen`: {agent}, {edge: [i, j]} or {link}, or null.
  show({ chosen, frame, isResult, states, network }) {
    this.box.hidden = chosen === null;
    if (chosen === null) return;
    Object.assign(this, { frame, isResult, states });
    const parts = chosen.agent !== undefined ? this.agent(chosen.agent, network)
      : chosen.edge !== undefined ? this.edge(...chosen.edge) : this.link(chosen.link, network);
    this.box.querySelector("h2").textContent = parts.title;
    fillBox(this.box.querySelector("div.said"), ...parts.said);
  }

  // A phrase naming the rounds of the current frame.
  get when() {
    const { data, frame, run } = this;
    if (run.tick) return `At ${data.positionOf(frame).toFixed(2)} s`;
    if (this.isResult) return "At the end";
    const last = data.roundShownIn(frame);
    const first = Math.min(last, data.roundShownIn(frame - 1) + 1);
    const unit = run.synchrony === "free" ? "tick" : "round";
    return first < last ? `In the ${unit}s ${first} to ${last}` : `In ${unit} ${last}`;
  }

  // Return whether the agent has a measurement in the current frame.
  measured(i) {
    return !Number.isNaN(this.data.times[this.frame * this.data.agents + i]);
  }

  agent(i, network) {
    const { run } = this;
    const name = (j) => nameOf(run, j);
    const said = [];
    const known = [run.labels[run.ids[i]], run.roles[run.ids[i]], STATES[this.states[i]].title].filter(Boolean);
    said.push(element("p", known.join(" · ")));
    const told = [...this.tells[i]].map(name);
    const heard = [...this.hears[i]].map(name);
    const same = told.length === heard.length && told.every((other) => heard.includes(other));
    if (this.unrecorded.has(i)) said.push(this.nothing(`Nothing was recorded for ${name(i)}`));
    else if (STATES[this.states[i]].sign) said.push(element("p", "Its last values are struck out."));
    else if (!this.measured(i)) said.push(this.nothing(`${this.when} nothing was recorded for ${name(i)}`));
    else if (run.tick) said.push(element("p", `${this.when} the agents had recorded:`));
    else {
      const whom = same ? `exchange messages with ${listed(told)}` : `send to ${listed(told)}, and receive from ${listed(heard)}`;
      said.push(element("p", `${name(i)} can ${whom}.`), this.content());
    }
    const near = [...new Set([...this.tells[i], ...this.hears[i]])];
    said.push(this.table([i, ...near.slice(0, MOST)], i));
    if (near.length > MOST) said.push(element("p", `and ${formatCount(near.length - MOST, "more neighbour")}`));
    const way = network?.routeOf(i) ?? [];
    if (way.length) said.push(element("h3", "Its route"), element("p", way.join(" → ")));
    const route = network?.links.filter(({ users }) => users.some(([user]) => user === i)) ?? [];
    if (route.length) said.push(element("h3", "Its links"), this.links(route.map((link) => link.name), network));
    return { title: name(i), said };
  }

  edge(i, j) {
    const [a, b] = [nameOf(this.run, i), nameOf(this.run, j)];
    const said = [];
    const silent = [i, j].filter((k) => !this.measured(k));
    // On a directed edge, j sends to i.
    const what = this.run.directed ? `${b} can send to ${a}.` : `${a} and ${b} can send to each other.`;
    if (silent.length) said.push(this.nothing(`${this.when} nothing was recorded for ${listed(silent.map((k) => nameOf(this.run, k)))}`));
    else if (this.run.tick) said.push(element("p", `${this.when} the agents had recorded:`));
    else said.push(element("p", what), this.content());
    said.push(this.table([i, j]));
    return { title: this.run.directed ? `${b} → ${a}` : `${a} – ${b}`, said };
  }

  link(name, network) {
    const link = network.links.find((each) => each.name === name);
    const said = [this.links([name], network)];
    if (link.users.length) said.push(element("h3", "Users of this link"), this.table(link.users.map(([i]) => i)));
    else said.push(element("p", "The users of this link are private."));
    return { title: link.label, said };
  }

  // Without a trace, only the mechanism's description of its messages is known.
  content() {
    const holds = this.run.says ? `After setup, a message contains ${this.run.says}. ` : "";
    const advice = this.run.traced ? "" : "To see the messages, run with --trace. ";
    const made = element("p", `${holds}${advice}${this.when} the agents recorded:`);
    made.className = "quiet";
    return made;
  }

  nothing(text) {
    const made = element("p", `${text} (see record.every and record.agents). Last known values:`);
    made.className = "quiet";
    return made;
  }

  // Build a table of measurements. If `of` is an agent, each other row gets a button for its edge to that
  // agent.
  table(agents, of = null) {
    const names = this.data.names.filter((name) => name !== "error").slice(0, 5);
    const readings = names.map((name) => this.readings.at(name, this.frame));
    const sizeOf = this.readings.sizesAt(this.frame);
    const styles = names.map((name) => ({ digits: this.data.digitsOf(name, 4), beside: sizeOf(name) }));
    const table = element("table");
    const head = table.createTHead().insertRow();
    head.append(element("th"), ...names.map((name) => element("th", titleOf(name))));
    const body = table.createTBody();
    for (const i of agents) {
      const row = body.insertRow();
      row.className = STATES[this.states[i]].sign ? "old" : "";
      const button = element("button", nameOf(this.run, i));
      button.type = "button";
      button.addEventListener("click", () => this.choose({ agent: i }));
      const first = element("th");
      first.append(button);
      if (of !== null && i !== of) first.append(" ", this.between(of, i));
      row.append(first, ...names.map((name, k) => element("td", writeReading(readings[k][i], (value) => {
        const verb = verbOf(name, wayOf(name, value, this.givers.has(i)));
        const style = { ...styles[k], isExact: readings[k][i].isExact };
        return verb ? `${verb} ${formatValue(Math.abs(value), style)}` : formatValue(value, style);
      }))));
      for (const cell of row.cells) cell.classList.toggle("phrase", cell.textContent.includes(" ")); // a number alone never wraps
    }
    return table;
  }

  between(i, j) {
    const edge = this.run.links.find((pair) => pair.includes(i) && pair.includes(j));
    const button = element("button", "⇄");
    button.type = "button";
    button.title = `the edge between ${nameOf(this.run, i)} and ${nameOf(this.run, j)}`;
    button.ariaLabel = button.title;
    button.addEventListener("click", () => this.choose({ edge }));
    return button;
  }

  links(names, network) {
    const table = element("table");
    table.createTHead().insertRow().append(...["", "load", "price"].map((text) => element("th", text)));
    const body = table.createTBody();
    for (const name of names) {
      const { load, price } = network.readings.get(name);
      const button = element("button", network.links.find((link) => link.name === name).label);
      button.type = "button";
      button.addEventListener("click", () => this.choose({ link: name }));
      const first = element("th");
      first.append(button);
      body.insertRow().append(first, element("td", formatLoad(load)), element("td", price || "–"));
    }
    return table;
  }
}

function listed(names) {
  if (names.length < 2) return names[0] ?? "nobody";
  const shown = names.slice(0, 6);
  const rest = names.length - shown.length;
  return rest ? `${shown.join(", ")} and ${rest} more` : `${shown.slice(0, -1).join(", ")} and ${shown.at(-1)}`;
}
