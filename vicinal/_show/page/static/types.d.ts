// What the type checker knows of the data that `steps.js` builds. No browser loads this file.

export type Point = [number, number];

export interface Line {
  start: Point;
  end: Point;
}

/** A rectangle around its centre. */
export interface Box {
  x: number;
  y: number;
  width: number;
  height: number;
}

export interface Message {
  from: number;
  to: number;
  kind: string;
  body: string;
  fate: "sent" | "arrived" | "lost" | "unseen" | "pending"; // the last is still on its way when the trace ends
  leaves: number;
  ends: number;
  unused?: string; // why nobody took it when it arrived
}

/** The text that an agent's node shows from a step on. */
export interface Change {
  step: number;
  agent: number;
  text: string;
}

export interface Step {
  at: number;
  agent?: number;
  isResult?: boolean;
  rows: { type: string; messages?: Message[] }[];
}

export interface Outage {
  from: number;
  to: number;
  state: string;
  kind: string; // of the event that began it
  agent?: number;
  link?: [number, number];
}

export interface Steps {
  timed: boolean;
  lateAfter: number;
  failing: number | null;
  raiser: number; // the agent whose exception in a round has ended the run, or -1
  list: Step[];
  messages: Message[];
  outages: Outage[];
  histories: { step: number; state: Map<string, string>; status: string; recordedIn?: string }[][];
  kinds: Map<string, number>;
  values: Map<string, Set<string>>;
  nameStep(k: number): string;
  digitsOf(name: string): number;
}

/** A part of an agent's band, from a step to the next part. Its text is null while nothing is known of the agent. */
export interface Segment {
  step: number;
  name: string;
  text: string | null;
  isOld: boolean; // the agent has given no record in these rounds
  value: string; // the text as a label
  caption: string; // the label to write here, which is empty if an ending repeats the value
  ending: string; // that the agent fails here, or what an async one returns. Its band then ends
  width: number; // of both texts
}

/** Where the time view draws: the steps from `first` to `last` are in sight. */
export interface Sheet {
  left: number;
  width: number;
  height: number;
  band: number;
  lane: number;
  /** Whether a caption has no room between two bands. */
  isTight: boolean;
  first: number;
  last: number;
  x(step: number): number;
  y(agent: number): number;
}

/** What a saved time view says of its run. `filter` names the agents to which its messages are confined. */
export interface About {
  title: string;
  failure: string;
  faults: string;
  filter: string;
}

/** What the time view draws. `past` has each agent's latest step in the causal past, or -1. */
export interface Scene {
  steps: Steps;
  step: number;
  name: string;
  past: number[] | null;
  colourOf(segment: Segment): string;
  isShown(message: Message): boolean;
}
