// What tables and nodes show of the agents' measurements. The curves hold only finite numbers, and only those of the
// recorded rounds, so their latest value need not be an agent's current one.
// @ts-check

import { formatNumber, largestSize } from "./numbers.js";

/** @import { Data } from "./data.js" */
/**
 * A value with the `word` that replaces it, or with the `date` that shows it to be older than the result.
 * One that `isExact` has not been rounded to float32.
 * @typedef {{ value: number, word?: string, date?: string, isExact?: boolean }} Reading
 */

/** @type {Map<string, Reading>} by Python's text */
const WORDS = new Map([
  ["False", { value: 0 }],
  ["True", { value: 1 }],
  ["inf", { value: Infinity, word: "∞" }],
  ["-inf", { value: -Infinity, word: "-∞" }],
  ["nan", { value: NaN, word: "NaN" }],
  ["None", { value: NaN, word: "None" }],
]);

export class Readings {
  /** @param {Data} data */
  constructor(data) {
    this.data = data;
    /** @type {Map<string, string>[]} each agent's state at the trace's current step, if there is one */
    this.states = [];
    /** @type {Record<string, Record<number, string>> | null} by series and agent, once a user's function has a result */
    this.finalTexts = null;
  }

  /**
   * Return each agent's reading at a frame.
   * @param {string} name
   * @param {number} frame
   * @returns {Reading[]}
   */
  at(name, frame) {
    const { data, finalTexts } = this;
    const isFinal = finalTexts !== null && frame === data.last;
    return Array.from(data.currentValues(name, frame), (value, i) => {
      if (!isFinal) return parse(findEntry(this.states[i], name)) ?? { value };
      const newest = data.findNewestFrame(name, frame, i);
      const isResult = newest === frame && this.endsWithResults(name);
      const exact = parse(finalTexts[name]?.[i] ?? (isResult ? undefined : findEntry(this.states[i], name)));
      return exact ?? (!Number.isNaN(value) && this.isOutdated(name, newest) ? { value, date: this.dateOf(newest) } : { value });
    });
  }

  /**
   * Return the result of `measureSizes` for a frame.
   * @param {number} frame
   */
  sizesAt(frame) {
    return measureSizes(this.data.names.map((name) => [name, this.data.largest(name, frame)]));
  }

  /**
   * Return whether the last frame of a series has the return values, as that of a judged estimate does.
   * @param {string} name
   */
  endsWithResults(name) {
    const [stem] = name.split(".");
    return stem === "value" || (stem === "estimate" && this.data.series.has("error"));
  }

  /**
   * Return whether a series ends before the record does. The last round has only the results and their errors.
   * @param {string} name
   * @param {number} frame
   */
  isOutdated(name, frame) {
    const { data } = this;
    return data.roundOf(frame) < data.roundOf(data.last) - (name === "error" ? 0 : 1);
  }

  /** @param {number} frame */
  dateOf(frame) {
    const { data } = this;
    if (data.tick) return `at ${data.positionOf(frame).toFixed(2)} s`;
    if (data.roundOf(frame) < 0) return "at the start";
    return `${data.stride > 1 ? "by" : "after"} round ${data.roundOf(frame)}`;
  }

  /**
   * Return the agents at which a series ends beyond its curve, by that ending.
   * @param {string} name
   */
  listEndings(name) {
    /** @type {Map<string, number[]>} */
    const endings = new Map();
    for (const [i, text] of Object.entries(this.finalTexts?.[name] ?? {})) {
      if (Number.isFinite(Math.fround(Number(text)))) continue;
      const word = WORDS.get(text)?.word ?? formatNumber(Number(text));
      endings.set(word, [...(endings.get(word) ?? []), Number(i)]);
    }
    return endings;
  }
}

/**
 * Return a function that gives the largest size among the values of a name. The entries of a vector count together.
 * @param {[string, number][]} values with their names
 */
export function measureSizes(values) {
  const vectorOf = (/** @type {string} */ name) => name.replace(/\.\d+$/, "");
  const sizes = new Map();
  for (const [name, value] of values) sizes.set(vectorOf(name), largestSize([value, sizes.get(vectorOf(name))]));
  return (/** @type {string} */ name) => sizes.get(vectorOf(name)) ?? 0;
}

/**
 * @param {Reading} reading
 * @param {(value: number) => string} format
 */
export function writeReading({ value, word, date }, format) {
  return word ?? (date ? `${format(value)} (${date})` : format(value));
}

/**
 * Return the reading for Python's text of a number or of None, and undefined for any other.
 * @param {string | undefined} text
 * @returns {Reading | undefined}
 */
function parse(text) {
  return WORDS.get(text ?? "") ?? (Number.isFinite(Number(text)) ? { value: Number(text), isExact: true } : undefined);
}

/**
 * Return the text of a series in a state. The trace keeps a list of integers whole, and a list may have become None.
 * @param {Map<string, string> | undefined} state
 * @param {string} name
 */
function findEntry(state, name) {
  const [, stem, index] = name.match(/^(.*)\.(\d+)$/) ?? [];
  const whole = state?.get(stem);
  if (state?.has(name) || whole === undefined) return state?.get(name);
  if (whole === "None") return whole;
  return /^[[(][^…'"]*$/.test(whole) ? whole.match(/[^\s,[\]()]+/g)?.[Number(index)] : undefined;
}
