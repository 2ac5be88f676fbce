// The shared links view: a map and a table with the load and price of each link, and the route of the chosen flow.

import { number, onResize } from "./data.js";
import { shortenApart } from "./shorten.js";
import { hasBrokenOff } from "./states.js";
import { shape } from "./svg.js";
import { element } from "./verdict.js";

const FULL = 0.995; // a link counts as full at this fraction of its capacity
const NAMED = 40; // hide the map's labels above this many nodes
const [PRICE_WIDTH, TEXT_HEIGHT] = [36, 12]; // of the labels, in pixels
const NAME_OFFSET = 14; // from a node to the middle of its name, in pixels
const WIDE_CHARACTER = 11; // pixels
const LANE_OFFSET = 8; // from the middle of a directed edge to each of its links, in pixels
const ARROW = "M7,0L-6,-7v14z"; // it points to the right
const ARROW_PLACE = 0.72; // as a part of its link's length, beyond the price

export class Network {
  constructor(box, run, choose) {
    Object.assign(this, { box, run, choose, series: [], round: 0, chosen: null, route: new Set() });
    this.map = box.querySelector("svg");
    this.list = box.querySelector("tbody");
    this.links = run.network.links;
    this.laneOffset = run.network.directed ? LANE_OFFSET : 0;
    this.map.toggleAttribute("hidden", run.network.names.length === 0);
    this.build();
    onResize(this.map, () => this.place());
  }

  build() {
    const { names, directed } = this.run.network;
    this.lines = this.links.map((link) => {
      const line = shape("g", { class: "link" });
      const arrows = directed && link.ends !== null ? [shape("path", { class: "arrow", d: ARROW })] : [];
      line.append(shape("line", { class: "wide" }), shape("line", { class: "load" }), ...arrows, shape("text", {}));
      line.addEventListener("click", () => this.choose(link.name));
      return line;
    });
    this.spots = names.map(() => {
      const spot = shape("g", { class: "place" });
      spot.append(shape("circle", { r: 5 }), shape("text", {}));
      return spot;
    });
    // A route also passes edges that are no links, because their one user can never fill them.
    this.routes = shape("path", { class: "routes" });
    this.way = shape("path", { class: "way" });
    this.map.replaceChildren(this.routes, this.way, ...this.lines, ...this.spots);
    this.rows = this.links.map((link) => {
      const row = element("tr");
      const name = element("button", link.label);
      name.type = "button";
      name.addEventListener("click", () => this.choose(link.name));
      const load = element("td");
      load.append(element("progress"), element("span"));
      const first = element("th");
      first.append(name);
      row.append(first, load, element("td"), element("td", link.capacity === null ? "" : number(link.capacity)));
      return row;
    });
    this.list.replaceChildren(...this.rows);
  }

  // Position the nodes and links on the map.
  place() {
    const { width, height } = this.map.getBoundingClientRect();
    if (!width || !this.spots.length) return;
    // Scale the axes separately to fill the area and leave room for labels.
    const scaled = (k, size, margin) => {
      const all = this.run.network.places.map((spot) => spot[k]);
      const [low, span] = [Math.min(...all), Math.max(...all) - Math.min(...all)];
      return all.map((value) => (span > 0 ? margin + ((value - low) / span) * (size - 2 * margin) : size / 2));
    };
    const ys = scaled(1, height, 26 + this.laneOffset);
    const at = scaled(0, width, 52).map((x, k) => [x, ys[k]]);
    this.spots.forEach((spot, k) => spot.setAttribute("transform", `translate(${at[k].join()})`));
    this.at = at;
    set(this.routes, { d: Object.values(this.run.network.routes).map((route) => this.trace(route)).join("") });
    this.size = { width, height };
    this.shorten = shortenApart(this.run.network.names, Math.floor(width / WIDE_CHARACTER));
    this.priceBoxes = this.links.flatMap(({ ends }, k) => (ends === null ? [] : [this.placeLink(this.lines[k], ends)]));
    this.showWay();
  }

  // Return the line from one node to another, and the unit vector to its `right`. On a directed backbone, each
  // direction keeps to its right, as on a road.
  findLine(from, to) {
    const [[x1, y1], [x2, y2]] = [this.at[from], this.at[to]];
    const angle = Math.atan2(y2 - y1, x2 - x1);
    const right = { x: -Math.sin(angle), y: Math.cos(angle) };
    const shift = (x, y) => [x + this.laneOffset * right.x, y + this.laneOffset * right.y];
    return { start: shift(x1, y1), end: shift(x2, y2), angle, right };
  }

  // Position a link's line, its price and any arrow. Return the box of the price.
  placeLink(group, ends) {
    const { start: [x1, y1], end: [x2, y2], angle, right } = this.findLine(...ends);
    for (const line of group.querySelectorAll("line")) set(line, { x1, y1, x2, y2 });
    const price = { x: (x1 + x2) / 2, y: (y1 + y2) / 2, width: PRICE_WIDTH };
    if (this.run.network.directed) {
      const place = [x1 + ARROW_PLACE * (x2 - x1), y1 + ARROW_PLACE * (y2 - y1)];
      set(group.querySelector(".arrow"), { transform: `translate(${place.join()}) rotate(${(180 * angle) / Math.PI})` });
      // The price stands on the side that faces away from the opposite link.
      price.x += right.x * (LANE_OFFSET + PRICE_WIDTH / 2);
      price.y += right.y * (LANE_OFFSET + TEXT_HEIGHT / 2);
    }
    set(group.lastChild, { x: price.x, y: price.y + 4 });
    return price;
  }

  // Return the path data of a route through these nodes.
  trace(nodes) {
    const lines = nodes.slice(1).map((node, k) => this.findLine(nodes[k], node));
    const points = new Set(lines.flatMap(({ start, end }) => [start.join(), end.join()])); // undirected lines share their ends
    return points.size ? `M${[...points].join("L")}` : "";
  }

  // Mark the route of the chosen agent, and name its nodes even on a crowded map.
  showWay() {
    if (!this.at) return;
    const { names, routes } = this.run.network;
    const way = routes[this.agent] ?? [];
    set(this.way, { d: this.trace(way) });
    this.spots.forEach(({ lastChild: name }, k) => {
      name.textContent = names.length <= NAMED || way.includes(k) ? this.shorten(names[k]) : "";
    });
    this.placeNames();
  }

  // A name takes the first place at which it hides no other text: above its node, below it, shifted to a side, or
  // a line further away. It always lies within the map.
  placeNames() {
    const taken = [...this.priceBoxes];
    const isFree = (box) => box.y >= TEXT_HEIGHT / 2 && box.y <= this.size.height - TEXT_HEIGHT / 2 && !taken.some((other) => overlap(box, other));
    const distances = [0, TEXT_HEIGHT].map((more) => NAME_OFFSET + this.laneOffset + more);
    const widths = this.spots.map(({ lastChild: name }) => name.getComputedTextLength());
    widths.forEach((width, k) => {
      if (width === 0) return;
      const [x, y] = this.at[k];
      const half = width / 2;
      const middles = [x, x + half, x - half].map((middle) => Math.max(half, Math.min(middle, this.size.width - half)));
      const places = distances.flatMap((distance) => middles.flatMap((middle) => [y - distance, y + distance].map((top) => ({ x: middle, y: top, width }))));
      const place = places.find(isFree) ?? places[0];
      taken.push(place);
      set(this.spots[k].lastChild, { x: place.x - x, y: place.y - y + 4 });
    });
  }

  // Return the names of the nodes that an agent's flow passes, or none if it has no route.
  routeOf(agent) {
    const { names, routes } = this.run.network;
    return (routes[agent] ?? []).map((node) => names[node]);
  }

  // Return a link's load or price in the current round, or undefined if unknown.
  value(key, name) {
    const series = this.series.find((each) => each.key === key);
    const column = series?.names.indexOf(name) ?? -1;
    if (column < 0) return undefined;
    const after = series.rounds.findIndex((round) => round > this.round);
    return series.values[after < 0 ? series.rounds.length - 1 : after - 1]?.[column] ?? undefined;
  }

  get caption() {
    const hasLoads = this.series.some(({ key }) => key === "loads");
    if (this.sketch.live) return "Loads and prices are shown when the run has ended.";
    if (hasBrokenOff(this.sketch)) return "The run has no result, so the links' loads are not known. The curves show what the agents had reached.";
    if (this.spots.length === 0) return ""; // there is no map
    const prices = this.run.network.directed ? "Each direction is a link, with its price beside it." : "The number is the link's price.";
    return `${hasLoads ? "Width: fraction of the capacity in use; orange: full. " : ""}${prices}`;
  }

  // Update the view. `prices` holds the prices of links that are agents, and `route` the links of the
  // selected `agent`.
  show({ round, sketch, chosen, agent, route, prices }) {
    Object.assign(this, { round, sketch, chosen, agent, route, prices });
    this.showWay();
    this.box.querySelector(".quiet").textContent = this.caption;
    this.links.forEach(({ name }, k) => {
      const load = this.value("loads", name);
      const price = this.value("prices", name) ?? prices.get(name);
      const [line, row] = [this.lines[k], this.rows[k]];
      const marks = [load >= FULL ? "full" : "", route.has(name) ? "route" : "", name === chosen ? "chosen" : ""].join(" ");
      line.setAttribute("class", `link ${marks}`);
      row.className = marks;
      set(line.children[1], { "stroke-width": load === undefined ? 2 : 1 + 9 * Math.min(load, 1) });
      line.lastChild.textContent = price === undefined ? "" : number(price, 3);
      row.querySelector("progress").hidden = load === undefined;
      row.querySelector("progress").value = load ?? 0;
      row.querySelector("span").textContent = load === undefined ? "–" : `${(100 * load).toFixed(1)} %`;
      row.children[2].textContent = price === undefined ? "–" : number(price, 4);
    });
  }
}

// Return whether the boxes of two texts, each with its middle and its width, overlap.
function overlap(a, b) {
  return Math.abs(a.x - b.x) < (a.width + b.width) / 2 && Math.abs(a.y - b.y) < TEXT_HEIGHT;
}

function set(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}
