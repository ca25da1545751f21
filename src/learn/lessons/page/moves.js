// @ts-check
// The student's moves. Each button sends one line of a script, and the core decides what it does.

import { make } from "./dom.js";
import { button, dialog, element, fill } from "./elements.js";

/** @import { Player } from "./player.js" */

const RETRY_BUTTONS = 3;

/**
 * @param {Player} player
 * @param {string} label
 * @param {string | (() => string)} line
 */
function move(player, label, line) {
  const act = () => {
    dialog("choice").close();
    return player.move(typeof line === "string" ? line : line());
  };
  return button(label, act, { class: "move", title: typeof line === "string" ? line : label });
}

/**
 * @param {Player} player
 * @param {string} title
 * @param {Record<string, Node[]>} groups
 */
function offer(player, title, groups) {
  player.seek(player.at);
  element("choice-title").textContent = title;
  fill("choice-body", Object.entries(groups).flatMap(([heading, controls]) =>
    controls.length > 0 ? [make("h3", {}, heading), make("p", {}, ...controls)] : []));
  dialog("choice").showModal();
}

/**
 * @param {Player} player
 * @param {string} which message, as a script names it
 * @param {boolean} hasWrite
 */
export function messageMoves(player, which, hasWrite) {
  const mayLie = hasWrite && player.run.challengeAt < 0;
  return [
    ...(mayLie ? [move(player, "Lie", `lie ${which} x=9`)] : []),
    move(player, "Deliver", `deliver ${which}`),
    move(player, "Drop", `drop ${which}`),
    move(player, "Duplicate", `duplicate ${which}`),
  ];
}

/**
 * @param {Player} player
 * @param {number} id
 */
export function openNodeMoves(player, id) {
  const node = player.step.nodes.find((it) => it.id === id);
  if (!node || !player.canMove) return;
  /** @type {(label: string, command: string) => HTMLElement} */
  const simple = (label, command) => move(player, label, `${command} ${id}`);
  if (node.role === "down") {
    return offer(player, `Node ${id}`, { Process: [simple("Restart", "restart")] });
  }
  const isRaft = player.step.cluster.core === "Raft";
  offer(player, `Node ${id}`, {
    Timer: [
      simple(node.role === "leader" ? "Send heartbeats" : "Time out", "timeout"),
      simple(isRaft ? "Become a candidate now" : "Give up this view", "campaign"),
    ],
    Client: [...writeControls(player, id), simple("Read", "read"), ...retries(player, id)],
    Process: [
      simple("Crash", "crash"),
      simple("Restart", "restart"),
      ...(isRaft ? [simple("Take a snapshot", "snapshot")] : []),
      ...(node.is_writing ? [simple("Finish disk writes", "persist")] : []),
    ],
    [`Now: ${node.members}`]: node.role === "leader" ? memberControls(player, id) : [],
  });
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
  const quoted = () => `"${text.value.replace(/["\\]/g, "\\$&")}"`;
  const write = move(player, "Write", () => `propose ${id} ${quoted()}`);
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
