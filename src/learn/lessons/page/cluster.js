// @ts-check
// The nodes with their logs, and the messages in flight.

import { drawClients } from "./clients.js";
import { make } from "./dom.js";
import { button, element, fill } from "./elements.js";
import { messageMoves, openNodeMoves } from "./moves.js";

/** @import { Player } from "./player.js" */
/** @import { NodeView, Step } from "./run.js" */

// Long logs take long to draw, so their beginning is folded away in parts of this size.
const FOLD_SIZE = 12;

const TIMER_MILLIS_PER_REM = 90;

// The golden angle keeps the colours of nearby terms far apart.
const HUE_PER_TERM = 137.5;

let isUnfolded = false;

/** @param {Player} player */
export function drawCluster(player) {
  const { nodes, cluster } = player.step;
  const columns = 1 + Math.max(...nodes.map((node) => node.discarded + node.log.length));
  const folded = isUnfolded ? 0 : Math.max(0, columns - (columns % FOLD_SIZE) - FOLD_SIZE);
  const indexes = Array.from({ length: columns - folded }, (_, at) => folded + at + 1);
  const unfold = () => {
    isUnfolded = true;
    drawCluster(player);
  };
  const corner = () => (folded ? button(`Show 1–${folded}`, unfold) : make("span", {}, "index"));
  const box = element("nodes");
  const head = indexes.map((at) => part(`${at}`, () => make("span", { class: "cell" }, `${at}`)));
  while (box.children.length > nodes.length + 1) box.lastElementChild?.remove();
  while (box.children.length < nodes.length + 1) box.append(make("div"));
  const hasGrown = Number(box.style.getPropertyValue("--columns")) < columns;
  box.children[0].className = "row indexes";
  update(box.children[0], [part(`${folded}`, corner), ...head]);
  nodes.forEach((node, at) => drawNode(box.children[at + 1], player, node, indexes));
  box.style.setProperty("--columns", `${columns}`);
  fill("members", members(nodes));
  element("term-name").textContent = cluster.term_name;
  drawClients(player);
  drawMessages(player);
  if (hasGrown) box.scrollLeft = box.scrollWidth;
}

/**
 * Lists who uses which members, unless all nodes use the same and are all voters.
 * @param {NodeView[]} nodes
 */
function members(nodes) {
  const texts = [...new Set(nodes.map((node) => node.members))].filter((it) => /\d/.test(it));
  if (texts.every((text) => text === `members ${nodes.map(({ id }) => id)}`)) return [];
  return texts.map((text) => {
    const ids = nodes.filter((node) => node.members === text).map(({ id }) => id);
    return make("li", {}, `In the log of ${ids.join(", ")}: `, make("b", {}, text));
  });
}

/**
 * @param {string} key changes whenever the element would
 * @param {() => HTMLElement} create
 */
const part = (key, create) => ({ key, create });

/**
 * Replaces only the children that have changed, because long logs take long to lay out.
 * @param {Element} row
 * @param {ReturnType<typeof part>[]} parts
 */
function update(row, parts) {
  const old = [...row.children];
  for (const extra of old.slice(parts.length)) extra.remove();
  for (const [at, { key, create }] of parts.entries()) {
    if (old[at]?.getAttribute("data-key") === key) continue;
    const made = create();
    made.dataset.key = key;
    if (old[at]) old[at].replaceWith(made);
    else row.append(made);
  }
}

/**
 * @param {Element} row
 * @param {Player} player
 * @param {NodeView} node
 * @param {number[]} indexes
 */
function drawNode(row, player, node, indexes) {
  const { nodes, frame } = player.step;
  const leaders = nodes.filter(({ role }) => role === "leader").sort((a, b) => b.term - a.term);
  const [match, next] = leaders[0]?.progress[node.id] ?? [];
  const cells = indexes.map((index) => {
    const marks = (index === match ? "●" : "") + (index === next ? "▲" : "");
    const [term, content] = node.log[index - node.discarded - 1] ?? [];
    const state = entryState(node, index);
    return part(`${state} ${marks} ${term} ${content}`, () => {
      const below = make("span", { class: "marks", title: "in the latest leader's view" }, marks);
      return make("span", { class: "cell" }, entry(state, index, term, content), below);
    });
  });
  const attributes = { id: `node-${node.id}`, class: "card" };
  const card = () => button("", () => openNodeMoves(player, node.id), attributes);
  update(row, [part(attributes.id, card), ...cells]);
  row.className = frame.nodes.includes(node) ? "row node active" : "row node";
  row.setAttribute("data-role", node.role);
  row.children[0].toggleAttribute("disabled", !player.canMove);
  row.children[0].replaceChildren(...facts(player.step, node));
}

/**
 * @param {NodeView} node
 * @param {number} index
 */
function entryState({ discarded, log, commit, durable }, index) {
  if (index <= discarded) return "entry committed snapshot";
  if (index > discarded + log.length) return "gap";
  return `entry${index <= commit ? " committed" : ""}${index > durable ? " pending" : ""}`;
}

/**
 * @param {string} state
 * @param {number} index
 * @param {number | undefined} term
 * @param {string} content
 */
function entry(state, index, term, content = "") {
  if (state === "gap") return make("span", { class: state });
  if (term === undefined) return make("span", { class: state, title: "in the snapshot" }, "snap");
  const made = make("span", { class: state, title: `entry ${index}: ${content}` },
    make("b", {}, `${term}`), make("small", {}, content));
  made.style.setProperty("--hue", `${term * HUE_PER_TERM}`);
  return made;
}

/**
 * @param {Step} step
 * @param {NodeView} node
 * @returns {HTMLElement[]}
 */
function facts({ cluster, frame }, { id, role, term, vote, commit, timer, values }) {
  const countdown = make("span", { class: "timer" }, "no timer");
  if (timer) {
    const [left, bar] = [Math.max(0, timer[1] - frame.millis), make("i")];
    bar.style.width = `${left / TIMER_MILLIS_PER_REM}rem`;
    countdown.replaceChildren(`${timer[0]} ${left > 0 ? `in ${left} ms` : "is due"}`, bar);
  }
  const voted = cluster.core === "Raft" ? [vote ? `voted for ${vote}` : "no vote"] : [];
  const side = frame.partition.findIndex((ids) => ids.includes(id));
  const attributes = { class: "side", title: "side of the partition" };
  const tag = side < 0 ? "" : make("b", attributes, `◧ ${"ABCDEFGHI"[side]}`);
  return [
    make("b", { class: "number" }, `${id}`),
    make("span", {}, tag, make("b", {}, role), ` · ${cluster.term_name} ${term}`),
    make("span", {}, voted.concat(role === "down" ? [] : `commit ${commit}`).join(" · ")),
    make("span", { class: "values", title: "its state machine" }, values.join(", ") || "no values"),
    countdown,
  ];
}

/** @param {Player} player */
function drawMessages(player) {
  const { frame, messages } = player.step;
  /** @type {Record<string, number>} */
  const onLink = {};
  const rows = frame.in_flight.map((number) => {
    const { from, to, text, has_write: hasWrite } = messages[number];
    const link = `${from} ${to}`;
    onLink[link] = (onLink[link] ?? 0) + 1;
    const moves = messageMoves(player, `${link} nth=${onLink[link]}`, hasWrite);
    return make("li", {}, make("b", {}, `${from} → ${to}`), make("span", {}, text), ...moves);
  });
  const idle = `No messages.${player.canMove ? " Click a node to make a move." : ""}`;
  fill("messages", rows.length > 0 ? rows : [make("li", {}, idle)]);
  const faults = frame.cuts.map(([from, to]) => `cut ${from} → ${to}`);
  if (frame.partition.length > 0) faults.push(`partition ${frame.partition.join(" | ")}`);
  if (frame.held.length > 0) faults.push(`${frame.held.length} delayed`);
  element("faults-now").textContent = faults.join(" · ");
}
