// The colours of values and of kinds of messages. All are light, so that dark text is legible on them in either theme.
// @ts-check

import { countLeading } from "./spacing.js";

/** @import { Change } from "./types.js" */
/** @typedef {{ step: number, colour?: string }} Stay a time in which a value is on the screen without a break */

const DISTINCT = ["#a9d6f5", "#f6e27a", "#5fd3ac", "#f0b3d4", "#f7b967", "#c5b6f7", "#c9e493", "#dcc3a6", "#8fe3e3", "#f58b7f"];
const BLANK = "#dde2e7";
const BLANK_TEXTS = ["None", "False", "[]", "{}", "()", "set()", "inf"];
const SHADES = 20; // that the eye tells apart on the scale

export const distinctColour = (/** @type {number} */ k) => DISTINCT[k % DISTINCT.length];
const isNumber = (/** @type {string} */ text) => text !== "" && Number.isFinite(Number(text));
const isFraction = (/** @type {string} */ text) => isNumber(text) && !Number.isInteger(Number(text));

/**
 * A label or a whole number gets a colour of its own if it is ever one of few on the screen, and keeps that while it
 * stays there. Other numbers lie on a scale, and other labels share the colours.
 */
export class Colours {
  /**
   * @param {Change[]} changes of what the nodes show, in the order of their steps
   * @param {Iterable<string>} texts all values of the quantity, without return values, which may mean something else
   */
  constructor(changes, texts) {
    this.ranks = new Map(Array.from(texts, (text, k) => [text, k]));
    const numbers = [...this.ranks.keys()].filter(isNumber);
    const sorted = Float64Array.from(numbers, Number).sort();
    this.low = sorted[0];
    this.span = sorted[sorted.length - 1] - this.low || 1;
    this.hasFractions = numbers.some(isFraction);
    // One value may stand for "nothing yet", as 0 does in a flag.
    const zeros = sorted.every((value) => value === 0 || value === 1) ? ["0", "0.0"] : [];
    this.blank = [...BLANK_TEXTS, ...zeros].find((text) => this.ranks.has(text)) ?? "None";
    /** @type {Map<string, Stay[]>} */
    this.stays = new Map();
    this.palette = [...DISTINCT]; // the colour that has been off the screen longest comes first
    this.follow(changes);
  }

  /**
   * @param {string} text
   * @param {number} step
   */
  of(text, step) {
    const rank = this.ranks.get(text);
    const own = this.findOwn(text, step);
    if (own !== undefined || rank === undefined || text === "" || text === this.blank) return own ?? BLANK;
    if (!isNumber(text)) return this.hasFractions ? BLANK : distinctColour(rank);
    const part = (Number(text) - this.low) / this.span;
    return `oklch(${93 - 22 * part}% 0.11 ${95 + 175 * part})`; // from yellow to blue
  }

  /**
   * Return the colour that a value has for itself at a step, if any.
   * @param {string} text
   * @param {number} step
   */
  findOwn(text, step) {
    const stays = this.stays.get(text) ?? [];
    return stays[countLeading(stays, (stay) => stay.step <= step) - 1]?.colour;
  }

  /** @param {Change[]} changes */
  follow(changes) {
    /** @type {Map<string, { stay: Stay, nodes: number }>} */
    const screen = new Map();
    /** @type {string[]} */
    const shown = []; // by agent
    /** @type {string[]} */
    const replaced = []; // within a step, so a value that passes from one agent to another stays
    changes.forEach(({ step, agent, text }, k) => {
      replaced.push(shown[agent]);
      shown[agent] = text;
      if (text !== "" && text !== this.blank) {
        const entry = screen.get(text) ?? { stay: this.beginStay(text, step), nodes: 0 };
        entry.nodes++;
        screen.set(text, entry);
      }
      if (changes[k + 1]?.step === step) return;
      for (const old of replaced.splice(0)) {
        const entry = screen.get(old);
        if (entry && --entry.nodes === 0) screen.delete(old);
      }
      if (screen.size <= DISTINCT.length && this.needsOwnColours([...screen.keys()])) this.giveOwnColours(screen);
    });
  }

  /**
   * @param {string} text
   * @param {number} step
   * @returns {Stay}
   */
  beginStay(text, step) {
    const stay = { step };
    const stays = this.stays.get(text) ?? [];
    stays.push(stay);
    this.stays.set(text, stays);
    return stay;
  }

  /**
   * Whole numbers stay on the scale of a quantity with fractions, such as an average, as long as it tells them apart.
   * @param {string[]} texts that are on the screen together
   */
  needsOwnColours(texts) {
    if (texts.some(isFraction)) return false;
    if (!this.hasFractions || !texts.every((text) => isNumber(text) && this.ranks.has(text))) return true;
    const sorted = Float64Array.from(texts, Number).sort();
    return sorted.some((value, k) => value - sorted[k - 1] < this.span / SHADES);
  }

  /**
   * A value that comes back gets its former colour, if that is free.
   * @param {Map<string, { stay: Stay }>} screen
   */
  giveOwnColours(screen) {
    const taken = new Set(Array.from(screen.values(), ({ stay }) => stay.colour));
    const formerOf = (/** @type {string} */ text) => this.stays.get(text)?.at(-2)?.colour;
    const waiting = [...screen].filter(([, { stay }]) => stay.colour === undefined);
    waiting.sort(([a], [b]) => Number(!formerOf(a)) - Number(!formerOf(b)));
    for (const [text, { stay }] of waiting) {
      stay.colour = [formerOf(text), ...this.palette].find((colour) => colour !== undefined && !taken.has(colour));
      taken.add(stay.colour);
    }
    this.palette.sort((a, b) => Number(taken.has(a)) - Number(taken.has(b)));
  }
}
