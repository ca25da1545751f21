// @ts-check
// The list of the messages in flight, in the order in which they would arrive.

import { draw, make } from "./dom.js";
import { button, element, fill } from "./elements.js";
import { messageIcon } from "./message_icon.js";
import { messageMoves, openMessages } from "./moves.js";
import { linkName, pendingMessages } from "./traffic.js";

/** @import { Player } from "./player.js" */
/** @import { Pending } from "./traffic.js" */

// Hundreds of rows take long to draw, so the later ones appear only on request.
const ROWS = 20;

/**
 * @param {Player} player
 * @param {number} limit of the rows
 */
export function drawMessageList(player, limit = ROWS) {
  const { frame, nodes } = player.step;
  const flying = pendingMessages(player.step).filter(({ isHeld }) => !isHeld);
  const rows = flying.slice(0, limit).map((message) => row(player, message));
  if (flying.length > limit) {
    const showAll = () => drawMessageList(player, Infinity);
    rows.push(make("li", {}, button(`Show all ${flying.length}`, showAll)));
  }
  const idle = `No messages.${player.canMove ? " Click a node to make a move." : ""}`;
  fill("messages", rows.length > 0 ? rows : [make("li", {}, idle)]);
  const faults = frame.cuts.map(([from, to]) => `cut ${linkName({ from, to })}`);
  const rest = nodes.map(({ id }) => id).filter((id) => !frame.partition.flat().includes(id));
  const sides = [...frame.partition, rest].filter((side) => side.length > 0);
  if (sides.length > 1) faults.push(`partition ${sides.join(" | ")}`);
  if (frame.held.length > 0) faults.push(`${frame.held.length} delayed`);
  element("faults-now").textContent = faults.join(" · ");
}

/**
 * @param {Player} player
 * @param {Pending} message
 */
function row(player, message) {
  const attributes = { class: "route", title: message.label, "aria-haspopup": "dialog" };
  const route = button(linkName(message), () => openMessages(player, [message]), attributes);
  // The same icon as in the ring makes the list its key.
  const picture = { viewBox: "-13 -13 32 26", "aria-hidden": true };
  route.prepend(draw("svg", picture, messageIcon(message, 0)));
  const moves = make("p", { class: "move" }, ...messageMoves(player, message));
  return make("li", {}, route, make("span", {}, message.text), moves);
}
