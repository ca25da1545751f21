// @ts-check
// The student's own run, which the tab keeps across a reload.

import { exported, isPlayableFile, runScript } from "./backend.js";
import { Run } from "./run.js";

/** @import { Player } from "./player.js" */

/**
 * @typedef {object} Saved
 * @property {string | null} lesson its script, if it came from the editor
 * @property {string | null} run its script, if the student has taken over
 * @property {number | null} leftAt
 * @property {number} at
 * @property {boolean} isInExercise
 */

// In a playable file, the fragment can hold a script. Otherwise it holds only the token.
const KEY = `learn${location.search}${isPlayableFile ? location.hash : ""}`;

/** @returns {Storage | null} null in a sandboxed frame, such as one on a course page */
function storage() {
  try {
    return sessionStorage;
  } catch {
    return null;
  }
}

/**
 * @param {Player} player
 * @param {boolean} isFromEditor
 */
export function save({ lesson, run, comparing, leftAt, at, isInExercise }, isFromEditor) {
  const hasMoved = leftAt < Infinity;
  /** @type {Saved} */
  const saved = {
    lesson: isFromEditor ? lesson.script() : null,
    run: hasMoved ? (comparing?.ruleOff ?? run).script() : null,
    leftAt: hasMoved ? leftAt : null,
    at,
    isInExercise,
  };
  if (!exported) storage()?.setItem(KEY, JSON.stringify(saved));
}

/** @returns {Saved | null} what the page had before it was reloaded */
export function load() {
  const [navigation] = performance.getEntriesByType("navigation");
  const type = navigation instanceof PerformanceNavigationTiming ? navigation.type : "";
  if (exported || type !== "reload") return null;
  return JSON.parse(storage()?.getItem(KEY) ?? "null");
}

/** @param {Saved | null} saved */
export const savedLesson = (saved) => (saved?.lesson ? runScript(saved.lesson) : null);

/**
 * Repeats the saved moves, unless the lesson's file has changed before them.
 * @param {Player} player
 * @param {Saved} saved
 */
export async function restore(player, { run, leftAt, at, isInExercise }) {
  if (run !== null && leftAt !== null) {
    const { frames, comparison } = await runScript(run);
    const shared = frames.slice(0, leftAt + 1);
    const { data } = player.lesson;
    if (shared.some(({ command }, step) => command !== data.frames[step]?.command)) return;
    const own = frames.slice(leftAt + 1);
    const all = [...data.frames.slice(0, leftAt + 1), ...own];
    player.run = new Run({ title: data.title, frames: all, conclusion: [], comparison });
    player.leftAt = leftAt;
  }
  player.isInExercise = isInExercise;
  player.seek(at);
}
