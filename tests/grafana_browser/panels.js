// Finds the panels of a dashboard that are empty or cut, in a browser.
//
// A panel whose queries succeed may still draw nothing. So a chart counts only if its canvas has
// coloured pixels: its axes and its grid are grey.

/* global NodeFilter, document, getComputedStyle */

const { setTimeout } = require("node:timers/promises");
const puppeteer = require("puppeteer-core");

/**
 * @typedef {import("puppeteer-core").Page} Page
 * @typedef {{uid: string, panels: Panel[]}} Dashboard
 * @typedef {object} Panel
 * @property {number} id
 * @property {string} type
 * @property {string} title
 * @property {{y: number, h: number}} gridPos
 * @property {{defaults: {noValue?: string}}} fieldConfig
 */

/** Marks from `@grafana/e2e-selectors` 12.4.10. */
const CONTENT = '[data-testid="data-testid panel content"]';
const ERROR = '[data-testid="data-testid Panel status error"]';
const MESSAGE = '[data-testid="data-testid Panel data error message"]';
const ANNOTATION = '[data-testid="data-testid annotation-marker"]';
const TOOLTIP = '[data-testid="annotation-marker"]';

/** Panels about trouble that a fault need not cause. They may show their `noValue`. */
const MAY_BE_IDLE = [
  "Alerts",
  "Convicted liars",
  "Elections",
  "Errors by reason",
  "Link fault messages",
  "Rejected connections",
  "Rejected messages",
  "Restarts",
  "Trials by verdict",
  "Violations by property",
];

/** A laptop's window. */
const WINDOW = { width: 1440, height: 900 };
const GRID_ROW_PIXELS = 38;
const HEADER_PIXELS = 260;
const POLL_MILLIS = 1000;

function launchBrowser() {
  const args = process.getuid?.() === 0 ? ["--no-sandbox"] : [];
  return puppeteer.launch({ executablePath: process.env.CHROMIUM, args, timeout: 120_000 });
}

/**
 * True if a column of pixels has colour, other than the dashes of an annotation. Runs in the page.
 * @param {HTMLCanvasElement} canvas
 */
function hasDrawnData(canvas) {
  // The palest state, a follower, has a spread of 40. An annotation's region has an alpha of 26.
  const MIN_SPREAD = 32;
  const MIN_ALPHA = 100;
  // An annotation has dashes and gaps of five pixels.
  const DASHES = /(#{4,6} {4,6}){5}/;

  const { width, height } = canvas;
  const context = canvas.getContext("2d");
  if (!context || width === 0 || height === 0) return false;
  const { data } = context.getImageData(0, 0, width, height);
  for (let x = 0; x < width; x++) {
    const strengths = [];
    let hasColour = false;
    for (let y = 0; y < height; y++) {
      const start = 4 * (y * width + x);
      const [red, green, blue, alpha] = data.subarray(start, start + 4);
      const spread = Math.max(red, green, blue) - Math.min(red, green, blue);
      hasColour ||= spread >= MIN_SPREAD && alpha >= MIN_ALPHA;
      strengths.push(spread * alpha);
    }
    // The limit is relative, because the edge of a dash is faint.
    const limit = 0.75 * Math.max(...strengths);
    const column = strengths.map((strength) => (strength >= limit ? "#" : " ")).join("");
    if (hasColour && !DASHES.test(column)) return true;
  }
  return false;
}

/**
 * Returns the texts that the reader cannot see whole without scrolling. Runs in the page.
 * @param {Element} frame
 */
function cutTexts(frame) {
  // Glyphs may reach a little beyond their box.
  const TOLERANCE = 2;
  const cut = [];
  const walker = document.createTreeWalker(frame, NodeFilter.SHOW_TEXT);
  for (let node = walker.nextNode(); node; node = walker.nextNode()) {
    const text = node.textContent?.trim();
    if (!text || !node.parentElement?.checkVisibility()) continue;
    const range = document.createRange();
    range.selectNodeContents(node);
    const whole = range.getBoundingClientRect();
    /** @type {Element | null} */
    let box = node.parentElement;
    for (; box && frame.contains(box); box = box.parentElement) {
      if (box !== frame && getComputedStyle(box).overflow === "visible") continue;
      const { left, right, top, bottom } = box.getBoundingClientRect();
      const sideways = Math.max(left - whole.left, whole.right - right);
      if (Math.max(sideways, top - whole.top, whole.bottom - bottom) > TOLERANCE) {
        cut.push(text);
        break;
      }
    }
  }
  // A table leaves the columns that are out of view out of the page.
  const grid = frame.querySelector('[role="grid"]');
  if (grid && grid.scrollWidth > grid.clientWidth + TOLERANCE) cut.push("the last column");
  return cut;
}

/** @type {(page: Page, panel: Panel) => Promise<import("puppeteer-core").ElementHandle | null>} */
const frameOf = (page, { id }) => page.$(`[data-viz-panel-key="panel-${id}"]`);

/**
 * @param {Page} page
 * @param {Panel} panel
 * @returns {Promise<string | null>} What is wrong with the panel.
 */
async function problemOf(page, panel) {
  const { type, title, fieldConfig } = panel;
  const frame = await frameOf(page, panel);
  const content = await frame?.$(CONTENT);
  if (!frame || !content) return "is missing";
  if (await frame.$(ERROR)) return "reports an error";
  const cut = await frame.evaluate(cutTexts);
  if (cut.length > 0) return `cuts "${cut.join('", "')}"`;

  const text = await content.evaluate((element) => element.textContent?.trim() ?? "");
  const { noValue = "No data" } = fieldConfig.defaults;
  if (type === "stat") {
    return text === "" || text.includes(noValue) ? `says "${text}"` : null;
  }
  if (await content.$(MESSAGE)) {
    return MAY_BE_IDLE.includes(title) && text === noValue ? null : `says "${text}"`;
  }
  if (type === "table") {
    return (await content.$('[role="gridcell"]')) ? null : "has no rows";
  }
  const canvas = await content.$("canvas");
  return (await canvas?.evaluate(hasDrawnData)) ? null : "draws nothing";
}

/**
 * The pointer must find the mark of a fault of this kind. Another mark may cover it.
 * @param {Page} page
 * @param {string} kind Empty if there is no fault.
 */
async function problemsOfMark(page, kind) {
  if (kind === "") return [];
  const firstChart = await page.$(`${CONTENT}:has(${ANNOTATION})`);
  for (const mark of (await firstChart?.$$(ANNOTATION))?.reverse() ?? []) {
    // A refresh replaces the marks.
    const box = await mark.boundingBox();
    if (!box) continue;
    await page.mouse.move(box.x + box.width / 2, box.y + box.height / 2);
    const tooltip = await page.waitForSelector(TOOLTIP, { timeout: POLL_MILLIS }).catch(() => null);
    const text = await tooltip?.evaluate((element) => element.textContent);
    await page.mouse.move(0, 0);
    if (text?.includes(kind)) return [];
  }
  return [`no annotation marks the fault ${kind}`];
}

/**
 * @param {Page} page
 * @param {Dashboard} dashboard
 * @param {string} fault Kind of the fault that must have a mark.
 */
async function problemsOfPanels(page, dashboard, fault) {
  const problems = [];
  for (const panel of dashboard.panels.filter(({ type }) => type !== "row")) {
    const problem = await problemOf(page, panel);
    if (problem) problems.push(`${panel.title} (${panel.type}) ${problem}`);
  }
  return [...problems, ...(await problemsOfMark(page, fault))];
}

/**
 * Returns a window that is high enough for all panels. Grafana loads only those in view.
 * @param {Dashboard} dashboard
 */
function wholeWindow({ panels }) {
  const rows = Math.max(...panels.map(({ gridPos }) => gridPos.y + gridPos.h));
  return { ...WINDOW, height: HEADER_PIXELS + rows * GRID_ROW_PIXELS };
}

/**
 * Repeats a check until it finds no problem, because a dashboard refreshes itself.
 * @param {() => Promise<string[]>} check
 * @param {number} timeoutMillis
 * @returns {Promise<string[]>} The problems that remain after the timeout.
 */
async function settle(check, timeoutMillis) {
  const deadline = Date.now() + timeoutMillis;
  for (;;) {
    const problems = await check();
    if (problems.length === 0 || Date.now() >= deadline) return problems;
    await setTimeout(POLL_MILLIS);
  }
}

module.exports = {
  CONTENT,
  WINDOW,
  cutTexts,
  frameOf,
  launchBrowser,
  problemsOfMark,
  problemsOfPanels,
  settle,
  wholeWindow,
};
