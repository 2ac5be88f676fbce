// The places of a trace's steps in the time view. Steps keep their order, but not their distances: each stands
// as far left as the labels and messages before it allow.
// @ts-check

import { shortenApart } from "./shorten.js";
import { titleOfOutage } from "./states.js";
import { RETURNED } from "./steps.js";
import { widthOf } from "./svg.js";
import { plainText } from "./values.js";

/** @import { Outage, Segment, Steps } from "./types.js" */

// The least pixels that each of these takes.
const STEP = 9;
const MESSAGE = 46;
const ROUND = 72;
const WAIT = 58;
const DASH = 12; // of an outage, after its title
export const PADDING = 5; // on each side of a label
const MAX_LABEL = 18; // characters
const WAIT_FACTOR = 10; // a pause counts as a wait if it takes this many times as long as a late message

export class Spacing {
  /**
   * @param {string} name of the value that the bands show
   * @param {number} agentCount
   */
  constructor(name, agentCount) {
    this.name = name;
    /** @type {number[]} */
    this.places = [];
    /** @type {Map<number, number>} the seconds of each long wait, by the step that ends it */
    this.waits = new Map();
    /** @type {Segment[][]} the parts of each agent's band */
    this.bands = Array.from({ length: agentCount }, () => []);
    this.length = 0;
    /** @type {(text: string) => string} */
    this.shorten = (text) => text;
  }

  /**
   * Forget all but the first steps, because a live trace has changed after them.
   * @param {number} count
   */
  keep(count) {
    this.places.splice(count);
    for (const k of this.waits.keys()) if (k >= count) this.waits.delete(k);
    for (const band of this.bands) band.splice(countLeading(band, ({ step }) => step < count));
  }

  /**
   * Place the steps that have no place yet.
   * @param {Steps} steps
   */
  extend(steps) {
    if (this.places.length < steps.list.length) {
      const labels = [this.name, RETURNED].flatMap((name) => Array.from(steps.values.get(name) ?? [], (text) => plainText(text, steps.digitsOf(name))));
      this.shorten = shortenApart(labels, MAX_LABEL);
    }
    const absences = steps.outages.filter(({ agent, from }) => agent !== undefined && from >= 0);
    /** @type {Map<number, Outage[]>} */
    const byEnd = new Map();
    for (const outage of absences) byEnd.set(outage.to, [...(byEnd.get(outage.to) ?? []), outage]);
    for (let k = this.places.length; k < steps.list.length; k++) this.place(steps, k, byEnd.get(k) ?? []);
    const last = (this.places.at(-1) ?? 0) + (steps.timed ? MESSAGE : ROUND);
    const lasting = absences.filter(({ to }) => to >= steps.list.length);
    this.length = Math.max(last, ...this.bands.map((band) => this.endOfLabel(band)), ...lasting.map((outage) => this.endOfTitle(outage)));
  }

  /**
   * @param {Steps} steps
   * @param {number} k
   * @param {Outage[]} ending the agents' outages that end at this step
   */
  place(steps, k, ending) {
    const step = steps.list[k];
    const waited = k > 0 ? step.at - steps.list[k - 1].at : 0;
    let gap = steps.timed ? STEP : ROUND;
    if (steps.timed && waited > WAIT_FACTOR * steps.lateAfter && waited < Infinity) {
      this.waits.set(k, waited);
      gap = WAIT;
    }
    let place = k > 0 ? this.places[k - 1] + gap : 0;
    for (const { type, messages = [] } of step.rows) {
      if (type === "arrive") place = Math.max(place, this.places[messages[0].leaves] + MESSAGE);
    }
    for (const outage of ending) place = Math.max(place, this.endOfTitle(outage));
    const isOfAll = !steps.timed || step.agent === undefined; // a round, or a fault, which may interrupt a label
    for (const agent of isOfAll ? this.bands.keys() : [/** @type {number} */ (step.agent)]) {
      const band = this.bands[agent];
      if (steps.timed && isOfAll) place = Math.max(place, this.endOfLabel(band));
      const segment = keepNews(this.readSegment(steps, agent, k), band.at(-1));
      if (segment === null) continue;
      place = Math.max(place, this.endOfLabel(band));
      band.push(segment);
    }
    this.places.push(place);
  }

  /**
   * @param {Steps} steps
   * @param {number} agent
   * @param {number} step
   * @returns {Segment}
   */
  readSegment(steps, agent, step) {
    const history = steps.histories[agent];
    const { state, status, recordedIn } = history[countLeading(history, (entry) => entry.step <= step) - 1];
    const isReturn = status === "done" && !steps.timed;
    const name = isReturn ? RETURNED : this.name;
    const text = ["unstarted", "unknown"].includes(status) ? null : state.get(name) ?? "";
    const isOld = recordedIn !== undefined && name !== RETURNED;
    const write = (/** @type {string} */ key) => this.shorten(plainText(state.get(key) ?? "", steps.digitsOf(key)));
    const hasRaised = agent === steps.raiser && step >= (steps.failing ?? Infinity);
    const ending = status === "done" && steps.timed ? `returns ${write(RETURNED)}` : hasRaised ? "fails" : "";
    const value = isOld || text === null || (ending && name === RETURNED) ? "" : write(name);
    const caption = isReturn && value ? `returns ${value}` : value;
    return { step, name, text, isOld, value, caption, ending, width: measureLabel(caption) + measureLabel(ending) };
  }

  /** @param {Outage} outage */
  endOfTitle(outage) {
    const start = this.places[outage.from];
    return start === undefined ? 0 : start + measureLabel(titleOfOutage(outage)) + DASH;
  }

  /** @param {Segment[]} band */
  endOfLabel(band) {
    const last = band.at(-1);
    return last ? this.places[last.step] + last.width : 0;
  }
}

/**
 * Return what a segment adds to the last one of its band, or null if it adds nothing.
 * @param {Segment} segment
 * @param {Segment | undefined} last
 * @returns {Segment | null}
 */
function keepNews(segment, last) {
  const hasSameValue = segment.text === last?.text && segment.name === last.name && segment.isOld === last.isOld;
  if (!hasSameValue) return segment;
  if (segment.ending === last.ending) return null;
  return segment.ending ? { ...segment, caption: "", width: measureLabel(segment.ending) } : segment;
}

/**
 * Return the pixels that a label takes on a band.
 * @param {string} text
 */
export function measureLabel(text) {
  return text ? widthOf(text) + 2 * PADDING : 0;
}

/**
 * Return how many items match, of a list in which all of those come first.
 * @template Item
 * @param {Item[]} items
 * @param {(item: Item) => boolean} matches
 */
export function countLeading(items, matches) {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (matches(items[middle])) low = middle + 1;
    else high = middle;
  }
  return low;
}
