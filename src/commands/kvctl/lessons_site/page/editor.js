// @ts-check
// The dialog in which a run is edited, saved, opened and exported as a script.

import { isPlayableFile, post, runScript } from "./backend.js";
import { make } from "./dom.js";
import { dialog, element, field, reporting } from "./elements.js";
import { fileWith, linkTo } from "./sharing.js";

/** @import { Run, RunData } from "./run.js" */

const NEW_SCRIPT = "# Title: My lesson\n# What do you want to find out?\ncluster 5\n";

/**
 * @param {() => Run | undefined} currentRun
 * @param {(data: RunData) => unknown} open
 */
export function startEditor(currentRun, open) {
  const [script, file] = [field("script"), field("file")];
  /** @type {Run | undefined | null} */
  let shown = null;
  /** @type {(id: string, act: () => unknown, event?: string) => void} */
  const on = (id, act, event = "click") =>
    element(id).addEventListener(event, () => reporting("script-error", act));
  /** @param {Blob | string} source */
  const run = async (source) => {
    const data = await runScript(source);
    dialog("editor").close();
    await open(data);
    // The text stays as its author wrote it, until a move changes the run.
    if (typeof source === "string") shown = currentRun();
  };
  on("edit", () => {
    if (shown !== currentRun()) script.value = currentRun()?.script() ?? NEW_SCRIPT;
    shown = currentRun();
    element("link").hidden = true;
    dialog("editor").showModal();
  });
  on("run", () => run(script.value));
  on("open", () => file.click());
  // The core gets the bytes, because it knows the encodings of other systems.
  on("file", () => run(file.files?.[0] ?? "").finally(() => (file.value = "")), "change");
  on("save", () => download("lesson.txt", new Blob([script.value])));
  /** Returns the script if it runs, so that no student gets a broken one. */
  const checked = () => runScript(script.value).then(() => script.value);
  on("export", async () => {
    const exportRun = async () => (await post("export", script.value)).blob();
    download("lesson.html", isPlayableFile ? await fileWith(await checked()) : await exportRun());
  });
  on("share", async () => {
    field("link").value = await linkTo(await checked());
    element("link").hidden = false;
    field("link").focus();
    field("link").select();
  });
  element("share").hidden = !isPlayableFile;
  if (isPlayableFile) element("export").textContent = "Save as playable HTML";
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
