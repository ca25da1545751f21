// @ts-check
// The choice between dark and light colours.

import { byId, setAttribute, setText } from "./dom.js";

const KEPT_AS = "kvraft-console-theme";
const SYSTEM_IS_DARK = matchMedia("(prefers-color-scheme: dark)");

/** @returns {boolean} */
function isDark() {
  const chosen = document.documentElement.dataset.theme;
  return chosen ? chosen === "dark" : SYSTEM_IS_DARK.matches;
}

/** @param {string | null | undefined} theme */
function showTheme(theme) {
  if (theme) document.documentElement.dataset.theme = theme;
  const other = isDark() ? "Light" : "Dark";
  setText(byId("theme"), other);
  setAttribute(byId("theme"), "aria-label", `${other} colours`);
}

/** @returns {Storage | null} null in a sandboxed frame, such as one on a course page */
function storage() {
  try {
    return localStorage;
  } catch {
    return null;
  }
}

export function otherTheme() {
  const theme = isDark() ? "light" : "dark";
  storage()?.setItem(KEPT_AS, theme);
  showTheme(theme);
}

/** Until the user picks a theme, the page follows the system's, even when it changes. */
export function startTheme() {
  showTheme(storage()?.getItem(KEPT_AS));
  SYSTEM_IS_DARK.addEventListener("change", () => showTheme(null));
  byId("theme")?.addEventListener("click", otherTheme);
}
