// What the drawing of the graph shows beyond dots and lines: large nodes, weights, cut links and messages.
// Each function takes the pen and the `Graph`.

import { nameOf } from "./data.js";
import { shortenApart } from "./shorten.js";
import { STATES } from "./states.js";
import { INK } from "./svg.js";
import { shortText } from "./values.js";

const MAX_CAPTIONS = 40; // more messages than this at once are drawn without their text
const MANY_CAPTIONS = 10; // among more messages, a broadcast gets one caption
const MAX_WEIGHTS = 90; // with more edges, only those of the selection show their weights
const LEAST_FONT = 9; // pixels
const NARROW_CHARACTER = 4.6; // pixels, in that font and squeezed a little
const NAME_LENGTHS = [20, 14, 10, 7]; // characters; the names get the first with which all find a place
const SIDES = [[0, 1], [0, -1], [1, 0], [-1, 0], [1, 1], [-1, 1], [1, -1], [-1, -1]];
const GRAZE = 0.03; // the part of a text's box that may lie on another box, because letters do not fill the corners

const setFont = (pen, size) => (pen.font = `600 ${size}px system-ui, sans-serif`);

// Write a centred text, on a `halo` of that colour if given. It shrinks to fit a `width`, and is then squeezed.
function write(pen, text, [x, y], { size, ink, halo, width = Infinity }) {
  setFont(pen, size);
  setFont(pen, Math.max(LEAST_FONT, Math.min(size, (size * width) / (pen.measureText(text).width + 1))));
  Object.assign(pen, { fillStyle: ink, strokeStyle: halo, lineWidth: 3.5, lineJoin: "round" });
  if (halo) pen.strokeText(text, x, y, Math.min(width, pen.canvas.width));
  pen.fillText(text, x, y, Math.min(width, pen.canvas.width));
}

function stroke(pen, path, strokeStyle, lineWidth, dashes = []) {
  Object.assign(pen, { strokeStyle, lineWidth });
  pen.setLineDash(dashes);
  pen.stroke(new Path2D(path));
  pen.setLineDash([]);
}

// Draw the sign of an outage, which reaches `arm` pixels from its centre.
export function drawSign(pen, sign, [x, y], arm, ink) {
  const [left, right, top, bottom] = [x - arm, x + arm, y - arm, y + arm];
  if (sign === "cross") stroke(pen, `M${left},${top}L${right},${bottom}M${right},${top}L${left},${bottom}`, ink, Math.max(2, arm / 2.5));
  else if (sign === "bars") stroke(pen, `M${x - arm / 2},${top}V${bottom}M${x + arm / 2},${top}V${bottom}`, ink, arm / 1.8);
  else write(pen, sign, [x, y + 1], { size: 2.8 * arm, ink });
}

const inkWithin = (graph, i) => (STATES[graph.states[i]].hollow || graph.fills === null ? graph.palette.text : INK);

// Return the texts of large nodes, as short as they must be to fit. A number only loses digits that it can spare.
export function shortenValues({ texts, digits, beside, largest }) {
  const rounded = texts.map((text) => shortText(text, Math.max(digits, largest < 14 ? 2 : largest < 22 ? 3 : 4), beside));
  const shorten = shortenApart(rounded, Math.floor((1.7 * largest) / NARROW_CHARACTER));
  return rounded.map((text, i) => (Number.isFinite(Number(texts[i])) ? text : shorten(text)));
}

// Write an agent's value into its node, or the outage that hides it.
export function drawValue(pen, graph, i, text) {
  const radius = graph.radius(i);
  const x = graph.points[i][0];
  const look = STATES[graph.states[i]];
  const isBelowName = graph.hasNamesInside && (look.sign || !graph.showsNames);
  const y = graph.points[i][1] + (isBelowName ? 0.25 * radius : 0);
  const width = 1.7 * radius;
  if (look.sign) {
    const ink = graph.palette[`${look.variable}-text`];
    if (radius < 22 || graph.hasNamesInside) return drawSign(pen, look.sign, [x, y], 0.3 * radius, ink);
    drawSign(pen, look.sign, [x, y - 0.28 * radius], 0.24 * radius, ink);
    return write(pen, look.title, [x, y + 0.34 * radius], { size: 0.34 * radius, ink, width });
  }
  const ink = inkWithin(graph, i);
  write(pen, text, [x, y + 1], { size: Math.max(12, 0.6 * radius), ink, width });
}

// Return each name's box {x, y, width, height, text} beside its node, or null where no place is free.
export function placeNames(pen, graph) {
  const names = graph.points.map((_, i) => nameOf(graph.run, i));
  const attempts = NAME_LENGTHS.map((length) => {
    const taken = listNodeBoxes(graph);
    const boxes = names.map(shortenApart(names, length)).map((text, i) => {
      const box = placeName(pen, graph, i, text, taken);
      if (box !== null) taken.push(box);
      return box;
    });
    return { boxes, cost: boxes.filter((box) => box === null).length };
  });
  return cheapest(attempts).boxes;
}

// Of the free sides of a node, a name takes one that is far from its edges. Small nodes are close, so their names
// keep to one side where they can.
function placeName(pen, graph, i, text, taken) {
  const [x, y] = graph.points[i];
  const height = graph.isLarge ? Math.max(11, (text.length > 10 ? 0.3 : 0.38) * graph.largest) : 10;
  setFont(pen, height);
  const width = pen.measureText(text).width + 2;
  const others = graph.run.links.filter((link) => link.includes(i)).map(([a, b]) => graph.points[a === i ? b : a]);
  const boxes = SIDES.map(([across, down], side) => {
    const length = Math.hypot(across, down);
    const reach = (graph.largest + (graph.isLarge ? 7 : 3)) / length;
    const box = { x: x + across * (reach + width / 2), y: y + down * (reach + height / 2), width, height, text };
    if (across === 0) box.x = Math.max(width / 2, Math.min(x, graph.width - width / 2));
    const cosines = others.map(([u, v]) => ((u - x) * across + (v - y) * down) / (length * Math.hypot(u - x, v - y) || 1));
    return { ...box, cost: graph.isLarge ? Math.max(0, ...cosines) + 0.3 * Math.abs(across) * length : side };
  });
  const free = boxes.filter((box) => isFree(box, graph, taken.filter((_, j) => j !== i)));
  return free.length ? cheapest(free) : null;
}

export function drawName(pen, graph, i) {
  if (graph.isLarge && graph.showsNames && !STATES[graph.states[i]].sign) return;
  if (graph.hasNamesInside) {
    const [x, y] = graph.points[i];
    const ink = `${inkWithin(graph, i)}d0`; // fainter than the value
    return write(pen, nameOf(graph.run, i), [x, y - 0.45 * graph.largest], { size: 0.4 * graph.largest, ink });
  }
  if (!graph.nameBoxes[i]) return; // the pointer's tip still names the agent
  const { x, y, height, text } = graph.nameBoxes[i];
  write(pen, text, [x, y], { size: height, ink: graph.palette[graph.isLarge ? "text" : "dim"], halo: graph.palette.card });
}

// Return the way between two nodes: its free length, and the point at a distance along it and to its right.
function wayBetween(graph, from, to) {
  const [[x, y], [u, v]] = [graph.points[from], graph.points[to]];
  const distance = Math.hypot(u - x, v - y) || 1;
  const [dx, dy] = [(u - x) / distance, (v - y) / distance];
  const start = graph.radius(from) + 2;
  return {
    dx,
    dy,
    length: Math.max(1, distance - start - graph.radius(to) - 2),
    at: (ahead, aside = 0) => [x + (start + ahead) * dx - aside * dy, y + (start + ahead) * dy + aside * dx],
  };
}

// Write the weights on the edges, where they avoid the `boxes`, to which their own are added.
function drawWeights(pen, graph, boxes) {
  const { links, weights = [] } = graph.run;
  const weightOf = new Map(links.map((link, k) => [String(link), weights[k] ?? null]));
  const selected = graph.chosen?.edge ?? [graph.chosen?.agent];
  const size = Math.max(11, 0.32 * graph.largest);
  for (const [to, from] of links) {
    const [weight, reverse] = [weightOf.get(String([to, from])), weightOf.get(String([from, to]))];
    if (weight === null || (weight === reverse && to > from)) continue;
    if (links.length > MAX_WEIGHTS && !selected.every((i) => i === to || i === from)) continue;
    const text = shortText(String(weight), 3);
    const way = wayBetween(graph, from, to);
    // If the two directions differ, each weight stands near its receiver.
    const parts = reverse === undefined || reverse === weight ? [0.5, 0.35, 0.65, 0.2, 0.8] : [0.75, 0.9, 0.6];
    const box = findFreeBox(parts.map((part) => way.at(part * way.length)), 0.7 * size * text.length, size, graph, boxes);
    if (box === undefined) continue;
    boxes.push(box);
    const isOnPointer = graph.pointers.some((pointer) => pointer.includes(to) && pointer.includes(from));
    if (isOnPointer) {
      pen.fillStyle = graph.palette.card;
      pen.beginPath();
      pen.ellipse(box.x, box.y, box.width / 2 + 4, 0.7 * size, 0, 0, 2 * Math.PI);
      pen.fill();
    }
    write(pen, text, [box.x, box.y], { size, ink: graph.palette[isOnPointer ? "text" : "dim"], halo: graph.palette.card });
  }
}

// Replace the line of each absent edge by sparse dots.
export function drawAbsentEdges(pen, { absent, points, palette }) {
  if (absent.length === 0) return;
  const path = absent.map((link) => `M${points[Math.min(...link)]}L${points[Math.max(...link)]}`).join("");
  stroke(pen, path, palette.card, 3);
  stroke(pen, path, palette.link, 1.4, [1.5, 8]);
}

// Draw cut and held links as dashes, with a bar in front of each receiver that gets nothing.
export function drawCuts(pen, graph) {
  const cuts = graph.cuts.filter(({ link }) => graph.channels.has(String(link)));
  const inkOf = (state) => (state === "held" ? graph.palette.setup : graph.palette.down);
  for (const { link, state } of cuts) {
    const path = `M${graph.points[link[0]]}L${graph.points[link[1]]}`;
    stroke(pen, path, graph.palette.card, 4);
    stroke(pen, path, inkOf(state), 1.5, [3, 6]);
  }
  for (const { link, state } of cuts) {
    const { at, length } = wayBetween(graph, ...link);
    const arm = Math.max(3, graph.largest / 5);
    stroke(pen, `M${at(0.88 * length, -arm)}L${at(0.88 * length, arm)}`, inkOf(state), arm / 2.2);
  }
}

// Draw each message as an arrow on its own side of the edge. Return the places for their captions.
export function drawMessageArrows(pen, graph) {
  const { messages, palette } = graph;
  const head = Math.max(5, Math.min(13, 0.36 * graph.largest));
  const lane = (graph.pointers.length ? 1.4 : 0.7) * head; // pointers take the middle of their edges
  const captions = [];
  pen.globalAlpha = messages.length > 5 * MAX_CAPTIONS ? 0.45 : 1;
  for (const message of messages) {
    const way = wayBetween(graph, message.from, message.to);
    const tip = head + message.part * (way.length - head);
    const at = (ahead, aside = 0) => way.at(ahead, aside + lane);
    const ink = { lost: palette.down, unseen: palette.dim, unused: palette.dim, held: palette.setup }[message.fate] ?? palette.playing;
    stroke(pen, `M${at(0)}L${at(tip - head / 2)}`, ink, head / 4.5, ["unseen", "pending"].includes(message.fate) ? [5, 4] : []);
    pen.fillStyle = message.fate === "unused" ? palette.card : ink;
    const arrowhead = `M${at(tip)}L${at(tip - head, 0.45 * head)}L${at(tip - head, -0.45 * head)}z`;
    if (message.fate === "lost") drawSign(pen, "cross", at(tip), 0.55 * head, ink);
    else pen.fill(new Path2D(arrowhead));
    if (message.fate === "unused") stroke(pen, arrowhead, ink, 1.5);
    captions.push({ message, way, tip, head, lane });
  }
  pen.globalAlpha = 1;
  return captions;
}

// Write the weights of the edges, and then the `captions` of the messages where there is room.
export function drawWeightsAndCaptions(pen, graph, captions) {
  if (!graph.isLarge) return;
  const boxes = [...graph.nameBoxes.filter(Boolean), ...listNodeBoxes(graph)];
  drawWeights(pen, graph, boxes);
  if (captions.length > MAX_CAPTIONS) return;
  const written = new Set();
  for (const caption of captions) {
    const { from, fate, text } = caption.message;
    const broadcast = `${from} ${fate} ${text}`;
    if (captions.length > MANY_CAPTIONS && written.has(broadcast)) continue;
    if (drawCaption(pen, graph, caption, boxes)) written.add(broadcast);
  }
}

// Draw a message's text beside its arrow, and return whether there was room. The log has it in any case.
function drawCaption(pen, graph, { message, way, tip, head, lane }, boxes) {
  const size = Math.max(10.5, 0.3 * graph.largest);
  setFont(pen, size);
  const [width, height] = [pen.measureText(message.text).width + size, 1.5 * size];
  const aside = (Math.abs(way.dy) * width + Math.abs(way.dx) * height) / 2 + lane + 0.3 * head;
  const places = [tip - head, tip - head - height, 0.7 * tip, 0.5 * tip, 0.25 * tip, 0.5 * way.length]
    .map((ahead) => way.at(ahead, aside))
    .map(([x, y]) => [Math.max(width / 2, Math.min(x, graph.width - width / 2)), y]);
  const box = findFreeBox(places, width, height, graph, boxes);
  if (box === undefined) return false;
  boxes.push(box);
  const isLost = message.fate === "lost";
  Object.assign(pen, { fillStyle: isLost ? graph.palette.card : message.fill, strokeStyle: isLost ? graph.palette.down : graph.palette.card, lineWidth: 1.5 });
  pen.beginPath();
  pen.roundRect(box.x - width / 2, box.y - height / 2, width, height, 5);
  pen.fill();
  pen.stroke();
  write(pen, message.text, [box.x, box.y + 0.5], { size, ink: isLost ? graph.palette["down-text"] : INK });
  return true;
}

const listNodeBoxes = ({ points, largest }) => points.map(([x, y]) => ({ x, y, width: 1.9 * largest, height: 1.9 * largest }));
const cheapest = (boxes) => boxes.reduce((best, box) => (box.cost < best.cost ? box : best));

function overlap(a, b) {
  const across = Math.min(a.width, b.width, (a.width + b.width) / 2 - Math.abs(a.x - b.x));
  const down = Math.min(a.height, b.height, (a.height + b.height) / 2 - Math.abs(a.y - b.y));
  return Math.max(0, across) * Math.max(0, down);
}

// Return whether a box lies within the drawing, and on none of the `taken` ones.
function isFree(box, { width, height }, taken) {
  const area = box.width * box.height;
  const outside = area - overlap(box, { x: width / 2, y: height / 2, width, height });
  return outside < 1 && taken.reduce((sum, other) => sum + overlap(box, other), 0) <= GRAZE * area;
}

// Return the box at the first of the places that is free, if any is.
function findFreeBox(places, width, height, graph, taken) {
  return places.map(([x, y]) => ({ x, y, width, height })).find((box) => isFree(box, graph, taken));
}
