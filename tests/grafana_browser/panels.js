// Finds the empty panels of a dashboard in a browser.
//
// A panel whose queries succeed may still draw nothing. So a chart counts only if its canvas has
// coloured pixels: its axes and its grid are grey.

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

/** Panels about trouble that a partition need not cause. They may show their `noValue`. */
const MAY_BE_IDLE = [
  "Convicted liars",
  "Errors",
  "Errors by reason",
  "Rejected messages",
  "Restarts",
  "Trials by verdict",
  "Violations by property",
];

const GRID_ROW_PIXELS = 38;
const HEADER_PIXELS = 300;
const POLL_MILLIS = 500;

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
 * @param {Page} page
 * @param {Panel} panel
 * @returns {Promise<string | null>} What is wrong with the panel.
 */
async function problemOf(page, { id, type, title, fieldConfig }) {
  const frame = await page.$(`[data-viz-panel-key="panel-${id}"]`);
  const content = await frame?.$(CONTENT);
  if (!frame || !content) return "is missing";
  if (await frame.$(ERROR)) return "reports an error";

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
 * @param {Page} page
 * @param {Dashboard} dashboard
 */
async function currentProblems(page, dashboard) {
  const problems = [];
  for (const panel of dashboard.panels.filter(({ type }) => type !== "row")) {
    const problem = await problemOf(page, panel);
    if (problem) problems.push(`${panel.title} (${panel.type}) ${problem}`);
  }
  if (!(await page.$(ANNOTATION))) problems.push("no annotation marks the partition");
  return problems;
}

/**
 * Opens a dashboard, and waits until no panel is empty. The dashboard refreshes itself.
 * @param {Page} page
 * @param {string} url
 * @param {Dashboard} dashboard
 * @param {number} timeoutMillis
 * @returns {Promise<string[]>} The problems that remain after the timeout.
 */
async function inspect(page, url, dashboard, timeoutMillis) {
  // Grafana loads only the panels that are in view.
  const rows = Math.max(...dashboard.panels.map(({ gridPos }) => gridPos.y + gridPos.h));
  await page.setViewport({ width: 1920, height: HEADER_PIXELS + rows * GRID_ROW_PIXELS });
  await page.goto(url);
  const deadline = Date.now() + timeoutMillis;
  for (;;) {
    const problems = await currentProblems(page, dashboard);
    if (problems.length === 0 || Date.now() >= deadline) return problems;
    await setTimeout(POLL_MILLIS);
  }
}

module.exports = { inspect, launchBrowser };
