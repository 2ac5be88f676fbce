// The log of a trace: the steps around the one shown, in order of time.

import { distinctColour } from "./colours.js";
import { nameOf } from "./data.js";
import { clip } from "./shorten.js";
import { RETURNED, listChanges } from "./steps.js";
import { compareNames, contentOf, nameLinks, shortText, titleOfMessage } from "./values.js";
import { element } from "./verdict.js";

// The lines before and after the step shown. Laying them out is slow, so a moving log has few.
const RESTING = [200, 100];
const MOVING = [20, 0];
const MAX_STEP_LINES = 150;
const MAX_EDGES_TEXT = 300; // characters
const DIGITS = 6;
const MAX_VALUE = 30; // characters; a longer value would bury the roles and messages, so the log only names it

// Return whether a message belongs to the selection, which is {agent}, {edge: [i, j]} or null.
export function concerns(chosen, { from, to }) {
  return chosen === null || (chosen.edge ?? [chosen.agent]).every((i) => i === from || i === to);
}

export class Log {
  constructor(box, run, go) {
    Object.assign(this, { box, go });
    this.names = run.ids.map((_, i) => nameOf(run, i));
    this.name = (i) => this.names[i];
  }

  show(steps, current, { chosen, hasMessages, isMoving, failure }) {
    const isSameView = !isMoving && !this.isMoving && chosen === this.chosen && hasMessages === this.hasMessages;
    const stays = isSameView && current === this.current; // a live trace has grown while the reader scrolls
    const { scrollTop } = this.box;
    let shown = isSameView && steps === this.steps ? this.box.querySelector(`.step + [data-step="${current}"]:has(+ .step)`) : null;
    Object.assign(this, { steps, current, chosen, hasMessages, isMoving, failure });
    if (shown === null) {
      const [before, after] = isMoving ? MOVING : RESTING;
      shown = this.describeStep(current, this.rowsOf(current));
      this.box.replaceChildren(...this.collect(current, -1, before).reverse(), shown, ...this.collect(current, 1, after));
    }
    this.box.querySelector(".current")?.classList.remove("current");
    shown.classList.add("current");
    this.box.scrollTop = stays ? scrollTop : shown.offsetTop - Math.max(0, this.box.clientHeight - shown.offsetHeight - 30);
  }

  // Describe the steps on one side of the current one, in about `room` lines.
  collect(current, way, room) {
    const blocks = [];
    let k = current + way;
    for (; this.steps.list[k] && room > 0; k += way) {
      const rows = this.rowsOf(k);
      if (rows.length || k === this.steps.failing) blocks.push(this.describeStep(k, rows));
      room -= rows.length;
    }
    if (blocks.length && this.steps.list[k]) blocks.push(this.linkTo(k, way < 0 ? "earlier steps" : "later steps"));
    return blocks;
  }

  // Return the rows of a step that pass the filters. Faults always do.
  rowsOf(k) {
    const { chosen } = this;
    return this.steps.list[k].rows.filter(({ messages, links, agent }) => {
      if (links) return links.some(([from, to]) => concerns(chosen, { from, to }));
      if (messages) return this.hasMessages && messages.some((message) => concerns(chosen, message));
      return agent === undefined || chosen === null || (chosen.edge ?? [chosen.agent]).includes(agent);
    });
  }

  linkTo(k, text) {
    const link = element("button", text);
    link.addEventListener("click", () => this.go(k));
    return link;
  }

  describeStep(k, rows) {
    const block = element("div", "", "step");
    block.dataset.step = k;
    const lines = element("div");
    for (const row of rows.slice(0, MAX_STEP_LINES)) {
      const line = element("p", "", row.type);
      line.append(...this.describeRow(row));
      if (row.messages) line.title = row.messages[0].body;
      lines.append(line);
    }
    if (rows.length > MAX_STEP_LINES) lines.append(element("p", `and ${rows.length - MAX_STEP_LINES} more; choose an agent to see its lines`, "quiet"));
    const unreported = this.steps.listUnreported(k);
    if (unreported.length) lines.append(element("p", `This round may be incomplete: nothing has come yet from ${this.listNames(unreported)}.`, "quiet"));
    if (k === this.steps.failing) lines.append(element("p", `✗ ${this.failure}`, "fault"));
    block.append(this.linkTo(k, this.steps.nameStep(k)), lines);
    return block;
  }

  describeRow(row) {
    if (row.links) return [this.describeAbsences(row)];
    if (row.agent === undefined) return [row.text];
    const who = element("b", this.name(row.agent));
    switch (row.type) {
      case "start": return [who, " starts"];
      case "restart": return [who, " starts again"];
      case "return": return [who, ` returns ${this.describeValue(RETURNED, row.text)}`];
      case "state": return [who, ...this.describeState(row)];
      case "send": return [who, ...this.describeSent(row.messages.filter((message) => concerns(this.chosen, message)))];
      case "arrive": return [who, ...this.describeArrival(row.messages[0])];
      default: return [who, ` gets a message that ${this.name(row.from)} has not reported`];
    }
  }

  describeValue(name, text) {
    return shortText(text, Math.max(DIGITS, this.steps.digitsOf(name)));
  }

  describeAbsences({ links, agents }) {
    const shown = links.filter(([from, to]) => concerns(this.chosen, { from, to }));
    const edges = `so nothing is sent on: ${clip(nameLinks(shown, this.names), MAX_EDGES_TEXT)}`;
    if (agents.length === 0) return `edges are absent, ${edges}`;
    return `${this.listNames(agents)} ${agents.length > 1 ? "are" : "is"} absent${shown.length ? `, ${edges}` : ""}`;
  }

  listNames(agents) {
    return clip(agents.map((i) => this.names[i]).join(", "), MAX_EDGES_TEXT);
  }

  describeState(row) {
    const { before, state, followsRestart } = row;
    const changed = listChanges(row);
    const parts = changed.flatMap((name, k) => {
      const [now, was] = [state, before].map((values) => this.describeValue(name, values.get(name) ?? ""));
      const comma = k ? ", " : " ";
      if (now.length > MAX_VALUE && !followsRestart) return [comma, Object.assign(element("span", `${name} changes`, "was"), { title: now })];
      const isTelling = before.has(name) && (followsRestart || now.length + was.length <= MAX_VALUE);
      const note = isTelling ? ` (${followsRestart ? "before the restart:" : "was"} ${clip(was, MAX_VALUE)})` : "";
      const change = state.has(name) ? `${name} = ${clip(now, MAX_VALUE)}` : `no ${name}`;
      return [comma, element("mark", change), element("span", note, followsRestart ? "bad" : "was")];
    });
    const kept = followsRestart ? [...state.keys()].filter((name) => !changed.includes(name)) : [];
    if (kept.length) parts.push(element("span", `${changed.length ? ";" : ""} as before: ${kept.join(", ")}`, "was"));
    return parts;
  }

  describeBody(message) {
    const [first = "", rest = ""] = [titleOfMessage(message), contentOf(message, DIGITS)].filter(Boolean);
    const tag = element("span", first, "kind");
    tag.style.background = distinctColour(this.steps.kinds.get(message.kind));
    return rest ? [tag, " ", element("span", rest, "content")] : [tag];
  }

  describeSent(messages) {
    const receivers = (some) => some.map(({ to }) => this.name(to)).sort(compareNames).join(", ");
    const parts = [` → ${receivers(messages)} `, ...this.describeBody(messages[0])];
    for (const fate of new Set(messages.map(describeFate).filter(Boolean))) {
      const some = messages.filter((message) => describeFate(message) === fate);
      const text = some.length < messages.length ? `to ${receivers(some)}: ${fate}` : fate;
      parts.push(" ", element("span", text, `note ${some[0].fate}`));
    }
    return parts;
  }

  describeArrival(message) {
    const parts = [` gets from ${this.name(message.from)} `, ...this.describeBody(message)];
    if (message.unused) parts.push(" ", element("span", `unused: ${message.unused}`, "note unused"));
    const notes = [];
    if (message.isCopy) notes.push("a duplicate");
    if (message.wasHeld || message.delay > this.steps.lateAfter) notes.push("late");
    if (message.isOvertaken) notes.push("overtaken");
    if (this.steps.crossesCut(message)) notes.push("from before the cut, which drops only what is sent during it");
    if (message.restarted !== undefined) notes.push(`from before ${this.name(message.restarted)} restarted`);
    if (notes.length) parts.push(" ", this.linkTo(message.leaves, `${notes.join(", ")}: sent at ${message.at.toFixed(3)} s`));
    return parts;
  }
}

function describeFate({ fate, why, at, lostAt, wasHeld, hasHeldCopy, roundsLate, isTooLate }) {
  if (isTooLate) return "the receiver has returned";
  // The line stands where the message was sent, but the cause of its loss may come later.
  if (fate === "lost") return `✕ lost${lostAt > at ? ` at ${lostAt.toFixed(3)} s` : ""}${why ? ` (${why})` : ""}`;
  if (fate === "pending") return wasHeld ? "held back, and still on its way at the end" : "still on its way at the end";
  if (wasHeld) return "held back";
  if (roundsLate) return `arrives in round ${at + roundsLate}`;
  if (hasHeldCopy) return "a duplicate is held back";
  return fate === "unseen" ? "arrival not seen" : "";
}
