// Charts of an outcome over periods of time: stacked bars and stepped lines.

const COLOURS = ["#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00", "#888888"];
const DASHES = ["none", "6 3", "2 3"];
const LEFT = 56, RIGHT = 400, TOP = 26, BOTTOM = 170;
const ROUNDING = 1e-6; // of a sum of widths, as a share of the largest

export function showPeriodCharts(box, charts) {
  box.querySelector(".periods")?.remove();
  if (charts.length === 0) return;
  const holder = document.createElement("div");
  holder.className = "periods";
  const show = (subject) => {
    for (const old of holder.querySelectorAll("svg")) old.remove();
    holder.append(...charts.filter((chart) => chart.subject === subject).map(draw));
  };
  const subjects = [...new Set(charts.map((chart) => chart.subject))].filter(Boolean);
  if (subjects.length > 1) holder.append(chooser(subjects, show));
  show("");
  box.append(holder);
}

// Build a menu that switches between the overview and the charts of one subject, such as a power line.
function chooser(subjects, show) {
  const menu = document.createElement("select");
  menu.append(new Option("overview", ""), ...subjects.map((subject) => new Option(subject, subject)));
  menu.addEventListener("change", () => show(menu.value));
  const label = document.createElement("label");
  label.append("Charts: ", menu);
  return label;
}

function shape(name, attributes, text = "") {
  const made = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  made.textContent = text;
  return made;
}

function draw({ title, unit, stacked, lines, colours = {}, times = [], widths = [] }) {
  const periods = Object.values(lines)[0].length;
  const above = Array(periods).fill(0), below = Array(periods).fill(0);
  const layers = Object.entries(stacked).map(([name, values]) => [name, values.map((value, t) => {
    const edge = value < 0 ? below : above;
    return [edge[t], edge[t] += value];
  })]);
  const all = [above, below, ...Object.values(lines)].flat();
  const low = Math.min(...all), high = Math.max(...all);
  const edges = [0];
  for (let t = 0; t < periods; t++) edges.push(edges[t] + (widths[t] ?? 1));
  const x = (t) => LEFT + (RIGHT - LEFT) * edges[t] / edges[periods];
  const y = (value) => BOTTOM - (BOTTOM - TOP) * (value - low) / (high - low || 1);
  const svg = shape("svg", { viewBox: "0 0 530 205", role: "img", "aria-label": title, "font-size": 11, fill: "currentColor" });
  const label = (left, top, text, anchor = "start") => svg.append(shape("text", { x: left, y: top, "text-anchor": anchor }, text));
  let row = TOP;
  const add = (name, path, sample, style) => {
    svg.append(shape("path", { d: `${path} M${RIGHT + 10},${row} ${sample}`, ...style }));
    label(RIGHT + 32, row + 4, name);
    row += 16;
  };
  layers.forEach(([name, bars], k) => {
    const path = bars.map(([from, to], t) => `M${x(t)},${y(from)} V${y(to)} H${x(t + 1)} V${y(from)} Z`).join(" ");
    add(name, path, "m0,-4 h16 v8 h-16 Z", { fill: COLOURS[(Object.hasOwn(colours, name) ? colours[name] : k) % COLOURS.length], opacity: 0.7 });
  });
  Object.entries(lines).forEach(([name, values], k) => {
    const path = values.map((value, t) => `${t ? "L" : "M"}${x(t)},${y(value)} H${x(t + 1)}`).join(" ");
    const stroke = layers.length ? "currentColor" : COLOURS[k % COLOURS.length];
    add(name, path, "h16", { fill: "none", stroke, "stroke-width": 1.5, "stroke-dasharray": DASHES[k % DASHES.length] });
  });
  label(LEFT, 13, `${title} (${unit})`);
  for (const value of [low, Math.min(-low, high) > 0.1 * (high - low) ? 0 : (low + high) / 2, high]) {
    label(LEFT - 6, y(value) + 4, Math.abs(value) < 1e-4 * (high - low) ? 0 : Number(value.toPrecision(3)), "end");
  }
  // A whole number of the longest periods leads from one full hour to another.
  const longest = widths.length ? Math.max(...widths) : 1;
  const distance = longest * Math.ceil(edges[periods] / longest / (times[0]?.length > 5 ? 4 : 8) - ROUNDING);
  for (let t = 0, next = 0; t < periods; t++) {
    if (edges[t] < next - ROUNDING * longest) continue;
    label(times.length ? x(t) : (x(t) + x(t + 1)) / 2, BOTTOM + 14, times[t] ?? t, "middle");
    next = edges[t] + distance;
  }
  label((LEFT + RIGHT) / 2, BOTTOM + 28, times.length ? "time" : "period", "middle");
  return svg;
}
