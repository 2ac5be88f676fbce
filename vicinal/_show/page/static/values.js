// The texts of values and messages, which arrive in Python's notation.

import { formatValue } from "./numbers.js";
import { clip, countDigitsWithin, shortenApart } from "./shorten.js";

const MAX_CAPTION = 16; // characters
const STRING = /'(?:[^'\\]|\\.)*'?|"(?:[^"\\]|\\.)*"?/.source; // the end may have been cut off
const FLOAT = /(?:\b\d+(?:\.\d+)?e[-+]\d+|\d+\.\d+)(?![\d…])/.source;
const STRING_OR_FLOAT = new RegExp(`${STRING}|${FLOAT}|\\b(?:inf|nan)\\b`, "g");
const NUMBER = /^-?\d{1,15}(\.\d+)?(e[-+]?\d+)?$/; // JavaScript would round a longer whole number
const STRING_OR_KEY = new RegExp(`(?:${STRING})(: )?`, "g");

export const compareNames = new Intl.Collator("en", { numeric: true }).compare;

// Round the decimals in a text to some significant digits. Strings within it stay as they are.
function roundFloats(text, digits) {
  return text.replace(STRING_OR_FLOAT, (token) => {
    if (token === "inf") return "∞";
    if (token === "nan") return "NaN";
    if (!/^\d/.test(token)) return token;
    return formatValue(Number(token), { digits, isExact: true });
  });
}

// Shorten a value for display. A number stands `beside` others of that size.
export function shortText(text, digits = 4, beside = 0) {
  if (NUMBER.test(text)) return formatValue(Number(text), { digits, beside, isExact: !text.includes("e") });
  return /^'[^']+'$/.test(text) ? text.slice(1, -1) : roundFloats(text, digits);
}

// Write a member of an enumeration without its class.
export const withoutClass = (text) => text.replace(/^[A-Za-z_]\w*\.(?=\w+$)/, "");
export const plainText = (text, digits) => shortText(withoutClass(text), Math.max(4, digits));

// Return a message's kind, which says so if it is a call or a reply.
export function titleOfMessage({ kind, body }) {
  const word = body.match(/^(call|reply) /)?.[1] ?? "";
  return kind === word ? word : `${word} ${kind}`.trim();
}

// Return a message's body without the word that gave it its kind, and without the quotes of its keys.
export function contentOf({ kind, body, wording }, digits = 4) {
  body = body.replace(/^(call|reply) /, "");
  if (body === `'${kind}'` || body === kind) return "";
  const starts = [`('${kind}'`, `['${kind}'`, `{'type': '${kind}'`, `{'kind': '${kind}'`, `${kind}(`];
  const start = kind && starts.find((text) => body.startsWith(text));
  const rest = start ? body.slice(start.length).replace(/^, ?|[)\]}]$/g, "") : body;
  return roundFloats(rest, Math.max(digits, wording.digits)).replace(STRING_OR_KEY, (token) => token.replace(/^'([a-z_]\w*)': $/i, "$1: "));
}

// Give each message the `wording` of its kind: the `digits` that its numbers need, and a `title` that fits a caption.
export function wordMessages(messages) {
  const bodies = new Map(messages.map(({ kind }) => [kind, new Set()]));
  for (const { kind, body } of messages) bodies.get(kind).add(body);
  const shorten = shortenApart(bodies.keys(), MAX_CAPTION);
  const wordings = new Map([...bodies].map(([kind, texts]) => [kind, { title: shorten(kind), digits: countDigitsWithin([...texts]) }]));
  for (const message of messages) message.wording = wordings.get(message.kind);
}

// Return the text on a message's arrow, and keep it with the message. The log has the rest.
export function captionOf(message) {
  if (message.caption !== undefined) return message.caption;
  const isReply = message.body.startsWith("reply ") && message.kind !== "reply";
  const title = `${isReply ? "reply " : ""}${message.wording.title}`.trim();
  const content = contentOf(message);
  const whole = `${title} ${content}`.trim();
  if (title === "") message.caption = clip(content, MAX_CAPTION);
  else message.caption = content && whole.length > MAX_CAPTION ? `${title.replace(/…$/, "")} …` : whole;
  return message.caption;
}

// Name links [sender, receiver], given the names of all agents. Two opposite ones are one edge.
export function nameLinks(links, names) {
  const all = new Set(links.map(String));
  const texts = links.flatMap(([from, to]) => {
    if (!all.has(String([to, from]))) return [`${names[from]}→${names[to]}`];
    return from < to ? [`${names[from]}–${names[to]}`] : [];
  });
  return texts.join(", ");
}
