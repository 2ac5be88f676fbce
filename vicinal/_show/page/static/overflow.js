// Tables that are larger than their box. The box has buttons that lead to what is out of sight, and shows no part of a number.
// @ts-check

import { formatCount } from "./numbers.js";

const BOXES = ".rows, .outcome, .by-period, .states";
// The pixels of a cell's padding or border that may be out of sight.
const COLUMN_SLACK = 4;
const ROW_SLACK = 2;
const MAX_CLIPPED_SIZE = 0.85; // of the room beside the names, or below the heading
const MIN_NAMES_SIZE = 0.42; // of the box; a first column is wrapped to no less
const DIRECTIONS = [
  { arrow: "←", noun: "column", across: -1, down: 0 },
  { arrow: "→", noun: "column", across: 1, down: 0 },
  { arrow: "↑", noun: "row", across: 0, down: -1 },
  { arrow: "↓", noun: "row", across: 0, down: 1 },
];
const ALL_IN_SIGHT = { before: 0, after: 0, clipped: new Set() };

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

/**
 * Replace the contents of a box. Its buttons stay, or else a live page would remove them within a click.
 * @param {Element} box
 * @param {Element[]} contents
 */
export function fillBox(box, ...contents) {
  for (const old of box.querySelectorAll(":scope > :not(.more)")) old.remove();
  box.prepend(...contents);
}

/** @param {HTMLElement} box */
function markBox(box) {
  const tables = [...box.querySelectorAll("table")].filter((table) => table.rows.length > 0);
  if (tables.length === 0) return showButtons(box, []);
  const height = measureButtons(box);
  markTables(box, tables);
  if (measureButtons(box) !== height) markTables(box, tables); // the buttons cover rows themselves
}

/**
 * @param {HTMLElement} box
 * @param {HTMLTableElement[]} tables
 */
function markTables(box, tables) {
  const { left, top } = box.getBoundingClientRect();
  const right = left + box.clientWidth;
  for (const table of tables) wrapWideColumns(table, box);
  const scrollsDown = box.scrollHeight > box.clientHeight;
  const columns = tables.map((table) => surveyColumns(table, right));
  const rows = tables.map((table) => (scrollsDown ? surveyRows(table, top + box.clientHeight - measureButtons(box)) : ALL_IN_SIGHT));
  tables.forEach((table, k) => blankCells(table, rows[k].clipped, columns[k].clipped));
  showButtons(box, [
    Math.max(...columns.map(({ before }) => before)),
    Math.max(...columns.map(({ after }) => after)),
    rows.reduce((sum, { before }) => sum + before, 0),
    rows.reduce((sum, { after }) => sum + after, 0),
  ]);
}

/** @param {HTMLElement} box */
function measureButtons(box) {
  return box.querySelector(".more")?.getBoundingClientRect().height ?? 0;
}

/**
 * @param {HTMLElement} box
 * @param {number[]} counts of the columns or rows that are out of sight in each of the `DIRECTIONS`
 */
function showButtons(box, counts) {
  if (!counts.some(Boolean)) return box.querySelector(".more")?.remove();
  const bar = box.querySelector(".more") ?? box.appendChild(buildButtons(box));
  bar.querySelectorAll("button").forEach((button, k) => {
    const text = counts[k] ? `${DIRECTIONS[k].arrow} ${formatCount(counts[k], `more ${DIRECTIONS[k].noun}`)}` : "";
    if (button.textContent !== text) button.textContent = text; // a change would have all boxes marked again
  });
}

/** @param {HTMLElement} box */
function buildButtons(box) {
  const bar = Object.assign(document.createElement("div"), { className: "more" });
  for (const direction of DIRECTIONS) {
    const button = Object.assign(document.createElement("button"), { type: "button" });
    button.addEventListener("click", () => turnPage(box, direction));
    bar.append(button);
  }
  return bar;
}

/**
 * Scroll until the nearest column or row that is out of sight in a direction stands at the other edge.
 * @param {HTMLElement} box
 * @param {{ across: number, down: number }} direction
 */
function turnPage(box, { across, down }) {
  const area = box.getBoundingClientRect();
  const corner = box.querySelector("th")?.getBoundingClientRect() ?? area;
  if (across) {
    const columns = [...box.querySelectorAll("tr:first-child > :not(:first-child)")].map((cell) => cell.getBoundingClientRect());
    box.scrollLeft += measurePage(columns.map(({ left, right }) => [left, right]), corner.right, area.left + box.clientWidth, across);
  } else {
    const rows = [...box.querySelectorAll("tbody tr")].map((row) => row.getBoundingClientRect());
    const bottom = area.top + box.clientHeight - measureButtons(box);
    box.scrollTop += measurePage(rows.map((row) => [row.top, row.bottom]), area.top + corner.height, bottom, down);
  }
}

/**
 * Return the pixels to scroll by, which are at most those of the visible range.
 * @param {number[][]} spans where each column or row begins and ends
 * @param {number} start of the visible range
 * @param {number} end
 * @param {number} way 1 or -1
 */
function measurePage(spans, start, end, way) {
  const edge = way > 0 ? end : start;
  const clipped = spans.find(([from, to]) => from < edge && edge < to && to - from <= MAX_CLIPPED_SIZE * (end - start));
  if (clipped === undefined) return way * (end - start);
  return way > 0 ? clipped[0] - start : clipped[1] - end;
}

/**
 * In a table that is too wide, let long names wrap, and the texts of a column that cannot be brought wholly into sight.
 * A single number never wraps.
 * @param {HTMLTableElement} table
 * @param {HTMLElement} box
 */
function wrapWideColumns(table, box) {
  if (table.dataset.wrappedFor !== String(box.offsetWidth)) {
    table.dataset.wrappedFor = String(box.offsetWidth);
    table.classList.remove("wraps-names");
    for (const cell of table.querySelectorAll(".wrapped")) cell.classList.remove("wrapped");
  }
  if (table.offsetWidth <= box.clientWidth) return;
  const leastNames = Math.floor(MIN_NAMES_SIZE * box.clientWidth);
  table.style.setProperty("--names", `${leastNames}px`);
  if (table.rows[0].cells[0].offsetWidth > leastNames) table.classList.add("wraps-names");
  const [names, ...widths] = [...table.rows[0].cells].map((cell) => cell.offsetWidth);
  const limit = MAX_CLIPPED_SIZE * (box.clientWidth - names);
  table.style.setProperty("--wrapped", `${Math.floor(limit) - 1}px`);
  widths.forEach((width, k) => {
    if (width <= limit) return;
    for (const { cells } of table.rows) cells[k + 1]?.classList.toggle("wrapped", /\s/.test(cells[k + 1].textContent));
  });
}

/**
 * The first column stays in place, and covers those that pass it.
 * @param {HTMLTableElement} table
 * @param {number} right the edge of the box
 */
function surveyColumns(table, right) {
  const [names, ...columns] = [...table.rows[0].cells].map((cell) => cell.getBoundingClientRect());
  return survey(columns.map((column) => [column.left, column.right]), names.right, right, COLUMN_SLACK);
}

/**
 * The heading stays in place, and covers the rows that pass it.
 * @param {HTMLTableElement} table
 * @param {number} bottom the edge of the box
 */
function surveyRows(table, bottom) {
  const heading = table.rows[0].cells[0].getBoundingClientRect();
  const rows = [...table.rows].slice(1).map((row) => row.getBoundingClientRect());
  return survey(rows.map((row) => [row.top, row.bottom]), heading.bottom, bottom, ROW_SLACK);
}

/**
 * Count the rows or columns after the first that are not wholly in sight, `before` and `after` the visible range.
 * The indices of those that are partly in sight are `clipped`.
 * @param {number[][]} spans where each begins and ends
 * @param {number} start of the visible range
 * @param {number} end
 * @param {number} slack
 */
function survey(spans, start, end, slack) {
  const found = { before: 0, after: 0, clipped: new Set() };
  spans.forEach(([from, to], k) => {
    const isBefore = to > from && from < start - slack; // a style may hide a column
    const isAfter = to > end + slack;
    if (isBefore) found.before++;
    if (isAfter) found.after++;
    // What is hard to bring wholly into sight must stay readable.
    const fits = to - from <= MAX_CLIPPED_SIZE * (end - start);
    if ((isBefore || isAfter) && fits && to > start && from < end) found.clipped.add(k + 1);
  });
  return found;
}

/**
 * @param {HTMLTableElement} table
 * @param {Set<number>} rows
 * @param {Set<number>} columns
 */
function blankCells(table, rows, columns) {
  if (rows.size === 0 && columns.size === 0 && !table.querySelector(".clipped")) return;
  [...table.rows].forEach((row, k) => {
    for (const cell of row.cells) cell.classList.toggle("clipped", rows.has(k) || columns.has(cell.cellIndex));
  });
}
