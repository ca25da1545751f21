// Shows that the checks can pass and fail, on pages that imitate Grafana's.

const assert = require("node:assert/strict");
const { test } = require("node:test");
const { differences } = require("./overview.js");
const { launchBrowser, problemsOfPanels } = require("./panels.js");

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

/** @type {(style: string, text: string) => string} */
const box = (style, text) => `<div style="overflow: hidden; ${style}">${text}</div>`;

/**
 * Returns marks in one place. Only the last one can show its tooltip.
 * @param {string[]} texts
 */
function marks(...texts) {
  const mark = (/** @type {string} */ text) => `<div data-testid="data-testid annotation-marker"
    style="position: fixed; top: 200px; padding: 5px"
    onmouseenter="this.innerHTML = '<p data-testid=annotation-marker>${text}</p>'"></div>`;
  return marked("panel content", texts.map(mark).join(""));
}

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
  { type: "stat", html: box("width: 200px", "pre-candidate") },
  { type: "stat", html: box("width: 30px", "Requests"), problem: 'cuts "Requests"' },
  { type: "stat", html: box("height: 25px", "node 1<br>node 2"), problem: 'cuts "node 2"' },
  {
    type: "table",
    html: '<div role="grid" style="overflow: auto"><div style="width: 2000px">node</div></div>',
    problem: 'cuts "the last column"',
  },
];

test("only empty or cut panels are reported, and a mark that is covered", async (context) => {
  const browser = await launchBrowser();
  context.after(() => browser.close());
  const page = await browser.newPage();

  /** @type {(type: string, title: string, html: string) => Promise<string[]>} */
  const problemsOf = async (type, title, html) => {
    const fieldConfig = { defaults: { noValue: "idle" } };
    const panels = [{ id: 1, type, title, fieldConfig, gridPos: { y: 0, h: 8 } }];
    await page.goto(`data:text/html,${encodeURIComponent(html)}`);
    return problemsOfPanels(page, { uid: "", panels }, "partition");
  };

  for (const { type, html, title = "Term", problem } of CASES) {
    const panel = `<div data-viz-panel-key="panel-1">${marked("panel content", html)}</div>`;
    const found = await problemsOf(type, title, panel + marks("leader changed", "partition"));
    assert.deepEqual(found, problem ? [`${title} (${type}) ${problem}`] : [], html);
  }
  assert.deepEqual(await problemsOf("stat", "Term", marks("partition", "leader changed")), [
    "Term (stat) is missing",
    "no annotation marks the fault partition",
  ]);
});

test("each difference between the overview and the status is reported", () => {
  const status = {
    health: "degraded",
    nodes: [{ node: 1 }, { node: 2 }, { node: 3 }],
    problems: [{ nodes: [1] }],
    convicted: [],
    diagnosis: ["node 1 is cut off; writes continue", "injected fault 1: isolate 1"],
    remedy: ["kvctl chaos heal"],
  };
  const alerts = ["KvraftQuorumAtRisk"];
  const right = {
    Health: "degraded",
    "Healthy nodes": "2 of 3",
    Nodes: "node 1 cut off node 2 healthy node 3 healthy",
    Diagnosis: "node 1 is cut off; writes continue end the faults: kvctl chaos heal isolate 1",
    Alerts: "KvraftQuorumAtRisk pending",
  };
  assert.deepEqual(differences(right, status, alerts), []);
  for (const [title, from, to] of [
    ["Health", "degraded", "ready"],
    ["Healthy nodes", "2", "3"],
    ["Nodes", "1 cut off", "1 healthy"],
    ["Nodes", "2 healthy", "2 cut off"],
    ["Diagnosis", "node 1", "node 2"],
    ["Diagnosis", "chaos heal", ""],
    ["Diagnosis", "isolate 1", ""],
    ["Alerts", "QuorumAtRisk", ""],
  ]) {
    const text = right[/** @type {keyof typeof right} */ (title)].replace(from, to);
    assert.equal(differences({ ...right, [title]: text }, status, alerts).length, 1, text);
  }
});
