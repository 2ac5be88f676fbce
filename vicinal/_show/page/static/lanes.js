// The overview of a trace above its slider: a lane for each agent, in the colours that its node has at each step.

import { colour, nameOf, onResize } from "./data.js";
import { shortenApart } from "./shorten.js";
import { STATES, compareOutages } from "./states.js";

const LANE = 11; // pixels, which a name needs
const MAX_NAME = 14; // characters

export class Lanes {
  // `agents` are those that get a lane, from the top.
  constructor(canvas, run, agents) {
    Object.assign(this, { canvas, run, agents });
    this.shorten = shortenApart(agents.map((i) => nameOf(run, i)), MAX_NAME);
    onResize(canvas, () => this.draw());
  }

  show(steps, name, colours) {
    Object.assign(this, { steps, name, colours });
    this.draw();
  }

  draw() {
    const { canvas, steps } = this;
    if (steps === undefined) return;
    const width = canvas.clientWidth;
    const lane = canvas.clientHeight / this.agents.length;
    Object.assign(canvas, { width: width * devicePixelRatio, height: canvas.clientHeight * devicePixelRatio });
    const pen = canvas.getContext("2d");
    pen.scale(devicePixelRatio, devicePixelRatio);
    // The slider stands in the middle of its step.
    const x = (step) => Math.round(width * Math.min(1, (step - 0.5) / Math.max(1, steps.last)));
    const paint = (from, to, top, height, fill) => {
      pen.fillStyle = fill;
      pen.fillRect(x(from), top, Math.max(1, x(to) - x(from)), height);
    };
    this.agents.forEach((i, row) => {
      const [top, height] = [Math.round(row * lane), lane > 7 ? Math.floor(lane) - 1 : Math.ceil(lane)];
      steps.histories[i].forEach(({ step, state }, k, history) => {
        const end = history[k + 1]?.step ?? Infinity;
        if (x(end) > x(step) && state.has(this.name)) paint(step, end, top, height, this.colours.of(state.get(this.name), step));
      });
      for (const { from, to, state } of steps.outages.filter(({ agent }) => agent === i).sort(compareOutages)) {
        paint(from, to, top, height, colour("card"));
        paint(from, to, top + height / 2 - 1, 2, colour(STATES[state].variable));
      }
      if (lane < LANE) return;
      const name = this.shorten(nameOf(this.run, i));
      Object.assign(pen, { font: "600 9px system-ui, sans-serif", fillStyle: colour("text"), strokeStyle: colour("grid"), lineWidth: 3, lineJoin: "round" });
      pen.strokeText(name, 7, top + 8);
      pen.fillText(name, 7, top + 8);
    });
  }
}
