// The browsers that `make lessons` has found.

const puppeteer = require("puppeteer-core");

const { CHROMIUM, FIREFOX } = process.env;

const BROWSERS = {
  Chromium: {
    executablePath: CHROMIUM,
    args: ["--window-size=1366,900", ...(process.getuid() === 0 ? ["--no-sandbox"] : [])],
  },
  Firefox: { browser: "firefox", executablePath: FIREFOX, args: ["--width=1366", "--height=900"] },
};

const launch = (name) =>
  puppeteer.launch({ ...BROWSERS[name], defaultViewport: null, timeout: 120_000 });

module.exports = { BROWSERS, launch };
