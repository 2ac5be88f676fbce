// The menus "nodes show" and "point at" of a trace, and what they hold until the reader chooses.
// @ts-check

import { soundsLikePointer } from "./pointers.js";
import { RETURNED } from "./steps.js";
import { shortText } from "./values.js";

/** @import { Pointers } from "./pointers.js" */

export const OWN_NAME = "(name)";
const NOTHING = "(nothing)";
const MAX_SHORT = 12; // characters that fit into a node
const WORD = /^('|[A-Za-z_]\w*\.\w+$)/; // a string, or a member of an enumeration
const GROUP_NAME = /fragment|root|leader|cluster|component/i; // an agent's name, which stands for its group

export class Menus {
  /**
   * @param {HTMLSelectElement} shown
   * @param {HTMLSelectElement} pointed
   * @param {() => void} onChange
   */
  constructor(shown, pointed, onChange) {
    this.shown = shown;
    this.pointed = pointed;
    /** @type {Set<HTMLSelectElement>} those in which the reader has chosen */
    this.chosen = new Set();
    for (const menu of [shown, pointed]) {
      menu.addEventListener("change", () => {
        this.chosen.add(menu);
        onChange();
      });
    }
  }

  /**
   * @param {Map<string, Set<string>>} values the texts of each name in the states
   * @param {Pointers} reader
   */
  offer(values, reader) {
    const pointers = reader.listNames(values);
    const pointer = pointers.find(soundsLikePointer);
    this.fill(this.pointed, [NOTHING, ...pointers], pointer ?? NOTHING);
    // Beside arrows, another agent's name within a node would be taken for its own.
    const confusing = pointers.filter((name) => (reader.takesCountersForNames ? soundsLikePointer(name) : !GROUP_NAME.test(name)));
    const candidates = [...values].filter(([name]) => !pointer || !confusing.includes(name));
    this.fill(this.shown, [...values.keys(), OWN_NAME], chooseShown(new Map(candidates)) ?? OWN_NAME);
  }

  /**
   * @param {HTMLSelectElement} menu
   * @param {string[]} names
   * @param {string} preferred
   */
  fill(menu, names, preferred) {
    const value = this.chosen.has(menu) && names.includes(menu.value) ? menu.value : preferred;
    // Replacing the options would close an open menu whenever a live trace grows.
    const isSame = menu.length === names.length && names.every((name, k) => name === menu.options[k].value);
    if (!isSame) menu.replaceChildren(...names.map((name) => new Option(name, name)));
    menu.value = value;
    /** @type {HTMLElement} */ (menu.parentElement).hidden = names.length === 1;
  }
}

/**
 * Return the name of the value that tells most within a node, such as a role or a decision.
 * @param {Map<string, Set<string>>} values
 */
function chooseShown(values) {
  const all = [...values].map(([name, texts]) => ({ name, texts: [...texts] }));
  const states = all.filter(({ name }) => name !== RETURNED);
  const changing = states.filter(({ texts }) => texts.length > 1);
  const short = changing.filter(({ texts }) => texts.every((text) => shortText(text).length <= MAX_SHORT));
  const words = [...changing, ...states].filter(({ texts }) => texts.every((text) => WORD.test(text)));
  const estimates = states.filter(({ name }) => /^(estimate|allocation)/.test(name));
  const setLater = short.filter(({ texts }) => texts[0] === "None" || texts[0] === "False");
  return [...words, ...estimates, ...setLater, ...short, ...changing, ...all][0]?.name;
}
