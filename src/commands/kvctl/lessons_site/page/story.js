// @ts-check
// The words of a step: the lesson's note, the reasons, and the verdicts.

import { chapterPage } from "./backend.js";
import { nextLesson } from "./catalog.js";
import { make } from "./dom.js";
import { button, dialog, element, fill } from "./elements.js";

/** @import { Player } from "./player.js" */
/** @import { RunData, Sentence, Step } from "./run.js" */

/** @param {RunData} data */
export const question = ({ frames }) => frames[0].note.find((it) => it.endsWith("?")) ?? "";

/** @param {Player} player */
export function drawStory(player) {
  const { frame, cluster, messages } = player.step;
  element("rule-off").hidden = !cluster.rule_off;
  element("rule-off").textContent = `This rule is off: ${cluster.rule_off}.`;
  const showsReasons = player.shows("reasons");
  const subject = showsReasons ? "what happens, and why" : "what happens";
  element("step-title").textContent = `Step ${player.at}: ${subject}`;
  const showsMessage = frame.delivered.length === 1 && player.shows("messages");
  const arrived = showsMessage ? messages[frame.delivered[0]] : null;
  element("arrived").textContent = arrived && `${arrived.from} → ${arrived.to}: ${arrived.text}`;
  fill("note", note(player).map((text) => make("p", {}, text)));
  fill("verdict", verdict(player).map((text) => make("p", {}, text)));
  fill("offers", offers(player));
  const broken = frame.violations.map(({ property, text }) =>
    make("li", { class: "broken" }, make("b", {}, `${property} is broken:`), ` ${text}.`));
  const sentences = frame.sentences.filter(({ chapter }) => showsReasons || !chapter);
  fill("why", [...broken, ...sentences.map(sentence)]);
  element("reasons").hidden = !arrived && broken.length + sentences.length === 0;
  fill("properties", properties(player.step));
}

/** @param {Player} player */
function hints({ lesson }) {
  return lesson.data.frames.slice(lesson.challengeAt + 1).flatMap((frame) => frame.note);
}

/** @param {Player} player */
function isSolving({ run, lesson, at }) {
  return run.challengeAt >= 0 && run !== lesson && !run.isSolvedAt(at);
}

/**
 * @param {Player} player
 * @returns {string[]}
 */
function note(player) {
  const { step, at, leftAt, comparing, run } = player;
  if (comparing) {
    return [`The same moves, with the rule on: ${comparing.ruleOff.steps[at].cluster.rule_off}.`];
  }
  if (isSolving(player)) {
    return [...step.note, ...hints(player).slice(0, player.hints).map((it) => `Hint: ${it}`)];
  }
  if (at > leftAt && run.challengeAt < 0) {
    const targets = player.shows("messages") ? "a node or a message" : "a node";
    return [`You have taken over. Click ${targets}, or press Play to let the nodes run.`];
  }
  const isConcluded = at === run.last && run.data.conclusion.length > 0;
  const paragraphs = isConcluded ? step.frame.note : step.note;
  // The heading shows the question already.
  const others = paragraphs.filter((text) => text !== question(run.data));
  return others.length > 0 ? others : paragraphs;
}

/**
 * @param {Player} player
 * @returns {string[]}
 */
function verdict({ run, at, comparing }) {
  if (comparing?.helpsAt === at) {
    const isSafe = run.steps[run.last].violations.length === 0;
    const outcome = isSafe ? "The rule helps here, and no property breaks." : "The runs part here.";
    return [outcome, ...run.data.conclusion];
  }
  if (run.isSolvedAt(at)) return [`Solved: ${run.data.frames[run.challengeAt].goal} is broken.`];
  return at === run.last ? run.data.conclusion.filter((it) => it !== run.data.exercise) : [];
}

/**
 * @param {Player} player
 * @returns {HTMLElement[]}
 */
function offers(player) {
  const { run, lesson, opening, at } = player;
  if (player.comparing) {
    const end = button("See this step with the rule off", () => player.endComparison());
    return [end, ...nextLesson()];
  }
  const [{ comparison }, all] = [run.data, /** @type {HTMLElement[]} */ ([])];
  if (comparison && (run.isSolvedAt(at) || at === comparison.helps_at)) {
    const attributes = { id: "compare", class: "primary" };
    all.push(button("Replay with the rule on", () => player.compare(comparison), attributes));
  }
  if (isSolving(player) && lesson.last > opening.last) {
    if (player.hints < hints(player).length) all.push(button("Hint", () => player.showHint()));
    all.push(button("Solution", () => player.returnTo(lesson), { id: "solution" }));
  }
  if (run !== opening) {
    const label = lesson.challengeAt < 0 ? "Back to the lesson" : "Start again";
    all.push(button(label, () => player.returnTo(opening), { id: "return" }));
  }
  return run === lesson && at === run.last ? [...all, ...nextLesson()] : all;
}

/** @param {Sentence} sentence */
function sentence({ text, chapter }) {
  if (!chapter) return make("li", {}, text);
  const attributes = { class: "chapter", title: "open the chapter with this rule" };
  const link = button(chapter.replace("_", " "), () => openChapter(chapter), attributes);
  return make("li", {}, text, " ", link);
}

/** @param {string} name */
async function openChapter(name) {
  const page = new DOMParser().parseFromString(await chapterPage(name), "text/html");
  fill("chapter-body", [...page.querySelectorAll("article")]);
  dialog("chapter").showModal();
  dialog("chapter").scrollTop = 0;
}

/**
 * Lists the properties that the lesson has introduced, and any other one that is broken.
 * @param {Step} step
 */
function properties({ cluster, violations }) {
  const meanings = new Map(cluster.properties);
  const names = new Set([...meanings.keys(), ...violations.map(({ property }) => property)]);
  return [...names].map((name) => {
    const violation = violations.find(({ property }) => property === name);
    return violation
      ? make("li", { class: "broken", title: violation.text }, `✗ ${name}`)
      : make("li", { title: meanings.get(name) ?? "" }, `✓ ${name}`);
  });
}
