// The shared links view: a map and a table with the load and price of each link, and the route of the chosen flow.

import { onResize } from "./data.js";
import { MAX_LINE_WIDTH, MapLayout, NODE_RADIUS } from "./map-layout.js";
import { formatCount, formatLimit, formatLoad, formatNumber, largestSize } from "./numbers.js";
import { shortenApart } from "./shorten.js";
import { hasBrokenOff } from "./states.js";
import { shape } from "./svg.js";
import { element } from "./verdict.js";

const FULL = 0.995; // a link counts as full at this fraction of its capacity
// A larger map labels only the chosen link or route.
const MAX_NAMED = 40; // nodes
const MAX_PRICED = 120; // links
const WIDE_CHARACTER = 11; // pixels
const HEIGHTS = [200, 280, 360, 440, 520, 600]; // pixels
const NARROW = 450; // pixels; such a map may be turned, unless the user has placed its nodes, so that its long side runs downwards
const MIN_LINE = 45; // pixels that a line needs for its arrow and its price
const TYPICAL_PRICE = "0.000"; // the height must not change with the prices of each round
const ARROW = "M7,0L-5,-5v10z"; // it points to the right

export class Network {
  constructor(box, run, choose) {
    Object.assign(this, { box, run, choose, series: [], round: 0, chosen: null, route: new Set() });
    this.map = box.querySelector("svg");
    this.list = box.querySelector("tbody");
    this.links = run.network.links;
    this.readings = new Map(); // link -> its `load`, and the text of its `price`, in the current round
    this.map.toggleAttribute("hidden", run.network.names.length === 0);
    box.style.setProperty("--links", this.links.length);
    this.build();
    onResize(this.map, () => this.place());
  }

  build() {
    const { names, directed } = this.run.network;
    this.lines = this.links.map((link) => {
      const line = shape("g", { class: "link" }, shape("title", {}, link.label));
      const arrows = directed && link.ends !== null ? [shape("path", { class: "arrow", d: ARROW })] : [];
      line.append(shape("line", { class: "wide" }), shape("line", { class: "load" }), ...arrows, shape("text", {}));
      line.addEventListener("click", () => this.choose(link.name));
      return line;
    });
    this.spots = names.map((name) => shape("g", { class: "place" }, shape("circle", { r: NODE_RADIUS }, shape("title", {}, name)), shape("text", {})));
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
      row.append(first, load, element("td"), element("td", link.capacity === null ? "" : formatLimit(link.capacity)));
      return row;
    });
    this.list.replaceChildren(...this.rows);
  }

  // Position the nodes and links on the map.
  place() {
    const { width } = this.map.getBoundingClientRect();
    if (!width || !this.spots.length || width === this.layout?.area.width) return;
    this.shorten = shortenApart(this.run.network.names, Math.floor(width / WIDE_CHARACTER));
    // The details narrow the map. It then keeps its shape, or the row that was clicked would move away.
    const pageWidth = document.body.clientWidth;
    if (pageWidth !== this.pageWidth) this.area = this.chooseArea(width);
    this.pageWidth = pageWidth;
    this.layout = new MapLayout(this.run.network, { ...this.area, width });
    this.map.style.height = `${this.area.height}px`;
    this.spots.forEach((spot, k) => spot.setAttribute("transform", `translate(${this.layout.nodes[k].join()})`));
    set(this.routes, { d: Object.values(this.run.network.routes).map((route) => this.trace(route)).join("") });
    for (const [k, line] of this.layout.lines) {
      const { start: [x1, y1], end: [x2, y2], angle } = line;
      for (const part of this.lines[k].querySelectorAll("line")) set(part, { x1, y1, x2, y2 });
      const transform = `translate(${this.layout.findArrow(line).join()}) rotate(${(180 * angle) / Math.PI})`;
      this.lines[k].querySelector(".arrow")?.setAttribute("transform", transform);
    }
    if (this.sketch) this.showLabels();
  }

  // Return the lowest area in which every line and label has room, or else the one that lacks the fewest.
  chooseArea(width) {
    const names = this.listNames([]);
    const turns = width < NARROW && !this.run.network.pinned ? [false, true] : [false];
    const areas = HEIGHTS.flatMap((height) => turns.map((isTurned) => ({ width, height, isTurned })));
    let best = { shortage: Infinity };
    for (const area of areas) {
      const layout = new MapLayout(this.run.network, area);
      const priced = this.links.length <= MAX_PRICED ? [...layout.lines.keys()] : [];
      const placed = layout.placeLabels(names, new Map(priced.map((k) => [k, TYPICAL_PRICE])), -1);
      const lacking = names.size - placed.names.size + priced.length - placed.prices.size;
      const shortage = lacking + Math.max(0, 1 - layout.shortestLine / MIN_LINE);
      if (shortage < best.shortage) best = { area, shortage };
      if (shortage === 0) break;
    }
    return best.area;
  }

  // Return the path data of a route through these nodes.
  trace(nodes) {
    const lines = nodes.slice(1).map((node, k) => this.layout.findLine(nodes[k], node));
    const points = new Set(lines.flatMap(({ start, end }) => [start.join(), end.join()])); // undirected lines share their ends
    return points.size ? `M${[...points].join("L")}` : "";
  }

  // Return the names that the map should show, by node. The `wanted` nodes come first, even on a large map.
  listNames(wanted) {
    const { names } = this.run.network;
    const nodes = [...wanted, ...(names.length <= MAX_NAMED ? names.keys() : [])];
    return new Map(nodes.map((k) => [k, this.shorten(names[k])]));
  }

  // Return the prices that the map should show, by link. Those of the selection come first, even on a large map.
  listPrices() {
    const all = [...this.layout.lines.keys()];
    const wanted = all.filter((k) => this.links[k].name === this.chosen || this.route.has(this.links[k].name));
    const links = [...wanted, ...(this.links.length <= MAX_PRICED ? all : [])];
    return new Map(links.map((k) => [k, this.readings.get(this.links[k].name).price]).filter(([, price]) => price));
  }

  // Mark the route of the chosen agent, write the labels that find a place, and say what the map shows.
  showLabels() {
    if (this.layout) {
      const way = this.run.network.routes[this.agent] ?? [];
      const chosen = this.links.findIndex(({ name }) => name === this.chosen);
      const names = this.listNames(this.links[chosen]?.ends ?? way);
      const prices = this.listPrices();
      this.placed = this.layout.placeLabels(names, prices, chosen);
      set(this.way, { d: this.trace(way) });
      this.spots.forEach((spot, k) => write(spot.lastChild, names.get(k), this.placed.names.get(k), this.layout.nodes[k]));
      this.lines.forEach((line, k) => write(line.lastChild, prices.get(k), this.placed.prices.get(k), [0, 0]));
    }
    this.box.querySelector(".quiet").textContent = this.caption;
  }

  // Return the names of the nodes that an agent's flow passes, or none if it has no route.
  routeOf(agent) {
    const { names, routes } = this.run.network;
    return (routes[agent] ?? []).map((node) => names[node]);
  }

  // Return each link's load or price in the current round, or undefined if unknown.
  listValues(key) {
    const series = this.series.find((each) => each.key === key);
    if (series === undefined) return [];
    const after = series.rounds.findIndex((round) => round > this.round);
    const row = series.values[after < 0 ? series.rounds.length - 1 : after - 1];
    const values = new Map(series.names.map((name, column) => [name, row?.[column] ?? undefined]));
    return this.links.map(({ name }) => values.get(name));
  }

  get caption() {
    if (this.sketch.live) return "Loads and prices are shown when the run has ended.";
    if (hasBrokenOff(this.sketch)) return "The run has no result, so the links' loads are not known. The curves show what the agents had reached.";
    if (!this.layout) return ""; // there is no map
    const { directed, names } = this.run.network;
    const readings = Array.from(this.layout.lines.keys(), (k) => this.readings.get(this.links[k].name));
    const priced = readings.filter(({ price }) => price).length;
    const shown = this.placed.prices.size;
    const sentences = [];
    if (readings.some(({ load }) => load !== undefined)) sentences.push("Width: fraction of the capacity in use; orange: full.");
    if (directed) sentences.push("Each direction is a link.");
    if (shown > 0) sentences.push("The number beside a link is its price.");
    if (shown < priced) sentences.push(`There is no room for ${priced - shown} of ${formatCount(priced, "price")}: choose a link, or see the table.`);
    if (this.placed.names.size < names.length) sentences.push("Choose a link to see the names of its ends.");
    return sentences.join(" ");
  }

  // Update the view. `prices` holds the prices of links that are agents, and `route` the links of the
  // selected `agent`.
  show({ round, sketch, chosen, agent, route, prices }) {
    Object.assign(this, { round, sketch, chosen, agent, route });
    const loads = this.listValues("loads");
    const recorded = this.listValues("prices");
    const values = this.links.map(({ name }, k) => recorded[k] ?? prices.get(name) ?? NaN);
    const beside = largestSize(values);
    this.links.forEach(({ name }, k) => {
      const load = loads[k];
      const price = Number.isNaN(values[k]) ? "" : formatNumber(values[k], { beside });
      this.readings.set(name, { load, price });
      const [line, row] = [this.lines[k], this.rows[k]];
      const marks = [load >= FULL ? "full" : "", route.has(name) ? "route" : "", name === chosen ? "chosen" : ""].join(" ");
      line.setAttribute("class", `link ${marks}`);
      row.className = marks;
      set(line.querySelector(".load"), { "stroke-width": load === undefined ? 2 : 1 + (MAX_LINE_WIDTH - 1) * Math.min(load, 1) });
      row.querySelector("progress").hidden = load === undefined;
      row.querySelector("progress").value = load ?? 0;
      row.querySelector("span").textContent = formatLoad(load);
      row.children[2].textContent = price || "–";
    });
    this.showLabels();
  }
}

// Write a label into its box, whose coordinates count from an origin. Without a box it is left out.
function write(label, text, box, [left, top]) {
  label.textContent = box ? text : "";
  if (box) set(label, { x: box.x - left, y: box.y - top + 4 });
}

function set(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}
