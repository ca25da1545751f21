// @ts-check
// The controls that write and read a key through one node.

import { Keyed, byId, make, setHidden, setText } from "./dom.js";
import { post } from "./net.js";
import { addCall } from "./outcomes.js";

/** @typedef {import("./outcomes.js").Call} Call */
/** @typedef {import("./outcomes.js").Outcome} Outcome */

/**
 * @typedef {object} View the parts of the page's view that are used here
 * @property {boolean} offline
 * @property {boolean} byzantine
 * @property {number | null} leader
 * @property {{id: number}[]} nodes
 */

// The supervisor's limit for the body of a request.
const MOST_BYTES = 16 * 1024;

// A browser opens only six connections to a server. The stream and the faults need some of them.
const MOST_WAITING = 3;

// The fields that survive a reload. A password is never stored.
const KEPT_FIELDS = ["data-key", "data-value"];

/** @param {string} id */
const field = (id) => /** @type {HTMLInputElement} */ (byId(id));

export class DataPanel {
  constructor() {
    /** @type {View | null} */
    this.view = null;
    this.options = new Keyed(byId("data-node"), (/** @type {number} */ id) =>
      make("option", { value: id }));
    this.waiting = 0;
    /**
     * The login from the fields. It is replaced when they change, and never stored.
     * @type {{user: string, password: string, token?: string} | null}
     */
    this.login = null;
    for (const id of KEPT_FIELDS) {
      field(id).value = sessionStorage.getItem(id) ?? field(id).value;
      sessionStorage.removeItem(id);
    }
    byId("data-write")?.addEventListener("click", () => this.send("write"));
    byId("data-read")?.addEventListener("click", () => this.send("read"));
    byId("data-stale")?.addEventListener("click", () => this.send("stale read"));
    this.sendOnEnter("data-key", "read");
    this.sendOnEnter("data-value", "write");
    byId("data-login")?.addEventListener("input", () => {
      const user = field("data-user").value;
      this.login = user === "" ? null : { user, password: field("data-password").value };
    });
  }

  keepFields() {
    for (const id of KEPT_FIELDS) sessionStorage.setItem(id, field(id).value);
  }

  /**
   * @param {string} id
   * @param {Call["kind"]} kind
   */
  sendOnEnter(id, kind) {
    field(id).addEventListener("keydown", (event) => {
      if (event.key === "Enter" && !event.isComposing && !event.repeat) this.send(kind);
    });
  }

  /** @param {View} view */
  update(view) {
    this.view = view;
    this.options.keep(view.nodes.map((node) => node.id));
    for (const { id } of view.nodes) {
      const leads = id === view.leader && !view.byzantine;
      setText(this.options.get(id), leads ? `node ${id}, leader` : `node ${id}`);
    }
  }

  /** @param {number} node */
  choose(node) {
    field("data-node").value = String(node);
    field("data-key").focus();
  }

  /** @param {Call["kind"]} kind */
  async send(kind) {
    if (!this.view || !field("data-key").reportValidity()) return;
    const node = Number(field("data-node").value);
    const key = field("data-key").value;
    const value = kind === "write" ? field("data-value").value : undefined;
    const call = { kind, node, key, value, mayLie: this.view.byzantine };
    const finish = addCall(call);
    const outcome = await this.request(call);
    finish(outcome);
    if (outcome.outcome === "refused" && outcome.needs_login) this.askForLogin();
  }

  askForLogin() {
    setHidden(byId("data-login"), false);
    field(field("data-user").value === "" ? "data-user" : "data-password").focus();
  }

  /**
   * @param {Call} call
   * @returns {Promise<Outcome>}
   */
  async request({ kind, node, key, value }) {
    const { login } = this;
    const isWrite = kind === "write";
    const order = { node, key, login, ...(isWrite ? { value } : { stale: kind !== "read" }) };
    const obstacle = this.obstacle(order);
    if (obstacle) return { outcome: "refused", reason: obstacle };
    this.waiting += 1;
    const { status, body } = await post(isWrite ? "/console/put" : "/console/get", order);
    this.waiting -= 1;
    if (status === 200 && body.outcome) {
      if (login) login.token = body.token ?? undefined;
      return body;
    }
    // Only these statuses show that the supervisor sent nothing to the node.
    const wasRejected = status >= 400 && status < 500;
    const reason = body.refused || "the supervisor did not answer";
    return { outcome: isWrite && !wasRejected ? "unknown" : "refused", reason };
  }

  /**
   * Returns the reason why a request cannot be sent, or `null`.
   * @param {object} order
   */
  obstacle(order) {
    if (this.view?.offline) return "the supervisor does not answer";
    if (this.waiting >= MOST_WAITING) return `${MOST_WAITING} requests are still waiting`;
    if (new TextEncoder().encode(JSON.stringify(order)).length > MOST_BYTES) {
      return `the console sends at most ${MOST_BYTES / 1024} KiB; kvctl can send more`;
    }
    return null;
  }
}
