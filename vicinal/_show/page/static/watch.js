// The view of a trace: real messages on the graph, the agents' states, a log, and the controls that step
// through them. Texts are never parsed as HTML.

import { Colours, distinctColour } from "./colours.js";
import { nameOf } from "./data.js";
import { Lanes } from "./lanes.js";
import { Log, concerns } from "./log.js";
import { Menus, OWN_NAME } from "./menus.js";
import { fillBox } from "./overflow.js";
import { Pointers } from "./pointers.js";
import { measureSizes } from "./readings.js";
import { SpaceTime, findPast } from "./spacetime.js";
import { STATES, UNDER_CHURN, outagesWithin, stateAtEnd } from "./states.js";
import { RETURNED, Steps, isHeld, listChanges } from "./steps.js";
import { captionOf, compareNames, shortText, withoutClass } from "./values.js";
import { element } from "./verdict.js";

const REST = 0.5; // a paused view stands this far into its step, so that the step's messages are under way
const STEP_SPEED = 3; // steps per second, after a key or a click
const CATCH_UP = 1.2; // seconds in which a live view plays the steps that have just come in
const MAX_TABLE_ROWS = 60;
const MAX_LISTED_FAULTS = 12;
const MAY_BE_CLIPPED = /^\w*[[({]|^.{40}/; // a collection, a record or a sentence, unlike a number or a label
const STORED = /^store[.[]/;
// A condition without a message of its own is explained by all states, which the table shows better.
const LISTS_ALL_STATES = /^(\S+?)(?: fails,)?( at \d+\.\d{3} s)?:? it does not hold for the (?:states|results) /;
const KEYS = { ArrowLeft: "back", ArrowRight: "next", PageUp: "earlier", PageDown: "later", Home: "first", End: "last", " ": "play" };

export class Watch {
  // The view takes over the page's `graph`. It calls `choose` to select an agent, and `onStep` with each step shown
  // and the agents' states, of which old ones are empty. A finished run opens at its first step, unless it `opensAtEnd`.
  constructor(box, run, graph, { choose, onStep = () => {}, opensAtEnd = false }) {
    Object.assign(this, { box, run, graph, choose, onStep, opensAtEnd });
    this.events = [];
    this.states = []; // of the agents, at the step shown
    this.unrecorded = new Set(run.unrecorded);
    this.step = 0;
    this.cursor = REST; // the position of the arrows, in steps
    this.mode = "paused"; // or "playing", or "following" a live run
    this.chosen = null;
    this.isStill = matchMedia("(prefers-reduced-motion: reduce)").matches;
    this.order = [...run.ids.keys()].sort((i, j) => compareNames(nameOf(run, i), nameOf(run, j)));
    box.hidden = false;
    document.body.classList.add("traced");
    this.part("stage").append(graph.box);
    this.log = new Log(this.part("log"), run, (step) => this.go(step));
    box.style.setProperty("--agents", graph.isLarge ? this.order.length : 0);
    this.lanes = new Lanes(this.part("lanes"), run, graph.isLarge ? this.order : []);
    const names = run.ids.map((_, i) => nameOf(run, i));
    this.pointers = new Pointers(names);
    this.menus = new Menus(this.part("shown"), this.part("pointed"), () => this.repaint());
    this.spaceTime = new SpaceTime(this.part("spacetime"), names, this.order, { go: (step) => this.go(step), choose });
    this.part("view").parentElement.hidden = !graph.isLarge;
    this.setView("graph");
    this.listen();
  }

  part(name) {
    return this.box.querySelector(`.${name}`);
  }

  // The name of the value that gives the nodes their colours. If they show their own names, it is their pointer.
  get name() {
    return this.part(this.showsNames ? "pointed" : "shown").value;
  }

  get showsNames() {
    return this.part("shown").value === OWN_NAME;
  }

  get isAfterCut() {
    return this.steps?.list[this.step]?.isAfterCut ?? false;
  }

  // Whether the trace has the step shown. It then decides the agents' states for the whole page.
  get showsStep() {
    return this.steps?.list[this.step] !== undefined && !this.isAfterCut;
  }

  listen() {
    const isLogged = (k) => this.chosen === null || this.log.rowsOf(k).length > 0;
    const actions = {
      back: () => this.go(this.find(-1, isLogged)),
      next: () => this.go(this.find(1, isLogged)),
      earlier: () => this.go(this.find(-1, (k) => this.isChange(k))),
      later: () => this.go(this.find(1, (k) => this.isChange(k))),
      first: () => this.go(0),
      last: () => this.go(Infinity),
      play: () => this.play(),
      follow: () => this.follow(),
      filter: () => this.choose(null),
      save: () => this.saveDiagram(),
    };
    for (const [name, action] of Object.entries(actions)) this.part(name)?.addEventListener("click", action);
    this.part("slider").addEventListener("input", (event) => this.go(Number(event.target.value)));
    this.part("with-messages").addEventListener("change", () => this.drawStep());
    this.part("view").addEventListener("change", ({ target }) => {
      this.setView(target.value);
      this.drawStep();
    });
    document.addEventListener("keydown", (event) => {
      if (event.key === "Escape") this.choose(null);
      const owners = event.key === " " ? "select, button, summary, input:not(.slider)" : "[type=search]"; // a menu keeps ↑ and ↓
      if (!KEYS[event.key] || event.target.matches(owners) || event.altKey || event.metaKey || event.ctrlKey || event.shiftKey) return;
      event.preventDefault();
      actions[KEYS[event.key]]();
    });
  }

  // Show the "graph" or the "time".
  setView(view) {
    this.part("view").value = view;
    this.box.classList.toggle("in-time", view === "time");
    this.log.current = null; // its width has changed, so it must scroll again
  }

  // Take a trace, whose events follow the first `kept` of those already loaded.
  load(trace, isLive = false) {
    const isFirst = this.steps === undefined;
    const shown = this.steps?.list[this.step];
    const kept = trace.kept ?? 0;
    this.part("notice").textContent = trace.notice ?? "";
    const progress = JSON.stringify([trace.cut, trace.reported]);
    if (!isFirst && isLive && kept === this.events.length && !trace.events.length && progress === this.progress) return;
    this.isLive = isLive;
    this.progress = progress;
    this.events = this.events.slice(0, kept).concat(trace.events);
    this.steps = new Steps({ ...trace, events: this.events }, this.run.ids, this.order);
    this.endStates = trace.endStates ?? null;
    this.spaceTime.spacing.keep(this.steps.unchanged);
    this.part("slider").max = this.steps.last;
    this.part("key-unused").hidden = !this.steps.messages.some(({ unused }) => unused);
    this.part("key-absent").hidden = !this.steps.hasAbsentEdges;
    this.part("key-open").lastChild.textContent = trace.has_all_fates ? " still on its way" : " arrival not seen";
    if (trace.failure) this.showFailure(trace.failure);
    if (isFirst && trace.failure && this.graph.isLarge) this.setView("time");
    if (isFirst && (isLive || trace.failure || this.opensAtEnd)) this.step = this.steps.failing ?? Math.max(0, this.steps.last);
    // Reports that came late may have added steps before the one shown.
    else if (shown && this.steps.list[this.step]?.at !== shown.at) {
      this.step = Math.max(0, this.steps.list.findLastIndex(({ at, epoch }) => epoch <= shown.epoch && at <= shown.at));
    }
    this.cursor = this.step + (this.cursor % 1);
    this.menus.offer(this.steps.values, this.pointers);
    this.repaint();
    if (isFirst ? isLive : this.mode === "following") this.follow();
  }

  showFailure(text) {
    const [first, ...rest] = text.split("\n");
    const [, condition, time = ""] = first.match(LISTS_ALL_STATES) ?? [];
    const headline = condition ? `${condition} does not hold${time}` : first.replace(/^agent /, "Agent ").replace(/^interrupted by /, "The run was $&");
    const box = this.part("failure");
    this.failure = headline;
    box.hidden = false;
    box.querySelector("h2").textContent = `✗ ${headline}`;
    box.querySelector("pre").replaceChildren(...this.linkTimes((condition ? [...rest, first] : rest).join("\n")));
    box.querySelector("details").open = rest.length > 0;
    box.querySelector("details").hidden = rest.length === 0 && !condition;
    const { preface, faults } = this.listFaults();
    box.querySelector("p").replaceChildren(preface, ...faults.map(([k, words]) => this.log.linkTo(k, words)));
  }

  // Return the last `faults` as [step, words], and a `preface` if there are more.
  listFaults() {
    const { steps } = this;
    const all = steps.list.flatMap(({ rows }, k) => rows.filter(({ type }) => type === "fault").map((row) => [k, row.text]));
    for (const message of steps.messages.filter(({ wasHeld, hasHeldCopy, isCopy }) => (wasHeld || hasHeldCopy) && !isCopy)) {
      all.push([message.leaves, `${message.wasHeld ? "hold" : "duplicate"} ${captionOf(message)} to ${nameOf(this.run, message.to)}`]);
    }
    all.sort(([a], [b]) => a - b);
    const faults = all.slice(-MAX_LISTED_FAULTS).map(([k, words]) => [k, `${steps.nameStep(k)}: ${words}`]);
    return { preface: all.length > faults.length ? `The last of ${all.length} faults:` : "", faults };
  }

  saveDiagram() {
    const { preface, faults } = this.listFaults();
    this.spaceTime.save({
      title: this.run.title || this.run.scenario,
      failure: this.failure ?? "",
      faults: faults.length ? `${preface || "Faults:"} ${faults.map(([, words]) => words).join("; ")}` : "",
      filter: this.chosen ? (this.chosen.edge ?? [this.chosen.agent]).map((i) => nameOf(this.run, i)).join(" – ") : "",
    });
  }

  // Let each time in a report lead to its step, because the cause of a failure may lie long before it.
  linkTimes(text) {
    if (!this.steps.timed) return [text];
    return text.split(/(\d+\.\d{3})(?= s\b| to |:)/).map((part, k) => {
      if (k % 2 === 0) return part;
      return this.log.linkTo(this.steps.list.findLastIndex(({ at }) => Number(at.toFixed(3)) <= Number(part)), part);
    });
  }

  // -- moving --------------------------------------------------------------------------------------------

  // Return the nearest step in a direction that matches, or else one beyond the end.
  find(way, matches) {
    let k = this.step + way;
    while (this.steps.list[k] && !matches(k)) k += way;
    return k;
  }

  // Return whether a step has a fault, or changes the value that the nodes show or point at.
  isChange(k) {
    const isDrawn = (name) => name === this.name || name === this.part("pointed").value;
    return this.log.rowsOf(k).some((row) => ["fault", "recovery", "restart", "return"].includes(row.type) || listChanges(row).some(isDrawn));
  }

  // Pause at a step. If it is the next one, its arrows move into place.
  go(wanted) {
    const step = Math.max(0, Math.min(wanted, this.steps.last));
    this.cursor = step === this.step + 1 ? step : step + REST;
    this.step = step;
    this.move("paused", () => STEP_SPEED);
  }

  play() {
    if (this.mode !== "paused") return this.go(this.step);
    if (this.step >= this.steps.last) this.cursor = this.step = 0;
    this.move("playing", () => Number(this.part("pace").value));
  }

  follow() {
    const speed = Math.max(1, (this.steps.list.length - this.cursor) / CATCH_UP);
    this.move("following", () => speed);
  }

  // Advance the cursor by `speed()` steps per second: to the last step, or if paused within the one shown.
  move(mode, speed) {
    this.mode = mode;
    let before = performance.now();
    const advance = () => {
      const now = performance.now();
      const goal = (mode === "paused" ? this.step : Math.max(0, this.steps.last)) + REST;
      this.cursor = Math.min(goal, this.cursor + (speed() * (now - before)) / 1000);
      before = now;
      if (this.cursor < goal) this.request = requestAnimationFrame(advance);
      else if (mode === "playing" || (mode === "following" && !this.isLive)) return this.go(Infinity);
      if (Math.floor(this.cursor) === this.step) return this.drawMessages();
      this.step = Math.floor(this.cursor);
      this.drawStep();
    };
    cancelAnimationFrame(this.request);
    this.request = requestAnimationFrame(advance);
    this.drawStep();
  }

  // -- drawing -------------------------------------------------------------------------------------------

  // Show only what concerns an agent or an edge, or with null everything.
  select(chosen) {
    this.chosen = chosen;
    this.part("filter").hidden = chosen === null;
    if (chosen) this.part("filter").textContent = `only ${(chosen.edge ?? [chosen.agent]).map((i) => nameOf(this.run, i)).join(" – ")} ✕`;
    this.drawStep();
  }

  // The result shows what the agents returned, unless arrows do. Async agents may run to the end, and then show their states.
  get resultName() {
    const returns = this.steps.histories.map((history) => history.at(-1).state.has(RETURNED));
    const hasReturns = this.steps.timed ? returns.every(Boolean) : returns.some(Boolean);
    return hasReturns && this.part("pointed").value !== RETURNED ? RETURNED : this.name;
  }

  repaint() {
    const { steps, name } = this;
    if (steps === undefined) return;
    this.colours = new Colours(steps.listTexts(name, this.resultName), steps.values.get(name) ?? []);
    this.lanes.show(steps, name, this.colours);
    this.drawStep();
  }

  drawStep() {
    const { steps, step: k, chosen } = this;
    if (steps === undefined) return; // the trace is still on its way
    const isMoving = this.mode !== "paused";
    Object.assign(this.part("play"), isMoving ? { textContent: "❚❚", ariaLabel: "pause" } : { textContent: "▶", ariaLabel: "play" });
    this.part("follow").hidden = !this.isLive || this.mode === "following";
    const hasMessages = this.part("with-messages").checked;
    const isShown = (message) => hasMessages && concerns(chosen, message);
    this.underWay = steps.messages.filter((message) => message.leaves <= k && k <= message.ends && message.from !== message.to && isShown(message));
    if (steps.list[k] === undefined) return;
    this.part("slider").value = k;
    this.part("clock").textContent = steps.nameStep(k);
    this.part("count").textContent = `step ${k + 1} of ${steps.list.length}`;
    const agents = this.run.ids.map((_, i) => steps.agentAt(i, k));
    const { away, cuts } = outagesWithin(this.isAfterCut ? [] : steps.outages, k);
    const states = agents.map(({ status, state }, i) => {
      const ending = this.endingOf(i);
      if (ending !== undefined) return stateAtEnd(ending, away.get(i));
      if (status === "done") return status;
      return away.get(i) ?? (this.unrecorded.has(i) && state.size === 0 ? "unrecorded" : status);
    });
    this.states = states;
    this.sizeOf = measureSizes(agents.flatMap(({ state }) => Array.from(state, ([name, text]) => [name, Number(text)])));
    const { at } = steps.list[k];
    const followsRound = !steps.timed && !steps.showsSent && at > 0 && at < Infinity && k !== steps.failing;
    const exception = agents.some(({ recordedIn, status }) => recordedIn || status === "done") ? " or older" : "";
    this.part("as-of").textContent = followsRound ? `values after round ${at - 1}${exception}` : "";
    this.part("incomplete").hidden = steps.listUnreported(k).length === 0;
    Object.assign(this.graph, { states, cuts, absent: steps.listAbsentLinks(k), chosen, sizedBy: "", ...this.describeNodes(agents, states) });
    this.drawMessages();
    const past = this.part("view").value === "time" ? findPast(steps, k) : null;
    const colourOf = ({ name, text, step }) => this.colours.of(text, name === this.name ? step : steps.last); // an early return has its final colour
    this.spaceTime.show({ steps, step: k, name: this.name, past, colourOf, isShown });
    this.part("key-past").hidden = past === null;
    this.drawStates(agents, states);
    this.log.show(steps, k, { chosen, isMoving, hasMessages, failure: this.failure });
    this.onStep(steps.list[k], agents.map(({ state, recordedIn }) => (recordedIn ? new Map() : state)));
  }

  // Return "failed" or "aborted" if an agent has so ended by the step shown, and else undefined.
  endingOf(i) {
    const { steps, step } = this;
    const ending = this.endStates?.[i];
    return step >= (ending === "failed" ? steps.failing ?? steps.last : steps.last) ? ending : undefined;
  }

  // Return the states at the step shown, with what only the `measured` ones tell: who has converged.
  addConvergence(measured) {
    const isLast = this.step === this.steps.last;
    const { isResult } = this.steps.list[this.step];
    return this.states.map((state, i) => {
      if (measured[i] === "unheard") return "unheard"; // the page follows a run whose server no longer answers
      if (state !== "playing" && (state !== "done" || !isResult || this.steps.timed)) return state;
      if (measured[i] === "rest" || (isLast && ["done", "unconverged"].includes(measured[i]))) return measured[i];
      return isResult ? "done" : state;
    });
  }

  // Return what the graph draws of the agents' values.
  describeNodes(agents, states) {
    const pointed = this.part("pointed").value;
    const name = this.steps.list[this.step].isResult ? this.resultName : this.name;
    const values = agents.map(({ state }) => state.get(name) ?? "");
    const showsNames = this.showsNames && name === this.name;
    const pointers = agents.flatMap(({ state }, i) => {
      const targets = STATES[states[i]].sign ? [] : this.pointers.read(state.get(pointed) ?? "");
      return targets.map((j) => [i, j]);
    });
    this.part("key-pointer").hidden = !this.steps.values.has(pointed);
    this.part("key-pointer").lastChild.textContent = ` ${pointed}`;
    const texts = showsNames ? values.map((_, i) => nameOf(this.run, i)) : values.map(withoutClass);
    const fills = values.map((text) => this.colours.of(text, this.step));
    return { texts, digits: this.steps.digitsOf(name), beside: this.sizeOf(name), fills, showsNames, pointers };
  }

  drawMessages() {
    const cursor = this.isStill ? this.step + REST : this.cursor;
    const messages = this.underWay.map((message) => {
      const { from, to, kind } = message;
      const fate = isHeld(message) && message.fate !== "lost" ? "held" : message.fate;
      const fill = distinctColour(this.steps.kinds.get(kind));
      return { from, to, fate: message.unused ? "unused" : fate, fill, part: progressOf(message, cursor), text: captionOf(message) };
    });
    this.graph.show({ messages });
  }

  drawStates(agents, states) {
    const { chosen, steps } = this;
    const all = chosen === null ? this.order : chosen.edge ?? [chosen.agent];
    const shown = all.slice(0, MAX_TABLE_ROWS);
    const names = [...steps.values.keys()].filter((name) => shown.some((i) => agents[i].state.has(name)));
    names.sort((a, b) => STORED.test(a) - STORED.test(b));
    const box = this.part("states");
    box.classList.toggle("few", chosen !== null);
    box.classList.remove("narrow");
    const notes = [];
    if (all.length > shown.length) notes.push(element("p", `and ${all.length - shown.length} more; click an agent to see its state`, "quiet"));
    if (steps.values.size === 0) notes.push(element("p", "What agents keep in node.state appears here.", "quiet"));
    fillBox(box, ...(chosen === null ? this.buildTables(shown, names, agents, states) : [this.buildColumns(shown, names, agents, states)]), ...notes);
    const stored = names.filter((name) => STORED.test(name));
    if (chosen === null && box.scrollWidth > box.clientWidth && stored.length && stored.length < names.length) {
      const tables = this.buildTables(shown, names.slice(0, -stored.length), agents, states);
      fillBox(box, ...tables, element("p", "Click an agent to see its store.", "quiet"), ...notes);
    }
    if (box.scrollWidth > box.clientWidth) box.classList.add("narrow"); // which shortens the long values
  }

  // Many agents with little state get several tables, side by side.
  buildTables(shown, names, agents, states) {
    const rows = Math.max(8, Math.ceil(shown.length / Math.max(1, Math.floor(8 / (names.length + 1)))));
    const tables = [];
    for (let k = 0; k < shown.length; k += rows) tables.push(this.buildTable(shown.slice(k, k + rows), names, agents, states));
    return tables;
  }

  buildTable(shown, names, agents, states) {
    const table = element("table");
    table.createTHead().insertRow().append(...["agent", ...names].map((name) => element("th", name)));
    const body = table.createTBody();
    for (const i of shown) {
      const row = body.insertRow();
      row.className = STATES[states[i]].sign ? "old" : "";
      row.append(this.buildHead(i, states[i]), ...this.buildCells(i, names, agents[i].state));
      row.addEventListener("pointerup", () => this.choose({ agent: i })); // a moving view replaces the row within a click
    }
    return table;
  }

  // The one or two chosen agents get a column each, so that all their values have room.
  buildColumns(shown, names, agents, states) {
    const table = element("table");
    table.createTHead().insertRow().append(element("th", "agent"), ...shown.map((i) => this.buildHead(i, states[i])));
    const body = table.createTBody();
    const columns = shown.map((i) => this.buildCells(i, names, agents[i].state));
    shown.forEach((i, k) => columns[k].forEach((cell) => cell.classList.toggle("old", Boolean(STATES[states[i]].sign))));
    names.forEach((name, k) => body.insertRow().append(element("th", name), ...columns.map((cells) => cells[k])));
    return table;
  }

  buildHead(i, status) {
    const head = element("th", nameOf(this.run, i));
    if (STATES[status].sign || status === "failed") head.append(" ", element("span", STATES[status].title, "bad"));
    else if (["aborted", ...UNDER_CHURN].includes(status)) head.append(" ", element("span", STATES[status].title, "quiet"));
    const { recordedIn } = this.steps.agentAt(i, this.step);
    if (status === "done" && !this.steps.timed && !this.steps.list[this.step].isResult) head.append(" ", element("span", "has returned", "quiet"));
    else if (recordedIn) head.append(" ", element("span", `last record in round ${recordedIn}`, "quiet"));
    return head;
  }

  buildCells(i, names, state) {
    const changed = this.steps.list[this.step].rows.filter(({ agent }) => agent === i).flatMap(listChanges);
    return names.map((name) => {
      const text = state.get(name) ?? "";
      const cell = Object.assign(element("td", "", changed.includes(name) ? "new" : ""), { title: text });
      cell.classList.toggle("long", MAY_BE_CLIPPED.test(text));
      cell.classList.toggle("list", text.startsWith("[")); // it is clipped at its start, because a log changes at its end
      cell.append(element("bdi", shortText(text, Math.max(4, this.steps.digitsOf(name)), this.sizeOf(name))));
      return cell;
    });
  }
}

// Return how much of its way a message has gone. It sets out in the step of its sender, and touches its receiver
// only in the step in which it arrives.
function progressOf({ leaves, ends, fate }, cursor) {
  const age = cursor - leaves;
  if (fate === "sent") return 1 - (1 - age / (ends - leaves + 1)) ** 2; // in a round; at rest it is past the weight of its edge
  if (age <= REST) return age;
  if (fate !== "arrived") return REST; // so a pending message stays halfway
  if (cursor < ends) return REST + (0.3 * (age - REST)) / (ends - leaves - REST);
  return Math.min(1, 0.8 + (0.2 * (cursor - ends)) / REST);
}
