// A browser tab, used as a student uses it: only with clicks and keys.

const assert = require("node:assert/strict");

const TIMEOUT_MILLIS = 25_000;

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
    return this.page.waitForSelector("main:not([hidden]), #banner:not([hidden])");
  }

  async close() {
    await this.page.close();
    assert.deepEqual(this.errors, []);
  }

  text(selector) {
    return this.page.$eval(selector, (element) => element.textContent);
  }

  async sees(selector, part) {
    const hasText = (selector, part) =>
      globalThis.document.querySelector(selector)?.textContent.includes(part);
    await this.page.waitForFunction(hasText, {}, selector, part).catch(async () => {
      const visible = await this.page.$eval("body", (body) => body.innerText);
      assert.fail(`${selector} lacks "${part}": ${visible}`);
    });
  }

  click(selector) {
    return this.page.locator(selector).click();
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
    await this.page.locator("#line").fill(line);
    await this.page.keyboard.press("Enter");
  }

  /** Opens the editor, and replaces its script. */
  async edit(script) {
    await this.click("#edit");
    await this.page.$eval("#script", (area, text) => (area.value = text), script);
  }
}

module.exports = { Student };
