// A trace, divided into steps. A step is one round, or all that one async agent does in reaction to one
// message or timer.

import { countDigitsWithin } from "./shorten.js";
import { AGENT_OUTAGES, LINK_OUTAGES, listOutages } from "./states.js";
import { wordMessages } from "./values.js";

export const RETURNED = "(returned)";
const RECORDED_IN = "(recorded in round)"; // in a state that is older than its round
const SENT = "(last sent)"; // stands in for the state of protocols that record nothing
const MEASUREMENT_ERROR = 1e-6; // relative; the result's numbers arrive as float32, unlike those of the trace
const REACTION = 0.005; // seconds within which the events of one agent belong to one step
// A message is late if it takes this many times the median delay, and longer than a busy machine's jitter.
const [LATE_FACTOR, LATE_SECONDS] = [4, 0.02];
// A trace calls a message lost for these reasons too, but it has arrived, and no fault is to blame.
const UNUSED = ["its call no longer waited", "its receiver had returned"];

export class Steps {
  // `order` lists the agents' indices as people read them.
  constructor(trace, ids, order = [...ids.keys()]) {
    const { timed, returned, early_returns: earlyReturns = [] } = trace;
    const ranks = new Map(order.map((i, rank) => [ids[i], rank]));
    const inOrder = earlyReturns.toSorted((a, b) => ranks.get(a[2]) - ranks.get(b[2]));
    const events = insertReturns(trace.events, inOrder, (id) => returned[ids.indexOf(id)]);
    const kept = earlyReturns.length ? 0 : trace.kept ?? 0;
    this.timed = timed;
    this.order = order;
    this.index = new Map(ids.map((id, i) => [id, i]));
    this.list = []; // {at, epoch, rows}; a row is a line of the log, and has a `type`
    this.messages = []; // {from, to, kind, body, at, fate, and the steps at which it `leaves` and `ends`}
    this.histories = ids.map(() => [{ step: -1, state: new Map(), status: timed ? "unstarted" : "playing" }]);
    this.values = new Map(); // name in a state -> its texts, in order of appearance
    this.digits = new Map(); // name in a state -> the result of `digitsOf`
    this.kinds = new Map(); // kind of message -> its number, in order of appearance
    this.faults = []; // events for `listOutages`, with steps as their time
    this.endings = []; // {at, epoch, fault, text} of the faults that have yet to end, soonest first
    this.hasAbsentEdges = false;
    this.byNumber = new Map();
    this.newestArrived = new Map(); // link -> the rank of the newest message that has arrived
    this.restarts = ids.map(() => -1); // the step of each agent's latest restart
    // A simulated reaction takes no time, so a later event has a cause of its own.
    this.reaction = events.some(([, , , what, time]) => what === "start" && time === null) ? 0 : REACTION;
    this.showsSent = !timed && !events.some((event) => event[3] === "state");
    this.unchanged = 0; // how many steps are as they were before a live trace grew beyond its `kept` events
    const returns = timed ? judgeReturns(events) : new Map();
    const earlier = returns.size ? judgeReturns(events.slice(0, kept)) : returns;
    const settled = Math.min(kept, ...[...returns.keys()].filter((k) => returns.get(k) !== earlier.get(k)));
    events.forEach((event, k) => {
      const outcome = returns.get(k);
      if (outcome !== "restarts") this.add(event);
      if (outcome === "unknown") this.forgetState(event[0]);
      if (k < settled) this.unchanged = Math.max(0, this.last);
    });
    this.addEnding(trace);
    wordMessages(this.messages);
    if (!timed) this.placeLateMessages();
    if (trace.has_all_fates) this.keepPendingMessages();
    this.firstUnreported = ids.map((id) => this.findStepAfter(trace.reported?.[id]));
    this.outages = [...listOutages(this.faults), ...this.listAbsences(trace.has_churn)].sort((a, b) => a.from - b.from);
    const delays = Float64Array.from(this.messages.filter(({ delay }) => delay >= 0), ({ delay }) => delay).sort();
    this.lateAfter = Math.max(LATE_SECONDS, LATE_FACTOR * delays[delays.length >> 1]);
  }

  get last() {
    return this.list.length - 1;
  }

  // Return an agent's {state, status} after a step, with the round `recordedIn` if it has given no record since.
  agentAt(i, k) {
    return this.histories[i].findLast(({ step }) => step <= k);
  }

  // Return the significant digits that tell the values of a name apart.
  digitsOf(name) {
    if (!this.digits.has(name)) this.digits.set(name, countDigitsWithin([...(this.values.get(name) ?? [])]));
    return this.digits.get(name);
  }

  // Return each new text of a name as {step, agent, text}, in order. The result shows the value `resultName`.
  listTexts(name, resultName) {
    const changes = this.histories.flatMap((history, agent) => {
      const all = history.map(({ step, state }) => ({ step, agent, text: state.get(name) ?? "" }));
      return all.filter(({ text }, k) => text !== all[k - 1]?.text);
    });
    const step = this.list.findLastIndex(({ isResult }) => isResult);
    if (step >= 0) this.histories.forEach((history, agent) => changes.push({ step, agent, text: history.at(-1).state.get(resultName) ?? "" }));
    return changes.sort((a, b) => a.step - b.step);
  }

  nameStep(k) {
    const { at, epoch, isResult, isAfterCut } = this.list[k];
    if (isAfterCut) return "after the trace";
    if (isResult) return "result";
    if (at === Infinity) return "end";
    return this.timed ? `${at.toFixed(3)} s` : `round ${at}${epoch ? `, epoch ${epoch}` : ""}`;
  }

  add([id, epoch, at, what, ...rest]) {
    const agent = this.index.get(id);
    const place = { at, epoch, agent };
    this.endFaults(place);
    if (!this.timed && epoch > this.list.at(-1)?.epoch) this.startEpoch(place);
    if (what === "fault") this.addFault(place, ...rest);
    else if (agent === undefined) return;
    else if (what === "start") this.addStart(place);
    else if (what === "state") this.addState(place, new Map(Object.entries(rest[0])));
    else if (what === "absent") this.addAbsentEdges(place, ...rest);
    else if (what === "send") this.addSent(place, ...rest);
    else this.addFate(place, what, ...rest);
  }

  // Add a row to the last step if it belongs there, and else to a new one.
  addRow({ at, epoch, agent }, row) {
    const step = this.list.at(-1);
    // A reaction ends with its state, so no step hides a value behind a later one.
    const joining = step?.rows.at(-1)?.type === "state" ? ["return"] : ["send", "state", "return"];
    const reacts = joining.includes(row.type) && step?.agent === agent && at - step.at <= this.reaction;
    const continues = this.timed ? reacts : step?.at === at && step.epoch === epoch;
    if (!continues) this.list.push({ at, epoch, agent, rows: [] });
    this.list.at(-1).rows.push(row);
  }

  // In a new epoch, the agents' protocols start over, so nothing is left of their states.
  startEpoch({ at, epoch }) {
    this.list.push({ at, epoch, rows: [] });
    this.histories.forEach((history, agent) => history.at(-1).status !== "done" && this.setState(agent, new Map()));
  }

  setState(agent, state, more = {}) {
    this.histories[agent].push({ step: this.last, state, status: "playing", ...more });
    for (const [name, text] of state) this.values.set(name, (this.values.get(name) ?? new Set()).add(text));
  }

  forgetState(id) {
    const agent = this.index.get(id);
    if (agent !== undefined && this.histories[agent].at(-1).status !== "done") this.setState(agent, new Map(), { status: "unknown" });
  }

  addStart(place) {
    const { agent } = place;
    const before = this.histories[agent].at(-1);
    const isRestart = before.step >= 0;
    const step = this.list.at(-1);
    const joinsOthers = !isRestart && step?.rows.every(({ type }) => type === "start") && place.at - step.at <= this.reaction;
    if (joinsOthers) Object.assign(step, { agent: undefined, rows: [...step.rows, { type: "start", agent }] });
    else this.addRow(place, { type: isRestart ? "restart" : "start", agent });
    this.setState(agent, new Map(), isRestart ? { beforeRestart: before.beforeRestart ?? before.state } : {});
    this.faults.push({ time: this.last, kind: "back", agents: [agent] });
    if (isRestart) this.restarts[agent] = this.last;
  }

  // The first state after a restart is compared with the last one before it, which shows what was lost.
  addState(place, state) {
    const { agent } = place;
    const { state: previous, beforeRestart, status, recordedIn: wasRecordedIn } = this.histories[agent].at(-1);
    const recordedIn = state.get(RECORDED_IN);
    state.delete(RECORDED_IN);
    if (previous.has(RETURNED)) state.set(RETURNED, previous.get(RETURNED));
    const row = { type: "state", agent, before: beforeRestart ?? previous, state, followsRestart: beforeRestart !== undefined };
    this.addRow(place, row);
    if (recordedIn !== wasRecordedIn && listChanges(row).length === 0) this.list.at(-1).rows.pop(); // the log has only changes
    this.setState(agent, state, status === "done" ? { status, recordedIn } : { recordedIn });
  }

  addSent(place, receivers, kind, body, number) {
    const { agent: from, at } = place;
    const row = { type: "send", agent: from, messages: [] };
    this.addRow(place, row);
    if (this.showsSent) this.setState(from, new Map([[SENT, body]]));
    if (!this.kinds.has(kind)) this.kinds.set(kind, this.kinds.size);
    for (const id of receivers) {
      const to = this.index.get(id);
      if (to === undefined) continue;
      const fate = this.timed ? "unseen" : "sent";
      const message = { from, to, kind, body, at, fate, leaves: this.last, ends: this.last, rank: this.messages.length };
      if (this.timed) this.byNumber.set(`${from} ${to} ${number}`, message);
      else if (this.histories[to].at(-1).status === "done") Object.assign(message, { fate: "unseen", isTooLate: true });
      else Object.assign(message, readFateOnLink(number));
      this.messages.push(message);
      row.messages.push(message);
    }
  }

  // One row of a round lists all its absent `links`, each from a sender to a receiver, and its absent `agents`.
  addAbsentEdges(place, receivers, isAbsent) {
    const links = receivers.filter((id) => this.index.has(id)).map((id) => [place.agent, this.index.get(id)]);
    this.addRow(place, { type: "absent", links, agents: isAbsent ? [place.agent] : [] });
    const { rows } = this.list.at(-1);
    const row = rows.pop();
    if (rows[0]?.type === "absent") {
      rows[0].links.push(...row.links);
      rows[0].agents.push(...row.agents);
    } else rows.unshift(row);
    this.hasAbsentEdges = true;
  }

  // Return the outages of agents under churn. In a round that one has yet to report, its presence is not known.
  listAbsences(hasChurn) {
    if (!hasChurn) return [];
    const absences = [];
    const latest = new Map(); // agent -> its latest absence
    this.list.forEach(({ rows: [row] }, k) => {
      for (const agent of row?.type === "absent" ? row.agents : []) {
        if (latest.get(agent)?.to !== k) {
          latest.set(agent, { from: k, state: "absent", agent });
          absences.push(latest.get(agent));
        }
        latest.get(agent).to = k + 1;
      }
    });
    const unknown = this.firstUnreported.map((from, agent) => ({ from, to: Infinity, state: "unheard", agent }));
    return [...absences, ...unknown.filter(({ from }) => from < Infinity)];
  }

  // Return the first round after the [epoch, round] that an agent of a live run has `reported`, as a step, or Infinity.
  findStepAfter(reported) {
    if (reported === undefined) return Infinity;
    const [lastEpoch, lastRound] = reported;
    const k = this.list.findLastIndex(({ epoch, at }) => epoch < lastEpoch || (epoch === lastEpoch && at <= lastRound)) + 1;
    return k < this.list.length ? k : Infinity;
  }

  // Return the agents of a live run from which nothing has come yet for a round or a later one.
  listUnreported(k) {
    return this.order.filter((i) => this.firstUnreported[i] <= k);
  }

  listAbsentLinks(k) {
    return this.list[k].rows[0]?.links ?? [];
  }

  // In a simulation, a message that has neither arrived nor been lost is on its way until the last traced step.
  // In rounds, that is the last one of its receiver.
  keepPendingMessages() {
    const last = this.list.findLastIndex(({ isAfterCut }) => !isAfterCut);
    for (const message of this.messages.filter(({ fate, isTooLate }) => fate === "unseen" && !isTooLate)) {
      const ends = this.timed ? last : this.histories[message.to].find(({ status }) => status === "done")?.step - 1;
      if (ends >= message.leaves) Object.assign(message, { fate: "pending", ends });
    }
  }

  // Return whether a message was sent before a cut of its link, and has arrived during it.
  crossesCut({ from: sender, to: receiver, leaves, ends }) {
    return this.outages.some(({ link, state, from, to }) => {
      return state === "cut" && link[0] === sender && link[1] === receiver && leaves < from && from < ends && ends < to;
    });
  }

  // A round without events has no step, so a late message ends with the last step that is not after its round.
  placeLateMessages() {
    for (const message of this.messages.filter(({ roundsLate }) => roundsLate > 0)) {
      const { at, epoch } = this.list[message.leaves];
      const isReached = (step) => step?.epoch === epoch && step.at <= at + message.roundsLate;
      while (isReached(this.list[message.ends + 1])) message.ends++;
    }
  }

  addFate(place, what, sender, number, why) {
    const from = this.index.get(sender);
    const message = this.byNumber.get(`${from} ${place.agent} ${number}`);
    if (message === undefined) {
      // The sender has not reported it, or was killed before it could.
      if (what === "arrive" && from !== undefined) this.addRow(place, { type: "unreported", agent: place.agent, from });
    } else if (what === "arrive") this.addArrival(place, message);
    else if (what === "held") message.wasHeld = true;
    else if (what === "copied") message.hasHeldCopy = true;
    else if (what === "lost" && UNUSED.includes(why)) this.addArrival(place, message, why);
    else if (what === "lost") Object.assign(message, { fate: "lost", why, lostAt: place.at, ends: this.last });
  }

  addArrival(place, sent, unused) {
    const isCopy = sent.fate === "arrived";
    const message = isCopy ? { ...sent, isCopy } : sent;
    if (isCopy) this.messages.push(message);
    this.addRow(place, { type: "arrive", agent: place.agent, messages: [message] });
    const link = `${message.from} ${message.to}`;
    const newest = this.newestArrived.get(link) ?? -1;
    this.newestArrived.set(link, Math.max(newest, message.rank));
    Object.assign(message, {
      fate: "arrived",
      unused,
      ends: this.last,
      delay: place.at - message.at,
      isOvertaken: message.rank < newest,
      restarted: [message.from, message.to].find((i) => this.restarts[i] > message.leaves),
    });
  }

  addFault(place, kind, text, { lasts = null, links = [], value = "" } = {}) {
    const { agent, at, epoch } = place;
    if (kind === "return") return this.addReturn(place, value);
    const isRecovery = ["back", "heal", "release", "join"].includes(kind);
    this.addRow({ at, epoch }, { type: isRecovery ? "recovery" : "fault", text });
    const fault = {
      time: isRecovery && !this.timed ? this.last + 1 : this.last, // an outage within a round marks that round
      kind,
      agents: agent === undefined ? [] : [agent],
      links: links.map((link) => link.map((id) => this.index.get(id))),
      lasts: null,
    };
    this.faults.push(fault);
    const endsWithStart = this.timed && AGENT_OUTAGES[kind] !== "paused" && !(kind in LINK_OUTAGES);
    if (lasts === null || endsWithStart) return;
    this.endings.push({ at: at + lasts + (this.timed ? 0 : 1), epoch, fault, text });
    this.endings.sort((a, b) => a.at - b.at);
  }

  endFaults(now) {
    while (this.endings.length && (this.endings[0].at <= now.at || this.endings[0].epoch < now.epoch)) {
      const { at, epoch, fault, text } = this.endings.shift();
      fault.lasts = this.list.length - fault.time;
      if (this.timed) this.addRow({ at, epoch }, { type: "recovery", text: `end of ${text}` });
    }
  }

  addReturn(place, text) {
    const { agent } = place;
    if (agent === undefined || this.histories[agent].at(-1).status === "done") return;
    this.addRow(place, { type: "return", agent, text });
    const { state, recordedIn } = this.histories[agent].at(-1);
    this.setState(agent, new Map([...state, [RETURNED, text]]), { status: "done", recordedIn });
  }

  // Add the steps that follow the events, and find the `failing` one.
  addEnding({ cut, returned, finalStates, endStates, failure, failed_at: failedAt, failed_agent: failedAgent }) {
    const hasFailed = Boolean(failure) && this.list.length > 0;
    const failedInTrace = hasFailed && Number.isFinite(failedAt) && !(cut && failedAt > this.list.at(-1).at);
    this.failing = failedInTrace ? this.placeFailure(failedAt, this.index.get(failedAgent)) : null;
    if (cut) this.addCut();
    else if (returned) this.addReturns(returned);
    else if (finalStates) this.addFinalStates(finalStates);
    if (hasFailed) this.failing ??= this.placeFailure(Infinity, this.index.get(failedAgent));
    // In rounds, the others may go on for a while after an agent has raised an exception.
    this.raiser = failedInTrace && !this.timed ? endStates?.indexOf("failed") ?? -1 : -1;
    if (this.raiser >= 0) this.unchanged = Math.min(this.unchanged, this.failing);
  }

  // The run went on after the trace, so the last traced states must not pass for its newest.
  addCut() {
    this.list.push({ at: Infinity, epoch: 0, isAfterCut: true, rows: [{ type: "cut", text: "Later messages and states were not traced." }] });
    this.histories.forEach((_, agent) => this.setState(agent, new Map(), { status: "unknown" }));
  }

  // Return the step of a failure, and add one if the trace ends before it. An unknown time is Infinity.
  placeFailure(at, agent) {
    const toMilliseconds = (time) => Math.round(1000 * time); // a report gives no more
    const k = this.list.findLastIndex((step) => toMilliseconds(step.at) <= toMilliseconds(at));
    const isThen = (step) => toMilliseconds(step.at) === toMilliseconds(at);
    if (k < this.last) {
      const own = this.list.findLastIndex((step) => isThen(step) && step.agent === agent);
      return own >= 0 ? own : Math.max(0, k);
    }
    const last = this.list[k];
    if (isThen(last) && (agent === undefined || agent === last.agent || at === Infinity)) return k;
    const place = { at, epoch: last.epoch, agent };
    if (at < Infinity) this.endFaults(place);
    this.list.push({ ...place, rows: [] });
    return this.last;
  }

  beginResult() {
    const place = { at: Infinity, epoch: 0 };
    this.endFaults(place);
    this.list.push({ ...place, isResult: true, rows: [] });
    return place;
  }

  // `returned` has each agent's return value, or null if it has none.
  addReturns(returned) {
    const place = this.beginResult();
    for (const agent of this.order) if (returned[agent] !== null) this.addReturn({ ...place, agent }, returned[agent]);
  }

  // A mechanism's result has numbers that are newer than its last round. `finalStates` has each agent's, by name.
  addFinalStates(finalStates) {
    const place = this.beginResult();
    if (this.timed) return; // the trace of async agents has their last states
    for (const agent of this.order) {
      const { state } = this.histories[agent].at(-1);
      const isKnown = (name, value) => Math.abs(Number(state.get(name)) - value) <= MEASUREMENT_ERROR * Math.abs(value);
      const news = [...finalStates[agent]].filter(([name, text]) => !isKnown(name, Number(text)));
      if (news.length) this.addState({ ...place, agent }, new Map([...state, ...news]));
    }
  }
}

// Return the events of a run in rounds, with one for each of the `returns` [epoch, round, id] at the start of its round.
function insertReturns(events, returns, valueOf) {
  if (returns.length === 0) return events;
  const added = returns.map(([epoch, round, id]) => [id, epoch, round, "fault", "return", "", { value: valueOf(id) }]);
  return [...added.filter((event) => event[6].value), ...events].sort((a, b) => a[1] - b[1] || a[2] - b[2]);
}

// The recorder hears of a process before its async agent starts, so "back" alone does not show that the old state
// still holds. Return what the agent's next event tells about each, by position: that it "restarts", that it
// "continues", or, if there is none since it was stopped or down, that its state is "unknown".
function judgeReturns(events) {
  const outcomes = new Map();
  const waiting = new Map(); // agent -> the position of its "back"
  const mayHaveEnded = new Set();
  events.forEach(([id, , , what, kind], k) => {
    if (what === "fault" && ["stopped", "down"].includes(AGENT_OUTAGES[kind])) mayHaveEnded.add(id);
    if (what === "fault" && kind === "back") {
      if (mayHaveEnded.has(id)) outcomes.set(k, "unknown");
      waiting.set(id, k);
    } else if (what === "fault" && kind in AGENT_OUTAGES) waiting.delete(id);
    else if (["start", "send", "state"].includes(what)) {
      if (waiting.has(id)) outcomes.set(waiting.get(id), what === "start" ? "restarts" : "continues");
      waiting.delete(id);
      mayHaveEnded.delete(id);
    }
  });
  return outcomes;
}

// With `links`, a message in rounds has ":lost", ":unheard" or its delay in place of a number.
function readFateOnLink(number) {
  const fate = number.split(":")[1];
  if (fate === "lost") return { fate };
  if (fate === "unheard") return { fate: "unseen" };
  return fate > 0 ? { roundsLate: Number(fate) } : {};
}

// Return whether a fault or a link has kept a message back. A held duplicate does not delay its original.
export function isHeld(message) {
  const { wasHeld, hasHeldCopy, isCopy, roundsLate } = message;
  return Boolean(wasHeld || (hasHeldCopy && isCopy) || roundsLate);
}

// Return the names whose values a row of the log changes.
export function listChanges({ type, before, state }) {
  if (type !== "state") return [];
  return [...new Set([...state.keys(), ...before.keys()])].filter((name) => before.get(name) !== state.get(name));
}
