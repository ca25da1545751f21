// One-sentence captions for events and ongoing conditions, each with the chapter of the Raft course
// that explains it.

import { count, make, setAttributes, setHidden, setText } from "./dom.js";
import { quorumOf } from "./quorum.js";

const COURSE = "kvraft::consensus::raft";

// A node that lags by more entries than this is catching up. A smaller lag is normal.
const FAR_BEHIND = 200;

// Returns a link to a chapter.
export function chapterLabel() {
  return make("a", { class: "chapter", target: "_blank", rel: "noopener" });
}

export function setChapter(label, chapter) {
  setHidden(label, chapter === null);
  if (chapter === null) return;
  setText(label, chapter);
  const module = chapter.toLowerCase().replaceAll(" ", "_");
  setAttributes(label, { title: `${COURSE}::${module}`, href: `/console/chapters/${module}` });
}

// Chapter (or `null`) and caption for each kind of event.
export const EVENTS = {
  "leader-changed": ["Election", (event, view) =>
    `Node ${event.node} got the votes of a majority in term ${view.cluster.term}, ` +
    "and no one else can have them in that term."],
  "leader-lost": ["Election", (event) =>
    `Node ${event.node} no longer leads. A node asks for votes when its election timeout expires.`],
  "node-killed": ["Durability", (event) =>
    `Node ${event.node} was killed. Entries it acknowledged are on its disk and on those of a ` +
    "majority."],
  "node-paused": ["Safety", (event) =>
    `Node ${event.node} is paused with its sockets open. A majority does not wait for it.`],
  "node-resumed": ["State", (event) =>
    `Node ${event.node} resumes, unaware of the pause. A higher term reveals a missed election.`],
  "node-stopped": ["Safety", (event) =>
    `Node ${event.node} is stopped. The others continue as long as they are a majority.`],
  "node-running": ["Replication", (event) =>
    `Node ${event.node} is back, with its term, its vote and its log from disk; the leader sends ` +
    "it the missing entries."],
  "node-crash-looping": [null, (event) =>
    `Node ${event.node} crashes after every start. The supervisor no longer restarts it.`],
  "fault-ended": ["Replication", () =>
    "A fault has ended. Logs that diverged now converge on the leader’s log."],
  "member-joining": ["Membership", (event) =>
    `Node ${event.node} joins as a learner: it receives the log but has no vote yet.`],
  "member-promoted": ["Membership", (event) =>
    `Node ${event.node} became a voter through joint consensus.`],
  "member-removed": ["Membership", (event) =>
    `Node ${event.node} is no longer a member, and majorities are counted without it.`],
  "snapshot-taken": ["Snapshot", (event) =>
    `Node ${event.node} saved its state in a snapshot, so that its log stays short.`],
  "leadership-transferred": ["Transfer", () =>
    "The leader transferred leadership: it told another node to start an election at once."],
};

// A learner has no part in a quorum.
function quorumText({ nodes }) {
  const voters = nodes.filter(({ role, standing }) => role !== "learner" && standing !== "joining");
  return `${quorumOf(voters.length)} of ${voters.length} nodes`;
}

// The chapter and the rule that explain each kind of problem in the diagnosis.
const absent = ["Safety", (view) => `A write needs ${quorumText(view)}, and waits for no others.`];
const slow = ["Durability", (view) =>
  `A write waits until ${quorumText(view)} have it on disk, so slow disks or links delay it.`];
const RULES = {
  "cut-off": ["Safety", (view) =>
    `A node that reaches fewer than ${quorumText(view)} can neither commit a write nor confirm a ` +
    "read."],
  "cut-off-from-leader": ["Replication", () => "Each write and each read needs the leader."],
  down: absent,
  paused: absent,
  silent: absent,
  "disk-full": ["Durability", (view) =>
    `A write is acknowledged only when ${quorumText(view)} have it on disk.`],
  stalled: slow,
  slow,
};

// Ongoing conditions, most important first. Each returns `null` if it does not apply.
const ELECTION_CAPTIONS = [
  ["Election", ({ leader, nodes }) => {
    if (leader !== null) return null;
    return `Without a leader, no write is acknowledged: ${quorumText({ nodes })} must reach each ` +
      "other to elect one.";
  }],
  ["Election", ({ nodes }) => {
    const former = nodes.find((node) => node.role === "leader" && !node.leads);
    return former
      ? `Node ${former.id} still believes that it leads, in term ${former.term}. It can commit ` +
        "nothing, and steps down when it does not hear from a majority."
      : null;
  }],
];

// Conditions for which the diagnosis has no rule.
const OTHER_CAPTIONS = [
  ["Election", ({ nodes }) => {
    const stands = nodes.find((node) => node.role.endsWith("candidate"));
    return stands
      ? `Node ${stands.id} has lost its leader and asks for pre-votes. It raises its ` +
        "term only if a majority would vote for it."
      : null;
  }],
  ["Progress", ({ nodes, scale }) => {
    const late = nodes.find((node) => !node.unknown && scale.high - node.log.last > FAR_BEHIND);
    return late
      ? `Node ${late.id} lacks ${count(scale.high - late.log.last)} entries; the leader sends ` +
        "them as fast as they are acknowledged."
      : null;
  }],
  ["Safety", ({ faults }) =>
    faults.some((fault) => fault.policy?.delay_millis > 0)
      ? "Messages are slow. A write waits for the fastest majority, not for the slowest node."
      : null],
  ["Progress", ({ faults }) =>
    faults.some((fault) => fault.policy?.loss > 0)
      ? "Messages are being lost. The leader resends unacknowledged entries."
      : null],
  ["Replication", ({ leader }) =>
    `Node ${leader} sends every entry to all others, and commits it when a majority has it on ` +
    "disk."],
];

function byzantineCaption({ nodes, faults }) {
  const quorum = quorumOf(nodes.length);
  const ready = nodes.filter((node) => !node.unknown && node.ready).length;
  const convicted = nodes.find((node) => node.convicted);
  const liar = faults.find((fault) => fault.wish.fault?.liar)?.nodes[0];
  const signatures = `the signatures of ${quorum} of ${nodes.length} nodes`;
  if (ready < quorum) return `No write is acknowledged: each block needs ${signatures}.`;
  if (convicted) {
    return `Node ${convicted.id} has signed two votes that contradict each other, which proves ` +
      `that it lied. Each block still needs ${signatures}.`;
  }
  if (liar) return `Node ${liar} lies, but cannot commit anything without ${signatures}.`;
  return `The nodes propose blocks in turn. A block is committed with ${signatures}.`;
}

// Returns the caption and chapter of the first condition that applies.
export function stateCaption(view) {
  if (view.byzantine) return { chapter: null, words: byzantineCaption(view) };
  const rules = view.troubles.map((trouble) => RULES[trouble]).filter(Boolean);
  // In slow motion, the student follows each phase of an election.
  const first = view.slow ? [...ELECTION_CAPTIONS, ...rules] : [...rules, ...ELECTION_CAPTIONS];
  const said = [...first, ...OTHER_CAPTIONS]
    .map(([chapter, words]) => ({ chapter, words: words(view) }));
  return said.find(({ words }) => words !== null);
}

// Returns the first line of `kvctl status` as a sentence, unless the cluster is healthy.
export function diagnosisCaption({ headline, troubles }) {
  if (troubles.length === 0 && headline.severity === "ready") return "";
  return `${headline.nodes[0].toUpperCase()}${headline.nodes.slice(1)}; ${headline.writes}. `;
}
