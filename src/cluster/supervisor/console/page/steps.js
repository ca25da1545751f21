// In slow motion, lists the cluster's latest steps, newest first, as a teaching aid.

import { EVENTS, chapterLabel, setChapter } from "./captions.js";
import { byId, make, setHidden } from "./dom.js";
import { isByzantine, isSlow } from "./model.js";
import { stepsBetween } from "./state_diff.js";

// Maximum number of steps in the list. Only a few are visible at once.
const MOST = 60;

const TIME = new Intl.DateTimeFormat("en-GB", {
  hour: "2-digit", minute: "2-digit", second: "2-digit", fractionalSecondDigits: 1,
});

// Events that are omitted, because the steps describe them better.
const TOLD = new Set([
  "leader-changed", "leader-lost", "leadership-transferred", "snapshot-taken", "member-promoted",
]);

export class Steps {
  constructor() {
    this.list = byId("steps");
    this.state = null;
  }

  // Handles every state, because skipping one would lose a step.
  take(state) {
    const before = this.state;
    this.state = state;
    // The steps are those of Raft.
    const slow = isSlow(state.cluster) && !isByzantine(state);
    setHidden(byId("steps-box"), !slow);
    if (!slow || !before) return;
    this.addSteps(stepsBetween(before.cluster, state.cluster), state.now);
  }

  // Adds an action of the supervisor or an operator, unless it happened before the page opened.
  happened(event) {
    if (!this.state || !isSlow(this.state.cluster)) return;
    if (!EVENTS[event.kind] || TOLD.has(event.kind)) return;
    const [chapter, words] = EVENTS[event.kind];
    const step = { kind: event.kind, chapter, words: words(event, this.state) };
    this.addSteps([step], event.time_millis);
  }

  addSteps(steps, at) {
    for (const step of steps) this.list.prepend(line(step, at));
    while (this.list.childElementCount > MOST) this.list.lastElementChild.remove();
  }
}

function line({ kind, chapter, words }, at) {
  const label = chapterLabel();
  setChapter(label, chapter);
  const text = make("span", {}, words, " ", label);
  return make("li", { "data-step": kind }, make("time", {}, TIME.format(at)), text);
}
