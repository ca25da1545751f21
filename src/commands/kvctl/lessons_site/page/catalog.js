// @ts-check
// The list of lessons, and the reference of the commands.

import { lessonAddress, post } from "./backend.js";
import { make } from "./dom.js";
import { fill } from "./elements.js";

/** @typedef {{name: string, kind: string, title: string, question: string}} Item */

/** @type {Item[]} */
let course = [];

export const chosenLesson = () => new URLSearchParams(location.search).get("lesson");

export async function loadCatalog() {
  /** @type {{items: Item[], commands: [string, string][]}} */
  const { items, commands } = await (await post("catalog")).json();
  course = items.filter(({ kind }) => kind !== "script");
  for (const kind of ["lesson", "challenge", "script"]) {
    fill(`${kind}s`, items.filter((item) => item.kind === kind).map(card));
  }
  fill("commands", commands.map(([form, effect]) =>
    make("tr", {}, make("td", {}, make("code", {}, form)), make("td", {}, effect))));
}

/**
 * @param {Item} item
 * @param {number} position
 */
function card({ name, title, question }, position) {
  const heading = make("b", {}, `${position + 1}. ${title.replaceAll("_", " ")}`);
  const href = lessonAddress(name);
  return make("li", {}, make("a", { class: "panel", href }, heading, question));
}

/** A script from the editor is not the lesson of the address, so no lesson follows it. */
export function leaveCourse() {
  course = [];
}

/** @returns {HTMLElement[]} a link to the lesson after this one, if there is one */
export function nextLesson() {
  const next = course.filter((_, at) => course[at - 1]?.name === chosenLesson());
  return next.map(({ name, title }) => make("a", { href: lessonAddress(name) }, `Next: ${title}`));
}
