// @ts-check
// The switch for the traffic through every node, and the state of each node's client.

import { notice } from "./actions.js";
import { byId, setAttribute } from "./dom.js";
import { postAndFollow } from "./net.js";

/**
 * @typedef {{state: "waiting" | "succeeding"} | {state: "failing", reason: string}} Client
 * @typedef {import("./data.js").DataPanel} DataPanel
 */

export class Traffic {
  /**
   * @param {DataPanel} data the panel that has the user's login
   * @param {() => void} changed
   */
  constructor(data, changed) {
    this.data = data;
    this.changed = changed;
    this.button = /** @type {HTMLButtonElement} */ (byId("traffic"));
    /**
     * The clients by node. It is empty while the traffic is off.
     * @type {Record<number, Client | undefined>}
     */
    this.clients = {};
    /** @type {AbortController | null} */
    this.running = null;
    /**
     * The notice about the end of the last traffic.
     * @type {HTMLElement | null}
     */
    this.warning = null;
    this.button.addEventListener("click", () => (this.running ? this.stop() : this.start()));
    // A browser may keep a page that the user has left, with its connections.
    addEventListener("pagehide", () => this.stop());
  }

  /** @param {{offline: boolean}} view */
  update(view) {
    this.button.disabled = view.offline && !this.running;
  }

  async start() {
    const running = new AbortController();
    this.running = running;
    this.warning?.remove();
    setAttribute(this.button, "aria-checked", true);
    const refusal = await postAndFollow("/console/traffic", { login: this.data.login }, {
      clients: (/** @type {Record<number, Client>} */ clients) => {
        this.clients = clients;
        this.changed();
      },
      denied: (/** @type {{reason: string}} */ { reason }) => {
        this.stop();
        this.warning = notice(`no traffic: ${reason}`, "warning");
        this.data.askForLogin();
      },
    }, running.signal);
    if (running.signal.aborted) return;
    this.stop();
    const words = refusal ?? "the traffic has ended with the connection to the supervisor";
    this.warning = notice(words, "warning");
  }

  stop() {
    this.running?.abort();
    this.running = null;
    this.clients = {};
    setAttribute(this.button, "aria-checked", false);
    this.changed();
  }
}
