// Text panels around the ring: the leader, each node's view, the injected faults, and a caption
// that explains what is happening.

import { EVENTS, chapterLabel, diagnosisCaption, setChapter, stateCaption } from "./captions.js";
import { Keyed, byId, clock, count, make, setAttribute, setClass, setHidden, setText, span }
  from "./dom.js";
import { phaseOf } from "./model.js";

// Time for which the caption explains an event. Then it returns to the ongoing condition.
const NEWS = 8000;

export class Panels {
  // `heal(ids)` is called when the user wants to end faults.
  constructor(heal) {
    this.rows = new Keyed(byId("beliefs").tBodies[0], beliefRow);
    this.chips = new Keyed(byId("faults"), (id) => faultChip(id, heal));
    this.news = null;
    this.caption = { words: make("span"), chapter: chapterLabel() };
    byId("teach").append(this.caption.words, " ", this.caption.chapter);
  }

  happened(event) {
    if (EVENTS[event.kind]) this.news = event;
  }

  update(view) {
    this.head(view);
    this.beliefs(view);
    this.faults(view);
    setText(byId("scale"), `the newest ${count(view.scale.high - view.scale.low)} entries`);
    const { words, chapter } = this.explained(view);
    setText(this.caption.words, (view.offline ? "" : diagnosisCaption(view)) + words);
    setChapter(this.caption.chapter, chapter);
  }

  head(view) {
    const { cluster } = view;
    setText(byId("name"), cluster.name);
    setHidden(byId("engine"), view.engine === null);
    setText(byId("engine"), view.engine === null ? "" : `engine ${view.engine}`);
    setHidden(byId("slow"), !view.slow);
    setText(byId("slow"), `slow motion ${cluster.slow}x`);
    if (view.byzantine) useByzantineLabels();
    setText(byId("leader"), view.offline ? "unknown" : (view.leader ?? "none"));
    setText(byId("term"), view.offline ? "–" : cluster.term);
    const { words, severity } = headline(view);
    setText(byId("status-line"), words);
    setAttribute(byId("status-line"), "data-severity", severity);
    setHidden(byId("problems"), view.problems.length === 0);
    setText(byId("problems"), view.problems.join("; "));
    setText(byId("live"), leaderText(view));
    setClass(byId("truth"), "none", view.leader === null);
    document.title = `${leaderText(view)} – kvraft`;
  }

  beliefs(view) {
    this.rows.keep(["truth", ...view.nodes.map((node) => node.id)]);
    const truth = view.offline
      ? ["cluster", "unknown", "–", ""]
      : ["cluster", leaderName(view.leader), view.cluster.term, ""];
    fill(this.rows.get("truth"), truth);
    for (const node of view.nodes) {
      const row = this.rows.get(node.id);
      // Under load, views pass faster than the nodes report them.
      const agrees = view.byzantine
        ? node.ready
        : node.believes === view.leader && node.term === view.cluster.term;
      setClass(row, "unknown", node.unknown);
      setClass(row, "differs", !node.unknown && !agrees);
      const verdict = node.unknown ? `unknown since ${clock(node.since)}` : agrees ? "yes" : "no";
      const [leader, term] = [leaderName(node.believes), node.term ?? "–"];
      fill(row, [`node ${node.id}`, leader, term, verdict]);
    }
  }

  faults(view) {
    setHidden(byId("no-faults"), view.faults.length > 0);
    // The button also resumes nodes that were paused without a fault.
    const isPaused = view.nodes.some((node) => node.state === "paused");
    byId("heal-all").disabled = view.offline || (view.faults.length === 0 && !isPaused);
    this.chips.keep(view.faults.map((fault) => fault.id));
    setHidden(byId("flaps"), ![...view.links.values()].some((link) => link.flaps));
    for (const fault of view.faults) {
      const { words, time } = this.chips.get(fault.id).parts;
      setText(words, faultText(fault));
      setText(time, timeText(fault, view.now));
    }
  }

  // Returns the caption. In slow motion, events appear among the steps, so the caption always
  // explains the ongoing condition.
  explained(view) {
    if (view.offline) {
      return { words: "The state is unknown: the supervisor does not answer.", chapter: null };
    }
    const news = this.news && view.now - this.news.time_millis < NEWS ? this.news : null;
    // The captions of events explain Raft, and assume that it makes progress.
    const isStuck = view.headline.severity === "not-ready" && view.leader !== null;
    if (!news || view.slow || view.byzantine || isStuck) return stateCaption(view);
    const [chapter, words] = EVENTS[news.kind];
    return { words: words(news, view), chapter };
  }
}

export function faultText(fault) {
  if (fault.wish.kind === "hidden") return "a drill: find the fault";
  return fault.text ?? `fault ${fault.id}`;
}

function timeText(fault, now) {
  const seconds = (time) => span(Math.max(1000, Math.round(time / 1000) * 1000));
  const lasted = seconds(now - fault.since_millis);
  const { phase } = phaseOf(fault, now);
  const flaps = phase === "on" || phase === "off" ? `, ${phase} now` : "";
  if (fault.until_millis === null || fault.until_millis === undefined) {
    return `for ${lasted}${flaps}`;
  }
  return `${seconds(fault.until_millis - now)} left${flaps}`;
}

function headline(view) {
  if (view.offline) return { words: "state unknown", severity: "not-ready" };
  const { nodes, writes, severity } = view.headline;
  // Real requests know more than the nodes' reports, for example on links that lose messages.
  if (severity !== "not-ready" && view.nodes.every((node) => node.client?.state === "failing")) {
    return { words: `${nodes}; the clients of all nodes fail`, severity: "not-ready" };
  }
  return { words: `${nodes}; ${writes}`, severity };
}

function useByzantineLabels() {
  setText(byId("leader-label"), "next proposer");
  setText(byId("term-label"), "view");
  setText(byId("beliefs-title"), "The proposer, as each node sees it");
  fill(byId("beliefs").tHead.rows[0], ["Source", "Proposer", "View", "Caught up"]);
}

function leaderText(view) {
  const { offline, byzantine, leader, cluster } = view;
  if (offline) return "the supervisor does not answer";
  // A screen reader announces each change of this text, so it omits the view.
  if (byzantine) return headline(view).words;
  return leader === null ? "nobody leads" : `node ${leader} leads in term ${cluster.term}`;
}

const leaderName = (id) => (id === null ? "none" : `node ${id}`);

function beliefRow(key) {
  const cells = [make("th", { scope: "row" }), make("td"), make("td"), make("td")];
  const row = make("tr", { class: key === "truth" ? "truth" : "belief" }, ...cells);
  if (key !== "truth") setAttribute(row, "data-belief", key);
  return row;
}

function fill(row, words) {
  words.forEach((word, index) => setText(row.cells[index], word));
}

function faultChip(id, heal) {
  const parts = { words: make("span", { class: "words" }), time: make("small") };
  const button = make("button", { type: "button", "aria-label": `heal fault ${id}` }, "✕");
  button.addEventListener("click", () => heal([id]));
  const chip = make("li", { "data-fault-id": id }, parts.words, parts.time, button);
  chip.parts = parts;
  return chip;
}
