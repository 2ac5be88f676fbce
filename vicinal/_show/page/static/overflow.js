// Tables that are larger than their box. The box says what it has out of sight, and shows no part of a number.
// @ts-check

const BOXES = ".rows, .outcome, .by-period, .states";
const SLACK = 4; // pixels of a cell's padding or border that may be out of sight
const MAX_CLIPPED_WIDTH = 0.85; // of the room beside the names

/** Keep all boxes of the page marked, also those that come later. */
export function markOverflow() {
  let isDue = false;
  const schedule = () => {
    if (!isDue) requestAnimationFrame(markAll);
    isDue = true;
  };
  const markAll = () => {
    isDue = false;
    for (const box of document.querySelectorAll(BOXES)) markBox(/** @type {HTMLElement} */ (box));
  };
  const sizes = new ResizeObserver(schedule);
  for (const box of document.querySelectorAll(BOXES)) sizes.observe(box);
  new MutationObserver(schedule).observe(document.body, { childList: true, characterData: true, subtree: true });
  document.addEventListener("scroll", schedule, { capture: true });
  schedule();
}

/** @param {HTMLElement} box */
function markBox(box) {
  const tables = [...box.querySelectorAll("table")].filter((table) => table.rows.length > 0);
  if (tables.length === 0) return box.removeAttribute("data-more");
  const { left, top } = box.getBoundingClientRect();
  const columns = tables.map((table) => clipColumns(table, left + box.clientWidth));
  const hintHeight = box.dataset.more ? parseFloat(getComputedStyle(box, "::after").height) : 0;
  const rows = box.scrollHeight > box.clientHeight ? tables.map((table) => countHiddenRows(table, top + box.clientHeight - hintHeight)) : [];
  const most = (/** @type {number[][]} */ counts, /** @type {number} */ side) => Math.max(0, ...counts.map((count) => count[side]));
  const all = (/** @type {number[][]} */ counts, /** @type {number} */ side) => counts.reduce((sum, count) => sum + count[side], 0);
  const hints = [
    writeHint("←", most(columns, 0), "column"),
    writeHint("→", most(columns, 1), "column"),
    writeHint("↑", all(rows, 0), "row"),
    writeHint("↓", all(rows, 1), "row"),
  ].filter(Boolean);
  if (hints.length) box.dataset.more = hints.join(" · ");
  else delete box.dataset.more;
}

/**
 * @param {string} arrow
 * @param {number} count
 * @param {string} noun
 */
function writeHint(arrow, count, noun) {
  return count ? `${arrow} ${count} more ${noun}${count === 1 ? "" : "s"}` : "";
}

/**
 * Blank the columns that are partly in sight, and return how many are not wholly so, on the left and on the right.
 * The first column stays in place, and covers those that pass it.
 * @param {HTMLTableElement} table
 * @param {number} right the edge of the box
 */
function clipColumns(table, right) {
  const [names, ...columns] = [...table.rows[0].cells].map((cell) => cell.getBoundingClientRect());
  const isLeft = (/** @type {DOMRect} */ column) => column.width > 0 && column.left < names.right - SLACK; // a style may hide one
  const isRight = (/** @type {DOMRect} */ column) => column.right > right + SLACK;
  // A column that is hard to bring wholly into sight must stay readable.
  const isClipped = (/** @type {DOMRect} */ column) => (isLeft(column) || isRight(column)) && column.width <= MAX_CLIPPED_WIDTH * (right - names.right);
  const clipped = columns.flatMap((column, k) => (isClipped(column) ? [k + 1] : []));
  if (clipped.length || table.querySelector(".clipped")) {
    for (const row of table.rows) {
      for (const cell of row.cells) cell.classList.toggle("clipped", clipped.includes(cell.cellIndex));
    }
  }
  return [columns.filter(isLeft).length, columns.filter(isRight).length];
}

/**
 * Return how many rows are not wholly in sight, above and below. The heading stays in place.
 * @param {HTMLTableElement} table
 * @param {number} bottom the edge of the box
 */
function countHiddenRows(table, bottom) {
  const heading = table.rows[0].cells[0].getBoundingClientRect();
  const rows = [...table.rows].slice(1).map((row) => row.getBoundingClientRect());
  return [rows.filter((row) => row.top < heading.bottom - SLACK).length, rows.filter((row) => row.bottom > bottom + SLACK).length];
}
