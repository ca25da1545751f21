// Saves a screenshot of each dashboard in a running Grafana, and fails if a panel is empty.
//
// Usage: node check.js ADDRESS START_MILLIS SCREENSHOT_DIRECTORY DASHBOARD_FILE...

const { readFileSync } = require("node:fs");
const { inspect, launchBrowser } = require("./panels.js");

const TIMEOUT_MILLIS = 90_000;

async function main() {
  const [address, start, screenshots, ...files] = process.argv.slice(2);
  const browser = await launchBrowser();
  try {
    const page = await browser.newPage();
    for (const file of files) {
      /** @type {import("./panels.js").Dashboard} */
      const dashboard = JSON.parse(readFileSync(file, "utf8"));
      // The printed address itself must show the overview.
      const path = dashboard.uid === "kvraft-overview" ? "" : `d/${dashboard.uid}`;
      const url = `http://${address}/${path}?from=${start}&to=now`;
      const problems = await inspect(page, url, dashboard, TIMEOUT_MILLIS);
      await page.screenshot({ path: `${screenshots}/${dashboard.uid}.png` });
      console.log(`${file}: ${problems.length === 0 ? "ok" : "FAILED"}`);
      for (const problem of problems) console.log(`  ${problem}`);
      if (problems.length > 0) process.exitCode = 1;
    }
  } finally {
    await browser.close();
  }
}

main();
