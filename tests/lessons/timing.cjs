// Prints how long the playable file takes to open and to make a move: `make lessons TESTS=timing`.

/* global document, MutationObserver, requestAnimationFrame */

const { statSync } = require("node:fs");
const { pathToFileURL } = require("node:url");

const { BROWSERS, launch } = require("./browsers.cjs");
const { Student } = require("./student.cjs");

const OPENINGS = 9;
const MOVES = 50;

/** Returns the time from a click on "Next event" to the end of the frame that shows its step. */
function timeMove() {
  const began = performance.now();
  return new Promise((resolve) => {
    const observer = new MutationObserver(() => {
      observer.disconnect();
      requestAnimationFrame(() => setTimeout(() => resolve(performance.now() - began)));
    });
    observer.observe(document.getElementById("position"), { childList: true });
    document.querySelector("[data-line=next]").click();
  });
}

function summary(times) {
  const sorted = times.map(Math.round).sort((a, b) => a - b);
  return `median ${sorted[sorted.length >> 1]} ms, slowest ${sorted.at(-1)} ms`;
}

async function measure(browser, file) {
  const openings = [];
  while (openings.length < OPENINGS) {
    const student = await Student.open(browser, `${file}?lesson=first-steps`);
    openings.push(await student.page.evaluate(() => performance.now()));
    await student.close();
  }
  const student = await Student.open(browser, `${file}?lesson=figure-8`);
  await student.page.keyboard.press("End");
  const moves = [];
  while (moves.length < MOVES) moves.push(await student.page.evaluate(timeMove));
  return `first lesson: ${summary(openings)}; move: ${summary(moves)}`;
}

async function main() {
  console.log(`${statSync(process.env.LESSONS).size} bytes`);
  for (const name of Object.keys(BROWSERS)) {
    const browser = await launch(name);
    const file = pathToFileURL(process.env.LESSONS).href;
    try {
      console.log(`${await browser.version()}: ${await measure(browser, file)}`);
    } finally {
      await browser.close();
    }
  }
}

main();
