// Agent states: their labels, their appearance and how they are derived for a frame.

export const STATES = {
  unknown: { title: "no data", variable: "unknown", hollow: true },
  setup: { title: "setting up", variable: "setup", hollow: true },
  playing: { title: "running", variable: "playing", hollow: false },
  rest: { title: "converged", variable: "rest", hollow: false },
  done: { title: "done", variable: "rest", hollow: false },
  stopped: { title: "stopped, not converged", variable: "setup", hollow: false },
  down: { title: "down", variable: "down", hollow: true },
  left: { title: "left", variable: "unknown", hollow: true },
  unrecorded: { title: "not recorded", variable: "unknown", hollow: true },
};

// Return the agents that have left permanently by the given time.
export function leftBy(events, time, began) {
  const leaving = events.filter((event) => event.kind === "leave" && event.time - began <= time);
  return new Set(leaving.flatMap((event) => event.agents));
}

// Return the agents that are killed or paused at any time in an interval. The other agents wait during an
// outage, so a whole outage can fall between two frames.
export function awayWithin(events, from, to, began) {
  const away = new Set();
  const until = new Map();
  for (const event of events) {
    const at = event.time - began;
    if (at > to) break;
    const forEver = event.kind === "crash" && event.lasts === null;
    if (event.kind === "down" || forEver) for (const i of event.agents) away.add(i);
    if (event.kind === "back" && at <= from) for (const i of event.agents) away.delete(i);
    if (["pause", "crash", "amnesia"].includes(event.kind)) for (const i of event.agents) until.set(i, at + (event.lasts ?? 0));
  }
  for (const [i, end] of until) if (from < end) away.add(i);
  return away;
}

// Return every agent's state at a frame. Live statuses from the broker apply only to the newest frame.
export function statesAt(data, sketch, frame, following, unrecorded) {
  const residuals = data.asOf("residual", frame);
  const times = data.asOf("", frame);
  const newest = following && sketch.live;
  const now = newest ? Date.now() / 1000 - data.began : data.timeOf(frame);
  const next = newest ? now : frame < data.last ? data.timeOf(frame + 1) : now;
  const away = awayWithin(sketch.events, now, next, data.began);
  const left = leftBy(sketch.events, now, data.began);
  const over = !sketch.live && sketch.outcome !== null && sketch.outcome.failed === undefined;
  const ended = over && frame === data.last;
  // If the mechanism has no convergence threshold, the verdict says whether the agents converged.
  const playing = (limited) => (!ended ? "playing" : !data.tick && (limited || !sketch.verdict?.converged) ? "stopped" : "done");
  const states = new Array(data.agents);
  for (let i = 0; i < data.agents; i++) {
    const heard = sketch.states[i];
    if (left.has(i)) states[i] = "left";
    else if (away.has(i) || (newest && heard === "x")) states[i] = "down";
    else if (!Number.isNaN(times[i])) {
      const limit = data.thresholds[i] ?? null;
      states[i] = limit !== null && residuals[i] <= limit ? "rest" : playing(limit !== null);
    } else if (newest && heard !== "-") states[i] = "setup";
    else if (unrecorded.has(i)) states[i] = "unrecorded";
    else states[i] = ended ? playing(false) : "unknown"; // the agent has no measurements
  }
  return states;
}
