// @ts-check
// The sequence diagram: one column per node, and one row for each of the latest steps.

import { draw } from "./dom.js";
import { element, fill } from "./elements.js";

/** @import { Player } from "./player.js" */
/** @typedef {[number, number]} Point */

const [WIDTH, MARGIN, ROW, ROWS] = [250, 30, 31, 11];

// A step with more deliveries shows only their number.
const ARROWS_PER_STEP = 4;

// Share of its way at which a message is drawn that has not arrived.
const ON_THE_WAY = 0.8;

/** @param {Player} player */
export function drawSequence({ run, at, step }) {
  const first = Math.max(step.start, at - ROWS + 1);
  const ids = step.nodes.map(({ id }) => id);
  /** @type {(id: number) => number} */
  const x = (id) => MARGIN + ((WIDTH - MARGIN) * (ids.indexOf(id) + 0.5)) / ids.length;
  /** @type {(row: number) => number} */
  const y = (row) => ROW * (Math.max(row - first, -0.5) + 1.2);
  /** @type {(number: number, row: number, share: number, kind: string) => SVGElement} */
  const message = (number, row, share, kind) => {
    const { from, to, sentAt, text } = step.messages[number];
    const end = x(from) + (x(to) - x(from)) * share;
    return arrow([x(from), y(sentAt)], [end, y(row)], kind, text);
  };
  const lanes = [draw("rect", { class: "now", y: y(at - 0.5), width: WIDTH, height: ROW })];
  const arrows = step.frame.in_flight.map((it) => message(it, at + 0.8, ON_THE_WAY, "flying"));
  const labels = ids.map((id) => label([x(id), 13], "latest", `${id}`));
  for (let row = first; row <= at; row += 1) {
    const [{ frame, nodes }, kind] = [run.steps[row], row === at ? "latest" : "past"];
    labels.push(label([MARGIN / 2, y(row) + 4], "past", `${row}`));
    lanes.push(...nodes.map(({ id, role }) => draw("line", {
      class: "node", "data-role": role, x1: x(id), x2: x(id), y1: y(row), y2: y(row + 1),
    })));
    const { delivered, in_flight: inFlight, held, sent } = frame;
    if (delivered.length > ARROWS_PER_STEP) {
      labels.push(label([(WIDTH + MARGIN) / 2, y(row) + 4], kind, `${delivered.length} messages`));
      continue;
    }
    const before = row > step.start ? run.steps[row - 1].frame.in_flight : [];
    const kept = new Set([...delivered, ...inFlight, ...held]);
    const lost = [...before, ...sent.map(({ number }) => number)].filter((it) => !kept.has(it));
    arrows.push(...lost.slice(-ids.length).map((it) => message(it, row + 0.3, ON_THE_WAY, "lost")));
    arrows.push(...delivered.map((it) => message(it, row, 1, kind)));
    for (const last of delivered.slice(-1)) {
      const { to, label: name } = step.messages[last];
      labels.push(label([Math.max(65, Math.min(x(to), WIDTH - 45)), y(row) + 13], kind, name));
    }
  }
  element("sequence").setAttribute("viewBox", `0 0 ${WIDTH} ${ROW * (ROWS + 1.3)}`);
  fill("sequence", [...lanes, ...arrows, ...labels]);
}

/**
 * @param {Point} point
 * @param {string} kind
 * @param {string} text
 */
function label([x, y], kind, text) {
  return draw("text", { class: kind, x, y }, text);
}

/**
 * @param {Point} start
 * @param {Point} end
 * @param {string} kind
 * @param {string} title
 */
function arrow([x1, y1], [x2, y2], kind, title) {
  const degrees = (Math.atan2(y2 - y1, x2 - x1) * 180) / Math.PI;
  const transform = `translate(${x2} ${y2}) rotate(${degrees})`;
  const head = kind === "lost"
    ? label([x2, y2 + 4], kind, "✕")
    : draw("path", { d: "M0 0 -8 -3.5 -8 3.5Z", transform });
  const line = draw("line", { x1, y1, x2, y2 });
  return draw("g", { class: kind }, draw("title", {}, title), line, head);
}
