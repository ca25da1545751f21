// @ts-check
// The picture of a message. Requests are filled and replies are hollow, and a sign tells the kind.

import { draw } from "./dom.js";

/** @import { MessageView } from "./run.js" */

// The signs are paths, because fonts differ in which symbols they have.
const SIGNS = {
  question: "M-3,-3a3,3 0 1 1 4.4,2.6Q0,0.4 0,2M0,5.4v0.1",
  yes: "M-4.5,0.5l3,3l6,-7",
  no: "M-3.5,-3.5l7,7M3.5,-3.5l-7,7",
  pulse: "M-6,0h2.5l2,-4.5l3,9l2,-4.5h2.5",
  entries: "M-4,-4h8M-4,0h8M-4,4h8",
  box: "M-4,-4h8v8h-8z",
  dot: "M-1,0a1,1 0 1 0 2,0a1,1 0 1 0 -2,0",
  pause: "M-2.5,-4v8M2.5,-4v8",
};

// Keyed by the labels of src/learn/stepper/raft/messages.rs and simplex.rs.
const KINDS = [
  { labels: /^(RequestVote|PreVote)/, style: "election", sign: SIGNS.question },
  { labels: /^(vote granted|would vote)/, style: "election reply", sign: SIGNS.yes },
  { labels: /^(vote denied|would not|conflict|stale)/, style: "refusal reply", sign: SIGNS.no },
  { labels: /^(heartbeat|progress)/, style: "", sign: SIGNS.pulse },
  { labels: /^(entr|Propose|requests)/, style: "", sign: SIGNS.entries },
  { labels: /^(matched|received|read at|Notarize)/, style: "reply", sign: SIGNS.yes },
  { labels: /^Finalize/, style: "", sign: SIGNS.yes },
  { labels: /^Nullify/, style: "election reply", sign: SIGNS.no },
  { labels: /^(snapshot|blocks|certificate)/, style: "", sign: SIGNS.box },
  { labels: /^(ReadIndex|fetch)/, style: "", sign: SIGNS.question },
];
const OTHER = { style: "", sign: SIGNS.dot };

// A disc with a tip that points to the right.
const BODY = "M17,0L7.1,8.4A11,11 0 1 1 7.1,-8.4z";

/**
 * @param {MessageView & {isHeld?: boolean}} message
 * @param {number} degrees of its direction, clockwise from the right
 * @returns {SVGElement} centred on the origin
 */
export function messageIcon({ label, isHeld }, degrees) {
  const kind = KINDS.find(({ labels }) => labels.test(label)) ?? OTHER;
  const { style, sign } = isHeld ? { style: "held reply", sign: SIGNS.pause } : kind;
  return draw("g", { class: `icon ${style}` },
    draw("path", { class: "body", d: BODY, transform: `rotate(${degrees})` }),
    draw("path", { class: "sign", d: sign }));
}
