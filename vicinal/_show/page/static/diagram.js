// The message diagram of a failed run of async agents: one column per agent and one row per event.

import { shape } from "./svg.js";

const ROW = 26; // all sizes are in pixels
const MARGIN = 74; // the column of times
const CHARACTER = 6.8; // the mean width of a character

// `events` lists [time, kind, agent, sender, text]. Only a message has a sender.
export function showDiagram(box, events) {
  box.hidden = !events?.length;
  if (box.hidden) return;
  const sheet = box.querySelector(".sheet");
  const names = [...new Set(events.flatMap(([, , agent, sender]) => [agent, sender]))].filter((name) => name !== null);
  names.sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  const longest = Math.max(0, ...events.map(([, , , sender, text]) => (sender === null ? 0 : text.length)));
  const room = (sheet.clientWidth - MARGIN - 20) / Math.max(1, names.length);
  const gap = Math.max(110, Math.min(room, Math.max(220, longest * CHARACTER + 30)));
  const x = (name) => MARGIN + gap * (names.indexOf(name) + 0.5);
  const notes = events.filter(([, , , sender]) => sender === null).map(([, kind, , , text]) => `${kind} ${text}`.length * CHARACTER + 24);
  const width = MARGIN + Math.max(names.length ? gap * names.length : 720, ...notes);
  const height = ROW * (events.length + 0.5);
  // Keep a centred text inside the drawing.
  const within = (centre, half) => Math.max(MARGIN + half, Math.min(centre, width - half));
  const head = shape("svg", { width, height: ROW, viewBox: `0 0 ${width} ${ROW}`, class: "names" });
  const body = shape("svg", { width, height, viewBox: `0 0 ${width} ${height}`, role: "img", "aria-label": "sequence of messages and faults" });
  for (const name of names) {
    head.append(shape("text", { x: x(name), y: 17, "text-anchor": "middle" }, name));
    body.append(shape("line", { x1: x(name), x2: x(name), y1: 0, y2: height, class: "life" }));
  }
  events.forEach(([time, kind, agent, sender, text], row) => {
    const y = ROW * (row + 1) - 4;
    body.append(shape("text", { x: MARGIN - 10, y, "text-anchor": "end", class: "time" }, `${time.toFixed(3)} s`));
    if (sender === null || agent === null) {
      const words = `${kind} ${text}`.trim();
      const half = agent === null ? (width - MARGIN) / 2 - 4 : (words.length * CHARACTER) / 2 + 8;
      const centre = within(agent === null ? (MARGIN + width) / 2 : x(agent), half);
      body.append(shape("rect", { x: centre - half, y: y - 15, width: 2 * half, height: 20, rx: 4, class: "note" }));
      body.append(shape("text", { x: centre, y: y - 1, "text-anchor": "middle" }, words));
      return;
    }
    const [from, way] = [x(sender), Math.sign(x(agent) - x(sender))];
    const lost = kind === "lost";
    const to = x(agent) - (kind === "delivered" ? 0 : 16 * way);
    const tip = lost ? `M${to - 4} ${y - 4}l8 8m0 -8l-8 8` : `M${to - 8 * way} ${y - 4}L${to} ${y}L${to - 8 * way} ${y + 4}`;
    body.append(shape("path", { d: `M${from} ${y}H${to}${tip}`, class: kind }));
    const centre = within((from + to) / 2, (text.length * CHARACTER) / 2);
    body.append(shape("text", { x: centre, y: y - 6, "text-anchor": "middle", class: "body" }, text));
  });
  sheet.replaceChildren(head, body);
  sheet.scrollTop = sheet.scrollHeight; // the failure is at the end
}
