// Shows that the search for empty panels can pass and fail, on pages that imitate Grafana's.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const { inspect, launchBrowser } = require("./panels.js");

/** @type {(name: string, inner?: string) => string} */
const marked = (name, inner = "") => `<div data-testid="data-testid ${name}">${inner}</div>`;

/** @param {string} text */
const message = (text) => marked("Panel data error message", text);

/**
 * Returns a chart with a label, a grid, annotations, and one bar.
 * @param {string} colour
 * @param {number} height
 */
const chart = (colour, height) => `<canvas width="400" height="120"></canvas><script>
  const context = document.querySelector("canvas").getContext("2d");
  context.fillStyle = "#ccccdc";
  context.fillText("node 1", 0, 20);
  context.fillStyle = "#f0faff17";
  for (let y = 2; y < 120; y += 23) context.fillRect(40, y, 360, 1);
  context.fillStyle = "${colour}";
  context.fillRect(40, 50, 360, ${height});
  context.fillStyle = "#b877d91a";
  context.fillRect(50, 0, 170, 120);
  context.fillStyle = "#b877d9";
  for (let x = 50; x < 390; x += 8.05) {
    for (let y = 0; y < 120; y += 10) context.fillRect(x, y, 2, 5);
  }
</script>`;

const CASES = [
  { type: "state-timeline", html: chart("#7b8ca3d9", 20) },
  { type: "state-timeline", html: chart("#000000d9", 20), problem: "draws nothing" },
  { type: "timeseries", html: chart("#5794f2", 1) },
  { type: "timeseries", html: chart("#5794f2", 0), problem: "draws nothing" },
  { type: "timeseries", html: message("idle"), problem: 'says "idle"' },
  { type: "timeseries", html: message("idle"), title: "Restarts" },
  { type: "timeseries", html: message("No data"), title: "Restarts", problem: 'says "No data"' },
  { type: "heatmap", html: "", problem: "draws nothing" },
  { type: "stat", html: "0" },
  { type: "stat", html: "", problem: 'says ""' },
  { type: "stat", html: "idle", title: "Errors", problem: 'says "idle"' },
  { type: "stat", html: marked("Panel status error", "0"), problem: "reports an error" },
  { type: "table", html: '<div role="gridcell">1</div>' },
  { type: "table", html: '<div role="columnheader">node</div>', problem: "has no rows" },
];

test("only empty panels are reported", async (context) => {
  const browser = await launchBrowser();
  context.after(() => browser.close());
  const page = await browser.newPage();

  /** @type {(type: string, title: string, html: string) => Promise<string[]>} */
  const problemsOf = (type, title, html) => {
    const fieldConfig = { defaults: { noValue: "idle" } };
    const panels = [{ id: 1, type, title, fieldConfig, gridPos: { y: 0, h: 8 } }];
    return inspect(page, `data:text/html,${encodeURIComponent(html)}`, { uid: "", panels }, 0);
  };

  for (const { type, html, title = "Term", problem } of CASES) {
    const panel = `<div data-viz-panel-key="panel-1">${marked("panel content", html)}</div>`;
    const found = await problemsOf(type, title, panel + marked("annotation-marker"));
    assert.deepEqual(found, problem ? [`${title} (${type}) ${problem}`] : [], html);
  }
  assert.deepEqual(await problemsOf("stat", "Term", "Dashboard not found"), [
    "Term (stat) is missing",
    "no annotation marks the partition",
  ]);
});
