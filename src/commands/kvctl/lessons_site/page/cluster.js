// @ts-check
// The nodes with their logs.

import { drawClients } from "./clients.js";
import { make } from "./dom.js";
import { button, element, fill } from "./elements.js";
import { hasNodeMoves, openNodeMoves } from "./moves.js";
import { shownRole } from "./panels.js";
import { sideOf } from "./traffic.js";

/** @import { Player } from "./player.js" */
/** @import { NodeView } from "./run.js" */

// Long logs take long to draw, so their beginning is folded away in parts of this size.
const FOLD_SIZE = 12;

// With more columns than these, a box has no room for a word, and then none for "no-op" either.
const WIDE_COLUMNS = 6;
const NARROW_COLUMNS = 8;

// The golden angle keeps the colours of nearby terms far apart.
const HUE_PER_TERM = 137.5;

let isUnfolded = false;

/** @param {Player} player */
export function drawCluster(player) {
  const { nodes, cluster } = player.step;
  const columns = 1 + Math.max(...nodes.map((node) => node.discarded + node.log.length));
  const folded = isUnfolded ? 0 : Math.max(0, columns - (columns % FOLD_SIZE) - FOLD_SIZE);
  const all = Array.from({ length: columns - folded }, (_, at) => folded + at + 1);
  const hasWrite = (/** @type {number} */ index) => nodes.some((node) => isWrite(node, index));
  const indexes = player.shows("no-ops") ? all : all.filter(hasWrite);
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
  box.children[0].toggleAttribute("hidden", !player.shows("indexes") && !folded);
  update(box.children[0], [part(`${folded}`, corner), ...head]);
  nodes.forEach((node, at) => drawNode(box.children[at + 1], player, node, indexes));
  box.classList.toggle("with-progress", player.shows("progress"));
  box.style.setProperty("--columns", `${columns}`);
  box.style.setProperty("--shown", `${Math.max(1, indexes.length)}`);
  fill("members", members(nodes));
  element("term-name").textContent = cluster.term_name;
  drawClients(player);
  if (hasGrown) box.scrollLeft = box.scrollWidth;
}

/** @type {(node: NodeView, index: number) => boolean} */
const isWrite = (node, index) =>
  index <= node.discarded + node.log.length && !node.without_write.includes(index);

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
  const progress = player.shows("progress") ? leaders[0]?.progress[node.id] : null;
  const [match, next] = progress ?? [];
  const cells = indexes.map((index) => {
    const marks = (index === match ? "●" : "") + (index === next ? "▲" : "");
    const [term, content = ""] = node.log[index - node.discarded - 1] ?? [];
    const state = player.shows("no-ops") || isWrite(node, index) ? entryState(node, index) : "gap";
    const caption = captionOf(content, indexes.length);
    const number = player.shows("terms") || term === undefined ? term : 0;
    return part(`${state} ${marks} ${number} ${content} ${caption}`, () => {
      const below = make("span", { class: "marks", title: "in the latest leader's view" }, marks);
      return make("span", { class: "cell" }, entry(state, index, number, content, caption), below);
    });
  });
  const attributes = { id: `node-${node.id}`, class: "card" };
  const card = () => button("", () => openNodeMoves(player, node.id), attributes);
  update(row, [part(attributes.id, card), ...cells]);
  row.className = frame.nodes.includes(node) ? "row node active" : "row node";
  row.setAttribute("data-role", shownRole(player, node));
  row.children[0].toggleAttribute("disabled", !hasNodeMoves(player));
  row.children[0].replaceChildren(...facts(player, node));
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
 * Returns what a box shows of its entry. A write always appears, even if it is shortened.
 * @param {string} content
 * @param {number} columns
 */
function captionOf(content, columns) {
  // The list of the members stands below the logs.
  const caption = content.startsWith("members ") ? "members" : content;
  if (columns <= WIDE_COLUMNS || caption.includes("=")) return caption;
  return caption.length <= (columns <= NARROW_COLUMNS ? "no-op" : "x=1").length ? caption : "";
}

/**
 * @param {string} state
 * @param {number} index
 * @param {number | undefined} term 0 while terms are hidden
 * @param {string} content
 * @param {string} caption
 */
function entry(state, index, term, content, caption) {
  if (state === "gap") return make("span", { class: state });
  if (term === undefined) return make("span", { class: state, title: "in the snapshot" }, "snap");
  const made = make("span", { class: state, title: `entry ${index}: ${content}` },
    term > 0 ? make("b", {}, `${term}`) : "", make("small", {}, caption));
  if (term > 0) made.style.setProperty("--hue", `${term * HUE_PER_TERM}`);
  return made;
}

/**
 * @param {Player} player
 * @param {NodeView} node
 * @returns {HTMLElement[]}
 */
function facts(player, node) {
  const { id, role, term, vote, commit, timer, values } = node;
  const { step } = player;
  const { cluster, frame } = step;
  const ofTerm = player.shows("terms") ? ` · ${cluster.term_name} ${term} ` : " ";
  const details = [];
  if (cluster.core === "Raft" && player.shows("votes")) {
    details.push(vote ? `voted for ${vote}` : "no vote");
  }
  if (role !== "down" && player.shows("commits") && player.shows("indexes")) {
    details.push(`commit ${commit}`);
  }
  const side = sideOf(step, id);
  const tag = side && make("b", { class: "side", title: "side of the partition" }, `◧ ${side}`);
  const state = make("b", { class: "values", title: "its state machine" },
    values.join(", ") || "no values");
  const time = player.shows("timers") ? countdown(timer, frame.millis) : "";
  return [
    make("b", { class: "number" }, `${id}`),
    make("span", { class: "facts" },
      make("span", {}, make("b", {}, shownRole(player, node)), ofTerm, tag),
      make("span", {}, details.join(" · ")),
      state,
      make("span", { class: "timer" }, time)),
  ];
}

/**
 * @param {NodeView["timer"]} timer
 * @param {number} now
 */
function countdown(timer, now) {
  if (!timer) return "no timer";
  const [name, deadline] = timer;
  return deadline > now ? `${name} in ${deadline - now} ms` : `${name} is due`;
}
