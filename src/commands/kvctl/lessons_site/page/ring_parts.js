// @ts-check
// The parts of the ring: links, nodes and messages. Their styles build on those of the console.

import { draw } from "./dom.js";
import { messageIcon } from "./message_icon.js";
import { shownRole } from "./panels.js";
import { NODE_RADIUS, TARGET, between, degrees, distance, translation } from "./ring_layout.js";
import { CROWN, badgeShape } from "./ring_shapes.js";
import { sideOf } from "./traffic.js";

/** @import { Player } from "./player.js" */
/** @import { Layout, Stack } from "./ring_layout.js" */
/** @import { Point } from "./ring_shapes.js" */
/** @import { ClientView, NodeView, Step } from "./run.js" */

const TIMER_RADIUS = NODE_RADIUS - 4;

const LINE_HEIGHT = 13;

// Messages that are closer together than this shrink, and lose their counts.
const FULL_SIZE_SPACING = 32;

// Place of a client, from the centre of its node.
const TAG = { x: 24, y: 20 };

// An arrow that runs into a wall.
const BARRIER = "M-9,-6L1,0L-9,6zM2,-9h4v18h-4z";

const CROSS = "M-6,-6L6,6M6,-6L-6,6";

/**
 * @param {Point} place
 * @param {Record<string, string | number>} attributes
 * @param {SVGElement[]} children
 * @returns {SVGElement}
 */
export function placed(place, attributes, ...children) {
  const group = draw("g", attributes, ...children);
  group.style.translate = translation(place);
  return group;
}

/** @type {(from: Point, to: Point, kind: string) => SVGElement} */
const line = (from, to, kind) =>
  draw("line", { class: kind, x1: from.x, y1: from.y, x2: to.x, y2: to.y });

/**
 * @param {Step} step
 * @param {Layout} layout
 * @returns {SVGElement[]}
 */
export function links(step, { nodes }) {
  /** @type {(from: number, to: number) => boolean} */
  const isCut = (from, to) => step.frame.cuts.some((cut) => cut[0] === from && cut[1] === to);
  const ids = step.nodes.map(({ id }) => id);
  return ids.flatMap((a, index) => ids.slice(index + 1).map((b) => {
    const cuts = [[a, b], [b, a]].filter(([from, to]) => isCut(from, to));
    const isSplit = sideOf(step, a) !== sideOf(step, b);
    const fault = isSplit || cuts.length > 0 ? "cut" : "none";
    return draw("g", { id: `link-${a}-${b}`, class: "link", "data-fault": fault },
      line(nodes[a], nodes[b], "wire"),
      ...cuts.map(([from, to]) => barrier(nodes[from], nodes[to])));
  }));
}

/**
 * Marks the direction in which a link is cut.
 * @param {Point} from
 * @param {Point} to
 */
function barrier(from, to) {
  const place = between(from, to, (NODE_RADIUS + 14) / distance(from, to));
  const transform = `rotate(${degrees(from, to)})`;
  return placed(place, {}, draw("path", { class: "arrow", d: BARRIER, transform }));
}

/**
 * Returns the share of the circle that a timer fills. Timers of one name have the same scale, so
 * the shortest arc expires first.
 * @param {Step} step
 * @param {NodeView["timer"]} timer
 */
export function timerShare({ frame, longestTimers }, timer) {
  return timer ? Math.max(0, timer[1] - frame.millis) / (longestTimers[timer[0]] || 1) : 0;
}

/**
 * Returns the two lines of text at a node. Until the logs appear, the second shows its values.
 * @param {Player} player
 * @param {NodeView} node
 */
function captionOf(player, { role, term, values }) {
  const title = player.shows("roles") || role === "down" ? role : "";
  if (player.shows("terms")) return [title, `${player.step.cluster.term_name} ${term}`];
  const state = player.shows("logs") ? "" : values.join(", ");
  return title ? [title, state] : [state, ""];
}

/**
 * @param {Player} player
 * @param {NodeView} node
 * @param {Layout} layout
 */
export function ringNode(player, node, { nodes, captions }) {
  const { step } = player;
  const { id } = node;
  const role = shownRole(player, node);
  const timer = player.shows("timers") ? node.timer : null;
  const [title, detail] = captionOf(player, node);
  const side = sideOf(step, id);
  const words = [`node ${id}`, title, detail, side && `on side ${side} of the partition`];
  const arc = draw("circle", { class: "arc", r: TIMER_RADIUS, pathLength: 1 });
  arc.style.strokeDashoffset = `${1 - timerShare(step, timer)}`;
  const attributes = {
    id: `ring-node-${id}`,
    class: "node",
    "data-role": role,
    "data-timer": timer?.[0] ?? "none",
    "aria-label": words.filter(Boolean).join(", "),
  };
  const group = placed(nodes[id], attributes,
    draw("circle", { class: "halo", r: NODE_RADIUS }),
    draw("circle", { class: "dial", r: TIMER_RADIUS }),
    arc,
    draw("path", { class: "badge", d: badgeShape(role) }),
    draw("path", { class: "crown", d: CROWN, transform: "translate(0 -30)" }),
    draw("text", { class: "id", y: 7 }, `${id}`));
  if (id in captions) {
    const middle = captions[id].y - nodes[id].y;
    // A single line above a node moves closer to it.
    const y = middle < 0 && !detail ? middle + LINE_HEIGHT / 2 : middle;
    group.append(
      draw("text", { class: "caption role", y: y - 2 }, title),
      draw("text", { class: "caption small", y: y - 2 + LINE_HEIGHT }, detail));
  }
  return group;
}

/** @param {ClientView} client */
export function clientTag({ name, state, answer }) {
  const sign = { waiting: "…", done: "✓" }[state] ?? "✗";
  return placed(TAG, { class: `tag ${state}` },
    draw("title", {}, `Client ${name}: ${answer}`),
    draw("rect", { x: -16, y: -9, width: 32, height: 18, rx: 5 }),
    draw("text", { y: 4 }, `${name}${sign}`));
}

/**
 * @param {Player} player
 * @param {Stack} stack
 * @param {Layout} layout
 */
export function ringMessage(player, { messages, place }, { nodes, spacing }) {
  const [{ number, from, to, label, isHeld }] = messages;
  const kind = player.shows("messages") ? label : "message";
  const what = messages.length > 1 ? `${messages.length} messages` : kind;
  const name = `${what} from node ${from} to node ${to}${isHeld ? ", delayed" : ""}`;
  const icon = messageIcon(messages[0], degrees(place, nodes[to]));
  icon.style.scale = `${Math.min(1, spacing / FULL_SIZE_SPACING)}`;
  const attributes = {
    id: `message-${number}`,
    class: "envelope",
    "data-link": `${from} ${to}`,
    "aria-label": name,
  };
  const group = placed(place, attributes,
    draw("title", {}, name),
    draw("circle", { class: "halo", r: Math.min(TARGET, spacing) / 2 }),
    icon);
  if (messages.length > 1 && spacing >= FULL_SIZE_SPACING) {
    group.append(draw("text", { class: "count", x: 11, y: -9 }, `${messages.length}`));
  }
  return group;
}

/**
 * Returns the way that a message has come, which tells its link where links cross.
 * @param {Stack} stack
 * @param {Layout} layout
 */
export const trail = ({ messages, place }, { nodes }) =>
  line(nodes[messages[0].from], place, "trail");

/** @param {Point} place at which a message was lost */
export const lossMark = (place) => placed(place, { class: "loss" }, draw("path", { d: CROSS }));
