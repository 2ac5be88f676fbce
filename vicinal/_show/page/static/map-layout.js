// Where the nodes, lines, arrows and labels of the map of links lie. No label covers another.
// @ts-check

import { crosses, distanceTo, isFree } from "./labels.js";
import { widthOf } from "./svg.js";

/** @import { Box, Line, Point } from "./types.js" */
/** @typedef {{ places: Point[], directed: boolean, links: { ends: [number, number] | null }[] }} Backbone */
/** @typedef {{ width: number, height: number, isTurned: boolean }} Area in a turned one, the nodes' x runs downwards */
/** @typedef {Line & { angle: number, right: Point }} Lane with the unit vector to its right */

// All lengths are in pixels.
export const NODE_RADIUS = 5;
export const MAX_LINE_WIDTH = 7;
const LANE_OFFSET = 6; // from the middle of a directed edge to each of its links
const NODE_CLEARANCE = 13; // from a node to the ends of its directed links
const PRICE_CLEARANCE = 7; // from a price to the lines of other links
const TEXT_HEIGHT = 15;
const TEXT_PADDING = 3; // without which two prices would read as one number
const MARGINS = [44, 30]; // of the nodes, across and down
const NAME_DISTANCES = [10, 20, 30]; // from a node to the nearest edge of its name
const NAME_SIDES = [[0, -1], [0, 1], [1, 0], [-1, 0], [1, -1], [-1, -1], [1, 1], [-1, 1]];
const ARROW_PLACE = 0.75; // as a part of its line
const PRICE_PLACES = [0.5, 0.4, 0.6, 0.3, 0.7, 0.2, 0.8]; // parts of a line, the best first

export class MapLayout {
  /**
   * @param {Backbone} backbone
   * @param {Area} area
   */
  constructor({ places, directed, links }, area) {
    this.area = area;
    this.isDirected = directed;
    const xs = spread(places.map((place) => place[area.isTurned ? 1 : 0]), area.width, MARGINS[0]);
    const ys = spread(places.map((place) => place[area.isTurned ? 0 : 1]), area.height, MARGINS[1]);
    /** @type {Point[]} */
    this.nodes = xs.map((x, k) => [x, ys[k]]);
    /** @type {Map<number, Lane>} by link, for those that join two nodes */
    this.lines = new Map();
    links.forEach(({ ends }, k) => ends !== null && this.lines.set(k, this.findLine(...ends)));
  }

  /**
   * Return the line from one node to another. On a directed backbone, each direction keeps to its right, as on a road,
   * and stops short of the nodes, so that the lines do not pile up there.
   * @param {number} from
   * @param {number} to
   * @returns {Lane}
   */
  findLine(from, to) {
    const [x1, y1] = this.nodes[from];
    const [x2, y2] = this.nodes[to];
    const angle = Math.atan2(y2 - y1, x2 - x1);
    const [cos, sin] = [Math.cos(angle), Math.sin(angle)];
    const aside = this.isDirected ? LANE_OFFSET : 0;
    const short = this.isDirected ? Math.min(NODE_CLEARANCE, Math.hypot(x2 - x1, y2 - y1) / 4) : 0;
    return {
      start: [x1 + short * cos - aside * sin, y1 + short * sin + aside * cos],
      end: [x2 - short * cos - aside * sin, y2 - short * sin + aside * cos],
      angle,
      right: [-sin, cos],
    };
  }

  /**
   * Return the middle of a line's arrow.
   * @param {Lane} line
   * @returns {Point}
   */
  findArrow(line) {
    return pointOn(line, ARROW_PLACE);
  }

  /** The length of the shortest line. */
  get shortestLine() {
    return Math.min(...Array.from(this.lines.values(), ({ start, end }) => Math.hypot(end[0] - start[0], end[1] - start[1])));
  }

  /**
   * Return the boxes of the names and prices that find a free place, by node and by link. Earlier ones choose first.
   * @param {Map<number, string>} names by node
   * @param {Map<number, string>} prices by link
   * @param {number} chosen the link whose price must be shown, or -1
   */
  placeLabels(names, prices, chosen) {
    const size = 2 * NODE_RADIUS;
    const taken = this.nodes.map(([x, y]) => ({ x, y, width: size, height: size }));
    /** @type {{ names: Map<number, Box>, prices: Map<number, Box> }} */
    const placed = { names: new Map(), prices: new Map() };
    const take = (/** @type {Map<number, Box>} */ boxes, /** @type {number} */ k, /** @type {Box[]} */ places) => {
      const box = places.find((place) => isFree(place, taken));
      if (box === undefined) return;
      taken.push(box);
      boxes.set(k, box);
    };
    const chosenPrice = prices.get(chosen);
    if (chosenPrice !== undefined) {
      const places = this.listPricePlaces(chosen, chosenPrice);
      const box = places.find((place) => this.isClearOfOthers(chosen, place) && isFree(place, taken)) ?? places[0];
      taken.push(box);
      placed.prices.set(chosen, box);
    }
    for (const [k, name] of names) take(placed.names, k, this.listNamePlaces(k, name));
    for (const [k, price] of prices) {
      if (k !== chosen) take(placed.prices, k, this.listPricePlaces(k, price).filter((place) => this.isClearOfOthers(k, place)));
    }
    return placed;
  }

  /**
   * Return the places around a node, first those that no line crosses. Each is nearer to it than to any other node.
   * @param {number} node
   * @param {string} name
   */
  listNamePlaces(node, name) {
    const [x, y] = this.nodes[node];
    const width = widthOf(name) + TEXT_PADDING;
    const places = NAME_DISTANCES.flatMap((distance) => NAME_SIDES.map(([across, down]) => {
      const reach = distance / Math.hypot(across, down);
      return this.moveOntoMap({ x: x + across * (reach + width / 2), y: y + down * (reach + TEXT_HEIGHT / 2), width, height: TEXT_HEIGHT });
    }));
    const own = places.filter((place) => this.nodes.every((other) => gapBetween(place, other) >= gapBetween(place, [x, y])));
    const lines = [...this.lines.values()];
    const clear = own.filter((place) => !lines.some((line) => crosses(line, place)));
    return [...clear, ...own];
  }

  /**
   * Return the places beside a link's line. A directed one has them only on the side away from the opposite link.
   * @param {number} link
   * @param {string} price
   */
  listPricePlaces(link, price) {
    const line = /** @type {Lane} */ (this.lines.get(link));
    const width = widthOf(price) + TEXT_PADDING;
    const [across, down] = line.right;
    const distance = (MAX_LINE_WIDTH + Math.abs(across) * width + Math.abs(down) * TEXT_HEIGHT) / 2;
    const sides = this.isDirected ? [distance] : [-distance, distance];
    return PRICE_PLACES.flatMap((part) => {
      const [x, y] = pointOn(line, part);
      return sides.map((side) => this.moveOntoMap({ x: x + side * across, y: y + side * down, width, height: TEXT_HEIGHT }));
    });
  }

  /**
   * Return whether a price can be taken only for that of its own link, because all other lines keep further away.
   * @param {number} link
   * @param {Box} place
   */
  isClearOfOthers(link, place) {
    const own = /** @type {Lane} */ (this.lines.get(link));
    const distance = distanceTo(own, [place.x, place.y]);
    const surroundings = { ...place, width: place.width + 2 * PRICE_CLEARANCE, height: place.height + 2 * PRICE_CLEARANCE };
    for (const other of this.lines.values()) {
      if (other !== own && (crosses(other, surroundings) || distanceTo(other, [place.x, place.y]) < distance + PRICE_CLEARANCE)) return false;
    }
    return true;
  }

  /** @param {Box} box */
  moveOntoMap({ x, y, width, height }) {
    const clamp = (/** @type {number} */ middle, /** @type {number} */ size, /** @type {number} */ room) => Math.max(size / 2, Math.min(middle, room - size / 2));
    return { x: clamp(x, width, this.area.width), y: clamp(y, height, this.area.height), width, height };
  }
}

/**
 * Scale coordinates to fill a length, apart from its margins.
 * @param {number[]} values
 * @param {number} length
 * @param {number} margin
 */
function spread(values, length, margin) {
  const low = Math.min(...values);
  const span = Math.max(...values) - low;
  return values.map((value) => (span > 0 ? margin + ((value - low) / span) * (length - 2 * margin) : length / 2));
}

/**
 * @param {Line} line
 * @param {number} part of the way
 * @returns {Point}
 */
function pointOn({ start, end }, part) {
  return [start[0] + part * (end[0] - start[0]), start[1] + part * (end[1] - start[1])];
}

/**
 * @param {Box} box
 * @param {Point} point
 */
function gapBetween({ x, y, width, height }, point) {
  return Math.hypot(Math.max(0, Math.abs(point[0] - x) - width / 2), Math.max(0, Math.abs(point[1] - y) - height / 2));
}
