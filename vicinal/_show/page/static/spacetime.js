// The time view of a trace: a space-time diagram with a band for each agent, on which time runs to the right.
// It draws only the steps around the current one, so its cost does not grow with the trace.
// @ts-check

import { drawMessages } from "./arrows.js";
import { drawBand, drawCuts, listTakenBoxes } from "./bands.js";
import { addCaption } from "./caption.js";
import { colour, onResize } from "./data.js";
import { shortenApart } from "./shorten.js";
import { Spacing, countLeading } from "./spacing.js";
import { FONT_FAMILY, FONT_SIZE, label, saveDrawing, shape, widthOf } from "./svg.js";

/** @import { About, Scene, Sheet, Steps } from "./types.js" */

const AXIS = 20; // pixels above the bands, for the rounds or the waits
const FOOT = 14; // pixels below them, for the names of cut links
const MAX_BAND = 20; // pixels
const MAX_NAME = 14; // characters
const CURSOR = 0.7; // the part of the width at which the current step stands in a long trace

export class SpaceTime {
  /**
   * @param {HTMLElement} box
   * @param {string[]} names of all agents
   * @param {number[]} agents from the top
   * @param {{ go: (step: number) => void, choose: (chosen: { agent: number }) => void }} actions for a click on the
   *   diagram, and on an agent's name
   */
  constructor(box, names, agents, { go, choose }) {
    this.box = box;
    this.names = names.map(shortenApart(names, MAX_NAME));
    this.agents = agents;
    this.spacing = new Spacing("", names.length);
    /** @type {Scene | null} */
    this.scene = null;
    /** @type {Sheet | null} */
    this.sheet = null;
    onResize(box, () => this.draw());
    box.addEventListener("click", ({ clientX, clientY }) => {
      const { left, top } = box.getBoundingClientRect();
      const { scene, sheet } = this;
      if (!scene || !sheet) return;
      const [x, y] = [clientX - left, clientY - top];
      if (x >= sheet.left) return go(findNearestStep(scene.steps, sheet, x, y));
      const agent = agents.find((i) => Math.abs(sheet.y(i) - y) <= sheet.lane / 2);
      if (agent !== undefined) choose({ agent });
    });
  }

  /** @param {Scene} scene */
  show(scene) {
    if (scene.name !== this.spacing.name) this.spacing = new Spacing(scene.name, this.names.length);
    this.scene = scene;
    this.draw();
  }

  /** @param {About} about */
  save(about) {
    const drawing = /** @type {SVGElement} */ (this.box.firstElementChild);
    if (this.scene && this.sheet) saveDrawing(addCaption(drawing, about, this.scene, this.sheet), `${about.title}.svg`);
  }

  draw() {
    const { scene, spacing, agents, names } = this;
    const { clientWidth: width, clientHeight: height } = this.box;
    if (width === 0 || !scene?.steps.list[scene.step]) return;
    spacing.extend(scene.steps);
    const sheet = this.measureSheet(scene, width, height);
    this.sheet = sheet;
    const bands = agents.map((i) => drawBand(i, spacing.bands[i], scene, sheet));
    const taken = bands.flatMap((band, row) => listTakenBoxes(band, sheet.y(agents[row]), sheet));
    const cuts = drawCuts(scene, sheet, names, taken);
    const { arrows, captions } = drawMessages(scene, sheet, taken);
    const card = colour("card");
    const now = sheet.x(scene.step);
    const font = { "font-family": FONT_FAMILY, "font-size": FONT_SIZE, "font-weight": 600 };
    this.box.replaceChildren(shape(
      "svg",
      { width, height, viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": "space-time diagram", ...font },
      shape("rect", { width, height, fill: card }),
      ...(scene.past ? [drawPast(scene.past, agents, sheet)] : []),
      ...(scene.steps.timed ? drawWaits(spacing.waits, sheet) : nameRounds(scene.steps, sheet)),
      ...cuts,
      ...markFailure(scene.steps, sheet),
      ...bands,
      ...(scene.past && sheet.isTight ? [fadeOutsidePast(scene.past, agents, sheet)] : []),
      ...arrows,
      shape("path", { class: "on-screen", d: `M${now},${AXIS}V${height}`, stroke: colour("text"), "stroke-dasharray": "2 3" }),
      ...captions,
      shape("rect", { width: sheet.left, height, fill: card }),
      ...agents.map((i) => label(names[i], 2, sheet.y(i), { class: "agent", fill: colour("text") })),
    ));
  }

  /**
   * Stretch a short trace over the width, or scroll a long one to its current step.
   * @param {Scene} scene
   * @param {number} width
   * @param {number} height
   * @returns {Sheet}
   */
  measureSheet({ steps, step }, width, height) {
    const { places, length } = this.spacing;
    const left = Math.ceil(Math.max(...this.names.map(widthOf))) + 10;
    const room = width - left - 4;
    const stretch = Math.max(1, room / length);
    const scroll = Math.max(0, Math.min(places[step] - CURSOR * room, length - room));
    const foot = steps.outages.some(({ link }) => link) ? FOOT : 0;
    const lane = (height - AXIS - foot) / this.agents.length;
    const band = Math.min(MAX_BAND, Math.round(0.7 * lane));
    const rows = new Map(this.agents.map((agent, row) => [agent, row]));
    return {
      left,
      width,
      height,
      lane,
      band,
      isTight: lane - band < FONT_SIZE + 7,
      first: Math.max(0, countLeading(places, (place) => place < scroll) - 1),
      last: countLeading(places, (place) => place <= scroll + room) - 1,
      x: (k) => Math.round(left + 4 + (places[Math.max(0, k)] ?? length) * stretch - scroll),
      y: (agent) => Math.round(AXIS + lane * ((rows.get(agent) ?? 0) + 0.5)),
    };
  }
}

/**
 * Return each agent's latest step that happened before a step, in Lamport's sense, or -1. Return null if the
 * step is a round or a fault, which belong to no agent.
 * @param {Steps} steps
 * @param {number} step
 */
export function findPast(steps, step) {
  const { agent } = steps.list[step];
  if (!steps.timed || agent === undefined) return null;
  const past = steps.histories.map((_, i) => (i === agent ? step : -1));
  for (let k = step; k >= 0; k--) {
    const { type, messages = [] } = steps.list[k].rows[0] ?? {}; // an arrival always begins a step
    if (type !== "arrive" || messages[0].unused) continue;
    const { from, to, leaves } = messages[0];
    if (k <= past[to]) past[from] = Math.max(past[from], leaves);
  }
  return past;
}

/**
 * @param {number[]} past
 * @param {number[]} agents
 * @param {Sheet} sheet
 */
function drawPast(past, agents, { x, y, band, lane, left }) {
  const reach = Math.min(lane, band + 14) / 2; // beyond the band, which hides the shade
  const edges = agents.map((i) => `L${past[i] < 0 ? left : Math.max(left, x(past[i]) + 4)},${y(i) - reach}v${2 * reach}`);
  const d = `M${left},${y(agents[0]) - reach}${edges.join("")}H${left}z`;
  return shape("path", { class: "past", d, fill: colour("focus"), "fill-opacity": 0.16 });
}

/**
 * Tight bands hide most of the shade, so let them fade where it ends.
 * @param {number[]} past
 * @param {number[]} agents
 * @param {Sheet} sheet
 */
function fadeOutsidePast(past, agents, { x, y, band, left, width }) {
  const starts = past.map((step) => (step < 0 ? left : Math.max(left, x(step) + 4)));
  const d = agents.map((i) => `M${starts[i]},${y(i) - band / 2}H${width}v${band}H${starts[i]}z`).join("");
  return shape("path", { d, fill: colour("card"), "fill-opacity": 0.25 });
}

/**
 * @param {Steps} steps
 * @param {Sheet} sheet
 */
function markFailure({ failing }, { x, first, last, height }) {
  if (failing === null || failing < first || failing > last) return [];
  return [shape("path", { class: "failure-mark", d: `M${x(failing)},${AXIS}V${height}`, stroke: colour("down"), "stroke-width": 2 })];
}

/**
 * @param {Map<number, number>} waits
 * @param {Sheet} sheet
 */
function drawWaits(waits, { x, first, last, left, width, height }) {
  const columns = [];
  for (let k = first; k <= last + 1; k++) {
    const seconds = waits.get(k);
    if (seconds === undefined) continue;
    const column = shape("rect", { x: x(k - 1) + 6, y: AXIS, width: x(k) - x(k - 1) - 12, height: height - AXIS, "fill-opacity": 0.09 });
    const words = `+${Number(seconds.toPrecision(2))} s`;
    const middle = (x(k - 1) + x(k)) / 2;
    const isWhole = Math.min(middle - left, width - middle) >= widthOf(words) / 2;
    const text = label(isWhole ? words : "", middle, AXIS / 2, { "text-anchor": "middle" });
    columns.push(shape("g", { class: "wait", fill: colour("dim") }, column, text));
  }
  return columns;
}

/**
 * @param {Steps} steps
 * @param {Sheet} sheet
 */
function nameRounds(steps, { x, first, last, left, width }) {
  const names = [];
  let free = left;
  for (let k = first; k <= last; k++) {
    if (x(k) < free || x(k) + widthOf(steps.nameStep(k)) > width) continue;
    names.push(label(steps.nameStep(k), x(k), AXIS / 2, { fill: colour("dim"), "font-weight": 400 }));
    free = x(k) + widthOf(steps.nameStep(k));
  }
  return names;
}

/**
 * Return the step nearest to a point. A click on a band goes to a step of that agent, if one is close.
 * @param {Steps} steps
 * @param {Sheet} sheet
 * @param {number} x
 * @param {number} y
 */
function findNearestStep(steps, sheet, x, y) {
  let nearest = sheet.first;
  let least = Infinity;
  for (let k = sheet.first; k <= sheet.last; k++) {
    const { agent } = steps.list[k];
    const across = steps.timed ? sheet.x(k) - x : (sheet.x(k) + sheet.x(k + 1)) / 2 - x;
    const distance = Math.hypot(across, agent === undefined || !steps.timed ? sheet.band : sheet.y(agent) - y);
    if (distance >= least) continue;
    nearest = k;
    least = distance;
  }
  return nearest;
}
