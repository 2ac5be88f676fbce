// Canvas drawing of the communication graph, with the messages of a trace on its edges.

import { nameOf, colour, onResize, titleOf, verbOf, wayOf } from "./data.js";
import { drawAbsentEdges, drawCuts, drawMessageArrows, drawName, drawSign, drawValue, drawWeightsAndCaptions, placeNames, shortenValues } from "./marks.js";
import { formatValue } from "./numbers.js";
import { drawPointers } from "./pointers.js";
import { STATES } from "./states.js";

const LABELS = 60; // hide node labels above this many agents
const LARGE = 30; // up to this many agents, nodes are large and show a value
const SPARSE = 70; // up to this many edges, large nodes make way for them
const PALETTE = ["unknown", "unknown-text", "setup", "setup-text", "down", "down-text", "playing", "rest", "link", "card", "text", "chosen", "dim"];
const CIVIDIS = ["#00224e", "#123570", "#3b496c", "#575d6d", "#707173", "#8a8678", "#a59c74", "#c3b369", "#e1cc55", "#fee838"];
const DIVERGING = ["#b35806", "#e08214", "#fdb863", "#d8dadd", "#92c5de", "#4393c3", "#2166ac"];

// Return the links [receiver, sender] of a directed graph that have no link in the other direction.
function oneWayLinks(links) {
  const all = new Set(links.map(String));
  return links.filter(([i, j]) => !all.has(String([j, i])));
}

export class Graph {
  constructor(box, run, choose) {
    this.box = box;
    this.canvas = box.querySelector("canvas");
    this.tip = box.querySelector(".tip");
    this.run = run;
    this.places = run.places;
    this.count = run.ids.length;
    this.states = new Array(this.count).fill("unknown");
    this.values = new Float32Array(this.count).fill(NaN);
    this.shades = null; // {values, log, diverging, low, high, own}
    this.messages = []; // {from, to, part of the way, text, fill, fate}
    this.cuts = []; // {link: [sender, receiver], state}
    this.absent = []; // [sender, receiver] of the links that do not exist in this round
    this.pointers = []; // [from, to]
    this.showsNames = false; // whether the texts are the agents' own names
    this.texts = new Array(this.count).fill(""); // the value that each node shows
    this.digits = 1; // that tell those values apart
    this.beside = 0; // the largest size of their quantity
    this.fills = null; // their colours
    this.isLarge = this.count <= LARGE;
    this.chosen = null; // {agent} or {edge: [i, j]}
    this.cursor = -1; // the agent that has the keyboard focus
    this.most = 0; // the value of the largest disc
    this.givers = new Set(run.givers);
    // "sender,receiver" for each direction in which messages can go.
    this.channels = new Set(run.links.flatMap(([i, j]) => (run.directed ? [`${j},${i}`] : [`${j},${i}`, `${i},${j}`])));
    this.oneWay = run.directed ? oneWayLinks(run.links) : [];
    onResize(box, () => this.resize());
    box.addEventListener("pointermove", (event) => this.hover(event));
    box.addEventListener("pointerleave", () => (this.tip.hidden = true));
    box.addEventListener("click", (event) => choose(this.at(event)));
    box.addEventListener("keydown", (event) => this.press(event, choose));
    box.addEventListener("blur", () => this.move(-1));
    this.resize();
  }

  resize() {
    const { width, height } = this.box.getBoundingClientRect();
    const ratio = Math.min(devicePixelRatio || 1, 2);
    Object.assign(this, { width, height, ratio });
    this.canvas.width = Math.max(1, width * ratio);
    this.canvas.height = Math.max(1, height * ratio);
    // Scale the axes separately to fill the canvas, but limit the distortion.
    const xs = this.places.map(([x]) => x);
    const ys = this.places.map(([, y]) => y);
    const span = (list) => Math.max(...list) - Math.min(...list) || 1e-9;
    const middle = (list) => (Math.max(...list) + Math.min(...list)) / 2;
    const limit = this.isLarge ? Math.max(14, Math.min(width, height) / (6 + 1.5 * Math.sqrt(this.count))) : 24; // of a radius
    const margin = this.count > 200 ? 14 : 1.25 * limit + 16; // the largest node and its name
    let sx = Math.max(1, width - 2 * margin) / span(xs);
    let sy = Math.max(1, height - 2 * margin) / span(ys);
    sx = Math.min(sx, (this.isLarge ? 1.8 : 1.45) * sy);
    sy = Math.min(sy, 1.45 * sx);
    this.points = this.places.map(([x, y]) => [width / 2 + (x - middle(xs)) * sx, height / 2 + (y - middle(ys)) * sy]);
    this.largest = Math.min(limit, this.room());
    if (this.isLarge && !this.run.pinned) this.clearEdges(margin);
    // Between close nodes, a short name would be taken for a weight.
    this.hasNamesInside = this.isLarge && this.count > 8 && this.largest > 13 && this.points.every((_, i) => nameOf(this.run, i).length <= 3);
    this.nameBoxes = this.count > LABELS || this.hasNamesInside ? [] : placeNames(this.canvas.getContext("2d"), this);
    this.tip.hidden = true; // the nodes have moved
    this.backdrop = null;
    this.draw();
  }

  // Return a maximum node radius that leaves a part of the edge between close nodes visible. Large nodes leave room
  // for a weight, pointers and messages.
  room() {
    const near = this.points.map(([x, y], i) => {
      let least = Infinity;
      for (let j = 0; j < this.count; j++) {
        if (j !== i) least = Math.min(least, Math.hypot(x - this.points[j][0], y - this.points[j][1]));
      }
      return least;
    });
    near.sort((a, b) => a - b);
    const close = this.count > 1 ? near[Math.floor(near.length / 10)] : 80;
    return this.isLarge ? Math.max(10, 0.2 * close, Math.min(17, 0.42 * close)) : Math.max(2.5, 0.3 * close);
  }

  // Shift each node that lies on an edge between two others, which would seem to end at it, or on another node.
  clearEdges(margin) {
    const { points, largest } = this;
    const countConflicts = () => points.reduce((sum, point, i) => {
      const crossing = this.run.links.filter((edge) => !edge.includes(i) && this.distanceTo(edge, point) < 1.6 * largest);
      const gaps = points.filter((_, j) => j !== i).map(([u, v]) => Math.hypot(u - point[0], v - point[1]));
      const near = gaps.filter((gap) => gap < 2.8 * largest);
      return sum + crossing.length + 2 * near.length + 20 * near.filter((gap) => gap < 2 * largest).length;
    }, 0);
    if (this.run.links.length > SPARSE) return; // there is no free place
    let least = countConflicts();
    for (let i = 0; i < this.count && least > 0; i++) {
      const [x, y] = points[i];
      let best = points[i];
      for (let k = 0; k < 16; k++) {
        const [angle, reach] = [(k * Math.PI) / 4, k < 8 ? largest : 2 * largest];
        const [u, v] = [x + reach * Math.cos(angle), y + reach * Math.sin(angle)];
        if (Math.min(u, v, this.width - u, this.height - v) < margin) continue;
        points[i] = [u, v];
        const conflicts = countConflicts();
        if (conflicts < least) [best, least] = [points[i], conflicts];
      }
      points[i] = best;
    }
  }

  // Return the distance of a point from an edge.
  distanceTo([i, j], [x, y]) {
    const [x1, y1] = this.points[i];
    const [x2, y2] = this.points[j];
    const length = (x2 - x1) ** 2 + (y2 - y1) ** 2 || 1;
    const part = Math.max(0, Math.min(1, ((x - x1) * (x2 - x1) + (y - y1) * (y2 - y1)) / length));
    return Math.hypot(x1 + part * (x2 - x1) - x, y1 + part * (y2 - y1) - y);
  }

  // Set any of states, values, most, shades, texts, digits, beside, fills, messages, cuts, absent, pointers and chosen.
  show(parts) {
    Object.assign(this, parts);
    this.draw();
  }

  radius(i) {
    if (this.isLarge || this.fills !== null) return this.largest;
    const value = Math.abs(this.values[i]);
    const least = Math.min(this.count > 200 ? 2 : 4, this.largest / 2);
    if (Number.isNaN(value) || !(this.most > 0)) return least;
    return least + (this.largest - least) * Math.sqrt(Math.min(1, value / this.most));
  }

  // Return whether the agent gives (-1) or receives (1) the quantity shown by node size.
  way(i) {
    return wayOf(this.sizedBy ?? "", this.values[i], this.givers.has(i));
  }

  // Trace a disc for an agent that receives, or a diamond of equal area for one that gives.
  outline(pen, i, x, y, radius) {
    pen.beginPath();
    if (this.way(i) >= 0) return void pen.arc(x, y, radius, 0, 7);
    const arm = radius * Math.sqrt(Math.PI / 2);
    pen.moveTo(x, y - arm);
    pen.lineTo(x + arm, y);
    pen.lineTo(x, y + arm);
    pen.lineTo(x - arm, y);
    pen.closePath();
  }

  fill(i) {
    const look = STATES[this.states[i]];
    if (this.fills !== null && !look.hollow) return this.fills[i];
    if (this.shades === null || look.hollow) return this.palette[look.variable];
    const { values, low, high, diverging, own } = this.shades;
    if (own[i]) return own[i];
    if (Number.isNaN(values[i])) return this.palette.unknown;
    const part = high > low ? (values[i] - low) / (high - low) : 0.5;
    const stops = diverging ? DIVERGING : CIVIDIS;
    return stops[Math.max(0, Math.min(stops.length - 1, Math.round(part * (stops.length - 1))))];
  }

  draw() {
    const pen = this.canvas.getContext("2d");
    this.palette = Object.fromEntries(PALETTE.map((name) => [name, colour(name)]));
    pen.setTransform(1, 0, 0, 1, 0, 0);
    pen.clearRect(0, 0, this.canvas.width, this.canvas.height);
    pen.globalAlpha = this.pointers.length ? 0.5 : 1;
    pen.drawImage(this.edges(), 0, 0);
    pen.globalAlpha = 1;
    pen.setTransform(this.ratio, 0, 0, this.ratio, 0, 0);
    drawAbsentEdges(pen, this);
    if (this.chosen?.edge !== undefined) {
      const [from, to] = this.chosen.edge.map((k) => this.points[k]);
      pen.strokeStyle = this.palette.chosen;
      pen.lineWidth = 4;
      pen.beginPath();
      pen.moveTo(...from);
      pen.lineTo(...to);
      pen.stroke();
    }
    this.drawArrowheads(pen);
    pen.textAlign = "center";
    pen.textBaseline = "middle";
    drawPointers(pen, this);
    drawCuts(pen, this);
    const captions = drawMessageArrows(pen, this);
    this.drawAgents(pen);
    drawWeightsAndCaptions(pen, this, captions);
  }

  // Return a canvas with the edges, cached until the size or theme changes.
  edges() {
    if (this.backdrop !== null && this.backdropColour === this.palette.link) return this.backdrop;
    const made = document.createElement("canvas");
    made.width = this.canvas.width;
    made.height = this.canvas.height;
    const pen = made.getContext("2d");
    pen.scale(this.ratio, this.ratio);
    pen.strokeStyle = this.palette.link;
    const crowd = this.run.links.length > 400;
    pen.lineWidth = crowd ? 0.6 : 1.4;
    pen.globalAlpha = crowd ? Math.max(0.22, Math.min(0.8, 900 / this.run.links.length)) : 1;
    pen.beginPath();
    for (const [i, j] of this.run.links) {
      pen.moveTo(...this.points[i]);
      pen.lineTo(...this.points[j]);
    }
    pen.stroke();
    this.backdropColour = this.palette.link;
    return (this.backdrop = made);
  }

  // Draw an arrowhead at the receiver of each one-way link, just outside its disc, whose size changes.
  drawArrowheads(pen) {
    const length = this.oneWay.length > 400 ? 5 : 10;
    pen.fillStyle = this.palette.dim;
    const absent = new Set(this.absent.map(String));
    for (const [receiver, sender] of this.oneWay) {
      if (absent.has(String([sender, receiver]))) continue;
      const [[x, y], [u, v]] = [this.points[receiver], this.points[sender]];
      const distance = Math.hypot(u - x, v - y) || 1;
      const [dx, dy] = [(u - x) / distance, (v - y) / distance];
      const tip = Math.min(this.radius(receiver) + 2, distance / 2);
      const [base, half] = [tip + length, 0.4 * length];
      pen.beginPath();
      pen.moveTo(x + tip * dx, y + tip * dy);
      pen.lineTo(x + base * dx - half * dy, y + base * dy + half * dx);
      pen.lineTo(x + base * dx + half * dy, y + base * dy - half * dx);
      pen.fill();
    }
  }

  drawAgents(pen) {
    const small = this.count > 200;
    const texts = this.isLarge ? shortenValues(this) : [];
    for (let i = 0; i < this.count; i++) {
      const [x, y] = this.points[i];
      const radius = this.radius(i);
      const look = STATES[this.states[i]];
      const fill = this.fill(i);
      this.outline(pen, i, x, y, radius);
      const isRing = look.hollow || (this.isLarge && this.fills === null);
      pen.fillStyle = isRing ? this.palette.card : fill;
      pen.fill();
      if (isRing || (!small && this.largest > 4)) {
        pen.lineWidth = isRing ? Math.max(2, radius / 14) : 1.5;
        pen.strokeStyle = isRing ? fill : this.palette.card;
        pen.setLineDash(this.isLarge && look.sign ? [6, 4] : []);
        pen.stroke();
        pen.setLineDash([]);
      }
      if (this.isLarge) drawValue(pen, this, i, texts[i]);
      else if (look.sign) drawSign(pen, look.sign, [x, y], Math.max(3, radius / 2), fill);
      if (i === this.chosen?.agent || i === this.cursor) {
        pen.setLineDash(i === this.chosen?.agent ? [] : [4, 3]);
        pen.strokeStyle = this.palette.text;
        pen.lineWidth = 2.5;
        pen.beginPath();
        pen.arc(x, y, radius + 4, 0, 7);
        pen.stroke();
        pen.setLineDash([]);
      }
      drawName(pen, this, i);
    }
  }

  // Handle a key press: Shift and an arrow move between agents, and Enter selects one.
  press(event, choose) {
    const to = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[event.key];
    if (to !== undefined && event.shiftKey) this.move(this.towards(to));
    else if (event.key === "Enter" && this.cursor >= 0) choose({ agent: this.cursor });
    else return;
    event.preventDefault();
    event.stopPropagation();
  }

  move(cursor) {
    this.cursor = cursor;
    this.tip.hidden = cursor < 0;
    if (cursor >= 0) this.tell(cursor);
    this.draw();
  }

  // Return the nearest agent in the given direction.
  towards([across, down]) {
    if (this.cursor < 0) return this.chosen?.agent ?? 0;
    const [x, y] = this.points[this.cursor];
    let [best, least] = [this.cursor, Infinity];
    this.points.forEach(([u, v], i) => {
      const along = (u - x) * across + (v - y) * down;
      const aside = Math.abs((u - x) * down) + Math.abs((v - y) * across);
      const cost = along + 2.5 * aside;
      if (along > 1 && cost < least) [best, least] = [i, cost];
    });
    return best;
  }

  // Return the agent under the pointer, otherwise the edge, otherwise null.
  at(event) {
    const agent = this.agentAt(event);
    if (agent >= 0) return { agent };
    const { left, top } = this.box.getBoundingClientRect();
    const [x, y] = [event.clientX - left, event.clientY - top];
    let [found, least] = [null, 7];
    for (const edge of this.run.links) {
      const gap = this.distanceTo(edge, [x, y]);
      if (gap < least) [found, least] = [{ edge }, gap];
    }
    return found;
  }

  agentAt(event) {
    const box = this.box.getBoundingClientRect();
    const x = event.clientX - box.left;
    const y = event.clientY - box.top;
    let best = -1;
    let least = Math.max(16, this.largest + 2);
    this.points.forEach(([u, v], i) => {
      const gap = Math.hypot(u - x, v - y);
      if (gap < least) [best, least] = [i, gap];
    });
    return best;
  }

  hover(event) {
    const found = this.at(event);
    const i = found?.agent ?? -1;
    this.box.style.cursor = found === null ? "" : "pointer";
    this.tip.hidden = i < 0;
    if (i >= 0) this.tell(i);
  }

  tell(i) {
    const [x, y] = this.points[i];
    const name = this.run.ids[i];
    const about = [nameOf(this.run, i), this.run.labels[name] ?? this.run.roles[name], STATES[this.states[i]].title].filter(Boolean);
    const verb = verbOf(this.sizedBy ?? "", this.way(i));
    const style = { digits: Math.max(4, this.digits), beside: this.beside };
    const size = verb ? `${verb} ${formatValue(Math.abs(this.values[i]), style)}` : formatValue(this.values[i], style);
    const value = this.sizedBy ? `${titleOf(this.sizedBy)}: ${size}` : this.texts[i];
    this.tip.textContent = value && !STATES[this.states[i]].sign ? `${about.join("  ")}\n${value}` : about.join("  ");
    this.tip.style.left = `${Math.max(0, Math.min(x + 14, this.width - 150))}px`;
    this.tip.style.top = `${Math.max(0, y - 44)}px`;
  }
}

export function gradient(diverging) {
  return `linear-gradient(90deg, ${(diverging ? DIVERGING : CIVIDIS).join(", ")})`;
}
