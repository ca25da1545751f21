// The playable file, opened from a disk in Chromium and in Firefox. `make lessons` runs this.

const assert = require("node:assert/strict");
const { spawn } = require("node:child_process");
const { once } = require("node:events");
const fs = require("node:fs");
const os = require("node:os");
const path = require("node:path");
const readline = require("node:readline");
const { after, before, describe, test } = require("node:test");
const { pathToFileURL } = require("node:url");
const { gzipSync } = require("node:zlib");

const { BROWSERS, launch } = require("./browsers.cjs");
const solutions = require("./solutions.cjs");
const { Student } = require("./student.cjs");

const { KVCTL, LESSONS } = process.env;
const FILE = pathToFileURL(LESSONS).href;

const TEACHERS_SCRIPT = `# Title: Mine </script><b>
# Can you elect two leaders?
cluster 3 bug=forgotten-term pre-vote=off
challenge election-safety
# The secret is a restart.
quietly campaign 1; campaign 3; deliver 1 2; deliver 2 1; restart 2
expect-break quietly deliver 3 2; deliver 2 3
`;

const link = (script) => `${FILE}#script=${gzipSync(script).toString("base64url")}`;

/** Returns the answer of the native `kvctl learn` for each built-in script. */
async function nativeRuns() {
  const server = spawn(KVCTL, ["learn", "--no-open"], { stdio: ["ignore", "pipe", "ignore"] });
  try {
    const [address] = await once(readline.createInterface(server.stdout), "line");
    const headers = { Authorization: `Bearer ${address.split("#token=")[1]}` };
    const post = (name, body) => fetch(new URL(name, address), { method: "POST", body, headers });
    const runs = new Map();
    for (const { name } of (await (await post("catalog")).json()).items) {
      runs.set(name, await (await post("lesson", name)).text());
    }
    return runs;
  } finally {
    server.kill();
  }
}

test("the file has at most 2 MB", () => {
  assert.ok(fs.statSync(LESSONS).size <= 2_000_000);
});

for (const browserName of Object.keys(BROWSERS)) {
  describe(browserName, () => {
    let browser;
    before(async () => (browser = await launch(browserName)));
    after(() => browser.close());

    test("every built-in script has the same frames as in a native build", async () => {
      const student = await Student.open(browser, FILE);
      const runs = await nativeRuns();
      assert.ok(runs.size > 90);
      assert.match(runs.get("museum_step_down_clears_vote"), /fails its check/);
      // The import map applies only to scripts of the page.
      const content = `import { post } from "backend.js"; globalThis.post = post;`;
      await student.page.addScriptTag({ type: "module", content });
      await student.until("no module", () => "post" in globalThis);
      const run = async (name) => (await globalThis.post("lesson", name)).text();
      for (const [name, native] of runs) {
        assert.deepEqual(JSON.parse(await student.page.evaluate(run, name)), JSON.parse(native));
      }
      await student.close();
    });

    test("each challenge is solved by clicks, and does no damage with the rule on", async () => {
      const list = await Student.open(browser, FILE);
      const addresses = await list.page.$$eval("#challenges a", (all) => all.map((it) => it.href));
      await list.close();
      assert.equal(addresses.length, Object.keys(solutions).length);
      for (const address of addresses) {
        const { moves, broken } = solutions[new URL(address).searchParams.get("lesson")];
        const student = await Student.open(browser, address);
        for (const line of moves) {
          assert.equal(await student.text("#verdict"), "", `${address}: before ${line}`);
          await student.move(line);
        }
        await student.sees("#verdict", `Solved: ${broken} is broken.`);
        await student.click("#compare");
        await student.sees("#verdict", "The rule helps here, and no property breaks.");
        await student.close();
      }
    });

    test("a student continues after a failed assertion, and a reload keeps that", async () => {
      const student = await Student.open(browser, `${FILE}?lesson=museum_step_down_clears_vote`);
      await student.page.keyboard.press("End");
      await student.sees("#properties", "✗");
      await student.page.keyboard.press("ArrowLeft");
      await student.type("crsh 1");
      await student.sees("#banner", "`crsh` is not a command");
      await student.type("crash 1");
      await student.sees("#why", "Node 1 crashes");
      await student.page.reload();
      await student.sees("#why", "Node 1 crashes");
      await student.click("#why .chapter");
      await student.sees("#chapter", "Raft basics");
      await student.close();
    });

    test("a teacher's link and file are playable, and hide the solution", async (context) => {
      const teacher = await Student.open(browser, FILE);
      await teacher.edit(TEACHERS_SCRIPT);
      await teacher.click("#share");
      const linkText = () => globalThis.document.getElementById("link").value;
      const shared = await teacher.until("no link", linkText);
      await teacher.page.type("#script", " ");
      assert.equal(await teacher.page.$eval("#link", (field) => field.hidden), true);
      await teacher.page.keyboard.press("Backspace");
      // The browsers have no common way to choose the place of a download.
      await teacher.page.evaluate(() => {
        URL.createObjectURL = (blob) => blob.text().then((text) => (globalThis.saved = text));
        globalThis.HTMLAnchorElement.prototype.click = () => {};
      });
      await teacher.click("#export");
      const html = await teacher.until("no file", () => globalThis.saved);
      await teacher.close();
      const directory = fs.mkdtempSync(path.join(os.tmpdir(), "kvraft-lessons-"));
      context.after(() => fs.rmSync(directory, { recursive: true }));
      const saved = path.join(directory, "lesson.html");
      fs.writeFileSync(saved, html);
      assert.doesNotMatch(html + shared, /The secret/);

      for (const address of [shared, pathToFileURL(saved).href]) {
        const student = await Student.open(browser, address);
        assert.equal(await student.text("#title"), "Mine </script><b>");
        await student.sees("#position", "step 1 of 1");
        await student.click("#edit");
        const script = await student.page.$eval("#script", (area) => area.value);
        assert.doesNotMatch(script + (await student.text("body")), /secret is|deliver 1 2/);
        await student.click("#editor .close button");
        for (const line of solutions["two-leaders"].moves) await student.move(line);
        await student.sees("#verdict", "Solved");
        await Promise.all([student.page.waitForNavigation(), student.click("#home")]);
        await student.sees("#catalog:not([hidden])", "Figure 8");
        await student.close();
      }
    });

    test("a bad link gets a reason", async () => {
      const reasons = [
        [link(TEACHERS_SCRIPT).slice(0, -30), "copy the whole link"],
        [`${FILE}#script=%%%`, "copy the whole link"],
        [link(Buffer.alloc(100 << 20, " ")), "at most 256 KiB"],
        [link("cluster 3\n<img/src=x>"), "line 2: `<img/src=x>` is not a command"],
        [link(`cluster 1\n${"quietly elapse 10000\n".repeat(30)}`), "at most 20000 deliveries"],
      ];
      for (const [address, reason] of reasons) {
        const student = await Student.open(browser, address);
        await student.sees("#banner", reason);
        await student.close();
      }
    });
  });
}
