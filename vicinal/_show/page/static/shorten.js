// How far numbers and names may be shortened, so that different ones still read differently.
// @ts-check

const FLOAT = /-?\d+\.\d+(?:e[-+]?\d+)?/g;
const SAMPLE = 16; // the first different values stand for all, because later ones may converge
const MAX_SAMPLED_TEXTS = 300;
const LEVELS = 10; // that the digits must tell apart within the middle half of the values
const MAX_DIGITS = 12; // values that agree in more digits differ by rounding errors
const COLLECTION = /^[[({]/;

/**
 * @param {string} text
 * @param {number} most characters
 */
export const clip = (text, most) => (text.length > most ? `${text.slice(0, most - 1)}…` : text);

/**
 * Return the significant digits that tell the values of a quantity apart. Zeros and outliers do not count.
 * @param {Iterable<number>} values
 */
export function countDigits(values) {
  const sample = new Set();
  for (const value of values) {
    if (value !== 0 && Number.isFinite(value)) sample.add(value);
    if (sample.size === SAMPLE) break;
  }
  const sorted = Float64Array.from(sample).sort();
  const low = sorted[sorted.length >> 2];
  const high = sorted[sorted.length - 1 - (sorted.length >> 2)];
  const digits = 1 + Math.floor(Math.log10(Math.max(-low, high))) - Math.floor(Math.log10((high - low) / LEVELS));
  return digits <= MAX_DIGITS ? digits : 1;
}

/**
 * Return the digits that texts such as "('hertz', 50.01)" need. Their first numbers are one quantity, and so on.
 * @param {string[]} texts
 */
export function countDigitsWithin(texts) {
  /** @type {number[][]} */
  const quantities = [];
  for (const text of texts.slice(0, MAX_SAMPLED_TEXTS)) {
    text.match(FLOAT)?.forEach((token, k) => (quantities[k] ??= []).push(Number(token)));
  }
  return Math.max(1, ...quantities.map(countDigits));
}

/**
 * Return a function that shortens each of some texts to about `most` characters. It keeps the word in which a text
 * differs from those that begin like it. Labels that would still read alike lose their common start, or else stay whole.
 * @param {Iterable<string>} texts
 * @param {number} most
 * @returns {(text: string) => string}
 */
export function shortenApart(texts, most) {
  const long = [...new Set(texts)].filter((text) => text.length > most).sort();
  const short = new Map(long.map((text, k) => {
    const shared = Math.max(countShared(text, long[k - 1]), countShared(text, long[k + 1]));
    return [text, shared < most - 1 ? clip(text, most) : keepWordAt(text, shared, most)];
  }));
  const uses = new Map();
  for (const text of short.values()) uses.set(text, (uses.get(text) ?? 0) + 1);
  const alike = long.filter((text) => uses.get(short.get(text)) > 1 && !COLLECTION.test(text));
  const start = alike.length ? findWordStart(alike[0], countShared(alike[0], alike.at(-1))) : 0;
  const shortenRest = start > 0 ? shortenApart(alike.map((text) => text.slice(start)), most - 1) : null;
  for (const text of alike) short.set(text, shortenRest ? `…${shortenRest(text.slice(start))}` : text);
  return (text) => short.get(text) ?? clip(text, most);
}

/**
 * @param {string} text
 * @param {number} position
 */
function findWordStart(text, position) {
  return text.slice(0, position).search(/(\p{L}*|[\d.]*)$/u);
}

/**
 * Return how many characters two texts share at their start.
 * @param {string} text
 */
function countShared(text, other = "") {
  let count = 0;
  while (count < text.length && text[count] === other[count]) count++;
  return count;
}

/**
 * @param {string} text
 * @param {number} position
 * @param {number} most
 */
function keepWordAt(text, position, most) {
  const wordStart = findWordStart(text, position);
  const room = Math.max(2, most - 2);
  const rest = clip(text.slice(position - wordStart < room - 1 ? wordStart : position), room);
  return `${text.slice(0, Math.max(1, most - 1 - rest.length))}…${rest}`;
}
