// @ts-check
// The dialog that splits the nodes into groups which cannot reach each other.

import { byId, make, setHidden, setText } from "./dom.js";
import { quorumOf } from "./quorum.js";

/**
 * @typedef {object} View the parts of the page's view that are used here
 * @property {boolean} offline
 * @property {boolean} byzantine
 * @property {number | null} leader
 * @property {{id: number}[]} nodes
 * @property {{links?: unknown[]}[]} faults
 * @property {{nodes: {report?: {term: number, voters: number[]}}[]}} cluster
 */

const LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZ";

const dialog = () => /** @type {HTMLDialogElement} */ (byId("split"));

/** @param {string} id */
const button = (id) => /** @type {HTMLButtonElement} */ (byId(id));

export class SplitDialog {
  /** @param {(spec: object, duration: number | null) => unknown} inject */
  constructor(inject) {
    /** @type {View | null} */
    this.view = null;
    /**
     * The group of each node, counted from 0. The choice is kept for the next split.
     * @type {Map<number, number>}
     */
    this.groupOf = new Map();
    button("split-open").addEventListener("click", () => this.open());
    button("split-no").addEventListener("click", () => dialog().close());
    button("split-yes").addEventListener("click", () => {
      const groups = this.groups().map((group) => group.map(String));
      const { value } = /** @type {HTMLSelectElement} */ (byId("split-duration"));
      dialog().close();
      inject({ kind: "partition", groups }, value === "" ? null : Number(value));
    });
  }

  /** @param {View} view */
  update(view) {
    this.view = view;
    button("split-open").disabled = view.offline || view.nodes.length < 2;
    if (dialog().open) this.show(view);
  }

  open() {
    if (!this.view) return;
    this.show(this.view);
    dialog().showModal();
  }

  /** @param {View} view */
  show(view) {
    const ids = view.nodes.map((node) => node.id);
    if (ids.join() !== [...this.groupOf.keys()].join()) this.reset(ids);
    // One unused group is always on offer.
    const offered = Math.max(...this.groupOf.values()) + 2;
    for (const [id, chosen] of this.groupOf) {
      const row = /** @type {HTMLElement} */ (byId(`split-node-${id}`));
      setText(row.querySelector("small"), id === view.leader && !view.byzantine ? "leader" : "");
      row.querySelectorAll("input").forEach((input, group) => {
        input.checked = group === chosen;
        setHidden(input.parentElement, group >= offered);
      });
    }
    const groups = this.groups();
    setText(byId("split-summary"), summary(groups, votersOf(view)));
    setHidden(byId("split-others"), !view.faults.some((fault) => fault.links?.length));
    button("split-yes").disabled = view.offline || groups.length < 2;
  }

  /**
   * Begins with the largest minority that leaves a quorum to the others.
   * @param {number[]} ids
   */
  reset(ids) {
    const minority = Math.max(1, ids.length - quorumOf(ids.length));
    this.groupOf = new Map(ids.map((id, index) => [id, index < minority ? 0 : 1]));
    byId("split-nodes")?.replaceChildren(...ids.map((id) => this.row(id, ids.length)));
  }

  /**
   * @param {number} id
   * @param {number} groups
   * @returns {HTMLElement}
   */
  row(id, groups) {
    const choices = [...LETTERS.slice(0, groups)].map((letter, group) => {
      const name = `group-of-${id}`;
      const input = make("input", { type: "radio", name, "aria-label": `group ${letter}` });
      input.addEventListener("change", () => {
        this.groupOf.set(id, group);
        if (this.view) this.show(this.view);
      });
      return make("label", { "data-group": letter }, input, letter);
    });
    const attributes = { id: `split-node-${id}`, role: "radiogroup", "aria-label": `node ${id}` };
    const name = make("span", {}, `node ${id} `, make("small"));
    return make("div", attributes, name, make("div", {}, ...choices));
  }

  /** @returns {number[][]} the groups that have nodes */
  groups() {
    const used = [...new Set(this.groupOf.values())].sort((a, b) => a - b);
    const ids = [...this.groupOf.keys()];
    return used.map((group) => ids.filter((id) => this.groupOf.get(id) === group));
  }
}

/**
 * Returns the voters according to the report with the highest term. Learners do not count.
 * @param {View} view
 * @returns {number[]}
 */
function votersOf(view) {
  const reports = view.cluster.nodes.flatMap((node) => node.report ?? []);
  const newest = reports.sort((a, b) => b.term - a.term).find((it) => it.voters.length > 0);
  return newest?.voters ?? view.nodes.map((node) => node.id);
}

/**
 * @param {number[][]} groups
 * @param {number[]} voters
 */
function summary(groups, voters) {
  if (groups.length < 2) return "All nodes are in one group. Move some to another.";
  const quorum = quorumOf(voters.length);
  const large = groups.find((group) => group.filter((id) => voters.includes(id)).length >= quorum);
  const shape = groups.map((group) => group.join(", ")).join(" | ");
  const effect = large
    ? `only the group of ${large.join(", ")} is large enough`
    : "no group is large enough";
  return `${shape}: a write needs ${quorum} of ${voters.length} voters, so ${effect}.`;
}
