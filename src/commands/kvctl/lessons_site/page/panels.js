// @ts-check
// The panels and controls that a lesson has revealed so far (src/learn/stepper/visibility.rs).

import { element } from "./elements.js";

/** @import { Player } from "./player.js" */
/** @import { NodeView } from "./run.js" */

// On a phone, the ring and the logs of more nodes than these do not fit on one screen.
const FEW_NODES = 3;

// The panels that are below the first screen of a phone, with the parts that they show.
const LOW_PANELS = { history: ["sequence"], "messages-panel": ["messages"], reasons: ["reasons"] };

/**
 * Shows each element if one of the parts in its `data-parts` is revealed. This comes before the
 * diagrams are drawn, because it decides how much room they have.
 * @param {Player} player
 */
export function drawPanels(player) {
  const { cluster, violations, nodes } = player.step;
  for (const each of document.querySelectorAll("[data-parts]")) {
    const parts = each.getAttribute("data-parts")?.split(" ") ?? [];
    each.toggleAttribute("hidden", !parts.some((part) => player.shows(part)));
  }
  const revealed = player.revealedByNote;
  for (const [id, parts] of Object.entries(LOW_PANELS)) {
    element(id).classList.toggle("introduced", parts.some((part) => revealed.includes(part)));
  }
  element("safety-panel").hidden = cluster.properties.length + violations.length === 0;
  const column = element("logs-column");
  column.hidden = column.querySelector(":scope > :not([hidden])") === null;
  element("stepper").classList.toggle("ring-only", column.hidden);
  element("stepper").classList.toggle("many-nodes", nodes.length > FEW_NODES);
  element("exercise").hidden = !player.isInExercise;
  element("exercise-text").textContent = player.lesson.data.exercise ?? "";
}

/** @type {(player: Player, node: NodeView) => string} */
export const shownRole = (player, { role }) =>
  (player.shows("roles") || role === "down" ? role : "node");
