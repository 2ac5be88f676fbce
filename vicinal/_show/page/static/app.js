// Entry point of the page: loads the run, subscribes to updates and coordinates the views.

import { Colours } from "./colours.js";
import { Above, Below, WorldChart } from "./curves.js";
import { Data, followTheme, setWords, titleOf, verbOf, writeMeasurement } from "./data.js";
import { Details } from "./details.js";
import { showDiagram } from "./diagram.js";
import { Graph, gradient } from "./graph.js";
import { Network } from "./network.js";
import { offerNextRun } from "./next-run.js";
import { formatCount, formatLoad, formatNumber, formatValue, largestSize } from "./numbers.js";
import { markOverflow } from "./overflow.js";
import { Readings } from "./readings.js";
import { PATIENCE, addressOf, belongToRun, describeSilence, linkToPage, noteNews, request, showProblem } from "./requests.js";
import { STATES, hasBrokenOff, listEndStates, listOutages, outagesWithin, statesAt } from "./states.js";
import { Table } from "./table.js";
import { Timeline } from "./timeline.js";
import { showVerdict, stateOf } from "./verdict.js";
import { Watch } from "./watch.js";

const $ = (id) => document.getElementById(id);
const SLOW = 250; // milliseconds between updates of the expensive views (per-agent chart, table)
const FRAME = 66; // milliseconds between redraws of the graph
const TRACE_POLL = 400; // least milliseconds between requests for a live trace
const BADGES = {
  kept: "passed", partial: "partly not checked", unchecked: "finished, not checked", broken: "checks failed",
  failed: "failed", interrupted: "interrupted", cut: "did not finish", unreachable: "no connection",
};
// A saved page embeds its data. Otherwise the data is fetched from the server.
const saved = JSON.parse(document.getElementById("saved")?.textContent ?? "null");

class Page {
  constructor(run) {
    this.run = run;
    this.sketch = run.sketch;
    this.data = new Data();
    this.data.tick = run.tick ?? null;
    this.readings = new Readings(this.data);
    this.frame = 0;
    this.moment = null; // the Unix time of an event within that frame, if the reader has chosen one
    this.following = true; // whether the newest frame is shown
    this.playing = false;
    this.chosen = null; // {agent}, {edge: [i, j]} or {link}
    this.unrecorded = new Set(run.unrecorded);
    this.dirty = Infinity; // the first frame that the expensive views have not drawn yet
    this.colours = new Map(); // series -> its `Colours`
    this.traceVersion = "";
    this.traceUpdate = Promise.resolve(false);
    this.slowAt = 0;
    this.updates = 0;
    setWords(run.sketch.series, run.names);
    const choose = (chosen) => this.choose(chosen);
    this.graph = new Graph($("graph"), run, choose);
    this.network = run.network.links.length ? new Network($("links"), run, (link) => choose({ link })) : null;
    this.details = new Details($("details"), run, this.readings, choose);
    this.above = new Above($("above"), $("above-keys"), this.data, run);
    this.below = new Below($("below"), $("below-keys"), this.readings, run);
    this.world = new WorldChart($("world"), run);
    this.timeline = new Timeline($("timeline"), $("events"), this.data, (frame, moment) => this.seek(frame, moment));
    this.table = new Table(document.querySelector(".table"), run, this.readings, choose);
    this.data.watchers.push((begin, end) => this.changed(begin, end));
    const onStep = (step, states) => this.seekStep(step, states);
    this.watch = run.traced ? new Watch($("watch"), run, this.graph, { choose, onStep, opensAtEnd: !run.own }) : null;
    this.controls();
    this.view(this.network !== null && (run.traced || run.network.names.length) ? "links" : "talk");
    this.head();
  }

  // Switch between the communication graph ("talk") and the shared links ("links").
  view(name) {
    this.shown = name;
    $("views").hidden = this.network === null;
    for (const button of $("views").children) button.ariaPressed = String(button.dataset.view === name);
    for (const id of ["legend", "colour-label", "size-label"]) $(id).hidden = name !== "talk";
    $("graph").hidden = name !== "talk" && this.watch === null;
    $("links").hidden = name !== "links";
    if (name === "talk") this.sizes();
  }

  // -- data updates --------------------------------------------------------------------------------------

  // Return the server's answer, or else undefined. The event stream reports a server that does not answer.
  async get(path, query) {
    return (await request(path, query)).data;
  }

  async fetch() {
    const frames = saved ? bytes(saved.frames) : await this.get("frames");
    if (frames) this.data.load(frames, this.run.ids.length);
    return Boolean(frames);
  }

  async sketchAnew() {
    const served = await this.get("run");
    if (!served) return;
    this.sketch = served.sketch;
    this.head();
    this.ask();
  }

  // Fetch link loads and prices, which are available only after the run has ended.
  async fetchLinks() {
    if (this.network === null || this.network.series.length || this.sketch.live) return;
    this.network.series = saved ? saved.links : await this.get("links") ?? [];
    this.slow();
  }

  listen() {
    const source = new EventSource(addressOf("events"));
    let fetching = false;
    const anew = async () => {
      if (fetching) return;
      fetching = true;
      await this.fetch();
      fetching = false;
    };
    let silence = setTimeout(() => this.noteSilence(), PATIENCE); // a suspended server leaves the stream open
    for (const name of ["hello", "again", "news", "alive"]) {
      source.addEventListener(name, () => {
        noteNews();
        clearTimeout(silence);
        silence = setTimeout(() => this.noteSilence(), PATIENCE);
        if (name === "hello" || name === "again") anew();
        if (name === "hello" || name === "again" || this.sketch.silence) this.sketchAnew();
      });
    }
    source.addEventListener("news", (event) => {
      const news = JSON.parse(event.data);
      if (news.run !== undefined) {
        this.sketch = news.run;
        this.head();
        this.ask(); // redraw even without new frames: an agent may have gone down
      }
      if (!this.data.take(news)) anew();
      document.body.dataset.updates = String(++this.updates);
    });
    // The server waits for this tab to fetch the end, and to close the stream.
    source.addEventListener("closing", async () => {
      await this.sketchAnew();
      await Promise.all([this.fetch(), this.fetchLinks(), this.run.traced && this.updateTrace()]);
      source.close();
      this.noteSilence();
    });
    source.onerror = async () => {
      this.noteSilence();
      // A browser stops retrying if the server refuses, as another one at this port does.
      if (source.readyState !== EventSource.CLOSED || !this.sketch.live) return;
      const { problem } = await request("run");
      if (problem) showProblem((this.sketch.silence = describeSilence(problem)));
    };
  }

  // Without a server, a run is not live. A finished run needs none.
  noteSilence() {
    if (stateOf(this.sketch) !== "live") return;
    this.sketch.silence = describeSilence(); // until the server sends a new sketch
    this.head();
    this.ask();
  }

  changed(begin, end) {
    const { data } = this;
    if (data.names.join() !== this.drawn) this.rebuild();
    for (const note of document.querySelectorAll(":is(.curves, .table) .omitted")) note.textContent = data.omitted;
    if (data.began !== this.began) {
      this.began = data.began;
      this.timeline.setEvents(this.sketch.events); // event times are relative to the start
    }
    if (begin === 0 && end === data.used) [this.above.columns, this.below.columns] = [null, null];
    this.dirty = Math.min(this.dirty, begin);
    this.colours.clear();
    this.timeline.changed();
    this.above.update(begin);
    const slider = $("slider");
    slider.min = data.first;
    slider.max = data.last;
    document.body.dataset.round = String(data.round);
    if (this.following) this.go(data.last);
    else this.marks();
  }

  // Rebuild the charts, tabs and table after the set of series has changed.
  rebuild() {
    const { data } = this;
    this.drawn = data.names.join();
    this.above.rebuild();
    const distance = this.above.names.length > 0;
    $("above").hidden = !distance;
    $("above-title").textContent = data.series.has("error")
      ? this.distance()
      : distance ? "Largest residual"
      : data.names.length ? "Measured by the agents" : "No measurements";
    $("unmeasured").hidden = data.names.length > 0;
    $("unmeasured").textContent = hasBrokenOff(this.sketch) ? "The run ended before any number was recorded." : `Numbers that agents pass to ${data.tick ? "node.record(name=value)" : "Say(record=...)"} appear here and in the nodes. To see states and messages, run with --trace.`;
    const names = data.names;
    const tabs = names.map((name) => {
      const tab = document.createElement("button");
      tab.type = "button";
      tab.role = "tab";
      tab.textContent = titleOf(name);
      tab.dataset.name = name;
      tab.addEventListener("click", () => this.chooseSeries(name));
      return tab;
    });
    $("tabs").replaceChildren(...tabs);
    const told = this.sketch.series;
    const described = names.filter((name) => {
      const about = told[name.split(".")[0]];
      return about !== undefined && !about.log;
    });
    // A live run may have no series metadata yet, so fall back to well-known names.
    const sizes = described.length ? described : names.filter((name) => /^(allocation|estimate|known)(\.|$)/.test(name));
    options($("size"), sizes);
    this.sizes();
    options($("colour"), ["state", ...names.filter((name) => name !== "error")]);
    this.table.rebuild();
    if (this.graph.isLarge && !this.hasColour) $("colour").value = sizes[0] ?? $("colour").options[1]?.value ?? "state";
    // A one-shot mechanism has no curves; its result is in the outcome table.
    const flat = !this.sketch.live && !data.tick && this.sketch.verdict?.table?.rows.length > 0 && !names.some((name) => this.hasCurve(name));
    document.querySelector("main").classList.toggle("flat", flat);
    document.querySelector("main").classList.toggle("blank", !data.used && hasBrokenOff(this.sketch));
    // Initially select a series that was recorded over several rounds, not one that has only a final value.
    const first = [...sizes, ...names].find((name) => this.hasCurve(name)) ?? sizes[0] ?? names[0];
    if (first !== undefined) this.chooseSeries(names.includes(this.below.name) ? this.below.name : first);
  }

  // Return whether some agent has values of the series in two frames before the result's frame.
  hasCurve(name) {
    const { agents, last, series } = this.data;
    const counts = new Uint8Array(agents);
    return series.get(name).subarray(0, last * agents).some((value, k) => Number.isFinite(value) && ++counts[k % agents] > 1);
  }

  // Return the title of the distance chart.
  distance() {
    const { sought } = this.run;
    const words = Object.values(this.sketch.series)[0]?.distance;
    return sought.startsWith("the ") || !words ? `Distance from ${sought}` : words[0].toUpperCase() + words.slice(1);
  }

  // Show the node size selector only if there are several series to choose from.
  sizes() {
    $("size-label").hidden = this.shown !== "talk" || this.graph.isLarge || $("size").options.length < 2;
  }

  chooseSeries(name) {
    for (const tab of $("tabs").children) tab.ariaSelected = String(tab.dataset.name === name);
    this.below.rebuild(name);
    this.below.update(0);
    this.marks();
  }

  chooseScale(scale) {
    this.above.scale = this.below.scale = scale;
    this.above.rebuild();
    this.above.update(0);
    if (this.below.name !== null) this.chooseSeries(this.below.name);
  }

  // -- rendering -----------------------------------------------------------------------------------------

  head() {
    const { run, sketch } = this;
    document.title = `${run.scenario} · vicinal`;
    $("title").textContent = run.title || run.scenario;
    const parts = [run.scenario, run.mechanism, formatCount(run.agents, "agent"), formatCount(run.edges, "edge")];
    if (run.synchrony !== "rounds" && !run.tick) parts.push("asynchronous");
    if (run.shown < run.agents) parts.push(`${formatCount(run.shown)} of them shown`);
    else if (run.recorded < run.agents) parts.push(`${formatCount(run.recorded)} of them recorded`);
    if (run.started) parts.push(new Date(run.started.replace(/(\d\d)(\d\d)$/, "$1:$2")).toLocaleString());
    $("facts").textContent = parts.join(" · ");
    setWords(sketch.series, sketch.verdict?.names ?? run.names);
    const finalTexts = sketch.verdict?.final_texts ?? null;
    if ((finalTexts === null) !== (this.readings.finalTexts === null)) this.drawn = undefined;
    this.readings.finalTexts = finalTexts;
    const described = [hasBrokenOff(sketch), ...Object.keys(sketch.series)].join();
    if (described !== this.described) this.drawn = undefined; // labels changed: rebuild tabs and columns
    this.described = described;
    if (sketch.tolerance !== undefined && sketch.tolerance !== run.tolerance) {
      run.tolerance = sketch.tolerance;
      this.drawn = undefined;
    }
    if (sketch.sampled !== run.sampled) {
      run.sampled = sketch.sampled;
      this.drawn = undefined;
    }
    const state = stateOf(sketch);
    $("badge").textContent = BADGES[state] ?? (sketch.connected ? "live" : "live, from files");
    $("badge").className = `badge ${state}`;
    document.body.classList.toggle("unreachable", state === "unreachable");
    showProblem(sketch.silence ?? "");
    showVerdict($("verdict"), sketch);
    showDiagram($("diagram"), sketch.diagram);
    this.world.show(sketch.world ?? []);
    $("world").querySelector(".omitted").textContent = sketch.world_omitted ?? "";
    if (run.tick) $("slider").ariaLabel = "time shown";
    this.data.outages = listOutages(sketch.events);
    if (sketch.events.length !== this.timeline.events.length) this.dirty = 0; // outages interrupt the curves
    this.timeline.isVirtual = sketch.virtual ?? false;
    this.timeline.setEvents(sketch.events);
    this.fetchLinks();
    this.nows();
  }

  go(frame, moment = null) {
    this.moment = moment;
    this.frame = Math.max(this.data.first, Math.min(frame, this.data.last));
    $("slider").value = this.frame;
    document.body.dataset.frame = String(this.frame);
    this.marks();
    this.ask();
  }

  seek(frame, moment = null) {
    this.following = frame >= this.data.last && moment === null;
    this.go(frame, moment);
    this.nows();
  }

  // Let the curves and the table follow a step of the trace. Its states are the results of the previous round.
  seekStep({ at }, states) {
    const { data } = this;
    this.readings.states = this.run.own ? states : [];
    if (at === Infinity || this.watch.mode === "following") this.seek(data.last);
    else if (data.tick) this.seek(data.frameAt(at), data.began + at);
    else this.seek(Math.floor((at - 1 + data.lead) / data.stride));
  }

  marks() {
    const { data } = this;
    if (!data.used) return;
    const round = data.positionOf(this.frame);
    const at = this.following && this.sketch.live ? null : round;
    this.above.mark(at);
    this.below.mark(at);
    this.world.mark(at);
    if (data.tick) return void ($("where").textContent = `${round.toFixed(2)} s of ${data.positionOf(data.last).toFixed(2)} s`);
    const values = round < 0 ? "" : `, with the values after round ${formatCount(round)}`;
    const result = `result after ${formatCount(this.sketch.outcome?.rounds, "round")}`;
    $("where").textContent = this.showsResult() ? result : `round ${formatCount(data.roundShownIn(this.frame))}${values}`;
  }

  // The last frame of a finished run holds its result.
  showsResult() {
    return this.sketch.outcome?.rounds !== undefined && this.frame === this.data.last;
  }

  // Schedule a redraw, at most once every FRAME milliseconds.
  ask() {
    if (this.asked) return;
    this.asked = true;
    const wait = Math.max(0, FRAME - (performance.now() - (this.drawnAt ?? 0)));
    setTimeout(() => requestAnimationFrame(() => this.draw()), wait);
  }

  draw() {
    this.asked = false;
    this.drawnAt = performance.now();
    const newest = this.following && this.sketch.live;
    const { away, cuts } = outagesWithin(this.data.outages, ...this.shownTimes(newest));
    const isTraced = this.watch?.showsStep ?? false;
    const known = { newest, away: isTraced ? new Map() : away, unrecorded: this.unrecorded, names: this.run.nodes ?? this.run.ids };
    this.states = statesAt(this.data, this.sketch, this.frame, known);
    if (isTraced) {
      this.states = this.watch.addConvergence(this.states);
      this.graph.states = this.states;
    } else {
      this.graph.show({ states: this.states, cuts, chosen: this.chosen, ...(this.graph.isLarge ? this.largeNodes() : this.smallNodes()) });
    }
    this.timeline.draw(this.frame);
    if (this.drawnAt - this.slowAt > SLOW) this.slow();
    else if (!this.late) this.late = setTimeout(() => this.slow(), SLOW);
  }

  // Return the Unix time that is shown, or its start and end. Agents in rounds wait during an outage, so a whole
  // outage can fall between two frames.
  shownTimes(newest) {
    const { data, frame } = this;
    if (this.moment !== null) return [this.moment];
    const time = data.began + data.timeOf(frame);
    if (frame < data.last) return data.tick ? [time] : [time, data.began + data.timeOf(frame + 1)];
    return [Math.max(newest ? Date.now() / 1000 : time, this.sketch.events.at(-1)?.time ?? 0)];
  }

  // On a small graph, nodes show the chosen measurement as text and colour.
  largeNodes() {
    const { data } = this;
    const name = this.watch?.name ?? $("colour").value;
    if (!data.series.has(name)) return { sizedBy: "", fills: null, texts: this.states.map((state) => STATES[state].title.split(",")[0]) };
    const readings = this.readings.at(name, this.frame);
    const values = readings.map(({ value }) => value);
    const texts = readings.map(({ value, word }) => word ?? writeMeasurement(value));
    const fills = values.map((value) => this.coloursOf(name).of(writeMeasurement(value), this.frame));
    const sizeOf = this.readings.sizesAt(this.frame);
    return { sizedBy: name, values, texts, digits: data.digitsOf(name, 1), beside: sizeOf(name), fills };
  }

  coloursOf(name) {
    if (!this.colours.has(name)) {
      const changes = this.data.listTexts(name);
      const finals = this.listValues(name, this.data.last).map(writeMeasurement); // the curves may lack them
      this.colours.set(name, new Colours(changes, new Set([...changes.map(({ text }) => text), ...finals])));
    }
    return this.colours.get(name);
  }

  smallNodes() {
    const { data } = this;
    const sizedBy = $("size").value;
    const values = sizedBy ? this.listValues(sizedBy) : new Float32Array(data.agents).fill(NaN);
    return {
      sizedBy,
      fills: null,
      values,
      most: sizedBy ? data.largest(sizedBy, data.last) : 0, // the same scale in every round
      beside: largestSize(values),
      shades: this.shades(),
    };
  }

  listValues(name, frame = this.frame) {
    return this.readings.at(name, frame).map(({ value }) => value);
  }

  // Load the trace. While the run is live, keep asking for what has changed.
  async followTrace() {
    const began = performance.now();
    if (await this.updateTrace()) return;
    const wait = Math.max(TRACE_POLL, 2 * (performance.now() - began)); // a long trace leaves time for drawing
    setTimeout(() => this.followTrace(), wait);
  }

  // Return whether the page now has the whole trace. Each request builds on the last, so they take turns.
  updateTrace() {
    this.traceUpdate = this.traceUpdate.then((isWhole) => isWhole || this.fetchTrace());
    return this.traceUpdate;
  }

  async fetchTrace() {
    const { sketch } = this;
    const { live, outcome, verdict } = sketch;
    const state = stateOf(sketch);
    if (!live && this.traceVersion) await this.fetch(); // the last step shows the last frame
    const trace = saved?.trace ?? await this.get("trace", { known: this.traceVersion });
    if (!trace) return false;
    this.traceVersion = trace.version;
    const failure = state === "broken" ? verdict.details : outcome?.failed;
    const failedAt = trace.timed ? failure?.match(/ at (\d+\.\d{3}) s: /)?.[1] : outcome?.failed?.match(/^(?:agent .*?|the world), round (\d+)/)?.[1];
    const endStates = listEndStates(sketch, this.run.nodes ?? this.run.ids);
    const finalStates = live || endStates ? null : this.data.listFinalStates();
    this.watch.load({ failure, failed_at: Number(failedAt ?? Infinity), ...trace, finalStates, endStates }, live);
    return !live;
  }

  // Update the per-agent chart and the table, which are slow to draw. This runs only a few times per second.
  slow() {
    clearTimeout(this.late);
    this.late = 0;
    this.slowAt = performance.now();
    if (this.states === undefined) return;
    if (this.dirty < Infinity) this.below.update(this.dirty);
    this.dirty = Infinity;
    this.table.show(this.frame, this.states, this.chosen?.agent ?? -1);
    this.showNetwork();
    this.details.show({ chosen: this.detailed, frame: this.frame, isResult: this.showsResult(), states: this.states, network: this.network });
    this.legend();
    this.numbers();
    this.marks();
  }

  showNetwork() {
    if (this.network === null) return;
    const { run, data } = this;
    const agent = this.chosen?.agent;
    const used = ({ users }) => users.some(([i]) => i === agent);
    // A shared link may itself be an agent, which sets the link's price.
    const posted = data.series.has("price") ? data.asOf("price", this.frame) : [];
    const prices = new Map(run.network.links.map(({ name }) => [name, posted[run.ids.indexOf(name)]]));
    this.network.show({
      round: data.roundOf(this.frame),
      sketch: this.sketch,
      chosen: this.chosen?.link,
      agent,
      route: new Set(run.network.links.filter(used).map(({ name }) => name)),
      prices,
    });
  }

  // Return the node colour values, on a scale that is fixed over the whole run. A few whole numbers have their `own` colours.
  shades() {
    const name = $("colour").value;
    if (name === "state" || !this.data.series.has(name)) return null;
    const log = this.sketch.series[name.split(".")[0]]?.log ?? name === "residual";
    const scaled = (value) => (log ? Math.log10(Math.abs(value)) : value);
    const values = this.listValues(name).map(scaled);
    const known = values.filter(Number.isFinite);
    const range = this.data.range(name);
    if (range === null) return null;
    let [low, high] = range.map(log ? (value) => Math.max(-16, scaled(value)) : scaled);
    const diverging = low < 0 && high > 0 && !log;
    if (diverging) [low, high] = [-Math.max(-low, high), Math.max(-low, high)];
    const isWhole = !log && this.data.series.get(name).every((value) => Number.isInteger(value) || Number.isNaN(value));
    const own = isWhole ? values.map((value) => this.coloursOf(name).findOwn(writeMeasurement(value), this.frame)) : [];
    return known.length ? { values, low, high, diverging, log, own } : null;
  }

  legend() {
    const { shades, sizedBy, isLarge, fills } = this.graph;
    const parts = [];
    for (const [name, look] of Object.entries(STATES)) {
      const count = this.states.filter((state) => state === name).length;
      if (count === 0) continue;
      const mark = document.createElement("i");
      mark.style.borderColor = `var(--${look.variable})`;
      mark.style.background = look.hollow ? "none" : `var(--${look.variable})`;
      mark.hidden = !look.hollow && (shades !== null || fills !== null); // these nodes have the colour of their value
      parts.push(span(mark, `${look.title} ${formatCount(count)}`));
    }
    if (shades !== null) parts.push(...this.explainShades(shades));
    if (sizedBy) {
      const ways = new Set(this.states.map((_, i) => this.graph.way(i)));
      const looks = [[1, "●"], [-1, "◆"]].filter(([way]) => ways.has(way)).map(([way, sign]) => `${sign} ${verbOf(sizedBy, way)}`);
      if (!isLarge) parts.push(span(`area: ${titleOf(sizedBy)}`));
      parts.push(...looks.map((look) => span(look)));
    }
    if (this.graph.oneWay.length) parts.push(span("arrows: from sender to receiver"));
    if (this.graph.cuts.length) parts.push(span("dashed edges: cut or held"));
    parts.push(span("run with --trace to see messages"));
    parts.push(span("click an agent or an edge for details"));
    $("legend").replaceChildren(...parts);
  }

  explainShades({ values, own, low, high, diverging, log }) {
    const name = $("colour").value;
    const swatch = (background, className) => {
      const mark = Object.assign(document.createElement("i"), { className });
      mark.style.background = background;
      return mark;
    };
    const colours = new Map(own.map((colour, i) => [values[i], colour]).filter(([, colour]) => colour));
    const parts = [...colours].sort(([a], [b]) => a - b).map(([value, colour]) => span(swatch(colour, "own"), formatValue(value)));
    if (values.some((value, i) => Number.isFinite(value) && !own[i])) {
      const end = (value) => (log ? formatValue(10 ** value, { digits: 2 }) : formatValue(value, { digits: this.data.digitsOf(name, 5), beside: high - low }));
      parts.push(span(`${end(low)} or less`, swatch(gradient(diverging), "scale"), `${end(high)} or more`));
    }
    parts[0]?.prepend(`${titleOf(name)} `);
    return parts;
  }

  numbers() {
    const { data, sketch } = this;
    const outcome = sketch.outcome ?? {};
    const shown = [this.showsResult() ? ["rounds", formatCount(outcome.rounds)] : ["round", formatCount(data.roundShownIn(this.frame))]];
    if (data.tick) shown[0] = ["seconds", formatNumber(data.positionOf(this.frame))];
    if (!data.used) shown.pop();
    const series = this.above.names.includes("error") ? "error" : this.above.names[0];
    if (series !== undefined) {
      let frame = this.frame;
      while (frame > data.first && Number.isNaN(data.largest(series, frame))) frame--;
      // In the last frame, show the error of the result, which is newer than the last recorded round. It is null
      // if the results could not be compared.
      const judged = this.frame === data.last ? outcome.allocation_error ?? outcome.error : undefined;
      const off = series === "error" && judged !== undefined ? judged : data.largest(series, frame);
      shown.push([series === "error" ? "distance" : "residual", formatNumber(off, { digits: 3 })]);
    }
    if (sketch.live) {
      if (!data.tick && data.used && !sketch.silence) shown.push(["rounds per second", formatNumber(this.pace(), { digits: 3 })]);
    } else {
      const sent = sketch.verdict?.sent_messages; // null if a protocol function's costs are unknown
      const differs = sent !== undefined && sent !== outcome.messages;
      const total = this.frame === data.last ? "messages" : "messages in all";
      if (outcome.messages !== undefined) shown.push([differs ? `${total}, including empty ones` : total, formatCount(outcome.messages)]);
      if (differs && sent !== null) shown.push(["sent by the function", formatCount(sent)]);
      if (outcome.restarts) shown.push(["restarts", formatCount(outcome.restarts)]);
      const time = outcome.mode === "virtual" ? "virtual time" : "wall time";
      if (outcome.seconds != null && !data.tick) shown.push([time, `${formatNumber(outcome.seconds, { digits: 3 })} s`]);
      if (outcome.wall_seconds) shown.push(["wall time", `${formatNumber(outcome.wall_seconds, { digits: 3 })} s`]);
      const loads = Object.entries(outcome.used ?? {});
      if (loads.length) {
        const [fullest, load] = loads.reduce((most, each) => (each[1] > most[1] ? each : most));
        const link = this.run.network.links.find(({ name }) => name === fullest)?.label ?? fullest;
        shown.push([`load of ${link}, the fullest link`, formatLoad(load)]);
      }
    }
    $("numbers").replaceChildren(
      ...shown.map(([title, value]) => {
        const box = document.createElement("div");
        const strong = document.createElement("b");
        strong.textContent = value;
        box.append(strong, span(title));
        return box;
      }),
    );
  }

  // Return the rounds per second over the last two seconds.
  pace() {
    const { data } = this;
    const now = data.timeOf(data.last);
    const then = data.frameAt(Math.max(now - 2, data.timeOf(data.first)));
    const seconds = now - data.timeOf(then);
    return seconds > 0 ? (data.roundOf(data.last) - data.roundOf(then)) / seconds : NaN;
  }

  // -- user input ----------------------------------------------------------------------------------------

  choose(chosen) {
    const same = JSON.stringify(chosen) === JSON.stringify(this.chosen);
    this.chosen = same ? null : chosen;
    document.querySelector("main").classList.toggle("open", this.detailed !== null);
    this.watch?.select(this.chosen?.link === undefined ? this.chosen : null);
    const agent = this.chosen?.agent ?? -1;
    if (this.below.name !== null && agent !== this.below.chosen) {
      this.below.chosen = agent;
      this.chooseSeries(this.below.name);
    }
    this.ask();
    this.slow();
  }

  // The selection that the panel of details shows. With a trace, it adds only what the log lacks: links and routes.
  get detailed() {
    return this.watch === null || (this.network !== null && this.chosen?.edge === undefined) ? this.chosen : null;
  }

  nows() {
    $("now").hidden = !this.sketch.live || this.following;
  }

  controls() {
    $("slider").addEventListener("input", () => {
      this.stop();
      this.seek(Number($("slider").value));
    });
    $("play").addEventListener("click", () => (this.playing ? this.stop() : this.start()));
    $("now").addEventListener("click", () => {
      this.stop();
      this.seek(this.data.last);
    });
    for (const button of $("views").children) button.addEventListener("click", () => this.view(button.dataset.view));
    $("colour").addEventListener("change", () => {
      this.hasColour = true;
      this.ask();
    });
    $("size").addEventListener("change", () => (this.ask(), this.slow()));
    $("scale").value = "auto"; // browsers restore the choice on reload
    $("scale").addEventListener("change", () => this.chooseScale($("scale").value));
    $("private").disabled = !this.run.private;
    $("private").checked = false; // browsers restore checkbox state on reload
    $("private").addEventListener("change", async () => {
      const { data = null, problem = "" } = $("private").checked ? await request("private") : {};
      $("private-problem").textContent = problem && `Only the run's server has the private data. ${problem}`;
      $("private").checked &&= data !== null;
      this.table.setOwn($("private").checked ? data : null);
    });
    followTheme($("theme"), () => this.repaint());
    document.addEventListener("keydown", (event) => {
      if (event.key === "Escape" && this.chosen !== null) this.choose(null);
      const owners = event.key === " " ? "input, select, button, th, summary, a" : "#slider, #find";
      if (event.target.matches(owners) || event.ctrlKey || event.metaKey || event.altKey) return;
      if (event.key === "/") $("find").focus();
      else if (this.watch !== null) return; // it has its own keys
      else if (event.key === " ") $("play").click();
      else if (event.key === "ArrowLeft") this.seek(this.frame - 1);
      else if (event.key === "ArrowRight") this.seek(this.frame + 1);
      else return;
      event.preventDefault();
    });
  }

  repaint() {
    this.graph.backdrop = null;
    this.watch?.repaint();
    this.above.plot?.redraw(false, true);
    this.below.plot?.redraw(false, true);
    this.world.plot?.redraw(false, true);
    this.timeline.draw();
    this.graph.draw();
    this.slow();
  }

  start() {
    const { data } = this;
    if (data.last <= data.first) return;
    if (this.frame >= data.last) this.seek(data.first);
    this.following = false;
    this.playing = true;
    this.nows();
    $("play").textContent = "❚❚";
    $("play").ariaLabel = "pause";
    let before = performance.now();
    let at = this.frame;
    let clock = data.timeOf(this.frame);
    const step = () => {
      if (!this.playing) return;
      const now = performance.now();
      const passed = (now - before) / 1000;
      before = now;
      const speed = Number($("speed").value);
      if (speed > 0) at += (passed * (data.last - data.first)) / speed;
      else {
        clock += passed;
        at = data.frameAt(clock);
      }
      const frame = Math.floor(at);
      if (frame !== this.frame) this.go(frame);
      if (frame >= data.last) {
        this.following = true;
        this.stop();
      } else setTimeout(() => requestAnimationFrame(step), 30);
    };
    step();
  }

  stop() {
    this.playing = false;
    $("play").textContent = "▶";
    $("play").ariaLabel = "play";
  }
}

// Show a run that has no directory, such as a counterexample.
function showOnlyTrace(run, trace) {
  document.title = $("title").textContent = run.title;
  $("facts").textContent = `${formatCount(run.ids.length, "agent")} · the arrow keys step · click an agent or an edge to see only its part`;
  for (const part of document.querySelectorAll("main, #verdict, #badge, .keys-help")) part.hidden = true;
  const choose = (chosen) => watch.select(JSON.stringify(chosen) === JSON.stringify(watch.chosen) ? null : chosen);
  const watch = new Watch($("watch"), run, new Graph($("graph"), run, choose), { choose });
  watch.load(trace);
  followTheme($("theme"), () => watch.repaint());
}

function span(...parts) {
  const made = document.createElement("span");
  made.append(...parts);
  return made;
}

function options(select, names) {
  const before = select.value;
  select.replaceChildren(...names.map((name) => new Option(name === "state" ? "state" : titleOf(name), name)));
  if (names.includes(before)) select.value = before;
}

function bytes(text) {
  return Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0)).buffer;
}

function giveUp(problem) {
  showProblem(problem);
  for (const part of document.querySelectorAll("main, #watch, #verdict, #badge, .keys-help")) part.hidden = true;
  throw new Error("the run cannot be shown");
}

// Return the description of the run that the server has, and bind this tab to it.
async function fetchRun() {
  const isListed = location.pathname !== "/";
  linkToPage($("home"), "/");
  $("home").hidden = !isListed;
  const { data: run, problem } = await request("run");
  if (problem) giveUp(problem);
  belongToRun(run.run);
  if (!isListed) offerNextRun($("next-run"), run.run);
  return run;
}

markOverflow();
const run = saved ? saved.run : await fetchRun();
if (saved && !saved.frames) showOnlyTrace(run, saved.trace);
else {
  const page = new Page(run);
  if (!(await page.fetch())) giveUp("The server has stopped serving this run.");
  if (page.sketch.live) page.listen();
  if (run.traced) await page.followTrace();
  page.draw();
  page.slow();
}
requestAnimationFrame(() => requestAnimationFrame(() => {
  document.body.dataset.ready = String(Math.round(performance.now()));
}));
