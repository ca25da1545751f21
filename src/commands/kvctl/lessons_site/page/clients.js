// @ts-check
// The clients, with their requests and the answers that they have got.

import { make } from "./dom.js";
import { element, fill } from "./elements.js";

/** @import { Player } from "./player.js" */
/** @import { ClientView } from "./run.js" */

// Earlier clients are left out, unless this step concerns them.
const LATEST = 6;

/** @param {Player} player */
export function drawClients({ step: { clients, frame } }) {
  const first = clients.length - LATEST;
  const shown = clients.filter((client, at) => at >= first || frame.clients.includes(client));
  element("clients").hidden = shown.length === 0;
  fill("clients", shown.map((client) => item(client, frame.clients.includes(client))));
}

/**
 * @param {ClientView} client
 * @param {boolean} isActive
 */
function item({ name, node, write, state, answer }, isActive) {
  const request = write === null ? `reads from node ${node}` : `writes ${write} to node ${node}`;
  const attributes = { class: isActive ? "active" : "", "data-state": state };
  return make("li", attributes, `Client ${name} ${request}: `, make("b", {}, answer));
}
