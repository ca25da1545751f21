// A browser tab, used as a student uses it: only with clicks and keys.

const assert = require("node:assert/strict");
const { setTimeout } = require("node:timers/promises");

const TIMEOUT_MILLIS = 120_000;
const POLL_MILLIS = 20;

class Student {
  /** Opens an address in a new tab. */
  static async open(browser, address) {
    const student = new Student();
    const page = await browser.newPage();
    student.page = page;
    student.errors = [];
    page.setDefaultTimeout(TIMEOUT_MILLIS);
    page.on("pageerror", (error) => student.errors.push(error));
    await page.goto(address);
    await student.loaded();
    return student;
  }

  loaded() {
    return this.sees("main:not([hidden]), #banner:not([hidden])", "");
  }

  async close() {
    await this.page.close();
    // Puppeteer causes this error itself when Firefox follows a link between files.
    assert.deepEqual(this.errors.filter((error) => !error.message.includes("__bidi_args")), []);
  }

  text(selector) {
    return this.page.$eval(selector, (element) => element.textContent);
  }

  /** Waits for a result of the page. Puppeteer's own wait needs `eval`, which the file forbids. */
  async until(what, evaluate, ...parameters) {
    const deadline = Date.now() + TIMEOUT_MILLIS;
    while (Date.now() < deadline) {
      const result = await this.page.evaluate(evaluate, ...parameters);
      if (result) return result;
      await setTimeout(POLL_MILLIS);
    }
    assert.fail(`${what}: ${await this.page.$eval("body", (body) => body.innerText)}`);
  }

  sees(selector, part) {
    const hasText = (selector, part) =>
      globalThis.document.querySelector(selector)?.textContent.includes(part);
    return this.until(`${selector} lacks "${part}"`, hasText, selector, part);
  }

  async click(selector) {
    await this.sees(selector, "");
    await this.page.click(selector);
  }

  /** Makes a move with the buttons, and waits for its step. */
  async move(line) {
    const [verb, first, second] = line.split(" ");
    const inDialog = (title) => this.click(`#choice button[title='${title}']`);
    const tick = async (nodes) => {
      for (const node of nodes.split(",")) await this.click(`#choice input[value='${node}']`);
    };
    const next = Number(await this.page.$eval("#slider", (slider) => slider.value)) + 1;
    if (line.includes("nth=")) {
      await this.click(`#messages button[title='${line}']`);
    } else if (verb === "quietly" || verb === "drop") {
      await this.click(`[data-line='${line}']`);
    } else if (verb === "partition" || verb === "heal") {
      await this.click("#network");
      if (first) await tick(first);
      await inDialog(first ? "Partition" : "heal");
    } else {
      await this.click(`#node-${first}`);
      if (second) await tick(second);
      await inDialog({ write: "Write", promote: "Promote" }[verb] ?? line);
    }
    await this.sees("#position", `step ${next} of ${next}`);
  }

  async type(line) {
    await this.page.$eval("#line", (field) => (field.value = ""));
    await this.page.type("#line", line);
    await this.page.keyboard.press("Enter");
  }

  /** Opens the editor, and replaces its script. */
  async edit(script) {
    await this.click("#edit");
    await this.page.$eval("#script", (area, text) => (area.value = text), script);
  }
}

module.exports = { Student };
