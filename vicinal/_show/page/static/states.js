// Agent states: their labels, their appearance and how they follow from a run's events.

// A state with a `sign` is an outage, during which the agent's last values do not count as current.
export const STATES = {
  unknown: { title: "no data", variable: "unknown", hollow: true },
  unstarted: { title: "not started", variable: "unknown", hollow: true },
  setup: { title: "setting up", variable: "setup", hollow: true },
  playing: { title: "running", variable: "playing", hollow: false },
  rest: { title: "converged", variable: "rest", hollow: false },
  done: { title: "done", variable: "rest", hollow: false },
  unconverged: { title: "ended, not converged", variable: "setup", hollow: false },
  failed: { title: "failed", variable: "down", hollow: false },
  aborted: { title: "ended", variable: "unknown", hollow: false },
  unheard: { title: "not known", variable: "unknown", hollow: true },
  absent: { title: "absent", variable: "unknown", hollow: true }, // under churn; its function still runs
  left: { title: "left", variable: "unknown", hollow: true, sign: "–" },
  stopped: { title: "stopped", variable: "down", hollow: true, sign: "cross" },
  down: { title: "down", variable: "down", hollow: true, sign: "cross" },
  paused: { title: "paused", variable: "setup", hollow: true, sign: "bars" },
  silent: { title: "silent", variable: "setup", hollow: true, sign: "?" },
  unrecorded: { title: "not recorded", variable: "unknown", hollow: true },
};

// The state into which each kind of event puts its agents, or its links.
export const AGENT_OUTAGES = {
  leave: "left", stopped: "stopped", crash: "down", amnesia: "down", down: "down", pause: "paused", stall: "paused", silent: "silent",
};
export const LINK_OUTAGES = { cut: "cut", partition: "cut", "broker-kill": "cut", hold: "held" };
export const UNDER_CHURN = ["absent", "unheard"]; // the states of an agent that is not known to be present
// An agent has one state at a time. What is known hides what is inferred.
const PRECEDENCE = ["unstarted", "left", "stopped", "down", "paused", "absent", "silent", "unheard"];

// Order outages so that each hides those before it.
export const compareOutages = (a, b) => PRECEDENCE.indexOf(b.state) - PRECEDENCE.indexOf(a.state);

// Turn events {time, kind, agents, links, lasts} into outages {from, to, state, kind, agent or link}. One without a
// duration lasts until "back" or "heal".
export function listOutages(events) {
  const outages = [];
  const open = new Map(); // agent or link -> its outages without an end
  for (const { time, kind, agents, links = [], lasts } of events.toSorted((a, b) => a.time - b.time)) {
    const concernsLinks = kind in LINK_OUTAGES || kind === "heal";
    const state = AGENT_OUTAGES[kind] ?? LINK_OUTAGES[kind];
    for (const target of concernsLinks ? links : agents) {
      const key = String(target);
      if (state !== undefined) {
        const outage = { from: time, to: time + (lasts ?? Infinity), state, kind, [concernsLinks ? "link" : "agent"]: target };
        outages.push(outage);
        if (lasts === null) open.set(key, [...(open.get(key) ?? []), outage]);
      } else if (["back", "join", "heal"].includes(kind)) {
        if (kind === "join" && !open.has(key)) outages.push({ from: -Infinity, to: time, state: "unstarted", agent: target });
        for (const outage of open.get(key) ?? []) outage.to = time;
        open.delete(key);
      }
    }
  }
  return outages;
}

// Return the state of each agent that is `away` at some time of an interval, and the `cuts` of links.
export function outagesWithin(outages, from, to = from) {
  const current = outages.filter((outage) => outage.from <= to && from < outage.to);
  const ofAgents = current.filter(({ link }) => !link).sort(compareOutages);
  return { away: new Map(ofAgents.map(({ agent, state }) => [agent, state])), cuts: current.filter(({ link }) => link) };
}

// Return what the time view calls an outage of an agent.
export function titleOfOutage({ state, kind }) {
  return ["crash", "amnesia"].includes(kind) ? "crashed" : STATES[state].title;
}

// Return whether the error of a failed run begins with the agent of this name, as that of its exception does.
// For an async agent, the exception's class and the time come first.
function blames(error, name) {
  const text = error.replace(/^\w+ at [\d.]+ s: /, "");
  return [", round ", ": ", " raised ", " in "].some((next) => text.startsWith(`agent ${name}${next}`));
}

// Return whether a run has ended without a result.
export function hasBrokenOff({ live, outcome }) {
  return !live && (outcome === null || outcome.failed !== undefined);
}

// Return how each agent has ended if the run has broken off, and else null.
export function listEndStates(sketch, names) {
  return hasBrokenOff(sketch) ? names.map((name) => (blames(sketch.outcome?.failed ?? "", name) ? "failed" : "aborted")) : null;
}

// Return the state of an agent with such an `ending`, given any `outage` at that time. Churn ends with the run.
export function stateAtEnd(ending, outage) {
  return ending === "failed" || outage === undefined || UNDER_CHURN.includes(outage) ? ending : outage;
}

// Return every agent's state at a frame. Live statuses from the broker apply only if it is the `newest`.
export function statesAt(data, sketch, frame, { newest, away, unrecorded, names }) {
  if (newest && sketch.silence) return names.map(() => "unheard"); // the run may have ended with its server
  const endStates = frame === data.last ? listEndStates(sketch, names) : null;
  if (endStates) return endStates.map((ending, i) => stateAtEnd(ending, away.get(i)));
  const residuals = data.asOf("residual", frame);
  const times = data.asOf("", frame);
  const over = !sketch.live && !hasBrokenOff(sketch);
  const ended = over && frame === data.last;
  const absent = new Set(ended ? [] : data.absent[frame]); // churn concerns rounds, and the result is none
  // If the mechanism has no convergence threshold, the verdict says whether the agents converged.
  const playing = (limited) => (!ended ? "playing" : !data.tick && (limited || !sketch.verdict?.converged) ? "unconverged" : "done");
  return Array.from(times, (time, i) => {
    const heard = newest ? sketch.states[i] : "-";
    const causes = [away.get(i), heard === "x" && "down", absent.has(i) && "absent"];
    const outage = PRECEDENCE.find((state) => causes.includes(state));
    if (outage) return outage;
    if (data.tick && "dg".includes(heard)) return "done";
    if (!Number.isNaN(time)) {
      const limit = data.thresholds[i] ?? null;
      return limit !== null && residuals[i] <= limit ? "rest" : playing(limit !== null);
    }
    // The agent has no measurements, or only infinite ones.
    if (data.tick && !newest) return playing(false);
    if (heard !== "-") return heard === "j" ? "setup" : "playing";
    if (unrecorded.has(i)) return "unrecorded";
    return over ? playing(false) : "unknown";
  });
}
