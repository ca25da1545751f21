// @ts-check
// The student's moves. Each button sends one line of a script, and the core decides what it does.

import { make } from "./dom.js";
import { button, dialog, element, fill } from "./elements.js";

/** @import { Player } from "./player.js" */
/** @import { Pending } from "./traffic.js" */

const RETRY_BUTTONS = 3;
const LIE_BUTTONS = 3;
const OPENED_MESSAGES = 20;

const NODE_MOVES = ["requests", "crashes", "elections", "snapshots", "members"];

/** @param {Player} player */
export const hasNodeMoves = (player) =>
  player.canMove && NODE_MOVES.some((part) => player.shows(part));

/**
 * Returns the controls if the lesson has revealed their part of the page.
 * @param {Player} player
 * @param {string} part
 * @param {HTMLElement[]} controls
 */
const ifShown = (player, part, controls) => (player.shows(part) ? controls : []);

/**
 * @param {Player} player
 * @param {string} label
 * @param {string | (() => string)} line
 */
function move(player, label, line) {
  const act = () => {
    closeChoice();
    return player.move(typeof line === "string" ? line : line());
  };
  return button(label, act, { class: "move", title: typeof line === "string" ? line : label });
}

/**
 * Pauses, and opens the dialog of the moves. It closes as soon as the page is drawn again, because
 * its moves belong to this step.
 * @param {Player} player
 * @param {string} title
 * @param {Node[]} content
 * @param {string} [subject] id of the part of the ring that the moves are about
 */
function openChoice(player, title, content, subject = "") {
  player.seek(player.at);
  element("choice-title").textContent = title;
  fill("choice-body", content);
  document.getElementById(subject)?.classList.add("chosen");
  dialog("choice").show();
}

export function closeChoice() {
  dialog("choice").close();
  document.querySelector("#ring .chosen")?.classList.remove("chosen");
}

/**
 * @param {Player} player
 * @param {string} title
 * @param {Record<string, Node[]>} groups
 * @param {string} [subject]
 */
function offer(player, title, groups, subject) {
  const content = Object.entries(groups).flatMap(([heading, controls]) =>
    controls.length > 0 ? [make("h3", {}, heading), make("p", {}, ...controls)] : []);
  openChoice(player, title, content, subject);
}

/**
 * Returns the most common moves for a message in flight.
 * @param {Player} player
 * @param {Pending} message
 */
export function messageMoves(player, message) {
  const which = scriptName(message);
  const lie = mayLie(player, message) ? [move(player, "Lie", `lie ${which} x=9`)] : [];
  return [...lie, ...ifShown(player, "network", [
    move(player, "Deliver", `deliver ${which}`),
    move(player, "Drop", `drop ${which}`),
    move(player, "Duplicate", `duplicate ${which}`),
  ])];
}

/** @type {(player: Player, message: Pending) => boolean} */
const mayLie = (player, message) =>
  message.has_write && player.run.challengeAt < 0 && player.shows("lies");

/**
 * Returns the lies that use the write of one of the latest clients, which has signed it.
 * @param {Player} player
 * @param {Pending} message
 */
function replacements(player, message) {
  const writes = new Set(player.step.clients.flatMap(({ write }) => write ?? []));
  if (!mayLie(player, message) || writes.size < 2) return [];
  return [...writes].slice(-LIE_BUTTONS).map((write) =>
    move(player, `Replace with ${write}`, `lie ${scriptName(message)} ${quoted(write)}`));
}

/** @param {string} text */
const quoted = (text) => `"${text.replace(/["\\]/g, "\\$&")}"`;

/** @param {Pending} message */
const scriptName = ({ from, to, nth }) => `${from} ${to} nth=${nth}`;

/**
 * Shows what some messages say, with their moves.
 * @param {Player} player
 * @param {Pending[]} messages of one link
 */
export function openMessages(player, messages) {
  const [{ from, to, number }] = messages;
  const content = messages.slice(0, OPENED_MESSAGES).flatMap((message) => {
    const moves = message.isHeld
      ? ifShown(player, "network", [move(player, "End the delays", "release")])
      : [
        ...messageMoves(player, message),
        ...ifShown(player, "network", [move(player, "Delay", `hold ${scriptName(message)}`)]),
        ...replacements(player, message),
      ];
    return [
      make("h3", {}, message.isHeld ? `${message.label}, delayed` : message.label),
      make("p", {}, message.text),
      make("p", { class: "move" }, ...moves),
    ];
  });
  const more = messages.length - OPENED_MESSAGES;
  if (more > 0) content.push(make("p", {}, `This link has ${more} more.`));
  openChoice(player, `Node ${from} to node ${to}`, content, `message-${number}`);
}

/**
 * @param {Player} player
 * @param {number} id
 */
export function openNodeMoves(player, id) {
  const node = player.step.nodes.find((it) => it.id === id);
  if (!node || !hasNodeMoves(player)) return;
  /** @type {(label: string, command: string) => HTMLElement} */
  const simple = (label, command) => move(player, label, `${command} ${id}`);
  const subject = `ring-node-${id}`;
  const restart = ifShown(player, "crashes", [simple("Restart", "restart")]);
  if (node.role === "down") return offer(player, `Node ${id}`, { Process: restart }, subject);
  const isRaft = player.step.cluster.core === "Raft";
  const changesMembers = node.role === "leader" && player.shows("members");
  offer(player, `Node ${id}`, {
    Timer: ifShown(player, "elections", [
      simple(node.role === "leader" ? "Send heartbeats" : "Time out", "timeout"),
      simple(isRaft ? "Become a candidate now" : "Give up this view", "campaign"),
    ]),
    Client: ifShown(player, "requests", [
      ...writeControls(player, id),
      simple("Read", "read"),
      ...retries(player, id),
    ]),
    Process: [
      ...ifShown(player, "crashes", [simple("Crash", "crash")]),
      ...restart,
      ...(isRaft ? ifShown(player, "snapshots", [simple("Take a snapshot", "snapshot")]) : []),
      ...(node.is_writing ? [simple("Finish disk writes", "persist")] : []),
    ],
    [`Now: ${node.members}`]: changesMembers ? memberControls(player, id) : [],
  }, subject);
}

/**
 * @param {Player} player
 * @param {number} id
 */
function writeControls(player, id) {
  const contents = player.step.nodes.flatMap(({ log }) => log.map(([, content]) => content));
  let value = 1;
  while (contents.includes(`x=${value}`)) value += 1;
  /** @type {HTMLInputElement} */
  const text = make("input", { value: `x=${value}`, size: 8, "aria-label": "write" });
  const write = move(player, "Write", () => `propose ${id} ${quoted(text.value)}`);
  text.addEventListener("keydown", (event) => {
    if (event.key !== "Enter") return;
    event.preventDefault();
    write.click();
  });
  return [text, write];
}

/**
 * Returns a button for each of the latest clients whose write has not succeeded.
 * @param {Player} player
 * @param {number} id
 */
function retries(player, id) {
  const { clients, cluster } = player.step;
  const open = clients.filter(({ write, state }) => write !== null && state !== "done");
  return (cluster.core === "Raft" ? open.slice(-RETRY_BUTTONS) : []).map(({ name, write }) =>
    move(player, `Client ${name} retries ${write}`, `retry ${id} ${name}`));
}

/**
 * Returns a checkbox for each node, and a function that returns the ticked or unticked nodes.
 * @param {Player} player
 */
function nodeChoice(player) {
  const ids = player.step.nodes.map(({ id }) => id);
  const boxes = ids.map((id) => make("input", { type: "checkbox", value: id }));
  const chosen = (isTicked = true) => {
    const some = ids.filter((_, at) => boxes[at].checked === isTicked);
    if (some.length === 0) throw new Error("Tick some of the nodes first.");
    return some;
  };
  return { labels: ids.map((id, at) => make("label", {}, boxes[at], `${id}`)), chosen };
}

/**
 * @param {Player} player
 * @param {number} leader
 */
function memberControls(player, leader) {
  const { labels, chosen } = nodeChoice(player);
  const changes = ["Add", "Promote", "Demote", "Remove"].map((verb) => move(player, verb, () =>
    `member ${leader} ${chosen().map((id) => `${verb.toLowerCase()} ${id}`).join(" ")}`));
  const id = 1 + Math.max(...player.step.nodes.map((node) => node.id));
  const join = `quietly join ${id}; member ${leader} add ${id}`;
  return [...labels, ...changes, move(player, `Add a new node ${id}`, join)];
}

/** @param {Player} player */
export function openNetworkMoves(player) {
  const { labels, chosen } = nodeChoice(player);
  offer(player, "Network", {
    "Separate these nodes from the others": [
      ...labels,
      move(player, "Partition", () => `partition ${chosen()}|${chosen(false)}`),
      move(player, "Heal", "heal"),
    ],
    Time: [
      move(player, "Wait 50 ms", "elapse 50"),
      move(player, "Run for 500 ms", "quietly run 500"),
      ...(player.step.frame.held.length > 0 ? [move(player, "End the delays", "release")] : []),
    ],
  });
}
