// The shared links view: a map and a table with the load and price of each link, and the route of the chosen flow.

import { number, onResize } from "./data.js";
import { hasBrokenOff } from "./states.js";
import { element } from "./verdict.js";

const SVG = "http://www.w3.org/2000/svg";
const FULL = 0.995; // a link counts as full at this fraction of its capacity
const NAMED = 40; // hide the map's labels above this many nodes
const [PRICE_WIDTH, TEXT_HEIGHT] = [36, 12]; // of the labels, in pixels
const NAME_OFFSET = 14; // from a node to the middle of its name, in pixels

export class Network {
  constructor(box, run, choose) {
    Object.assign(this, { box, run, choose, series: [], round: 0, chosen: null, route: new Set() });
    this.map = box.querySelector("svg");
    this.list = box.querySelector("tbody");
    this.links = run.network.links;
    this.map.toggleAttribute("hidden", run.network.names.length === 0);
    this.build();
    onResize(this.map, () => this.place());
  }

  build() {
    const { names } = this.run.network;
    this.lines = this.links.map((link) => {
      const line = drawn("g", { class: "link" });
      line.append(drawn("line", { class: "wide" }), drawn("line", { class: "load" }), drawn("text", {}));
      line.addEventListener("click", () => this.choose(link.name));
      return line;
    });
    this.spots = names.map(() => {
      const spot = drawn("g", { class: "place" });
      spot.append(drawn("circle", { r: 5 }), drawn("text", {}));
      return spot;
    });
    // A route also passes edges that are no links, because their one user can never fill them.
    this.routes = drawn("path", { class: "routes" });
    this.way = drawn("path", { class: "way" });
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
    const ys = scaled(1, height, 26);
    const at = scaled(0, width, 52).map((x, k) => [x, ys[k]]);
    this.spots.forEach((spot, k) => spot.setAttribute("transform", `translate(${at[k].join()})`));
    this.at = at;
    set(this.routes, { d: Object.values(this.run.network.routes).map((route) => this.trace(route)).join("") });
    this.showWay();
    const middles = [];
    this.links.forEach(({ ends }, k) => {
      if (ends === null) return;
      const [[x1, y1], [x2, y2]] = ends.map((end) => at[end]);
      for (const line of this.lines[k].querySelectorAll("line")) set(line, { x1, y1, x2, y2 });
      set(this.lines[k].lastChild, { x: (x1 + x2) / 2, y: (y1 + y2) / 2 + 4 });
      middles.push([(x1 + x2) / 2, (y1 + y2) / 2]);
    });
    // A name takes the first place at which it hides no price: above its node, below it, or shifted to a side.
    this.spots.forEach(({ lastChild: name }, k) => {
      const half = name.getComputedTextLength() / 2;
      const shifts = [0, half, -half].filter((x) => x === 0 || (at[k][0] + 2 * x >= 0 && at[k][0] + 2 * x <= width));
      const places = shifts.flatMap((x) => [[x, -NAME_OFFSET], [x, NAME_OFFSET]]);
      const hides = ([x, y], middle) =>
        Math.abs(middle[0] - at[k][0] - x) < half + PRICE_WIDTH / 2 && Math.abs(middle[1] - at[k][1] - y) < TEXT_HEIGHT;
      const [x, y] = places.find((place) => !middles.some((middle) => hides(place, middle))) ?? places[0];
      set(name, { x, y: y + 4 });
    });
  }

  // Return the path data of a line through these nodes.
  trace(nodes) {
    return nodes.map((node, k) => `${k ? "L" : "M"}${this.at[node].join()}`).join("");
  }

  // Mark the route of the chosen agent, and name its nodes even on a crowded map.
  showWay() {
    const { names, routes } = this.run.network;
    const way = routes[this.agent] ?? [];
    if (this.at) set(this.way, { d: this.trace(way) });
    this.spots.forEach(({ lastChild: name }, k) => {
      name.textContent = names.length <= NAMED || way.includes(k) ? names[k] : "";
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
    return `${hasLoads ? "Width: fraction of the capacity in use; orange: full. " : ""}The number is the link's price.`;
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

function drawn(name, attributes) {
  return set(document.createElementNS(SVG, name), attributes);
}

function set(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}
