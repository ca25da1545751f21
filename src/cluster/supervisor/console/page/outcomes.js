// @ts-check
// The list of the latest writes and reads, each with its outcome.

import { byId, clock, count, make, setText } from "./dom.js";

const MOST_ENTRIES = 20;

// A longer key or value would push the outcome of its request out of sight.
const MOST_LETTERS = 40;

/**
 * @typedef {object} Call
 * @property {"write" | "read" | "stale read"} kind
 * @property {number} node
 * @property {string} key
 * @property {string} [value]
 * @property {boolean} mayLie true if the node's answer can be forged
 *
 * @typedef {{text: string, is_hex: boolean, is_cut: boolean, bytes: number}} Value
 *
 * @typedef {{outcome: "written", revision: number}
 *   | {outcome: "read", revision: number, value: Value | null}
 *   | {outcome: "refused", reason: string, needs_login?: boolean}
 *   | {outcome: "unknown", reason: string}} Outcome
 */

/**
 * Adds a call that is under way.
 * @param {Call} call
 * @returns {(outcome: Outcome) => void} the function that shows its outcome
 */
export function addCall(call) {
  const list = /** @type {HTMLElement} */ (byId("outcomes"));
  const written = call.value === undefined ? [] : [" = ", quoted(shortened(call.value))];
  const request = [`node ${call.node}, ${call.kind} `, quoted(shortened(call.key)), ...written];
  const result = make("span", { class: "result" }, "waiting …");
  const entry = make("li", { "data-outcome": "waiting" },
    make("time", {}, clock(Date.now())), make("p", {}, ...request, ": ", result));
  list.prepend(entry);
  list.children[MOST_ENTRIES]?.remove();
  byId("outcomes-hint")?.remove();
  byId("outcomes-box")?.scrollTo(0, 0);
  // A screen reader announces only changes, and the next outcome may have the same words.
  setText(byId("outcome-live"), "");
  return (outcome) => {
    entry.dataset.outcome = outcome.outcome;
    result.replaceChildren(...describe(call, outcome));
    setText(byId("outcome-live"), entry.lastElementChild.textContent);
  };
}

/**
 * @param {Call} call
 * @param {Outcome} outcome
 * @returns {(Node | string)[]}
 */
function describe(call, outcome) {
  const verdict = (/** @type {string} */ words) => make("b", {}, words);
  const doubt = call.mayLie ? ", if this node is honest" : "";
  switch (outcome.outcome) {
    case "written":
      return [verdict("written"), ` at revision ${count(outcome.revision)}${doubt}`];
    case "read": {
      const found = outcome.value ? shownValue(outcome.value) : [verdict("no such key")];
      const age = call.kind === "stale read" ? ", possibly outdated" : "";
      return [...found, ` at revision ${count(outcome.revision)}${age}${doubt}`];
    }
    case "refused":
      return call.kind === "write"
        ? [verdict("refused"), `, with no effect (${outcome.reason})`]
        : [verdict("refused"), ` (${outcome.reason})`];
    case "unknown":
      return [verdict("outcome unknown"), `, it may still take effect (${outcome.reason})`];
  }
}

/**
 * @param {Value} value
 * @returns {(Node | string)[]}
 */
function shownValue({ text, is_hex: isHex, is_cut: isCut, bytes }) {
  const notes = [];
  if (isHex) notes.push("in hexadecimal");
  if (isCut) notes.push(`the beginning of ${count(bytes)} bytes`);
  return notes.length === 0 ? [quoted(text)] : [quoted(text), ` (${notes.join(", ")})`];
}

/** @param {string} text */
function shortened(text) {
  const letters = [...text];
  return letters.length > MOST_LETTERS ? `${letters.slice(0, MOST_LETTERS).join("")}…` : text;
}

/**
 * Returns a user's text in an element whose direction cannot affect the words around it.
 * @param {string} text
 * @returns {HTMLElement}
 */
function quoted(text) {
  return text === "" ? make("i", {}, "empty") : make("bdi", {}, text);
}
