// How the page writes numbers.
// @ts-check

export const FLOAT32_DIGITS = 7;
const FLOAT64_DIGITS = 15;
const TYPED_DIGITS = 12; // a limit with more digits than this has been computed, as a third is
const CELL_DIGITS = 5; // tables ask for at least so many digits, and also keep the hundredths that are known
const SMALLEST_PLAIN = 1e-4; // as in Python
// Rounding noise is below this part of the values beside it. It is also small in itself, or else one agent that
// diverges would make all others read as 0. Both numbers are arbitrary.
const NOISE_PART = 1e-10;
const MAX_NOISE = 1e-9;

/**
 * Write a value of an agent. Without an exponent, it has all the digits before its point. It may be a year, a port
 * or an id, so it has no commas.
 * @param {number | null | undefined} value
 * @param {object} style
 * @param {number} [style.digits] the significant digits to which a fraction is rounded
 * @param {number} [style.beside] the size of the values that it stands beside, among which rounding noise is 0
 * @param {boolean} [style.isExact] whether it has never been rounded to float32, which keeps only seven digits
 */
export function formatValue(value, { digits = 4, beside = 0, isExact = false } = {}) {
  if (value === null || value === undefined || Number.isNaN(value)) return "–";
  const size = Math.abs(value);
  if (size === Infinity) return value > 0 ? "∞" : "-∞";
  if (size === 0 || size < Math.min(NOISE_PART * beside, MAX_NOISE)) return "0";
  const knownDigits = Math.max(digits, isExact ? FLOAT64_DIGITS : FLOAT32_DIGITS);
  const isPlain = (size >= SMALLEST_PLAIN && size < 10 ** knownDigits) || (isExact && Number.isSafeInteger(value));
  if (!isPlain) return Number(value.toPrecision(digits)).toExponential().replace("e+", "e");
  const wholeDigits = String(Math.trunc(size)).length;
  const decimals = digits >= CELL_DIGITS && size >= 1 ? 2 : 0;
  return String(Number(value.toPrecision(Math.max(digits, wholeDigits, Math.min(wholeDigits + decimals, knownDigits)))));
}

/**
 * Write a number that is known to be a quantity, with commas between its thousands.
 * @type {typeof formatValue}
 */
export function formatNumber(value, style) {
  return formatValue(value, style).replace(/\d+/, (whole) => whole.replace(/\B(?=(\d{3})+$)/g, ","));
}

/**
 * Write a capacity, a tolerance or another limit with all the digits that the user has given.
 * @param {number} limit
 */
export function formatLimit(limit) {
  const isTyped = Number(limit.toPrecision(TYPED_DIGITS)) === Number(limit.toPrecision(FLOAT64_DIGITS));
  return formatNumber(limit, { digits: isTyped ? TYPED_DIGITS : FLOAT32_DIGITS, isExact: true });
}

/**
 * Write a link's load, which is a part of its capacity.
 * @param {number | undefined} load
 */
export function formatLoad(load) {
  return load === undefined ? "–" : `${formatNumber(100 * load, { beside: 100 })} %`;
}

/**
 * Write a count, with any noun, such as "1 round" or "1,000 rounds".
 * @param {number | undefined} count
 */
export function formatCount(count, noun = "") {
  const text = formatNumber(count, { isExact: true });
  return noun ? `${text} ${noun}${count === 1 ? "" : "s"}` : text;
}

/**
 * Return the largest size among the finite values, or 0.
 * @param {Iterable<number>} values
 */
export function largestSize(values) {
  let largest = 0;
  for (const value of values) if (Number.isFinite(value)) largest = Math.max(largest, Math.abs(value));
  return largest;
}
