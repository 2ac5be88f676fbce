// The words around a saved time view, which must be understood without its page.
// @ts-check

import { colour } from "./data.js";
import { FONT_SIZE, label, shape, widthOf } from "./svg.js";

/** @import { About, Scene, Sheet } from "./types.js" */

const LINE = FONT_SIZE + 5; // pixels
const MARGIN = 6;
// What the parts of a drawing mean, by their selector.
const KEY = {
  ".absence": "A dashed line stands for an agent while it is away.",
  ".cut": "A dashed frame marks links that are cut or held.",
  ".failure-mark": "The red line marks the failure.",
};

/**
 * Return a copy of a drawing, below its title and its failure, and above its faults and its key.
 * @param {SVGElement} drawing
 * @param {About} about
 * @param {Scene} scene
 * @param {Sheet} sheet
 */
export function addCaption(drawing, about, scene, sheet) {
  const { width } = sheet;
  let height = MARGIN;
  const write = (/** @type {string} */ text, /** @type {string} */ ink, weight = 400) => {
    return wrap(text, width - 2 * MARGIN).map((line) => {
      height += LINE;
      return label(line, MARGIN, height - LINE / 2, { fill: colour(ink), "font-weight": weight });
    });
  };
  const above = [...write(about.title, "text", 600), ...write(about.failure && `Failure: ${about.failure}`, "down-text", 600)];
  const body = /** @type {SVGElement} */ (drawing.cloneNode(true));
  body.setAttribute("y", String(height));
  height += sheet.height + MARGIN;
  const below = [...write(about.faults, "text"), ...write(explain(drawing, about, scene, sheet), "dim")];
  height += MARGIN;
  const font = { "font-family": drawing.getAttribute("font-family") ?? "", "font-size": FONT_SIZE };
  const background = shape("rect", { width, height, fill: colour("card") });
  return shape("svg", { width, height, viewBox: `0 0 ${width} ${height}`, ...font }, background, ...above, body, ...below);
}

/**
 * @param {SVGElement} drawing
 * @param {About} about
 * @param {Scene} scene
 * @param {Sheet} sheet
 */
function explain(drawing, { filter }, { steps, step, name, past }, { first, last }) {
  const hasLosses = steps.messages.some(({ fate, leaves, ends }) => fate === "lost" && leaves <= last && ends >= first);
  const end = Number.isFinite(steps.list[last].at) ? steps.nameStep(last) : "the end";
  return [
    `Time runs to the right, not to scale, from ${steps.nameStep(first)} to ${end}.`,
    `Each band is an agent${steps.values.has(name) ? `, and shows its value of "${name}"` : ""}.`,
    `Arrows are ${filter ? `the messages of ${filter}` : "messages"}${hasLosses ? ", and a cross ends a lost one" : ""}.`,
    ...Object.entries(KEY).filter(([selector]) => drawing.querySelector(selector)).map(([, sentence]) => sentence),
    ...(past ? [`The shade covers all that could have influenced the step at ${steps.nameStep(step)}.`] : []),
  ].join(" ");
}

/**
 * Break a text into lines between its words.
 * @param {string} text
 * @param {number} width
 */
function wrap(text, width) {
  /** @type {string[]} */
  const lines = [];
  for (const word of text.match(/\S{1,30}\s*/g) ?? []) {
    if (lines.length && widthOf(lines.at(-1) + word) <= width) lines[lines.length - 1] += word;
    else lines.push(word);
  }
  return lines;
}
