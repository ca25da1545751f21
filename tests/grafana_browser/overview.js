// Compares the overview's first screen with `kvctl cluster status` and with Prometheus' alerts.

/* global document */

const { execFileSync } = require("node:child_process");
const { CONTENT, WINDOW, cutTexts, frameOf } = require("./panels.js");

/**
 * @typedef {import("puppeteer-core").Page} Page
 * @typedef {object} Status
 * @property {string} health
 * @property {{node: number}[]} nodes
 * @property {{nodes: number[]}[]} problems
 * @property {number[]} convicted
 * @property {string[]} diagnosis
 * @property {string[]} remedy
 */

/** @param {string[]} words */
function kvctl(...words) {
  return JSON.parse(execFileSync("kvctl", [...words, "-o", "json"], { encoding: "utf8" }));
}

/** @returns {Promise<string[]>} The names of the pending and firing alerts. */
async function activeAlerts() {
  const { address } = kvctl("ops", "status").side_cars[0];
  const response = await fetch(`http://${address}/api/v1/alerts`);
  /** @type {{labels: {alertname: string}}[]} */
  const alerts = (await response.json()).data.alerts;
  return [...new Set(alerts.map(({ labels }) => labels.alertname))];
}

/**
 * @param {Record<string, string>} texts The text of each panel, by its title.
 * @param {Status} status
 * @param {string[]} alerts
 */
function differences(texts, status, alerts) {
  /** @type {string[]} */
  const found = [];
  /** @type {(title: string, holds: (text: string) => boolean, claim: string) => void} */
  const expect = (title, holds, claim) => {
    const text = texts[title];
    if (text === undefined) found.push(`the first screen lacks ${title}, for "${claim}"`);
    else if (!holds(text)) found.push(`${title} says "${text}", and not "${claim}"`);
  };
  /** @type {(title: string, claim: string) => void} */
  const expectWhole = (title, claim) => expect(title, (text) => text === claim, claim);
  /** @type {(title: string, claim: string) => void} */
  const expectPart = (title, claim) => expect(title, (text) => text.includes(claim), claim);

  expectWhole("Health", status.health.replace("-", " "));
  const affected = new Set([...status.problems.flatMap(({ nodes }) => nodes), ...status.convicted]);
  const count = status.nodes.length;
  expectWhole("Healthy nodes", `${count - affected.size} of ${count}`);
  for (const { node } of status.nodes) {
    const state = new RegExp(`node ${node} ${affected.has(node) ? "(?!healthy)" : "healthy"}`);
    const claim = `node ${node} ${affected.has(node) ? "has a problem" : "healthy"}`;
    expect("Nodes", (text) => state.test(text), claim);
  }
  const [headline, ...details] = status.diagnosis;
  const faults = details.flatMap((line) => /^injected fault \d+: (.*)/.exec(line)?.[1] ?? []);
  const liars = status.convicted.map((node) => `node ${node} has lied`);
  for (const part of [headline, ...liars, ...faults, ...status.remedy]) {
    // A page collapses the spaces before a command's comment.
    expectPart("Diagnosis", part.replace(/\s+/g, " "));
  }
  for (const alert of alerts) expectPart("Alerts", alert);
  return found;
}

/**
 * @param {Page} page
 * @param {import("./panels.js").Dashboard} dashboard
 */
async function problemsOfFirstScreen(page, dashboard) {
  /** @type {Record<string, string>} */
  const texts = {};
  const problems = [];
  for (const panel of dashboard.panels) {
    const frame = await frameOf(page, panel);
    const box = await frame?.boundingBox();
    if (!frame || !box || box.y + box.height > WINDOW.height) continue;
    const content = await frame.$(CONTENT);
    const text = await content?.evaluate((element) => /** @type {any} */ (element).innerText);
    // The dashboard names the cluster, because the reader's shell may have selected another.
    texts[panel.title] = (text ?? "").replace(/\s+/g, " ").replaceAll(" --name default", "").trim();
    for (const cut of await frame.evaluate(cutTexts)) problems.push(`${panel.title} cuts "${cut}"`);
  }
  if (!("Requests by outcome" in texts)) problems.push("the first screen lacks the requests");
  return [...problems, ...differences(texts, kvctl("cluster", "status"), await activeAlerts())];
}

/**
 * Follows the link of the first alert. It must lead to the page that kvctl prints for the alert.
 * @param {Page} page
 */
async function problemsOfRunbookLink(page) {
  try {
    const link = page.locator(`${CONTENT} a::-p-text(Kvraft)`);
    const alert = await link.map((element) => element.textContent ?? "").wait();
    const { subject } = kvctl("help", "runbook", alert);
    await page.locator(`${CONTENT} a::-p-text(${alert})`).click();
    await page.waitForFunction(
      (title) => [...document.querySelectorAll("h2")].some((head) => head.textContent === title),
      {},
      subject,
    );
    return [];
  } catch (error) {
    return [`no alert leads to its runbook: ${error}`];
  }
}

module.exports = { differences, problemsOfFirstScreen, problemsOfRunbookLink };
