// Build SVG elements, and save a drawing as a file. Texts are never parsed as markup.
// @ts-check

const NAMESPACE = "http://www.w3.org/2000/svg";
export const FONT_FAMILY = "system-ui, Helvetica, Arial, sans-serif";
export const FONT_SIZE = 12; // pixels
export const INK = "#17202a"; // on the colours of values and messages, in either theme
const NOT_IN_XML = /[^\t\n\r\u0020-\ud7ff\ue000-\ufffd\u{10000}-\u{10ffff}]/gu;

const pen = /** @type {CanvasRenderingContext2D} */ (document.createElement("canvas").getContext("2d", { willReadFrequently: true }));
pen.font = `600 ${FONT_SIZE}px ${FONT_FAMILY}`;

/**
 * @param {string} name
 * @param {Record<string, string | number>} attributes
 * @param {(string | Element)[]} children
 */
export function shape(name, attributes, ...children) {
  const made = document.createElementNS(NAMESPACE, name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, String(value));
  made.append(...children);
  return made;
}

/**
 * Return a text whose middle is at the height `y`. Not every program knows `dominant-baseline`.
 * @param {string} text
 * @param {number} x
 * @param {number} y
 * @param {Record<string, string | number>} attributes
 */
export function label(text, x, y, attributes) {
  return shape("text", { x, y, dy: "0.36em", ...attributes }, text);
}

/** @param {string} text */
export function widthOf(text) {
  return pen.measureText(text).width;
}

/**
 * Let the browser download a drawing, without its parts of the class `on-screen`.
 * @param {SVGElement} drawing
 * @param {string} file
 */
export function saveDrawing(drawing, file) {
  const copy = /** @type {SVGElement} */ (drawing.cloneNode(true));
  for (const part of copy.querySelectorAll(".on-screen")) part.remove();
  for (const part of copy.querySelectorAll("[fill^=oklch]")) part.setAttribute("fill", toRgb(part.getAttribute("fill") ?? ""));
  const text = new XMLSerializer().serializeToString(copy).replace(NOT_IN_XML, "\ufffd");
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([text], { type: "image/svg+xml" }));
  link.download = file;
  link.click();
}

/**
 * Return a colour in a form that programs other than browsers can read.
 * @param {string} colour
 */
function toRgb(colour) {
  pen.fillStyle = colour;
  pen.fillRect(0, 0, 1, 1);
  const [red, green, blue] = pen.getImageData(0, 0, 1, 1).data;
  return `rgb(${red}, ${green}, ${blue})`;
}
