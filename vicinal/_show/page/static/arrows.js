// The messages of the time view: arrows from sending to arrival, and their captions.
// @ts-check

import { distinctColour } from "./colours.js";
import { colour } from "./data.js";
import { crosses, distanceTo, isFree } from "./labels.js";
import { isHeld } from "./steps.js";
import { FONT_SIZE, INK, label, shape, widthOf } from "./svg.js";
import { captionOf } from "./values.js";

/** @import { Box, Message, Point, Scene, Sheet } from "./types.js" */
/** @typedef {{ message: Message, start: Point, end: Point, ink: string, isCause: boolean, isCurrent: boolean, isKey: boolean }} Arrow */
/** @typedef {{ message: Message, box: Box }} Caption */

const MAX_FULL_ARROWS = 70; // among more, only the key ones, which are current, held or lost, have heads and captions
const MANY_CAPTIONS = 10; // among more messages, a broadcast gets one caption
const STUB = 30; // pixels that a message advances if it never arrives
const LOOP = 22; // pixels that a message to oneself rises
const CLEARANCE = 7; // pixels beside a caption within which another arrow could be taken for its own
const CAPTION_PLACES = [0.5, 0.4, 0.6, 0.3, 0.7, 0.2, 0.8, 0.12, 0.88]; // parts of the way, the best first

/**
 * Return the elements of the arrows in sight, and those of their captions.
 * @param {Scene} scene
 * @param {Sheet} sheet
 * @param {Box[]} taken the places that captions must leave free
 */
export function drawMessages(scene, sheet, taken) {
  const inSight = scene.steps.messages.filter((message) => message.leaves <= sheet.last && message.ends + 1 >= sheet.first);
  const arrows = inSight.filter(scene.isShown).map((message) => planArrow(message, scene, sheet));
  const key = arrows.filter(({ isKey }) => isKey);
  const currentOrHeld = key.filter(isCurrentOrHeld); // many losses must not crowd these out
  const current = arrows.filter(({ isCurrent }) => isCurrent);
  const full = [arrows, key, currentOrHeld, current].find(({ length }) => length <= MAX_FULL_ARROWS) ?? [];
  const isFull = new Set(full);
  // On a band, a caption could pass for a value, so a tight diagram has only a few key ones.
  const wanted = sheet.isTight ? [key, currentOrHeld, current].find(({ length }) => length <= MANY_CAPTIONS) ?? [] : full;
  const all = placeCaptions(wanted, full, sheet, taken);
  // Rounds look alike, so there it is clearer to caption just one than some of each.
  const isOneRound = !scene.steps.timed && !(all.isWhole && wanted === arrows);
  const { captions } = isOneRound ? placeCaptions(wanted.filter(({ isCurrent }) => isCurrent), current, sheet, taken) : all;
  const isFaint = (/** @type {Arrow} */ arrow) => isOneRound && !arrow.isCurrent && current.length > 0;
  return {
    arrows: [...drawHairlines(arrows.filter((arrow) => !isFull.has(arrow))), ...full.map((arrow) => drawArrow(arrow, isFaint(arrow)))],
    captions: captions.map((caption) => drawCaption(caption, scene)),
  };
}

/**
 * @param {Message} message
 * @param {Scene} scene
 * @param {Sheet} sheet
 * @returns {Arrow}
 */
function planArrow(message, { steps, step, past }, { x, y, band, lane }) {
  const { from, to, leaves, ends, fate } = message;
  const arrives = fate === "arrived" || fate === "sent";
  const way = from === to ? -1 : Math.sign(y(to) - y(from));
  /** @type {Point} */
  const start = [x(leaves), y(from) + (way * band) / 2];
  /** @type {Point} */
  const end = [x(steps.timed ? ends : ends + 1), from === to ? start[1] : y(to) - (way * band) / 2];
  if (fate === "pending") end[0] = Math.max(end[0], start[0]) + STUB;
  else if (!arrives) end[0] = start[0] + STUB;
  if (!arrives) end[1] -= way * 0.3 * (lane - band);
  const isCause = past !== null && fate === "arrived" && !message.unused && ends <= past[to];
  const ink = chooseInk(message, past === null || isCause);
  // The log lists the messages of a round where they are sent, and those of async agents also where they end.
  const isCurrent = leaves === step || (steps.timed && ends === step && (arrives || fate === "pending"));
  const isDisturbed = steps.timed && (isHeld(message) || fate === "lost");
  return { message, start, end, ink, isCause, isCurrent, isKey: isCurrent || isDisturbed };
}

/** @param {Arrow} arrow */
function isCurrentOrHeld({ isCurrent, message }) {
  return isCurrent || isHeld(message);
}

/**
 * Return the CSS variable of an arrow's colour.
 * @param {Message} message
 * @param {boolean} mayMatter to the current step
 */
function chooseInk(message, mayMatter) {
  if (message.fate === "lost") return "down";
  if (isHeld(message)) return "setup";
  if (message.fate === "unseen" || message.unused) return "dim";
  return mayMatter || message.fate === "pending" ? "playing" : "faint";
}

/** @param {Arrow} arrow */
function pathOf({ message, start, end }) {
  return message.from === message.to ? `M${start}Q${(start[0] + end[0]) / 2},${start[1] - 2 * LOOP} ${end}` : `M${start}L${end}`;
}

/**
 * @param {Arrow} arrow
 * @param {number} part of the way
 * @returns {Point}
 */
function pointOn({ message, start, end }, part) {
  const rise = message.from === message.to ? 4 * part * (1 - part) * LOOP : 0;
  return [start[0] + part * (end[0] - start[0]), start[1] + part * (end[1] - start[1]) - rise];
}

/**
 * Draw a crowd of messages as one path for each look, so that the bands and the current step stand out.
 * @param {Arrow[]} arrows
 */
function drawHairlines(arrows) {
  const looks = new Set(arrows.map(({ ink, isCause }) => `${ink} ${isCause}`));
  return [...looks].map((look) => {
    const alike = arrows.filter(({ ink, isCause }) => `${ink} ${isCause}` === look);
    const opacity = Math.max(0.08, Math.min(0.6, 5 / Math.sqrt(alike.length)));
    const width = alike[0].isCause ? 1.6 : 0.8;
    return shape("path", { d: alike.map(pathOf).join(""), fill: "none", stroke: colour(alike[0].ink), "stroke-width": width, opacity });
  });
}

/**
 * @param {Arrow} arrow
 * @param {boolean} isFaint so that the arrows with captions stand out
 */
function drawArrow(arrow, isFaint) {
  const { message, end, isCause } = arrow;
  const ink = colour(arrow.ink);
  const [x, y] = pointOn(arrow, 0.95);
  const angle = (Math.atan2(end[1] - y, end[0] - x) * 180) / Math.PI;
  const head = message.fate === "lost"
    ? shape("path", { d: `M${end}m-4,-4l8,8m0,-8l-8,8`, "stroke-width": 2 })
    : shape("path", { d: "M0,0l-9,3.6v-7.2z", ...(message.unused ? { fill: colour("card") } : { fill: ink, stroke: "none" }), transform: `translate(${end}) rotate(${angle})` });
  const line = shape("path", { d: pathOf(arrow), "stroke-dasharray": ["unseen", "pending"].includes(message.fate) ? "5 4" : "none" });
  const classes = ["message", message.fate, message.unused && "unused", isCause && "cause", isHeld(message) && "held"].filter(Boolean).join(" ");
  const look = { class: classes, fill: "none", stroke: ink, "stroke-width": isCause ? 2.2 : 1.3, opacity: isFaint ? 0.3 : 1 };
  return shape("g", look, shape("title", {}, message.body), line, head);
}

/**
 * Return the captions that find a free place, and whether every message has one that touches no arrow with another text.
 * Current messages choose first, then held ones, and then lost ones. Only their captions may touch such an arrow. The log has all messages.
 * @param {Arrow[]} wanted those that should get a caption
 * @param {Arrow[]} arrows those that a caption should avoid
 * @param {Sheet} sheet
 * @param {Box[]} taken
 */
function placeCaptions(wanted, arrows, sheet, taken) {
  /** @type {Caption[]} */
  const captions = [];
  let isWhole = true;
  const key = wanted.filter(({ isKey }) => isKey);
  for (const arrow of new Set([...key.filter(({ isCurrent }) => isCurrent), ...key.filter(isCurrentOrHeld), ...key, ...wanted])) {
    const isTold = captions.some(({ message }) => isSameBroadcast(message, arrow.message));
    if (isTold && arrow.isKey && key.length > MANY_CAPTIONS) continue;
    const others = listOthers(arrow, arrows);
    const boxes = [...taken, ...captions.map(({ box }) => box)];
    const clearanceOf = (/** @type {Box} */ { x, y, width }) => Math.min(width / 2 + CLEARANCE, ...others.map((other) => distanceTo(other, [x, y])));
    const places = listPlaces(arrow, sheet);
    const free = places.filter((place) => isFree(place, boxes));
    const clear = free.find((place) => !others.some((other) => crosses(other, place)));
    const box = clear ?? (arrow.isKey ? free.sort((a, b) => clearanceOf(b) - clearanceOf(a))[0] : undefined);
    if (box !== undefined) captions.push({ message: arrow.message, box });
    isWhole &&= clear !== undefined || isTold || places.length === 0; // without a place, it is at the border of the view
  }
  return { captions, isWhole };
}

/**
 * @param {Caption} caption
 * @param {Scene} scene
 */
function drawCaption({ message, box: { x, y, width, height } }, { steps }) {
  const fill = distinctColour(steps.kinds.get(message.kind) ?? 0);
  const tag = shape("rect", { x: x - width / 2, y: y - height / 2, width, height, rx: 4, fill });
  return shape("g", { class: "caption" }, tag, label(captionOf(message), x, y, { fill: INK, "text-anchor": "middle" }));
}

/**
 * Return the boxes in sight that the caption of an arrow may have, the best first.
 * @param {Arrow} arrow
 * @param {Sheet} sheet
 * @returns {Box[]}
 */
function listPlaces(arrow, sheet) {
  const width = widthOf(captionOf(arrow.message)) + 8;
  const height = FONT_SIZE + 4;
  const boxes = CAPTION_PLACES.map((part) => pointOn(arrow, part)).map(([x, y]) => ({ x, y, width, height }));
  return boxes.filter(({ x, y }) => x - width / 2 >= sheet.left && x + width / 2 <= sheet.width && y >= height / 2);
}

/**
 * Return the arrows for which the caption of an arrow must not be taken.
 * @param {Arrow} arrow
 * @param {Arrow[]} arrows
 */
function listOthers({ message }, arrows) {
  return arrows.filter((other) => captionOf(other.message) !== captionOf(message));
}

/**
 * @param {Message} a
 * @param {Message} b
 */
function isSameBroadcast(a, b) {
  return a.from === b.from && a.leaves === b.leaves && captionOf(a) === captionOf(b);
}
