// @ts-check
// The page of `kvctl learn`: loads a run, and connects the controls and the keys to its player.

import { exported, isPlayableFile, post, runScript } from "./backend.js";
import { chosenLesson, leaveCourse, loadCatalog } from "./catalog.js";
import { drawCluster } from "./cluster.js";
import { startDialogs } from "./dialogs.js";
import { make } from "./dom.js";
import { startEditor } from "./editor.js";
import { dialog, element, field, fill, reporting } from "./elements.js";
import { drawMessageList } from "./message_list.js";
import { closeChoice, openNetworkMoves, openNodeMoves } from "./moves.js";
import { takeToken } from "./net.js";
import { drawPanels } from "./panels.js";
import { Player } from "./player.js";
import { drawRing } from "./ring_view.js";
import * as savedMoves from "./saved_moves.js";
import { drawSequence } from "./sequence.js";
import { sharedScript } from "./sharing.js";
import { drawStory, question } from "./story.js";
import { otherTheme, startTheme } from "./theme.js";

/** @import { RunData } from "./run.js" */

/** @type {Player | undefined} */
let player;
let isFromEditor = false;
const saved = savedMoves.load();

const forward = () => player?.seek(player.at + 1);
const back = () => player?.seek(player.at - 1);
const play = () => player?.playOrPause();
const help = () => dialog("help").showModal();

/** @type {Record<string, (() => unknown) | undefined>} */
const KEYS = {
  ArrowRight: forward,
  PageDown: forward,
  ArrowLeft: back,
  PageUp: back,
  Home: () => player?.seek(0),
  End: () => player?.seek(Infinity),
  " ": play,
  n: () => player?.shows("network") && player.move("next"),
  t: otherTheme,
  "?": help,
};

/** @param {Player} shown */
function draw(shown) {
  const { at, run, step } = shown;
  closeChoice();
  drawPanels(shown);
  drawDiagrams(shown);
  document.body.classList.toggle("watching", !shown.canMove);
  field("slider").max = `${run.last}`;
  field("slider").value = `${at}`;
  fill("notes", run.data.frames.flatMap(({ note }, value) =>
    note.length > 0 ? [make("option", { value })] : []));
  const time = shown.shows("timers") ? ` · ${step.frame.millis} ms` : "";
  element("position").textContent = `step ${at} of ${run.last}${time}`;
  element("play").textContent = shown.timer === undefined ? "Play" : "Pause";
  element("back").ariaDisabled = `${at === 0}`;
  element("forward").ariaDisabled = `${at === run.last}`;
  drawStory(shown);
  drawCluster(shown);
  drawMessageList(shown);
}

/** @param {Player} shown */
function drawDiagrams(shown) {
  drawRing(shown);
  if (shown.shows("sequence")) drawSequence(shown);
}

/**
 * @param {RunData} data
 * @param {(player: Player) => unknown} [restore]
 */
function open(data, restore) {
  player?.seek(0);
  player = new Player(data, draw);
  document.title = element("title").textContent = data.title;
  element("question").textContent = question(data);
  element("catalog").hidden = element("banner").hidden = true;
  element("stepper").hidden = false;
  fill("nodes", []);
  player.seek(player.at);
  restore?.(player);
  return player.prepare();
}

/** @param {KeyboardEvent} event */
function onKey(event) {
  const { key, target, ctrlKey, altKey, metaKey } = event;
  const usesKey = key === " " ? "#line, select, button:not(#back, #forward)" : "#line, select";
  const isTaken = target instanceof Element && target.matches(usesKey);
  if (ctrlKey || altKey || metaKey || isTaken || document.querySelector("dialog[open]")) return;
  const act = /^\d$/.test(key) ? () => player && openNodeMoves(player, Number(key)) : KEYS[key];
  if (!act) return;
  if (player) event.preventDefault();
  reporting("banner", act);
}

function connectControls() {
  const network = () => player && openNetworkMoves(player);
  for (const [id, act] of Object.entries({ forward, back, play, network, keys: help })) {
    element(id).addEventListener("click", () => reporting("banner", act));
  }
  for (const button of document.querySelectorAll("[data-line]")) {
    const move = () => player?.move(button.getAttribute("data-line") ?? "");
    button.addEventListener("click", () => reporting("banner", move));
  }
  element("end-exercise").addEventListener("click", () => player?.endExercise());
  field("slider").addEventListener("input", () => player?.seek(field("slider").valueAsNumber));
  element("moves").addEventListener("submit", (event) => {
    event.preventDefault();
    reporting("banner", async () => {
      await player?.move(field("line").value);
      field("line").value = "";
    });
  });
  document.addEventListener("keydown", onKey);
  startDialogs();
  const resizing = new ResizeObserver(() => player && drawDiagrams(player));
  for (const id of ["ring-box", "sequence-box"]) resizing.observe(element(id));
}

/** @returns {Promise<RunData | null>} the run that the address asks for */
async function requestedRun() {
  const name = chosenLesson();
  if (name) return (await post("lesson", name)).json();
  // An empty name asks for the list.
  const script = isPlayableFile && name === null ? await sharedScript() : null;
  return script && runScript(script);
}

// Every request comes before the player. A player without its moves would be saved over them.
async function load() {
  if (exported) return open(exported);
  await loadCatalog();
  const own = await savedMoves.rerun(saved?.lesson);
  const moves = await savedMoves.rerun(saved?.run);
  const data = own ?? (await requestedRun());
  element("catalog").hidden = data !== null;
  if (own) useOwnScript();
  if (data) await open(data, (opened) => saved && savedMoves.restore(opened, saved, moves));
}

function useOwnScript() {
  isFromEditor = true;
  leaveCourse();
}

element("starting").remove();
document.body.classList.toggle("offline", exported !== null);
if (isPlayableFile) element("home").setAttribute("href", "?lesson=");
// A browser loads nothing for an address that differs only in its fragment: another link to a
// playable file, or the token of a restarted server.
addEventListener("hashchange", () => {
  if (!isPlayableFile && !exported) takeToken();
  location.reload();
});
startTheme();
connectControls();
startEditor(() => player?.script() ?? saved?.run ?? saved?.lesson, (data) => {
  useOwnScript();
  return open(data);
});
// A phone may end a hidden tab without any further event.
for (const event of ["pagehide", "visibilitychange"]) {
  addEventListener(event, () => player && savedMoves.save(player, isFromEditor));
}
reporting("banner", load);
