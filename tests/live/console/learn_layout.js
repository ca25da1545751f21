// Runs in the page of `kvctl learn`, and finds what is clipped, overlaps or is too small to touch.
/* global document, innerHeight, window */

// Rounding makes neighbours overlap by a fraction of a pixel.
const TOLERANCE = 1;
const LEAST_TARGET = 39.5;

// These hold lists or texts of any length.
const MAY_SCROLL_DOWN = "#messages, dialog";

const all = (selector) => [...document.querySelectorAll(selector)].filter(isShown);
const isShown = (element) => element.getClientRects().length > 0;
const box = (element) => element.getBoundingClientRect();
const words = (element) => element.textContent.replace(/\s+/g, " ").slice(0, 30);
const name = (element) => `${element.closest("[id]").id} (${words(element)})`;
const pairs = (items) => items.flatMap((a, at) => items.slice(at + 1).map((b) => [a, b]));

function overlaps(a, b) {
  const width = Math.min(a.right, b.right) - Math.max(a.left, b.left);
  const height = Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top);
  return width > TOLERANCE && height > TOLERANCE;
}

function contains(outer, inner) {
  const margins = [
    inner.left - outer.left,
    inner.top - outer.top,
    outer.right - inner.right,
    outer.bottom - inner.bottom,
  ];
  return margins.every((margin) => margin >= -TOLERANCE);
}

function* clipped() {
  const page = document.documentElement;
  if (page.scrollWidth > page.clientWidth) yield "the page scrolls sideways";
  const parts = "#question, .panel, #narration, #reasons, #nodes, .card, #messages, dialog";
  for (const part of all(parts)) {
    const isTooWide = part.scrollWidth > part.clientWidth + TOLERANCE;
    const isTooHigh = part.scrollHeight > part.clientHeight + TOLERANCE;
    if (isTooWide) yield `${name(part)} is too wide`;
    if (isTooHigh && !part.matches(MAY_SCROLL_DOWN)) yield `${name(part)} is too high`;
  }
  // An ellipsis appears as soon as a fraction of a pixel is missing.
  for (const part of all(".entry small, .values")) {
    const text = document.createRange();
    text.selectNodeContents(part);
    if (box(text).width > box(part).width + 0.1) yield `${name(part)} is shortened`;
  }
  for (const part of all("#ring :is(text, .halo, .crown), #sequence text")) {
    if (!contains(box(part.ownerSVGElement), box(part))) yield `${name(part)} is cut off`;
  }
}

function* overlapping() {
  for (const selector of ["#stepper section", "#sequence text"]) {
    const parts = all(selector).map((part) => ({ part, place: box(part) }));
    for (const [a, b] of pairs(parts)) {
      if (overlaps(a.place, b.place)) yield `${name(a.part)} overlaps ${name(b.part)}`;
    }
  }
  for (const [a, b] of pairs(all("#ring .caption, #ring .icon, #ring .badge"))) {
    const isOnePart = a.closest("[id]") === b.closest("[id]");
    const hasCaption = a.matches(".caption") || b.matches(".caption");
    if (isOnePart || !hasCaption) continue;
    if (overlaps(box(a), box(b))) yield `${name(a)} overlaps ${name(b)}`;
  }
}

// The targets in the ring are circles.
function* hardToTouch() {
  const targets = all("#ring .halo").map((halo) => {
    const { x, y, width, height } = box(halo);
    return { halo, x: x + width / 2, y: y + height / 2, radius: width / 2 };
  });
  for (const { halo, radius } of targets) {
    if (2 * radius < LEAST_TARGET) yield `${name(halo)} is too small`;
  }
  for (const [a, b] of pairs(targets)) {
    const gap = Math.hypot(a.x - b.x, a.y - b.y) - a.radius - b.radius;
    if (gap < -TOLERANCE) yield `${name(a.halo)} touches ${name(b.halo)}`;
  }
}

function* misplacedDialogs() {
  const { clientWidth } = document.documentElement;
  const screen = { left: 0, top: 0, right: clientWidth, bottom: innerHeight };
  const logs = box(document.getElementById("nodes-panel"));
  for (const dialog of all("dialog[open]")) {
    if (overlaps(box(dialog), logs)) yield `${name(dialog)} covers the logs`;
    if (!contains(screen, box(dialog))) yield `${name(dialog)} leaves the screen`;
  }
}

window.layoutProblems = () =>
  [...clipped(), ...overlapping(), ...hardToTouch(), ...misplacedDialogs()];
