// Whether the place of a label is clear of other labels, and of lines.
// @ts-check

/** @import { Box, Line, Point } from "./types.js" */

/**
 * @param {Box} box
 * @param {Box[]} taken
 */
export function isFree(box, taken) {
  return !taken.some((other) => overlaps(box, other));
}

/**
 * Return whether a line passes through a box: their extents overlap, and it has corners on both sides.
 * @param {Line} line
 * @param {Box} box
 */
export function crosses({ start, end }, box) {
  const dx = end[0] - start[0];
  const dy = end[1] - start[1];
  const extent = { x: start[0] + dx / 2, y: start[1] + dy / 2, width: Math.abs(dx), height: Math.abs(dy) };
  const offset = Math.abs((box.x - start[0]) * dy - (box.y - start[1]) * dx);
  return overlaps(extent, box) && offset <= (box.width * Math.abs(dy) + box.height * Math.abs(dx)) / 2;
}

/**
 * @param {Box} a
 * @param {Box} b
 */
function overlaps(a, b) {
  return Math.abs(a.x - b.x) < (a.width + b.width) / 2 + 2 && Math.abs(a.y - b.y) < (a.height + b.height) / 2 + 1;
}

/**
 * @param {Line} line
 * @param {Point} point
 */
export function distanceTo({ start, end }, [x, y]) {
  const [dx, dy] = [end[0] - start[0], end[1] - start[1]];
  const part = Math.max(0, Math.min(1, ((x - start[0]) * dx + (y - start[1]) * dy) / (dx * dx + dy * dy)));
  return Math.hypot(start[0] + part * dx - x, start[1] + part * dy - y);
}
