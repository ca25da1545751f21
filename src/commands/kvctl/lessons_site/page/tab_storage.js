// @ts-check
// Values that the tab keeps for the current address, across a reload and the browser's Back.

import { exported, isPlayableFile } from "./backend.js";

// In a playable file, the fragment can hold a script. Otherwise it holds only the token.
const ADDRESS = `${location.pathname}${location.search}${isPlayableFile ? location.hash : ""}`;

/** @returns {Storage | null} null in a sandboxed frame, such as one on a course page */
function storage() {
  try {
    return exported ? null : sessionStorage;
  } catch {
    return null;
  }
}

/**
 * @param {string} name
 * @param {unknown} value
 */
export const keep = (name, value) => storage()?.setItem(name + ADDRESS, JSON.stringify(value));

/** @param {string} name */
export const kept = (name) => JSON.parse(storage()?.getItem(name + ADDRESS) ?? "null");
