// @ts-check
// Keeps every dialog clear of the logs, which a student needs in order to choose a move.
//
// On a wide screen, the style sheet puts dialogs over the other columns. On a narrow one they hang
// from the top edge, and the page scrolls until the logs are below them.

import { dialog, element } from "./elements.js";
import { closeChoice } from "./moves.js";

/** @type {{from: number, to: number} | null} */
let scrolled = null;

export function startDialogs() {
  // An observer also notices the dialogs that the browser closes by itself.
  const observer = new MutationObserver(uncoverLogs);
  for (const each of document.querySelectorAll("dialog")) {
    observer.observe(each, { attributeFilter: ["open"] });
  }
  // The moves are not modal, so that a click can go straight to another node or message. With
  // `closedby`, they would close before that click, and the page would scroll away under it.
  const choice = dialog("choice");
  document.addEventListener("keydown", ({ key }) => key === "Escape" && closeChoice());
  document.addEventListener("click", (event) => {
    if (!event.composedPath().includes(choice)) closeChoice();
  }, { capture: true });
  choice.querySelector("form")?.addEventListener("submit", closeChoice);
}

function uncoverLogs() {
  // Unless the student has scrolled since, the page returns to where it was.
  if (scrolled?.to === scrollY) scrollTo(0, scrolled.from);
  scrolled = null;
  element("nodes-panel").style.marginTop = "";
  const cover = document.querySelector("dialog[open]")?.getBoundingClientRect();
  const logs = element("nodes-panel").getBoundingClientRect();
  if (!cover || cover.right <= logs.left || cover.bottom <= logs.top || logs.bottom <= 0) return;
  const from = scrollY;
  const overlap = Math.ceil(cover.bottom - logs.top) + 4;
  scrollBy(0, -overlap);
  // Near the top of the page, scrolling alone cannot move the logs far enough.
  if (overlap > from) element("nodes-panel").style.marginTop = `${overlap - from}px`;
  scrolled = { from, to: scrollY };
}
