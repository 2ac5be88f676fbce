// Tables that are larger than their box. The box says what it has out of sight, and shows no part of a number.
// @ts-check

const BOXES = ".rows, .outcome, .by-period, .states";
// The pixels of a cell's padding or border that may be out of sight.
const COLUMN_SLACK = 4;
const ROW_SLACK = 2;
const MAX_CLIPPED_SIZE = 0.85; // of the room beside the names, or below the heading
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

/** @param {HTMLElement} box */
function markBox(box) {
  const tables = [...box.querySelectorAll("table")].filter((table) => table.rows.length > 0);
  if (tables.length === 0) return box.removeAttribute("data-more");
  const hint = box.dataset.more;
  markTables(box, tables);
  if (box.dataset.more !== hint) markTables(box, tables); // the hint covers rows itself
}

/**
 * @param {HTMLElement} box
 * @param {HTMLTableElement[]} tables
 */
function markTables(box, tables) {
  const { left, top } = box.getBoundingClientRect();
  const right = left + box.clientWidth;
  for (const table of tables) wrapWideColumns(table, box);
  const hintHeight = box.dataset.more ? parseFloat(getComputedStyle(box, "::after").height) : 0;
  const scrollsDown = box.scrollHeight > box.clientHeight;
  const columns = tables.map((table) => surveyColumns(table, right));
  const rows = tables.map((table) => (scrollsDown ? surveyRows(table, top + box.clientHeight - hintHeight) : ALL_IN_SIGHT));
  tables.forEach((table, k) => blankCells(table, rows[k].clipped, columns[k].clipped));
  const hints = [
    writeHint("←", Math.max(...columns.map(({ before }) => before)), "column"),
    writeHint("→", Math.max(...columns.map(({ after }) => after)), "column"),
    writeHint("↑", rows.reduce((sum, { before }) => sum + before, 0), "row"),
    writeHint("↓", rows.reduce((sum, { after }) => sum + after, 0), "row"),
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
 * Let the texts of a column wrap if it is too wide to be brought wholly into sight. A single number never wraps.
 * @param {HTMLTableElement} table
 * @param {HTMLElement} box
 */
function wrapWideColumns(table, box) {
  if (table.dataset.wrappedFor !== String(box.offsetWidth)) {
    table.dataset.wrappedFor = String(box.offsetWidth);
    for (const cell of table.querySelectorAll(".wrapped")) cell.classList.remove("wrapped");
  }
  if (table.offsetWidth <= box.clientWidth) return;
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
