// The agents of the time view, as bands in the colours of their nodes, and the outages of agents and links.
// @ts-check

import { colour } from "./data.js";
import { isFree } from "./labels.js";
import { clip } from "./shorten.js";
import { PADDING, countLeading, measureLabel } from "./spacing.js";
import { STATES, compareOutages, titleOfOutage } from "./states.js";
import { FONT_SIZE, INK, label, shape, widthOf } from "./svg.js";
import { nameLinks } from "./values.js";

/** @import { Box, Outage, Scene, Segment, Sheet } from "./types.js" */

const MAX_LINK_TEXT = 48; // characters

/**
 * Return the elements of an agent's band, with each new value and each outage written on it.
 * @param {number} agent
 * @param {Segment[]} segments
 * @param {Scene} scene
 * @param {Sheet} sheet
 */
export function drawBand(agent, segments, scene, sheet) {
  const y = sheet.y(agent);
  const parts = [shape("path", { d: `M${sheet.left},${y}H${sheet.width}`, stroke: colour("edge") })];
  const first = Math.max(0, countLeading(segments, ({ step }) => step <= sheet.first) - 1);
  const outages = scene.steps.outages.filter((outage) => outage.agent === agent && isInSight(outage, sheet));
  for (let k = first; k < segments.length && segments[k].step <= sheet.last; k++) {
    const { step, text, isOld, caption, ending, width } = segments[k];
    const end = segments[k + 1]?.step ?? Infinity;
    if (text === null) continue;
    const fill = scene.colourOf(segments[k]);
    if (ending) parts.push(...drawEnding(segments[k], fill, y, sheet));
    for (const [from, to] of ending ? [] : listPresences(step, end, outages)) {
      const bar = spanOf(from, to, y, sheet);
      parts.push(shape("rect", { ...bar, fill, "fill-opacity": isOld ? 0.35 : 1, stroke: colour("card") }));
      if (bar.width + 1 >= width) parts.push(label(caption, bar.x + PADDING, y, { class: "value", fill: INK }));
    }
  }
  // Outages may overlap, as a crash and the end of its process do, but only one state shows.
  const signs = outages.flatMap((outage, k) => {
    const stronger = outages.filter((other) => compareOutages(other, outage) > 0);
    const isRepeated = outages.slice(0, k).some(({ to, state }) => state === outage.state && to >= outage.to);
    return isRepeated ? [] : listPresences(outage.from, outage.to, stronger).flatMap(([from, to]) => drawAbsence({ ...outage, from, to }, y, sheet));
  });
  return shape("g", { class: "band", "font-size": Math.min(FONT_SIZE, sheet.band - 1) }, ...parts, ...signs);
}

/**
 * Return the end of a band: a value that came with the agent's return, a bar, and what it has returned. An end that
 * lies before the part in sight stays at the left edge, with the agent's last value.
 * @param {Segment} segment
 * @param {string} fill
 * @param {number} y
 * @param {Sheet} sheet
 */
function drawEnding(segment, fill, y, { x, band, left, width: right }) {
  const { step, ending } = segment;
  const caption = x(step) < left ? segment.value : segment.caption;
  const start = Math.max(left, x(step));
  const end = start + measureLabel(caption);
  const width = measureLabel(caption) + measureLabel(ending);
  const box = { y: y - band / 2, height: band };
  const parts = [shape("rect", { ...box, x: start, width, fill: colour("card") })];
  if (caption) parts.push(shape("rect", { ...box, x: start, width: end - start, fill }));
  if (caption && end <= right) parts.push(label(caption, start + PADDING, y, { class: "value", fill: INK }));
  parts.push(shape("path", { d: `M${end},${box.y}v${band}`, stroke: colour("text"), "stroke-width": 2 }));
  if (start + width <= right) parts.push(label(ending, end + PADDING, y, { class: "ending", fill: colour("text") }));
  return parts;
}

/**
 * Return what captions must leave free of a band: all of it, or in a tight diagram its labels.
 * @param {Element} band
 * @param {number} y
 * @param {Sheet} sheet
 * @returns {Box[]}
 */
export function listTakenBoxes(band, y, { isTight, band: height }) {
  if (!isTight) return [{ x: 0, y, width: Infinity, height }];
  return [...band.querySelectorAll("text")].map((text) => {
    const width = widthOf(text.textContent);
    return { x: Number(text.getAttribute("x")) + width / 2, y, width, height };
  });
}

/**
 * Return the intervals between two steps in which an agent has none of its outages, which are in order.
 * @param {number} start
 * @param {number} end
 * @param {Outage[]} outages
 */
function listPresences(start, end, outages) {
  const intervals = [];
  for (const { from, to } of [...outages, { from: end, to: end }]) {
    if (start < Math.min(from, end)) intervals.push([start, Math.min(from, end)]);
    start = Math.max(start, to);
  }
  return intervals;
}

/**
 * @param {Outage} outage
 * @param {number} y
 * @param {Sheet} sheet
 */
function drawAbsence({ from, to, state, kind }, y, sheet) {
  const title = titleOfOutage({ state, kind });
  const { variable } = STATES[/** @type {keyof typeof STATES} */ (state)];
  const ink = colour(variable);
  const { x, width } = spanOf(from, to, y, sheet);
  const titleWidth = measureLabel(title);
  const hasTitle = titleWidth <= width;
  const d = `M${x + (hasTitle ? titleWidth : 0)},${y}H${x + width}`;
  const dashes = shape("path", { d, stroke: ink, "stroke-width": 2, "stroke-dasharray": "4 3" });
  return hasTitle ? [dashes, label(title, x + PADDING, y, { class: "absence", fill: colour(`${variable}-text`) })] : [dashes];
}

/**
 * Frame each outage of links, over the agents that it concerns, and name these links below it if that place is free.
 * @param {Scene} scene
 * @param {Sheet} sheet
 * @param {string[]} names of all agents
 * @param {Box[]} taken the places of other texts, to which those of the names are added
 */
export function drawCuts({ steps }, sheet, names, taken) {
  /** @type {Map<string, { outage: Outage, links: [number, number][] }>} */
  const faults = new Map();
  for (const outage of steps.outages) {
    if (outage.link === undefined || !isInSight(outage, sheet)) continue;
    const key = `${outage.from} ${outage.to} ${outage.state}`;
    const fault = faults.get(key) ?? { outage, links: [] };
    fault.links.push(outage.link);
    faults.set(key, fault);
  }
  return [...faults.values()].map(({ outage, links }) => {
    const heights = links.flat().map(sheet.y);
    const top = Math.min(...heights);
    const bottom = Math.max(...heights);
    const { x, width } = spanOf(outage.from, outage.to, top, sheet);
    const variable = outage.state === "held" ? "setup" : "down";
    const ink = colour(variable);
    const frame = shape("rect", { x, y: top, width, height: bottom - top, "fill-opacity": 0.08, stroke: ink, "stroke-dasharray": "3 5" });
    const text = `${outage.state} ${nameLinks(links, names)}`;
    const room = Math.min(MAX_LINK_TEXT, Math.floor((text.length * width) / widthOf(text)));
    const words = room < outage.state.length ? "" : clip(text, room);
    const heightsOfName = [...(sheet.isTight ? [] : [bottom + sheet.band / 2 + 8]), sheet.height - FONT_SIZE / 2];
    const places = heightsOfName.map((y) => ({ x: x + 2 + widthOf(words) / 2, y, width: widthOf(words), height: FONT_SIZE - 1 }));
    const place = places.find((box) => isFree(box, taken));
    if (place) taken.push(place);
    const caption = place ? label(words, x + 2, place.y, { "font-size": FONT_SIZE - 1, fill: colour(`${variable}-text`) }) : "";
    return shape("g", { class: "cut", fill: ink }, shape("title", {}, text), frame, caption);
  });
}

/**
 * @param {Outage} outage
 * @param {Sheet} sheet
 */
function isInSight({ from, to }, { first, last }) {
  return from <= last && to >= first;
}

/**
 * Return the part of a band between two steps that is in sight.
 * @param {number} from
 * @param {number} to
 * @param {number} y
 * @param {Sheet} sheet
 */
function spanOf(from, to, y, sheet) {
  const x = Math.max(sheet.left, sheet.x(from));
  return { x, y: y - sheet.band / 2, width: Math.max(0, Math.min(sheet.width, sheet.x(to)) - x), height: sheet.band };
}
