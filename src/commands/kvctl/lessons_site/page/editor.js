// @ts-check
// The dialog in which a run is edited, saved, opened and exported as a script.
//
// The dialog shows the current run until the user types or opens a file. From then on it shows that
// draft, which only the user can replace.

import { Mistake, isPlayableFile, post, runScript } from "./backend.js";
import { make } from "./dom.js";
import { dialog, element, field, fill, reporting } from "./elements.js";
import { fileWith, linkTo } from "./sharing.js";
import { keep, kept } from "./tab_storage.js";

/** @import { RunData } from "./run.js" */

const NEW_SCRIPT = "# Title: My lesson\n# What do you want to find out?\ncluster 5\n";

// The core has the exact limit. This one only keeps a huge file from freezing the page.
const MAX_FILE_BYTES = 1 << 20;

/** @type {string | null} */
let draft = kept("draft");

/**
 * @param {() => string | null | undefined} scriptOfRun
 * @param {(data: RunData) => unknown} open
 */
export function startEditor(scriptOfRun, open) {
  const script = field("script");
  const file = field("file");
  /** @type {(id: string, act: () => unknown, event?: string) => void} */
  const on = (id, act, event = "click") =>
    element(id).addEventListener(event, () => reporting("script-error", act));
  const show = () => {
    const ofRun = scriptOfRun();
    script.value = draft ?? ofRun ?? NEW_SCRIPT;
    element("discard").textContent = ofRun ? "Replace with this run" : "Discard";
    textChanged();
  };
  const run = async () => {
    const data = await runAndMarkMistake();
    dialog("editor").close();
    await open(data);
  };
  on("edit", () => {
    show();
    dialog("editor").showModal();
  });
  on("script", () => setDraft(script.value), "input");
  on("discard", () => {
    setDraft(null);
    show();
  });
  on("run", run);
  on("open", () => file.click());
  on("file", async () => {
    script.value = await readText(file.files?.[0]).finally(() => (file.value = ""));
    setDraft(script.value);
    await run();
  }, "change");
  on("save", () => download("lesson.txt", new Blob([script.value])));
  // No student must get a script that does not run.
  on("export", async () => {
    await runAndMarkMistake();
    const exportRun = async () => (await post("export", script.value)).blob();
    download("lesson.html", await (isPlayableFile ? fileWith(script.value) : exportRun()));
  });
  on("share", async () => {
    await runAndMarkMistake();
    field("link").value = await linkTo(script.value);
    element("link").hidden = false;
    field("link").focus();
    field("link").select();
  });
  element("share").hidden = !isPlayableFile;
  element("how-to-share").hidden = isPlayableFile;
  if (isPlayableFile) element("export").textContent = "Save as playable HTML";
}

/** @param {string | null} text */
function setDraft(text) {
  draft = text;
  keep("draft", draft);
  textChanged();
}

function textChanged() {
  element("editor-title").textContent = draft === null ? "This run as a script" : "Your draft";
  element("discard").hidden = draft === null;
  element("link").hidden = true;
  fill("script-lines", field("script").value.split("\n").map((line) => make("li", {}, line)));
}

function runAndMarkMistake() {
  return runScript(field("script").value).catch((error) => {
    const lines = element("script-lines").children;
    const line = error instanceof Mistake ? lines[error.line - 1] : undefined;
    line?.classList.add("wrong");
    line?.scrollIntoView({ block: "center" });
    throw error;
  });
}

/**
 * @param {File | undefined} file in UTF-8, or in UTF-16 with a byte-order mark
 * @returns {Promise<string>}
 */
function readText(file) {
  return new Promise((resolve, reject) => {
    if (!file || file.size > MAX_FILE_BYTES) throw new Error("The file is too large for a script.");
    const reader = new FileReader();
    reader.addEventListener("load", () => resolve(`${reader.result}`));
    reader.addEventListener("error", () => reject(reader.error));
    reader.readAsText(file);
  });
}

/**
 * @param {string} name
 * @param {Blob} content
 */
function download(name, content) {
  const href = URL.createObjectURL(content);
  make("a", { href, download: name }).click();
  URL.revokeObjectURL(href);
}
