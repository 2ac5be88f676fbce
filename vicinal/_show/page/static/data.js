// The run's measurements as received from the server, divided into frames. A frame covers one or more
// consecutive rounds and has one value per agent and series.

import { FLOAT32_DIGITS, formatValue } from "./numbers.js";
import { countDigits } from "./shorten.js";

const decode = (text) => new Float32Array(Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0)).buffer);

// Return what people call an agent: its node, or its id if it has none.
export const nameOf = (run, i) => (run.nodes ?? run.ids)[i];

export class Data {
  constructor() {
    this.names = [];
    this.omitted = ""; // a sentence on the series that the page lacks
    this.agents = 0;
    this.used = 0; // number of frames in use
    this.stride = 1; // rounds per frame
    this.lead = 0; // 1 if the first frame begins with round -1, which holds the initial values
    this.infinite = 0; // number of frames at the start in which some estimate is not yet finite
    this.held = false; // whether each frame has the errors of all agents that count in it
    this.tick = null; // seconds per round for async agents, whose runs are shown in seconds
    this.generation = -1;
    this.series = new Map(); // name -> Float32Array(capacity * agents), NaN for missing data
    this.ranges = new Map(); // name -> the lowest and highest value of each frame and line, if stride > 1
    this.times = new Float32Array(0); // same layout as a series; seconds since `began`
    this.capacity = 0;
    this.began = 0;
    this.thresholds = [];
    this.outages = []; // from `listOutages`, in Unix seconds
    this.absent = []; // under churn, the agents that are absent in the round that shows each frame
    this.watchers = []; // called with (begin, end) when these frames have changed
  }

  // Replace all data with the response body of /frames.
  load(buffer, agents) {
    const length = new DataView(buffer).getUint32(0, true);
    const head = JSON.parse(new TextDecoder().decode(new Uint8Array(buffer, 4, length)));
    this.agents = agents;
    this.capacity = head.capacity;
    this.thresholds = head.thresholds;
    this.generation = head.generation;
    this.names = head.names;
    this.omitted = head.omitted;
    this.absent = head.absent ?? [];
    this.series = new Map(this.names.map((name) => [name, this._empty()]));
    this.times = this._empty();
    this._bounds(head);
    this._place(new Float32Array(buffer, 4 + length), 0, head.used);
    this.ranges = new Map();
    this._placeRanges(head.ranges, 0, head.used);
    this._tell(0, head.used);
  }

  // Apply an incremental update. Return false if the server has rebuilt its frames since the last fetch,
  // in which case all data must be fetched again.
  take(news) {
    if (news.generation !== this.generation) return false;
    if (news.data === undefined) return true;
    const begin = news.infinite === this.infinite ? news.begin : 0;
    this._bounds(news);
    this._place(decode(news.data), news.begin, news.end);
    this._placeRanges(news.ranges, news.begin, news.end);
    news.absent?.forEach((agents, k) => (this.absent[news.begin + k] = agents));
    this._tell(begin, news.end);
    return true;
  }

  _empty() {
    return new Float32Array(this.capacity * this.agents).fill(NaN);
  }

  _bounds(head) {
    this.used = head.used;
    this.stride = head.stride;
    this.lead = head.lead ?? 0;
    this.infinite = head.infinite;
    this.held = head.held ?? false;
    this.began = head.began;
    this.round = head.round;
    this.epoch = head.epoch;
  }

  _place(numbers, begin, end) {
    const size = (end - begin) * this.agents;
    this.times.set(numbers.subarray(0, size), begin * this.agents);
    this.names.forEach((name, k) => {
      this.series.get(name).set(numbers.subarray((k + 1) * size, (k + 2) * size), begin * this.agents);
    });
  }

  _placeRanges(ranges, begin, end) {
    for (const [name, text] of Object.entries(ranges)) {
      const numbers = decode(text);
      const width = numbers.length / (end - begin);
      if (!this.ranges.has(name)) this.ranges.set(name, new Float32Array(this.capacity * width).fill(NaN));
      this.ranges.get(name).set(numbers, begin * width);
    }
  }

  // Return a frame's lowest and highest value for an agent, or with bands for all, as agent 0.
  extremes(name, frame, agent) {
    const ranges = this.ranges.get(name);
    const at = (frame * ranges.length) / this.capacity + 2 * agent;
    return ranges.subarray(at, at + 2);
  }

  _tell(begin, end) {
    for (const watcher of this.watchers) watcher(begin, end);
  }

  // The first frame that has data.
  get first() {
    if (this.tick) return 0; // async agents run whether or not they record
    for (let at = 0; at < this.used * this.agents; at++) {
      if (!Number.isNaN(this.times[at])) return Math.floor(at / this.agents);
    }
    return 0;
  }

  get last() {
    return Math.max(0, this.used - 1);
  }

  // Return the last round that a frame covers, capped at the newest round.
  roundOf(frame) {
    return Math.min((frame + 1) * this.stride - 1 - this.lead, Math.max(this.round, 0));
  }

  // Return the round in which the agents recorded a frame's values. They are the outcome of the round before.
  roundShownIn(frame) {
    return this.roundOf(frame) + 1;
  }

  // Return a frame's position on the x axis: its round, or its seconds for async agents.
  positionOf(frame) {
    return this.roundOf(frame) * (this.tick ?? 1);
  }

  row(name, frame) {
    return this.series.get(name).subarray(frame * this.agents, (frame + 1) * this.agents);
  }

  // Return the time at which the last agent completed a frame, in seconds since the start.
  timeOf(frame) {
    if (this.tick) return this.positionOf(frame);
    for (let k = frame; k >= 0; k--) {
      let newest = -Infinity;
      for (let i = k * this.agents; i < (k + 1) * this.agents; i++) {
        if (this.times[i] > newest) newest = this.times[i];
      }
      if (newest > -Infinity) return newest;
    }
    return 0;
  }

  // Return the newest frame that was complete at the given time.
  frameAt(time) {
    let low = this.first;
    let high = this.last;
    while (low < high) {
      const middle = Math.ceil((low + high) / 2);
      if (this.timeOf(middle) <= time) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  // Return each agent's most recent value at or before a frame.
  asOf(name, frame) {
    const found = new Float32Array(this.agents).fill(NaN);
    const source = name === "" ? this.times : this.series.get(name);
    if (source === undefined) return found;
    let missing = this.agents;
    const reach = frame === this.last ? Infinity : 100; // the result may come long after the last recorded round
    for (let k = frame; k >= 0 && missing > 0 && frame - k < reach; k--) {
      for (let i = 0; i < this.agents; i++) {
        const value = source[k * this.agents + i];
        if (Number.isNaN(found[i]) && !Number.isNaN(value)) {
          found[i] = value;
          missing--;
        }
      }
    }
    return found;
  }

  // Return the latest frame up to `frame` in which an agent has a value, or -1.
  findNewestFrame(name, frame, i) {
    const values = this.series.get(name);
    while (frame >= 0 && Number.isNaN(values[frame * this.agents + i])) frame--;
    return frame;
  }

  // Like `asOf`, but without the values that an async agent recorded before its latest restart.
  currentValues(name, frame) {
    const values = this.asOf(name, frame);
    if (!this.tick) return values;
    const times = this.asOf("", frame);
    for (const { agent, state, to } of this.outages) {
      const hasRestarted = ["down", "stopped"].includes(state) && to - this.began <= this.timeOf(frame);
      if (hasRestarted && times[agent] < to - this.began) values[agent] = NaN;
    }
    return values;
  }

  // Return whether an async agent has an outage at a frame.
  isAway(i, frame) {
    if (!this.tick) return false;
    const time = this.began + this.timeOf(frame);
    return this.outages.some(({ agent, from, to }) => agent === i && from <= time && time < to);
  }

  // Return the significant digits that tell the values of a series apart, or `least`.
  digitsOf(name, least) {
    return Math.max(least, Math.min(FLOAT32_DIGITS, countDigits(this.series.get(name)?.subarray(0, this.used * this.agents) ?? [])));
  }

  // Return each new value of a series as {step, agent, text}, with its frame as the step.
  listTexts(name) {
    const changes = [];
    const latest = new Float32Array(this.agents).fill(NaN);
    for (let step = 0; step < this.used; step++) {
      this.row(name, step).forEach((value, agent) => {
        if (Number.isNaN(value) || value === latest[agent]) return;
        latest[agent] = value;
        changes.push({ step, agent, text: writeMeasurement(value) });
      });
    }
    return changes;
  }

  // Return each agent's numbers in the last frame, which holds the result, as texts by name.
  listFinalStates() {
    const names = this.names.filter((name) => name !== "error");
    return Array.from({ length: this.agents }, (_, i) => {
      const entries = names.map((name) => [name, writeMeasurement(this.row(name, this.last)[i])]);
      return new Map(entries.filter(([, text]) => text !== ""));
    });
  }

  // Return the 5th and 95th percentiles over the whole run, for a fixed colour scale.
  range(name) {
    const known = [];
    for (let frame = this.first; frame < this.used; frame += Math.max(1, this.used >> 6)) {
      for (const value of this.row(name, frame)) if (!Number.isNaN(value)) known.push(value);
    }
    for (const value of this.asOf(name, this.last)) if (!Number.isNaN(value)) known.push(value);
    known.sort((a, b) => a - b);
    const at = (part) => known[Math.round(part * (known.length - 1))];
    return known.length ? [at(0.05), at(0.95)] : null;
  }

  // Return the largest absolute value over agents at a frame, using the last value of agents that lag behind.
  largest(name, frame) {
    if (name === "error" && frame < this.infinite) return Infinity;
    let most = NaN;
    const values = name === "error" && this.held ? this.row(name, frame) : this.asOf(name, frame);
    for (const value of values) {
      const size = Math.abs(value);
      if (!(size <= most) && !Number.isNaN(size)) most = size;
    }
    return most;
  }
}

// Display names of the series. Names and good numbers match the record and the terminal tables.
const words = { series: {}, names: {} };

export function setWords(series, names) {
  Object.assign(words, { series, names });
}

export const aboutOf = (name) => words.series[name.split(".")[0]] ?? {};

export function titleOf(name) {
  // Only an identifier can have the index of an entry. Any other name is shown as it was recorded.
  if (!/^[\w-]+(\.[^.]+)?$/.test(name)) return name;
  const [head, good] = name.split(".");
  const title = head === "error" ? "distance" : aboutOf(name).each === "stage" ? "action" : head.replaceAll("_", " ");
  if (good === undefined) return title;
  if (!/^\d+$/.test(good)) return `${title} ${good}`; // the suffix names a link
  const each = aboutOf(name).each ?? "good";
  const own = words.names[each]?.[Number(good)];
  return own === undefined ? `${title}, ${each} ${good}` : `${title}: ${own}`;
}

// Return the axis label of a series.
export function axisOf(name) {
  const { title, unit } = aboutOf(name);
  if (title === undefined) return name === "error" ? "distance" : `${titleOf(name)}, as recorded`;
  return `${title.length > 30 ? titleOf(name) : title} (${unit})`;
}

// Return 1 if the agent receives the amount, -1 if it gives or pays it, and 0 if neither applies.
export function wayOf(name, value, giver) {
  const { share, money } = aboutOf(name);
  if (!(share || money) || !value) return 0;
  if (money) return value > 0 ? -1 : 1;
  return value < 0 || giver ? -1 : 1;
}

// Return the verb for a direction from wayOf.
export function verbOf(name, way) {
  return way === 0 ? "" : aboutOf(name).money ? (way < 0 ? "pays" : "receives") : way < 0 ? "gives" : "gets";
}

// Return a measurement as a text like those of a trace, with the digits that it has, or "" if there is none.
export function writeMeasurement(value) {
  return Number.isNaN(value) ? "" : formatValue(value, { digits: FLOAT32_DIGITS });
}

// Call `redraw` whenever a box changes its size. An observer alone would come too late for a printer.
export function onResize(box, redraw) {
  new ResizeObserver(redraw).observe(box);
  addEventListener("paper", redraw);
}

// Return the value of a CSS variable.
export function colour(name) {
  return getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();
}

// Let a menu select the theme, which on paper is light, and call `repaint` whenever the colours change.
export function followTheme(menu, repaint) {
  menu.value = document.documentElement.dataset.theme;
  menu.addEventListener("change", () => {
    document.documentElement.dataset.theme = menu.value;
    try {
      localStorage.setItem("vicinal-theme", menu.value);
    } catch {
      // Local storage is disabled, so the theme applies only until the page is reloaded.
    }
    repaint();
  });
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", repaint);
  const setPaper = (isPaper) => {
    document.documentElement.classList.toggle("paper", isPaper);
    document.documentElement.dataset.theme = isPaper ? "light" : menu.value;
    dispatchEvent(new Event("paper"));
    repaint();
  };
  addEventListener("beforeprint", () => setPaper(true));
  addEventListener("afterprint", () => setPaper(false));
  matchMedia("print").addEventListener("change", ({ matches }) => setPaper(matches));
}
