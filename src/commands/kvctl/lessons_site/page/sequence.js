// @ts-check
// The sequence diagram: one column per node, and one row for each of the latest events.
//
// A message is a level arrow in the step in which it arrives or is lost. Slanted arrows from the
// step of sending would cross each other and the labels. A dotted tail shows that step instead, for
// the messages of the current step.

import { draw } from "./dom.js";
import { element, fill, sizeOf } from "./elements.js";
import { lostMessages } from "./traffic.js";

/** @import { Player } from "./player.js" */
/** @import { MessageView, Step } from "./run.js" */

/** @typedef {{text: string, message?: MessageView, isLost?: boolean}} Event */
/** @typedef {Event & {at: number, step: Step}} Row */

// In pixels: the column of step numbers, the row of node numbers, and each other row.
const MARGIN = 30;
const HEAD = 18;
const ROW = 25;

// An upper bound, so that a label can be fitted without a layout.
const LETTER_WIDTH = 7.6;

// A step with more deliveries, or more losses, shows only their number.
const ARROWS_PER_STEP = 3;

/** @param {Player} player */
export function drawSequence(player) {
  const { width, height } = sizeOf("sequence-box");
  const rows = latestRows(player, Math.max(1, Math.floor((height - HEAD) / ROW)));
  const ids = player.step.nodes.map(({ id }) => id);
  const columnWidth = (width - MARGIN) / ids.length;
  /** @type {(id: number) => number} */
  const x = (id) => MARGIN + columnWidth * (ids.indexOf(id) + 0.5);
  const lanes = [];
  const arrows = [];
  const labels = ids.map((id) => label(x(id), HEAD - 5, "latest", `${id}`));
  for (const [index, { at, step, text, message, isLost }] of rows.entries()) {
    const top = HEAD + index * ROW;
    const isNow = at === player.at;
    const kind = `${isNow ? "latest" : "past"}${isLost ? " lost" : ""}`;
    if (isNow) lanes.push(draw("rect", { class: "now", y: top, width, height: ROW }));
    const lane = message ? "node" : "node behind-text";
    lanes.push(...step.nodes.map(({ id, role }) => draw("line", {
      class: lane, "data-role": role, x1: x(id), x2: x(id), y1: top, y2: top + ROW,
    })));
    if (rows[index - 1]?.at !== at) labels.push(label(MARGIN / 2, top + 17, "past", `${at}`));
    if (!message || !ids.includes(message.to)) {
      labels.push(fitted(width, (width + MARGIN) / 2, top + 17, `${kind} event`, text));
      continue;
    }
    const [start, y] = [x(message.from), top + ROW - 6];
    const direction = Math.sign(x(message.to) - start);
    // A lost message ends between two columns, where it cannot seem to have arrived.
    const end = x(message.to) - (isLost ? (direction * columnWidth) / 3 : 0);
    arrows.push(arrow(start, end, y, kind, message, isLost));
    labels.push(fitted(width, (start + x(message.to)) / 2, y - 6, kind, text));
    const { sentAt } = step.messages[message.number];
    if (isNow && sentAt < at) arrows.push(tail(start, direction, rows, sentAt, y));
  }
  element("sequence").setAttribute("viewBox", `0 0 ${width} ${height}`);
  fill("sequence", [...lanes, ...labels, ...arrows]);
}

/**
 * @param {Player} player
 * @param {number} count
 * @returns {Row[]}
 */
function latestRows({ run, at: last, step: { start } }, count) {
  const rows = [];
  for (let at = last; at >= start && rows.length < count; at -= 1) {
    const step = run.steps[at];
    rows.unshift(...events(step).map((event) => ({ ...event, at, step })));
  }
  return rows.slice(-count);
}

/**
 * @param {Step} step
 * @returns {Event[]} at least one
 */
function events(step) {
  const delivered = step.frame.delivered.map((number) => step.messages[number]);
  const all = [...messageEvents(delivered, false), ...messageEvents(lostMessages(step), true)];
  if (all.length > 0) return all;
  // The options of a cluster mean nothing to a student.
  const command = step.previous ? step.frame.command.replace(/^quietly /, "") : "start";
  return [{ text: command }];
}

/**
 * @param {MessageView[]} messages
 * @param {boolean} isLost
 * @returns {Event[]}
 */
function messageEvents(messages, isLost) {
  if (messages.length > ARROWS_PER_STEP) {
    return [{ text: `${messages.length} messages ${isLost ? "are lost" : "arrive"}`, isLost }];
  }
  return messages.map((message) => ({ text: message.label, message, isLost }));
}

/** @type {(x: number, y: number, kind: string, text: string) => SVGElement} */
const label = (x, y, kind, text) => draw("text", { class: kind, x, y }, text);

/**
 * Returns a label that is shortened and shifted until it lies inside the diagram.
 * @type {(width: number, x: number, y: number, kind: string, text: string) => SVGElement}
 */
function fitted(width, x, y, kind, text) {
  const letters = Math.floor((width - MARGIN) / LETTER_WIDTH) - 4;
  const short = text.length > letters ? `${text.slice(0, letters - 1)}…` : text;
  const half = ((short.length + 2) * LETTER_WIDTH) / 2;
  return label(Math.max(MARGIN + half, Math.min(x, width - half)), y, kind, short);
}

/**
 * @param {number} start
 * @param {number} end
 * @param {number} y
 * @param {string} kind
 * @param {MessageView} message
 * @param {boolean} isLost
 */
function arrow(start, end, y, kind, { text }, isLost = false) {
  const transform = `translate(${end} ${y}) scale(${end < start ? -1 : 1} 1)`;
  const head = isLost ? "M-4,-4L4,4M4,-4L-4,4" : "M-1,0L-9,-3.5V3.5z";
  return draw("g", { class: kind },
    draw("title", {}, text),
    draw("line", { x1: start, x2: end, y1: y, y2: y }),
    draw("path", { d: head, transform }));
}

/**
 * Returns a line beside the sender's column, from the step of sending down to an arrow.
 * @param {number} x of the column
 * @param {number} direction of the arrow
 * @param {Row[]} rows
 * @param {number} sentAt
 * @param {number} y of the arrow
 */
function tail(x, direction, rows, sentAt, y) {
  const index = rows.findLastIndex(({ at }) => at === sentAt);
  const top = index < 0 ? HEAD : HEAD + (index + 1) * ROW - 6;
  const outside = x - 8 * direction;
  const start = index < 0 ? `M${outside},${top}` : `M${x},${top}H${outside}`;
  return draw("path", { class: "tail", d: `${start}V${y}H${x}` });
}
