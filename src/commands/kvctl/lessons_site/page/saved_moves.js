// @ts-check
// The student's own run, which the tab keeps.

import { Mistake, runScript } from "./backend.js";
import { Run } from "./run.js";
import { keep, kept } from "./tab_storage.js";

/** @import { Player } from "./player.js" */
/** @import { RunData } from "./run.js" */

/**
 * @typedef {object} Saved
 * @property {string | null} lesson its script, if it came from the editor
 * @property {string | null} run its script, if the student has taken over
 * @property {number | null} leftAt
 * @property {number} at
 * @property {number} hints
 * @property {boolean} isComparing
 * @property {boolean} isInExercise
 */

/**
 * @param {Player} player
 * @param {boolean} isFromEditor
 */
export function save(player, isFromEditor) {
  const { lesson, comparing, leftAt, at, hints, isInExercise } = player;
  const hasMoved = leftAt < Infinity;
  /** @type {Saved} */
  const saved = {
    lesson: isFromEditor ? lesson.script() : null,
    run: hasMoved ? player.script() : null,
    leftAt: hasMoved ? leftAt : null,
    at,
    hints,
    isComparing: comparing !== null,
    isInExercise,
  };
  keep("moves", saved);
}

/** @returns {Saved | null} what the page had when the student left it */
export function load() {
  /** @type {Saved | null} */
  const saved = kept("moves");
  const [navigation] = performance.getEntriesByType("navigation");
  const isNew = navigation instanceof PerformanceNavigationTiming && navigation.type === "navigate";
  // A link asks for its own lesson from the beginning, unless the student has made moves there.
  return isNew && (saved?.lesson || !saved?.run) ? null : saved;
}

/**
 * Runs a saved script. Another version of the program may refuse it, and the lesson opens anyway.
 * @param {string | null | undefined} script
 * @returns {Promise<RunData | null>}
 */
export async function rerun(script) {
  if (!script) return null;
  return runScript(script).catch((error) => {
    if (error instanceof Mistake) return null;
    throw error;
  });
}

/**
 * Repeats the saved moves, unless the lesson's file has changed before them.
 * @param {Player} player
 * @param {Saved} saved
 * @param {RunData | null} moves the result of the saved run
 */
export function restore(player, { leftAt, at, hints, isComparing, isInExercise }, moves) {
  if (leftAt !== null) {
    const { title, frames } = player.lesson.data;
    const shared = moves?.frames.slice(0, leftAt + 1);
    if (!moves || shared?.some(({ command }, step) => command !== frames[step]?.command)) return;
    const all = [...frames.slice(0, leftAt + 1), ...moves.frames.slice(leftAt + 1)];
    player.run = new Run({ title, frames: all, conclusion: [], comparison: moves.comparison });
    player.leftAt = leftAt;
  } else if (at > player.run.last || isComparing) {
    // The student has opened the solution of a challenge.
    player.run = player.lesson;
  }
  Object.assign(player, { hints, isInExercise });
  const { comparison } = player.run.data;
  if (isComparing && comparison) player.compare(comparison);
  player.seek(at);
}
