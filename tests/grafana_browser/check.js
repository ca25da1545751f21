// Checks dashboards in a running Grafana, and saves screenshots. The `kvctl` on the PATH must reach
// their cluster.
//
// Usage: node check.js URL START_MILLIS SCREENSHOT_PREFIX FAULT_KIND DASHBOARD_NAME...

const { problemsOfFirstScreen, problemsOfRunbookLink } = require("./overview.js");
const panels = require("./panels.js");

const { WINDOW, launchBrowser, problemsOfMark, problemsOfPanels, settle, wholeWindow } = panels;

const TIMEOUT_MILLIS = 90_000;

const [grafana, start, screenshots, fault, ...names] = process.argv.slice(2);

/**
 * Returns the dashboard as Grafana has loaded it, without the panels that do not apply.
 * @param {string} name
 * @returns {Promise<import("./panels.js").Dashboard>}
 */
async function load(name) {
  const response = await fetch(`${grafana}/api/dashboards/uid/kvraft-${name}`);
  return (await response.json()).dashboard;
}

/**
 * @param {import("puppeteer-core").Page} page
 * @param {string} name
 * @param {() => Promise<string[]>} check
 */
async function report(page, name, check) {
  const problems = await check();
  await page.screenshot({ path: `${screenshots}-${name}.png` });
  console.log(`${name}: ${problems.length === 0 ? "ok" : "FAILED"}`);
  for (const problem of problems) console.log(`  ${problem}`);
  if (problems.length > 0) process.exitCode = 1;
}

async function main() {
  const browser = await launchBrowser();
  try {
    const page = await browser.newPage();
    // The address that kvctl prints must itself show the overview.
    const overview = await load("overview");
    await page.setViewport(WINDOW);
    await page.goto(grafana);
    await report(page, "first-screen", () =>
      settle(() => problemsOfFirstScreen(page, overview), TIMEOUT_MILLIS),
    );
    await report(page, "runbook", () => problemsOfRunbookLink(page));
    // In the default range, the mark of an earlier fault may cover this one.
    await page.goto(`${grafana}/?from=${start}&to=now`);
    await report(page, "mark", () => settle(() => problemsOfMark(page, fault), TIMEOUT_MILLIS));
    for (const name of names) {
      const dashboard = await load(name);
      await page.setViewport(wholeWindow(dashboard));
      await page.goto(`${grafana}/d/${dashboard.uid}?from=${start}&to=now`);
      await report(page, name, () =>
        settle(() => problemsOfPanels(page, dashboard, fault), TIMEOUT_MILLIS),
      );
    }
  } finally {
    await browser.close();
  }
}

main();
