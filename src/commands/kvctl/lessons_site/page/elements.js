// @ts-check
// Helpers for the elements of this page.

import { byId, make } from "./dom.js";

/** @param {string} id of an element of index.html */
export const element = (id) => /** @type {HTMLElement} */ (byId(id));

/** @param {string} id of a control with a value */
export const field = (id) => /** @type {HTMLInputElement} */ (byId(id));

/** @param {string} id */
export const dialog = (id) => /** @type {HTMLDialogElement} */ (byId(id));

/**
 * Returns the size of an element in sixteenths of a rem, so that a drawing grows with the text.
 * @param {string} id
 */
export function sizeOf(id) {
  const unit = parseFloat(getComputedStyle(document.documentElement).fontSize) / 16;
  const { width, height } = element(id).getBoundingClientRect();
  return { width: width / unit, height: height / unit };
}

/**
 * @param {string} label
 * @param {() => unknown} act
 * @param {Record<string, string>} attributes
 * @returns {HTMLButtonElement}
 */
export function button(label, act, attributes = {}) {
  const made = make("button", { type: "button", ...attributes }, label);
  made.addEventListener("click", () => reporting("banner", act));
  return made;
}

/**
 * Replaces the content of an element. A keyboard user keeps the place among its buttons.
 * @param {string} id
 * @param {Node[]} children
 */
export function fill(id, children) {
  const buttons = () => [...element(id).querySelectorAll("button")];
  const focused = buttons().findIndex((it) => it === document.activeElement);
  element(id).replaceChildren(...children);
  if (focused >= 0) (buttons()[focused] ?? element(id)).focus({ preventScroll: true });
}

/**
 * Runs `act`, and shows its error in an element.
 * @param {string} id
 * @param {() => unknown} act
 */
export async function reporting(id, act) {
  element(id).hidden = true;
  try {
    await act();
  } catch (error) {
    element(id).textContent = error instanceof Error ? error.message : String(error);
    element(id).hidden = false;
  }
}
