// Values that name agents, such as a parent or a successor, and their arrows on the graph.
// @ts-check

/** @import { Point } from "./types.js" */

// A counter can hold the same numbers as a pointer, so arrows start switched on only under these names.
const POINTER_NAME = /^(store\.)?(parents?|father|child|children|tree|tree_edges|branches|succ|successors?|via|next_hop|holder|partner)$/i;
const STRING = /'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"/.source;
const WHOLE_STRING = new RegExp(`^(?:${STRING})$`);
const ITEM = new RegExp(`${STRING}|\\((?:${STRING}|[^()'"])*\\)|[^\\s,]+`, "g"); // a node may be a tuple
const COLLECTION = /^[[({](.*)[\])}]$/;
const NOBODY = ["", "None", "set()"];

export class Pointers {
  /** @param {string[]} names of all agents */
  constructor(names) {
    this.agents = new Map(names.map((name, i) => [name, i]));
    this.takesCountersForNames = this.agents.has("1") && this.agents.has("2");
  }

  /**
   * Return the agents that a value names, or null if it holds anything else.
   * @param {string} text
   */
  read(text) {
    const isOne = this.find(text) !== undefined;
    const content = isOne ? undefined : text.match(COLLECTION)?.[1];
    const items = content === undefined ? [text] : content.match(ITEM) ?? [];
    const agents = items.filter((item) => !NOBODY.includes(item)).map((item) => this.find(item));
    return agents.every((agent) => agent !== undefined) ? [...new Set(agents)] : null;
  }

  /** @param {string} item as Python writes it */
  find(item) {
    return this.agents.get(WHOLE_STRING.test(item) ? item.slice(1, -1).replace(/\\([\\'"])/g, "$1") : item);
  }

  /**
   * Return the names in a state all of whose values name agents or nobody.
   * @param {Map<string, Set<string>>} values the texts of each name
   */
  listNames(values) {
    const names = [];
    for (const [name, set] of values) {
      const texts = [...set];
      if (texts.every((text) => this.read(text) !== null) && texts.some((text) => this.read(text)?.length)) names.push(name);
    }
    return names;
  }
}

/** @param {string} name */
export function soundsLikePointer(name) {
  return POINTER_NAME.test(name);
}

/**
 * Draw each pointer as a thick arrow. Two that point at each other share their edge.
 * @param {CanvasRenderingContext2D} pen
 * @param {{ pointers: [number, number][], points: Point[], largest: number, palette: Record<string, string>, radius(i: number): number }} graph
 */
export function drawPointers(pen, graph) {
  const all = new Set(graph.pointers.map(String));
  const width = Math.max(2.5, graph.largest / 7);
  const head = 3.2 * width;
  Object.assign(pen, { strokeStyle: graph.palette.text, fillStyle: graph.palette.text, lineWidth: width });
  for (const [from, to] of graph.pointers) {
    const [x, y] = graph.points[from];
    const [u, v] = graph.points[to];
    const radius = graph.radius(to);
    pen.save();
    pen.translate(x, y);
    if (from === to) {
      pen.beginPath();
      pen.arc(0.8 * radius, -0.8 * radius, 0.42 * radius, 0, 2 * Math.PI);
      pen.stroke();
    } else {
      const distance = Math.hypot(u - x, v - y);
      const tail = all.has(String([to, from])) ? distance / 2 - 1 : 0;
      pen.rotate(Math.atan2(v - y, u - x));
      pen.stroke(new Path2D(`M${tail},0H${distance - radius - 0.8 * head}`));
      pen.fill(new Path2D(`M${distance - radius},0l${-head},${0.45 * head}v${-0.9 * head}`));
    }
    pen.restore();
  }
}
